/** HTTP responses as plain values, independent of sockets, and their gzip compression. */
import { gzip } from "node:zlib";

export interface HttpResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array;
}

export const PLAIN_TEXT: Readonly<Record<string, string>> = {
  "content-type": "text/plain; charset=utf-8",
  "x-content-type-options": "nosniff",
};

export function text(status: number, body: string): HttpResponse {
  return { status, headers: PLAIN_TEXT, body };
}

export function json(status: number, body: string): HttpResponse {
  return { status, headers: { "content-type": "application/json" }, body };
}

export type Respond = (response: HttpResponse) => void;

/** The smallest body worth compressing. A shorter one fits into one packet anyway. */
const BODY_BYTES_MIN = 1400;
/**
 * zlib's fastest compression level. It shrinks the /metrics response to a fifteenth; saving one more percent would take
 * twice as long.
 */
const LEVEL = 1;

/**
 * Compresses responses for clients that accept gzip, one at a time in the thread pool. While a body is being
 * compressed, responses with the same body share the result. Responses with any other body are meanwhile sent
 * uncompressed, which every client accepts. Frequent requests therefore cannot cause much CPU load.
 */
export class Compression {
  #inProgress: { readonly body: string; readonly waiting: ((compressed: Buffer | null) => void)[] } | null = null;

  /**
   * Passes the response to `respond`, immediately or after compression. `acceptEncoding` is the request's header, or ""
   * if there is none.
   */
  respond(acceptEncoding: string, response: HttpResponse, respond: Respond): void {
    const { body, headers } = response;
    if (typeof body !== "string" || body.length < BODY_BYTES_MIN) return respond(response);
    const varied = { ...response, headers: { ...headers, vary: "accept-encoding" } };
    if (!acceptsGzip(acceptEncoding) || (this.#inProgress !== null && this.#inProgress.body !== body)) {
      return respond(varied);
    }
    this.#compress(body, (compressed) => {
      if (compressed === null) respond(varied);
      else respond({ ...varied, headers: { ...varied.headers, "content-encoding": "gzip" }, body: compressed });
    });
  }

  #compress(body: string, done: (compressed: Buffer | null) => void): void {
    if (this.#inProgress !== null) {
      this.#inProgress.waiting.push(done);
      return;
    }
    const waiting = [done];
    this.#inProgress = { body, waiting };
    gzip(body, { level: LEVEL }, (error, compressed) => {
      this.#inProgress = null;
      // zlib's handle keeps this callback until a full garbage collection. The list is emptied, or the body would stay too.
      for (const each of waiting.splice(0)) each(error === null ? compressed : null);
    });
  }
}

/**
 * True if the Accept-Encoding header accepts gzip: "gzip" has a weight above 0, or is not listed and "*" has a weight
 * above 0.
 */
export function acceptsGzip(acceptEncoding: string): boolean {
  const weights = new Map<string, number>();
  for (const part of acceptEncoding.toLowerCase().split(",")) {
    const [coding = "", ...parameters] = part.split(";").map((each) => each.trim());
    const weight = parameters.find((each) => each.startsWith("q="))?.slice(2) ?? "1";
    weights.set(coding, Number(weight));
  }
  return (weights.get("gzip") ?? weights.get("*") ?? 0) > 0;
}
