/**
 * Sends HTTP requests to other members, with or without TLS according to the URL, and with a connect timeout. Each
 * request uses its own connection, unless it passes an agent from {@link Dialer.keepAlive}. Redirects are never
 * followed, so a response cannot direct our requests to an arbitrary address.
 *
 * node:http is loaded at the first request instead of being imported, because an import evaluates all its exports
 * (http/listener.ts).
 */
import type { Agent, ClientRequest, IncomingMessage, OutgoingHttpHeaders, RequestOptions } from "node:http";
import { connect, Socket } from "node:net";
import { FEATURES, FEATURES_HEADER, OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import { isTls, parseUrls, type ServiceUrl } from "@quorate/membership";
import { ioTimeout, nullOnError, type Timers } from "@quorate/platform";
import { BoundedCache } from "../system/bounded-cache.ts";
import { SharedReadBuffer } from "../system/socket-fast-path.ts";
import { KEEP_ALIVE_MS, keepAlive } from "../system/sockets.ts";
import type { Credentials } from "../tls/credentials.ts";
import { dialAnonymously, dialMember, type ServerCheck, transportTo } from "../tls/dial.ts";
import { FeatureNegotiation } from "./feature-negotiation.ts";
import {
  DIAL_EXTRA_MS,
  IDLE_CONNECTION_MS,
  RENEWAL_CONNECTIONS,
  SMALL_BODY_BYTES,
  TLS_HANDSHAKE_MS,
} from "./limits.ts";
import type { RequestTracker } from "./request-hooks.ts";
import { ResponseSocket } from "./response-socket.ts";
import { mayNeedRootPassword, ROOT_PASSWORD_HEADER } from "./routes.ts";

interface DialRequest {
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  readonly headers: OutgoingHttpHeaders;
  /** Default: a dedicated connection that is closed after the response. */
  readonly agent?: Agent;
}

export interface DialerOptions {
  /** The tracker that is notified of every request. Default: requests are not tracked. */
  readonly followed?: RequestTracker;
  /** The source address of the connections. Default: null, which lets the operating system choose. */
  readonly localAddress?: string | null;
  /** If true, the connections carry {@link OBSERVER_MARK}, as those of an observer. Default: false. */
  readonly isObserver?: boolean;
  /** The negotiation that a member's dialers share. Default: a separate one. */
  readonly features?: FeatureNegotiation;
  /** If true, servers with revoked certificates are accepted, and must not be trusted. Default: false. */
  readonly acceptsRevoked?: boolean;
  /** Sent on the routes that may ask for it (root-password-gate.ts). Default: none. */
  readonly rootPassword?: string | undefined;
}

/** The maximum number of URLs with a shared pool. No cluster has that many members. */
const SHARED_POOLS = 32;

export class Dialer {
  readonly timers: Timers;
  readonly #sharedPools = new BoundedCache<Agent>(SHARED_POOLS);
  readonly #readBuffer = new SharedReadBuffer();
  readonly #tls: Credentials | ServerCheck;
  readonly #dialMs: number;
  readonly #tracker: RequestTracker | null;
  /** The source address of outgoing connections. If it is absent, the operating system chooses one. */
  readonly #from: { readonly localAddress?: string };
  readonly #isObserver: boolean;
  readonly #features: FeatureNegotiation;
  readonly #acceptsRevoked: boolean;
  readonly #rootPassword: string | undefined;

  /** If `tls` is a {@link ServerCheck}, connections present no client certificate. */
  constructor(tls: Credentials | ServerCheck, electionTimeoutMs: number, timers: Timers, options: DialerOptions = {}) {
    const { followed = null, localAddress = null, isObserver = false, features = new FeatureNegotiation() } = options;
    this.#features = features;
    this.#acceptsRevoked = options.acceptsRevoked === true;
    this.#rootPassword = options.rootPassword;
    this.#isObserver = isObserver;
    this.#tracker = followed;
    this.#from = localAddress === null ? {} : { localAddress };
    this.#tls = tls;
    this.#dialMs = DIAL_EXTRA_MS + electionTimeoutMs;
    this.timers = timers;
  }

  /** Starts a request, on which the caller must call `end`. Failures are emitted as its "error" event. */
  request(url: ServiceUrl, request: DialRequest): ClientRequest {
    const { agent } = request;
    return this.#request(
      url,
      request,
      agent === undefined ? { createConnection: () => this.#connect(url) } : { agent },
    );
  }

  /**
   * Like {@link request}, but the caller reads the response body from the {@link ResponseSocket}, bypassing node:http.
   */
  stream(url: ServiceUrl, request: DialRequest): { readonly request: ClientRequest; readonly answer: ResponseSocket } {
    const answer = new ResponseSocket(this.#connect(url), this.#readBuffer);
    return { request: this.#request(url, request, { createConnection: () => answer }), answer };
  }

  #request(url: ServiceUrl, { method, path, headers }: DialRequest, way: RequestOptions): ClientRequest {
    const http = process.getBuiltinModule("node:http");
    const request = http.request({
      method,
      path,
      headers: { ...(this.#isObserver && { "User-Agent": OBSERVER_MARK }), ...headers },
      ...(url.path === "" ? { host: hostOf(url), port: url.port } : { host: "localhost" }),
      ...way,
    });
    if (this.#rootPassword !== undefined && mayNeedRootPassword(method, path))
      request.setHeader(ROOT_PASSWORD_HEADER, Buffer.from(this.#rootPassword).toString("base64"));
    if (this.#features.declaresSupport()) request.setHeader(FEATURES_HEADER, FEATURES);
    else request.once("response", this.#features.received);
    this.#tracker?.outgoing(request, url.text);
    return request;
  }

  /**
   * Returns a keep-alive agent for frequent requests to one URL. It pools up to `maxSockets` connections, and closes
   * idle ones after a timeout.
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

  /**
   * Returns the agent that periodic requests to the URL share. The probes keep one of its connections open, so idle
   * members make few TLS handshakes. Lease renewals cannot fill it.
   */
  sharedPool(url: ServiceUrl): Agent {
    const agent = this.#sharedPools.get(url.text) ?? this.keepAlive(url, 2 * RENEWAL_CONNECTIONS);
    // This evicts the least recently used agent. Its connections are closed by their idle timeout.
    this.#sharedPools.add(url.text, agent);
    return agent;
  }

  #connect(url: ServiceUrl): Socket {
    const target = url.path === "" ? { host: hostOf(url), port: url.port, ...this.#from } : { path: url.path };
    let socket: Socket;
    if (!isTls(url)) {
      socket = connect({ ...target, noDelay: true });
      keepAlive(socket);
      this.#limit(socket, "connect", this.#dialMs);
      return socket;
    }
    const raw = transportTo({ ...target, noDelay: true });
    const protocols = this.#isObserver ? ["http/1.1", OBSERVER_MARK] : [];
    socket =
      typeof this.#tls === "function"
        ? dialAnonymously(this.#tls, hostOf(url), raw, protocols)
        : dialMember(this.#tls, hostOf(url), raw, protocols, this.#acceptsRevoked);
    keepAlive(raw instanceof Socket ? raw : socket);
    this.#limit(socket, "secureConnect", this.#dialMs + TLS_HANDSHAKE_MS);
    return socket;
  }

  #limit(socket: Socket, established: "connect" | "secureConnect", timeoutMs: number): void {
    const timer = ioTimeout(this.timers, timeoutMs, () => socket.destroy(new Error("dial tcp: i/o timeout")));
    const cancel = (): void => timer.cancel();
    socket.once(established, cancel);
    socket.once("close", cancel);
  }
}

/** Parses the URLs. Returns null if the list is empty or any URL is invalid. */
export function urlsOf(texts: readonly string[]): ServiceUrl[] | null {
  const urls = nullOnError(() => parseUrls(texts.join(",")));
  return urls?.length === 0 ? null : urls;
}

function hostOf(url: ServiceUrl): string {
  return url.host === "" ? "localhost" : url.host;
}

/** Calls `connected` when the request's connection is established, and again after its TLS handshake, if it is new. */
export function whenConnected(request: ClientRequest, connected: () => void): void {
  request.on("socket", (socket) => {
    if (socket.bytesRead === 0) socket.once("connect", connected).once("secureConnect", connected);
  });
}

type BodyProblem = "too large" | "truncated";

interface BodyLimits {
  /** The longest allowed time between two chunks of the body. */
  readonly idleTimeoutMs: number;
  /** The maximum body size. Default: SMALL_BODY_BYTES. */
  readonly sizeBytes?: number;
}

/**
 * Reads a small request or response body into memory, with a size limit and an idle timeout.
 *
 * `done` is called once: with the body, or with null and the reason for the failure. After a failure the rest of the
 * body is not read.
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
    // Clear the timeout only if the message still owns the socket. A keep-alive agent might already have reclaimed the
    // connection and set its own timeout.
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

/**
 * Calls `done` once: with the response to a request and its body as text, or with the reason why there is no response. The
 * text is empty if the body is too large or truncated.
 */
export function whenAnswered(
  request: ClientRequest,
  idleTimeoutMs: number,
  done: (response: IncomingMessage | Error, text: string) => void,
): void {
  let isDone = false;
  const finish = (response: IncomingMessage | Error, body: Buffer | null = null): void => {
    if (isDone) return;
    isDone = true;
    done(response, body?.toString("utf8").trimEnd() ?? "");
    if (body === null) request.destroy();
  };
  request.on("error", finish).on("close", () => isDone || finish(new Error("connection closed")));
  request.on("response", (response) => readSmallBody(response, { idleTimeoutMs }, (body) => finish(response, body)));
}
