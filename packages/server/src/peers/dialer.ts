/**
 * Sends HTTP requests to other members, over TLS or not as the URL says, with a limit on the time that connecting may
 * take. Each request gets a connection of its own, unless it brings an agent from {@link Dialer.keepAlive}. Redirects
 * are never followed, so that no answer can send our requests to an address of its choice.
 *
 * node:http is loaded at the first request, not imported: an import evaluates all its exports (http/listener.ts).
 */
import type { Agent, ClientRequest, IncomingMessage, OutgoingHttpHeaders, RequestOptions } from "node:http";
import { connect, type OnReadOpts, type Socket } from "node:net";
import { OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import { isTls, parseUrls, type ServiceUrl } from "@quorate/membership";
import type { Timer, Timers } from "@quorate/platform";
import { KEEP_ALIVE_MS, keepAlive } from "../system/sockets.ts";
import type { Credentials } from "../tls/credentials.ts";
import { dialAnonymously, dialMember, type ServerCheck } from "../tls/dial.ts";
import { DIAL_EXTRA_MS, IDLE_CONNECTION_MS, SMALL_BODY_BYTES, TLS_HANDSHAKE_MS } from "./limits.ts";
import type { RequestTracker } from "./request-hooks.ts";
import { ResponseSocket } from "./response-socket.ts";

interface DialRequest {
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  readonly headers: OutgoingHttpHeaders;
  /** Default: a connection for this request alone, closed after the answer. */
  readonly agent?: Agent;
}

export class Dialer {
  readonly timers: Timers;
  readonly #tls: Credentials | ServerCheck;
  readonly #dialMs: number;
  readonly #tracker: RequestTracker | null;
  /** The local address of our connections; without one the system chooses. */
  readonly #from: { readonly localAddress?: string };
  readonly #isObserver: boolean;

  /**
   * With a {@link ServerCheck} as `tls`, connections show no certificate.
   * `followed` is told of every request. `localAddress` is the address of this machine that our connections come from;
   * null leaves that to the system. With `isObserver` connections carry {@link OBSERVER_MARK}.
   */
  constructor(
    tls: Credentials | ServerCheck,
    electionTimeoutMs: number,
    timers: Timers,
    followed: RequestTracker | null = null,
    localAddress: string | null = null,
    isObserver = false,
  ) {
    this.#isObserver = isObserver;
    this.#tracker = followed;
    this.#from = localAddress === null ? {} : { localAddress };
    this.#tls = tls;
    this.#dialMs = DIAL_EXTRA_MS + electionTimeoutMs;
    this.timers = timers;
  }

  /** Begins a request, which the caller has to end. Failures come as its "error" event. */
  request(url: ServiceUrl, request: DialRequest): ClientRequest {
    const { agent } = request;
    return this.#request(
      url,
      request,
      agent === undefined ? { createConnection: () => this.#connect(url) } : { agent },
    );
  }

  /** Like {@link request}, for an answer whose body the caller reads from the {@link ResponseSocket}, past http. */
  stream(url: ServiceUrl, request: DialRequest): { readonly request: ClientRequest; readonly answer: ResponseSocket } {
    const answer = new ResponseSocket((onread) => this.#connect(url, onread));
    return { request: this.#request(url, request, { createConnection: () => answer }), answer };
  }

  #request(url: ServiceUrl, { method, path, headers }: DialRequest, way: RequestOptions): ClientRequest {
    const http = process.getBuiltinModule("node:http");
    const request = http.request({
      method,
      path,
      headers: this.#isObserver ? { "User-Agent": OBSERVER_MARK, ...headers } : headers,
      ...(url.path === "" ? { host: hostOf(url), port: url.port } : { host: "localhost" }),
      ...way,
    });
    this.#tracker?.outgoing(request, url.text);
    return request;
  }

  /**
   * An agent for frequent requests to one URL. It keeps up to `maxSockets` connections
   * until they have been idle a while.
   */
  keepAlive(url: ServiceUrl, maxSockets: number): Agent {
    const { Agent } = process.getBuiltinModule("node:http");
    const agent = new Agent({
      keepAlive: true,
      keepAliveMsecs: KEEP_ALIVE_MS,
      maxSockets,
      maxFreeSockets: maxSockets,
      timeout: IDLE_CONNECTION_MS,
    });
    agent.createConnection = () => this.#connect(url);
    return agent;
  }

  /** Only plain connections use `onread`; those over TLS emit "data" events. */
  #connect(url: ServiceUrl, onread?: OnReadOpts): Socket {
    const target = url.path === "" ? { host: hostOf(url), port: url.port, ...this.#from } : { path: url.path };
    let socket: Socket;
    if (!isTls(url)) {
      socket = connect({ ...target, noDelay: true, ...(onread === undefined ? {} : { onread }) });
      keepAlive(socket);
      this.#limit(socket, "connect", this.#dialMs);
      return socket;
    }
    const raw = connect({ ...target, noDelay: true });
    keepAlive(raw);
    socket =
      typeof this.#tls === "function"
        ? dialAnonymously(this.#tls, hostOf(url), raw)
        : dialMember(this.#tls, hostOf(url), raw, this.#isObserver ? ["http/1.1", OBSERVER_MARK] : []);
    this.#limit(socket, "secureConnect", this.#dialMs + TLS_HANDSHAKE_MS);
    return socket;
  }

  #limit(socket: Socket, established: "connect" | "secureConnect", timeoutMs: number): void {
    const timer: Timer = this.timers.after(timeoutMs, () => socket.destroy(new Error("dial tcp: i/o timeout")));
    const cancel = (): void => timer.cancel();
    socket.once(established, cancel);
    socket.once("close", cancel);
  }
}

/** null if there are none, or if one of them is no URL. */
export function urlsOf(texts: readonly string[]): ServiceUrl[] | null {
  try {
    const urls = parseUrls(texts.join(","));
    return urls.length === 0 ? null : urls;
  } catch {
    return null;
  }
}

function hostOf(url: ServiceUrl): string {
  return url.host === "" ? "localhost" : url.host;
}

type BodyProblem = "too large" | "truncated";

interface BodyLimits {
  /** The longest pause before the next bytes arrive. */
  readonly idleTimeoutMs: number;
  /** Default SMALL_BODY_BYTES. */
  readonly sizeBytes?: number;
}

/**
 * Reads small bodies of requests and answers as a whole, up to a limit in size and with a limit on pauses.
 *
 * `done` is called once: with the body, or with null and why there is none. The rest of such a body is not read.
 */
export function readSmallBody(
  message: IncomingMessage,
  { idleTimeoutMs, sizeBytes = SMALL_BODY_BYTES }: BodyLimits,
  done: (body: Buffer | null, problem: BodyProblem | null) => void,
): void {
  const { socket } = message;
  const chunks: Buffer[] = [];
  let length = 0;
  let isDone = false;
  const finish = (body: Buffer | null, problem: BodyProblem | null): void => {
    if (isDone) return;
    isDone = true;
    socket.off("timeout", silent);
    // By now a keep-alive agent may have taken the connection back and set its own time limit.
    if (message.socket === socket) socket.setTimeout(0);
    done(body, problem);
  };
  const silent = (): void => {
    message.destroy();
  };
  socket.setTimeout(idleTimeoutMs, silent);
  message.on("data", (chunk: Buffer) => {
    if (isDone) return;
    length += chunk.length;
    if (length <= sizeBytes) chunks.push(chunk);
    else finish(null, "too large");
  });
  message.on("end", () => finish(Buffer.concat(chunks), null));
  message.on("error", () => finish(null, "truncated"));
  message.on("close", () => finish(null, "truncated"));
}
