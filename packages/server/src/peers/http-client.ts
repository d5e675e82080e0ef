/**
 * The HTTP client for requests to a peer port that get one response: with the member's certificate, or for a machine that joins, without
 * any. Raft's own traffic uses the {@link Dialer} below it. Each request takes a connection of its own, except that frequent ones share a
 * few. A redirect is not followed, and no response is read beyond its limit.
 */
import type { Agent, IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders } from "node:http";
import type { TLSSocket } from "node:tls";
import type { Unreachable } from "@quorate/member";
import { parseUrls, type ServiceUrl } from "@quorate/membership";
import { type Timers, throwIfBroken } from "@quorate/platform";
import { type Dialer, readSmallBody } from "./dialer.ts";
import { RENEWAL_CONNECTIONS } from "./lease-renewals.ts";

export interface RequestSpec {
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  readonly headers?: OutgoingHttpHeaders;
  /** Further headers that depend on the TLS connection. The request waits for the handshake. */
  readonly boundHeaders?: (socket: TLSSocket) => Record<string, string>;
  readonly body?: Uint8Array;
  /** Connecting, the handshake and the response may each take this long. */
  readonly timeoutMs: number;
  /** Default 4 MiB, which is enough for a list of thousands of members. */
  readonly limitBytes?: number;
  /** The connection is kept for the next such request. Default false. */
  readonly isFrequent?: boolean;
  /** Ends the request, also while its response is read. */
  readonly signal?: AbortSignal | undefined;
}

export interface BufferedResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** The longest pause in a response's body. */
const RESPONSE_IDLE_TIMEOUT_MS = 5_000;
const RESPONSE_BYTES = 4 * 1024 * 1024;
/** URLs whose connections are kept: more than clusters have members. */
const AGENTS = 32;

export class HttpClient {
  readonly dialer: Dialer;
  readonly timers: Timers;
  /** By URL: keep connections to the members that were sent frequent requests, the latest last. */
  readonly #agents = new Map<string, Agent>();

  constructor(dialer: Dialer) {
    this.dialer = dialer;
    this.timers = dialer.timers;
  }

  /**
   * Tries the URLs in turn until one answers. `read` returns null for a response that does not fit the request, and throws if it cannot
   * be decoded. A failure is a value, never a rejected promise.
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

  /** Resolves with the whole response, whatever its status. Rejects with the connection's error, or when a limit is exceeded. */
  exchange(url: ServiceUrl, spec: RequestSpec): Promise<BufferedResponse> {
    return this.#send(url, spec, false, (response) => readResponse(response, spec.limitBytes));
  }

  /**
   * For a body that may take any time: `timeoutMs` ends with the response's head, and `read` has to limit the pauses in the body. The
   * connection is closed when `read` has settled.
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
    const { method, path, boundHeaders, body, timeoutMs, signal } = spec;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const length = body === undefined && method === "GET" ? {} : { "Content-Length": body?.length ?? 0 };
      const agent = spec.isFrequent ? { agent: this.#agentFor(url) } : {};
      const request = this.dialer.request(url, { method, path, headers: { ...spec.headers, ...length }, ...agent });
      signal?.addEventListener("abort", () => request.destroy(new Error("the transfer was aborted")));
      const timedOut = (): void => void request.destroy(new Error("request timed out"));
      let timer = this.timers.after(timeoutMs, timedOut);
      const restartTimer = (): void => {
        timer.cancel();
        timer = this.timers.after(timeoutMs, timedOut);
      };
      // Connecting, the handshake and the request take a round trip each. A member on a slow link must not be taken for one that is down.
      if (!spec.isFrequent)
        request.on("socket", (socket) => socket.once("connect", restartTimer).once("secureConnect", restartTimer));
      // Once there is a response, `read` notices a broken connection itself, and has closed its files when it rejects.
      let hasResponse = false;
      request.on("error", (error) => hasResponse || reject(error));
      request.on("close", () => {
        timer.cancel();
        if (!hasResponse) reject(new Error("connection closed"));
      });
      request.on("response", (response) => {
        hasResponse = true;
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

  #agentFor(url: ServiceUrl): Agent {
    const agent = this.#agents.get(url.text) ?? this.dialer.keepAlive(url, RENEWAL_CONNECTIONS);
    this.#agents.delete(url.text);
    this.#agents.set(url.text, agent);
    // A forgotten agent's connections are closed when they have been idle for a while.
    if (this.#agents.size > AGENTS) this.#agents.delete(this.#agents.keys().next().value!);
    return agent;
  }
}

/** Reads a response whole. Rejects, and closes the connection, if its body is cut off or too large. */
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
