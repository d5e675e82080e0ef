/** An HTTP/1.1 client for one member's client port. Its errors say whether the member may have executed the request. */
import { Agent, type IncomingMessage, type OutgoingHttpHeaders, request as startRequest } from "node:http";
import { connect, type Socket } from "node:net";
import { CERTIFICATE_REFUSED, CONSOLE_PROTOCOL, KNOWS_UNFIT, UNFIT_EXPLANATION, UNFIT_REFUSAL } from "@quorate/api";
import { UnusableClientFile } from "@quorate/client/client-file";
import type { TlsDialer } from "@quorate/client/machine";
import { type Address, addressText, problemOf } from "../connection/endpoint-client.ts";
import { withFlagNames } from "../session/connection-options.ts";

export interface MemberRequest {
  readonly method: string;
  /** The path with its query. */
  readonly target: string;
  readonly headers: OutgoingHttpHeaders;
  readonly body: Buffer;
}

/** A request got no response from the member's API. The message is a clause for the user. */
export class RequestFailure extends Error {
  readonly kind = "RequestFailure";
  /** False if the member has certainly not executed the request. */
  readonly mayBeExecuted: boolean;

  constructor(message: string, mayBeExecuted: boolean, options?: ErrorOptions) {
    // The message may quote the member or its certificate, and is printed in a terminal.
    super(message.replace(/[\p{Cc}\p{Cf}]+/gu, " ").trim(), options);
    this.mayBeExecuted = mayBeExecuted;
  }

  get isUnfit(): boolean {
    return this.message === UNFIT_EXPLANATION;
  }
}

/** The longest reason for a rejected certificate that is read from a member, in characters. */
const REASON_LENGTH_MAX = 300;
/** The health check of the console's page. It needs a quorum, but no login. */
const HEALTH_PATH = "/health?exclude=NOSPACE&exclude=CORRUPT";
/** The token with which the page asks to act as the certificate's user (console/src/member/local-proxy.ts). */
const CERTIFICATE_TOKEN = "certificate";
const NO_BODY = Buffer.alloc(0);
const NO_CONSOLE = "it serves no console: it is etcd, or runs with --enable-console=false or --listen-client-http-urls";

export class MemberClient {
  /** The member's `host:port`. */
  readonly endpoint: string;
  readonly #address: Address;
  readonly #ip: string | undefined;
  readonly #dialer: Pick<TlsDialer, "connect">;
  readonly #pool: Agent = this.#newPool(["http/1.1"]);
  /** The connections for requests as the certificate's user. A member that lacks that protocol selects "http/1.1". */
  readonly #userPool: Agent = this.#newPool([CONSOLE_PROTOCOL, "http/1.1"]);
  /** The sockets that have connected and, with TLS, verified the member. Requests are sent on no other socket. */
  readonly #established = new WeakSet<Socket>();

  /** `ip` is the one address of the host to dial. Default: the first that accepts the connection. */
  constructor(address: Address, dialer: Pick<TlsDialer, "connect">, ip?: string) {
    this.endpoint = addressText(address);
    this.#address = address;
    this.#dialer = dialer;
    this.#ip = ip;
  }

  /** Resolves when the response headers have arrived. Rejects with {@link RequestFailure}, also if `signal` aborts. */
  send(request: MemberRequest, signal: AbortSignal): Promise<IncomingMessage> {
    const { authorization, ...headers } = request.headers;
    if (authorization === CERTIFICATE_TOKEN) return this.#send(this.#userPool, { ...request, headers }, signal);
    return this.#send(this.#pool, request, signal);
  }

  /**
   * Resolves with true if the member has a quorum, and with false if it only serves the console. Rejects with
   * {@link RequestFailure} if it does neither. The check uses a new connection, and therefore the current client file.
   * Each of its two requests may take `timeoutMs`.
   */
  async checkHealth(timeoutMs: number): Promise<boolean> {
    const pool = this.#newPool(["http/1.1"]);
    const statusOf = async (target: string): Promise<number> => {
      const request = { method: "GET", target, headers: {}, body: NO_BODY };
      const response = await this.#send(pool, request, AbortSignal.timeout(timeoutMs));
      await new Promise((resolve) => response.resume().on("close", resolve));
      return response.statusCode!;
    };
    try {
      const status = await statusOf("/ui/");
      if (status !== 200)
        throw new RequestFailure(status === 404 ? NO_CONSOLE : `it responds with status ${status}`, false);
      return (await statusOf(HEALTH_PATH).catch(() => null)) === 200;
    } finally {
      pool.destroy();
    }
  }

  /** Closes all connections, which fails the requests in progress. Later requests connect again. */
  disconnect(): void {
    this.#pool.destroy();
    this.#userPool.destroy();
  }

  #send(agent: Agent, { method, target, headers, body }: MemberRequest, signal: AbortSignal): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      // While authentication is enabled, a member accepts a client certificate under /v3/ only from its console's page,
      // which it recognizes by Sec-Fetch-Site.
      const own = {
        host: this.endpoint,
        "user-agent": "quorate console",
        "sec-fetch-site": "same-origin",
        [`grpc-metadata-${KNOWS_UNFIT}`]: "true",
      };
      const length = body.length === 0 ? {} : { "content-length": body.length };
      const request = startRequest({ agent, method, path: target, headers: { ...headers, ...own, ...length }, signal });
      const isHealthCheck = agent !== this.#pool && agent !== this.#userPool;
      request.on("error", (error) => {
        const mayBeExecuted = request.socket !== null && this.#established.has(request.socket);
        // A TLS port closes a plaintext connection without a response.
        const mayNeedTls = !this.#address.isTls && mayBeExecuted && isHealthCheck && !signal.aborted;
        const hint = mayNeedTls ? "; if the port requires TLS, use https://" : "";
        reject(new RequestFailure(`${clauseOf(error)}${hint}`, mayBeExecuted, { cause: error }));
      });
      request.on("response", (response) => {
        if (response.statusCode === 503 && !isHealthCheck) resolve(unlessUnfit(response));
        else if (!isCertificateRejection(response)) resolve(response);
        else void reasonIn(response).then((reason) => reject(new RequestFailure(reason, false)));
      });
      request.end(body);
    });
  }

  /** `protocols` are offered by ALPN. */
  #newPool(protocols: readonly string[]): Agent {
    const pool = new Agent({ keepAlive: true });
    pool.createConnection = (_options, created) => {
      try {
        return this.#connect(protocols);
      } catch (error) {
        // The credentials have expired or become unreadable.
        (created as (error: Error) => void)(error as Error);
        return undefined;
      }
    };
    return pool;
  }

  #connect(protocols: readonly string[]): Socket {
    const { host, port, isTls } = this.#address;
    const to = { host: this.#ip ?? host, port, noDelay: true };
    const socket = isTls ? this.#dialer.connect(to, host, protocols) : connect(to);
    // The dialer's own listener runs first, and destroys the socket if it rejects the member's certificate.
    socket.once(isTls ? "secureConnect" : "connect", () => {
      if (!socket.destroyed) this.#established.add(socket);
    });
    return socket;
  }
}

/**
 * True for the response with which a member rejects a client certificate (server/src/tls/rejected-clients.ts). Unlike a
 * permission error of the API, it closes the connection.
 */
function isCertificateRejection({ statusCode, headers }: IncomingMessage): boolean {
  return statusCode === 403 && headers.connection === "close" && /^text\/plain/.test(headers["content-type"] ?? "");
}

/** Rejects with {@link RequestFailure} if `response` is an unfit member's refusal. Otherwise its body stays unread. */
async function unlessUnfit(response: IncomingMessage): Promise<IncomingMessage> {
  await new Promise((resolve) => response.once("readable", resolve).once("close", resolve));
  const start: Buffer | null = response.read(response.readableLength);
  if (start === null) return response;

  // The JSON API passes the refusal on, and /kv/ explains it.
  const isRefusal = start.includes(`"${UNFIT_REFUSAL}"`) || start.includes(UNFIT_EXPLANATION);
  if (isRefusal) {
    response.resume();
    throw new RequestFailure(UNFIT_EXPLANATION, false);
  }

  response.unshift(start);
  return response;
}

async function reasonIn(response: IncomingMessage): Promise<string> {
  let text = "";
  try {
    for await (const piece of response.setEncoding("utf8")) {
      text += piece;
      if (text.length >= REASON_LENGTH_MAX) break;
    }
  } catch {
    // The part of the reason that has arrived is still worth showing.
  }
  if (text.includes("asks for a client certificate")) {
    return "it requires a client certificate: give --client-file, or --cert and --key";
  }
  const reason = text.startsWith(CERTIFICATE_REFUSED) ? text.slice(CERTIFICATE_REFUSED.length) : text;
  return `it rejects the client certificate: ${reason.slice(0, REASON_LENGTH_MAX)}`;
}

export const CONNECTION_REFUSED = "connection refused";

const CLAUSES: Readonly<Record<string, string>> = {
  ABORT_ERR: "no response in time",
  ECONNREFUSED: CONNECTION_REFUSED,
  ECONNRESET: "the connection was closed",
  EPIPE: "the connection was closed",
};

function clauseOf(error: NodeJS.ErrnoException): string {
  if (error instanceof UnusableClientFile) return error.message;
  return CLAUSES[error.code ?? ""] ?? withFlagNames(problemOf(error) ?? "the connection failed");
}
