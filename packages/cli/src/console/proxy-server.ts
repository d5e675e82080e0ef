/**
 * The loopback HTTP server of `quorate console`, a reverse proxy that adds the user's client certificate.
 *
 *   browser ── HTTP ──▶ access-control.ts ──▶ failover.ts ──▶ member-client.ts ── mTLS ──▶ a member
 *
 * Only listed headers are passed on. The member therefore never sees the secret, which a Referer header could contain,
 * nor the cookies of other programs on localhost.
 */
import { once } from "node:events";
import {
  createServer,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  type Server,
  type ServerResponse,
} from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { pipeline } from "node:stream";
import { type HttpRequest, StatusCode } from "@quorate/rpc";
import { AccessControl } from "./access-control.ts";
import { type Failover, Unavailable } from "./failover.ts";

/** The maximum number of open connections. A browser opens six. */
export const CONNECTIONS_MAX = 128;
/**
 * The maximum size of a request body, which is buffered so that it can be sent to another member. It fits a value of
 * 10 MiB, the most that etcd recommends for --max-request-bytes, in base64.
 */
export const BODY_BYTES_MAX: number = 16 * 1024 * 1024;
const HEADERS_TIMEOUT_MS = 10_000;

const REQUEST_HEADERS: ReadonlySet<string> = new Set([
  ...["accept", "accept-encoding", "authorization", "content-type"],
  ...["if-match", "if-none-match", "if-range", "last-event-id", "range"],
]);
/** Response headers that concern one connection, or would affect other programs on the browser's machine. */
const DROPPED_RESPONSE_HEADER = /^(?:connection|keep-alive|transfer-encoding|set-cookie|access-control-.*)$/;
const SAFETY = {
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
} as const;
/** The headers of everything but the console's files. A stored value that ran as a page could read the secret. */
const DATA_SAFETY = {
  ...SAFETY,
  "content-security-policy": "sandbox; default-src 'none'; frame-ancestors 'none'",
  "cache-control": "no-store",
} as const;

export class ProxyServer {
  readonly #cluster: Pick<Failover, "send" | "sendTo">;
  readonly #linkUsed: () => void;
  readonly #access = new AccessControl();
  readonly #server: Server;
  /** The connections that have not presented the secret, oldest first. */
  readonly #anonymous = new Set<Socket>();
  readonly #authorized = new Set<Socket>();

  /** `linkUsed` is called when a browser has opened {@link link}, which then has a new value. */
  constructor(cluster: Pick<Failover, "send" | "sendTo">, linkUsed: () => void) {
    this.#cluster = cluster;
    this.#linkUsed = linkUsed;
    const timeouts = { headersTimeout: HEADERS_TIMEOUT_MS, connectionsCheckingInterval: HEADERS_TIMEOUT_MS };
    this.#server = createServer(timeouts, (request, response) => this.#handle(request, response));
    this.#server.on("connection", (socket) => this.#admit(socket));
  }

  /** Listens on 127.0.0.1. Port 0 selects a free port. Rejects with the system's error. */
  async listen(port: number): Promise<void> {
    await once(this.#server.listen({ host: "127.0.0.1", port }), "listening");
  }

  /**
   * The URL that opens the console once. It names the address instead of "localhost", because a browser tries [::1]
   * first, where another user could listen on the same port.
   */
  get link(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}${this.#access.linkPath}`;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  /** At the limit, closes the oldest anonymous connection, so that idle connections cannot lock the browser out. */
  #admit(socket: Socket): void {
    this.#anonymous.add(socket);
    socket.once("close", () => {
      this.#anonymous.delete(socket);
      this.#authorized.delete(socket);
    });
    if (this.#anonymous.size + this.#authorized.size <= CONNECTIONS_MAX) return;
    const [oldest] = this.#anonymous;
    this.#anonymous.delete(oldest!);
    oldest!.destroy();
  }

  #handle(request: IncomingMessage, response: ServerResponse): void {
    const decision = this.#access.decide(httpRequestOf(request));
    if (decision.kind === "reject") {
      response.setHeader("connection", "close");
      respondWithError(request, response, decision.status, StatusCode.Unknown, decision.reason);
    } else if (decision.kind === "open") {
      response.writeHead(303, { ...DATA_SAFETY, location: decision.location }).end();
      this.#linkUsed();
    } else {
      if (this.#anonymous.delete(request.socket)) this.#authorized.add(request.socket);
      // A failure is always reported in a response, because a browser repeats a POST whose connection just closes.
      this.#forward(request, response, decision.target, decision.endpoint).catch((error: Error) => {
        const [status, code] = error instanceof Unavailable ? [503, StatusCode.Unavailable] : [502, StatusCode.Unknown];
        respondWithError(request, response, status, code, error.message);
      });
    }
  }

  async #forward(
    request: IncomingMessage,
    response: ServerResponse,
    target: string,
    endpoint: string | null,
  ): Promise<void> {
    const finished = new AbortController();
    response.once("close", () => finished.abort());
    const body = await bodyOf(request);
    if (body === null) {
      const reason = `the request is larger than ${BODY_BYTES_MAX / 1024 / 1024} MiB`;
      return respondWithError(request, response, 413, StatusCode.InvalidArgument, reason);
    }
    const headers = headersOf(request, (name) => REQUEST_HEADERS.has(name));
    const forwarded = { method: request.method!, target, headers, body };
    const answer = await (endpoint === null
      ? this.#cluster.send(forwarded, finished.signal)
      : this.#cluster.sendTo(endpoint, forwarded, finished.signal));
    response.writeHead(answer.statusCode!, {
      ...headersOf(answer, (name) => !DROPPED_RESPONSE_HEADER.test(name)),
      ...(target.startsWith("/ui/") ? SAFETY : DATA_SAFETY),
    });
    response.flushHeaders();
    // If either side fails, both are closed, so the browser can tell that the response is truncated.
    pipeline(answer, response, () => {});
  }
}

function httpRequestOf({ method = "", url = "", headers }: IncomingMessage): HttpRequest {
  return {
    method,
    target: url,
    host: headers.host ?? "",
    isTls: false,
    version: "1.1",
    header: (name) => headers[name]?.toString(),
    names: () => Object.keys(headers),
  };
}

function headersOf({ headers }: IncomingMessage, isKept: (name: string) => boolean): OutgoingHttpHeaders {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => isKept(name)));
}

/** Returns the body, or null if it is too large. The excess is read and discarded, so that the sender gets the error. */
async function bodyOf(request: IncomingMessage): Promise<Buffer | null> {
  const pieces: Buffer[] = [];
  let sizeBytes = 0;
  for await (const piece of request as AsyncIterable<Buffer>) {
    sizeBytes += piece.length;
    if (sizeBytes <= BODY_BYTES_MAX) pieces.push(piece);
  }
  return sizeBytes <= BODY_BYTES_MAX ? Buffer.concat(pieces) : null;
}

/** Responds to the console's scripts in the error format of the JSON API, and to anything else with plain text. */
function respondWithError(
  request: IncomingMessage,
  response: ServerResponse,
  status: number,
  code: number,
  message: string,
): void {
  if (response.headersSent) return void response.destroy();
  const isJson = request.headers.accept === "application/json";
  response.writeHead(status, {
    ...DATA_SAFETY,
    "content-type": isJson ? "application/json" : "text/plain; charset=utf-8",
  });
  response.end(isJson ? JSON.stringify({ code, message }) : `${message}\n`);
}
