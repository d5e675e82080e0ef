/**
 * The HTTP client for request-response calls to a peer port. It presents the member's certificate, or none if the
 * machine is still joining. Raft traffic uses the underlying {@link Dialer} directly. Each request opens its own
 * connection, except that frequent requests share a small pool. Redirects are not followed, and response sizes are
 * limited.
 */

import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders } from "node:http";
import type { TLSSocket } from "node:tls";
import type { Unreachable } from "@quorate/member";
import { parseUrls, type ServiceUrl } from "@quorate/membership";
import { ioTimeout, type Timers, throwIfBroken } from "@quorate/platform";
import type { ServerCheck } from "../tls/dial.ts";
import { Dialer, readSmallBody, whenConnected } from "./dialer.ts";
import { lackedFeatures } from "./feature-negotiation.ts";
import { ROUTES, type RouteName } from "./routes.ts";

export interface RequestSpec {
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  readonly headers?: OutgoingHttpHeaders;
  /**
   * Returns additional headers that depend on the TLS session. With this option the request is sent only after the
   * handshake.
   */
  readonly boundHeaders?: (socket: TLSSocket) => Record<string, string>;
  /** Called when the TLS handshake has completed. Not for frequent requests. */
  readonly secured?: () => void;
  readonly body?: Uint8Array;
  /** The timeout for each phase: connecting, the TLS handshake and the response. */
  readonly timeoutMs: number;
  /** The maximum response size. Default: 4 MiB, which is enough for a list of thousands of members. */
  readonly limitBytes?: number;
  /** If true, the connection is kept alive and reused by later requests that also set this option. Default: false. */
  readonly isFrequent?: boolean;
  /** Aborts the request, even while its response is being read. */
  readonly signal?: AbortSignal | undefined;
}

export interface BufferedResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** The idle timeout while a response body is being read. */
const RESPONSE_IDLE_TIMEOUT_MS = 5_000;
const RESPONSE_BYTES = 4 * 1024 * 1024;
const STALE_CODES: readonly unknown[] = ["ECONNRESET", "EPIPE"];

export class HttpClient {
  readonly dialer: Dialer;
  readonly timers: Timers;

  constructor(dialer: Dialer) {
    this.dialer = dialer;
    this.timers = dialer.timers;
  }

  /**
   * Tries the URLs in order until one responds. `read` returns null for a response that does not match the request, and
   * throws if it cannot decode the response. Failures are returned as values, never as a rejected promise.
   */
  async request<T>(
    urls: readonly string[],
    spec: RequestSpec,
    read: (answer: BufferedResponse) => T | null,
  ): Promise<T | Unreachable> {
    let message = "no URLs";
    let isStranger = false;
    for (const text of urls) {
      isStranger = false;
      try {
        const [url] = parseUrls(text);
        if (url === undefined) continue;
        const answer = await this.exchange(url, spec);
        isStranger = true;
        const outcome = read(answer);
        if (outcome !== null) return outcome;
        message = `${text}${spec.path} answered with status ${answer.status} and an unusable body`;
      } catch (error) {
        throwIfBroken(error);
        message = `${text}${spec.path}: ${(error as Error).message}`;
      }
    }
    return { kind: "unreachable", message, ...(isStranger ? { isOtherService: isStranger } : {}) };
  }

  /**
   * Resolves with the complete response, whatever its status. Rejects on a connection error, a timeout or an oversized
   * response.
   */
  exchange(url: ServiceUrl, spec: RequestSpec): Promise<BufferedResponse> {
    return this.#send(url, spec, false, (response) => readResponse(response, spec.limitBytes));
  }

  /**
   * Sends a request whose response body may take arbitrarily long. The timeout applies only up to the response head, so
   * `read` must enforce its own idle timeout. The connection is closed when `read` settles.
   */
  download<T>(url: ServiceUrl, spec: RequestSpec, read: (response: IncomingMessage) => Promise<T>): Promise<T> {
    return this.#send(url, spec, true, (response) => read(response).finally(() => response.destroy()));
  }

  #send<T>(
    url: ServiceUrl,
    spec: RequestSpec,
    isLong: boolean,
    read: (response: IncomingMessage) => Promise<T>,
  ): Promise<T> {
    const { method, path, boundHeaders, secured, body, timeoutMs, signal } = spec;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const length = body === undefined && method === "GET" ? {} : { "Content-Length": body?.length ?? 0 };
      const agent = spec.isFrequent ? { agent: this.dialer.sharedPool(url) } : {};
      const request = this.dialer.request(url, { method, path, headers: { ...spec.headers, ...length }, ...agent });
      signal?.addEventListener("abort", () => request.destroy(new Error("the transfer was aborted")));
      const timedOut = (): void => void request.destroy(new Error("request timed out"));
      let timer = ioTimeout(this.timers, timeoutMs, timedOut);
      const restartTimer = (): void => {
        timer.cancel();
        timer = ioTimeout(this.timers, timeoutMs, timedOut);
      };
      // Connecting, the TLS handshake and the request each take a round trip and each get their own timeout, so that a
      // member on a slow link does not appear to be down.
      whenConnected(request, restartTimer);
      if (secured !== undefined) request.on("socket", (socket) => socket.once("secureConnect", secured));
      // Once the response has started, leave connection errors to `read`. It detects a broken connection itself, and
      // can then close its files before the request is rejected.
      let hasResponse = false;
      request.on("error", (error: NodeJS.ErrnoException) => {
        if (hasResponse) return;
        // The peer may have closed a pooled connection before it got this request. A GET is safe to repeat.
        const wasStale = request.reusedSocket && method === "GET" && STALE_CODES.includes(error.code);
        if (wasStale) resolve(this.#send(url, spec, isLong, read));
        else reject(error);
      });
      request.on("close", () => {
        timer.cancel();
        if (!hasResponse) reject(new Error("connection closed"));
      });
      request.on("response", (response) => {
        hasResponse = true;
        if (lackedFeatures(request, response)) {
          request.destroy();
          return resolve(this.#send(url, spec, isLong, read));
        }
        if (isLong) timer.cancel();
        read(response).then(resolve, reject);
      });
      if (boundHeaders === undefined) return void request.end(body);
      request.on("socket", (socket) =>
        socket.once("secureConnect", () => {
          if (socket.destroyed) return;
          for (const [name, value] of Object.entries(boundHeaders(socket as TLSSocket))) request.setHeader(name, value);
          request.end(body);
        }),
      );
    });
  }
}

/** Describes a request to a route, by default with the first method that the route allows. */
export function specOf(name: RouteName, timeoutMs: number, more: Partial<RequestSpec> = {}): RequestSpec {
  const { methods, path } = ROUTES[name];
  return { method: methods[0] as RequestSpec["method"], path, timeoutMs, ...more };
}

/** Like {@link HttpClient.exchange}, without a client certificate, to a server that `check` accepts. */
export function exchangeAnonymously(
  url: ServiceUrl,
  spec: RequestSpec,
  check: ServerCheck,
  timers: Timers,
  isObserver = false,
): Promise<BufferedResponse> {
  return new HttpClient(new Dialer(check, spec.timeoutMs, timers, { isObserver })).exchange(url, spec);
}

/** Reads a complete response into memory. Rejects and closes the connection if the body is truncated or too large. */
export function readResponse(response: IncomingMessage, sizeBytes: number = RESPONSE_BYTES): Promise<BufferedResponse> {
  return new Promise((resolve, reject) => {
    readSmallBody(response, { idleTimeoutMs: RESPONSE_IDLE_TIMEOUT_MS, sizeBytes }, (body, problem) => {
      if (body !== null) return resolve({ status: response.statusCode ?? 0, headers: response.headers, body });
      reject(new Error(`the response is ${problem}`));
      response.destroy();
    });
  });
}

export function textOf(body: Buffer): string {
  return body.toString("utf8").trimEnd();
}
