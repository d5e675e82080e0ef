/**
 * Formats the status line and headers of non-gRPC responses. The code for HTTP/2 responses also uses this file's header
 * value escaping and Date formatting.
 */

import type { Clock } from "@quorate/platform";
import type { HeaderFields } from "../http/exchange.ts";

const REASONS: Readonly<Record<number, string>> = {
  101: "Switching Protocols",
  200: "OK",
  201: "Created",
  202: "Accepted",
  204: "No Content",
  206: "Partial Content",
  301: "Moved Permanently",
  302: "Found",
  303: "See Other",
  304: "Not Modified",
  307: "Temporary Redirect",
  308: "Permanent Redirect",
  400: "Bad Request",
  401: "Unauthorized",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  406: "Not Acceptable",
  408: "Request Timeout",
  409: "Conflict",
  410: "Gone",
  411: "Length Required",
  412: "Precondition Failed",
  413: "Content Too Large",
  414: "URI Too Long",
  415: "Unsupported Media Type",
  416: "Range Not Satisfiable",
  417: "Expectation Failed",
  421: "Misdirected Request",
  422: "Unprocessable Content",
  426: "Upgrade Required",
  428: "Precondition Required",
  429: "Too Many Requests",
  431: "Request Header Fields Too Large",
  499: "Client Closed Request",
  500: "Internal Server Error",
  501: "Not Implemented",
  502: "Bad Gateway",
  503: "Service Unavailable",
  504: "Gateway Timeout",
  505: "HTTP Version Not Supported",
};

export function statusLine(status: number): string {
  return `HTTP/1.1 ${status} ${REASONS[status] ?? "Unknown"}\r\n`;
}

/** Formats `headers` as HTTP/1.1 header lines. */
export function fieldLines(headers: HeaderFields): string {
  let lines = "";
  for (const name in headers) lines += `${name}: ${fieldValue(headers[name]!)}\r\n`;
  return lines;
}

/**
 * Formats a response's status line and headers. Caches the last result, because most responses have the same headers.
 */
export class ResponseHeadCache {
  #status = 0;
  #common: HeaderFields | null = null;
  #headers: HeaderFields | null = null;
  #lines = "";

  /** Returns the status line and header lines. The header objects must not be mutated afterwards. */
  linesOf(status: number, common: HeaderFields, headers: HeaderFields): string {
    if (status !== this.#status || common !== this.#common || headers !== this.#headers) {
      this.#status = status;
      this.#common = common;
      this.#headers = headers;
      this.#lines = statusLine(status) + fieldLines(common) + fieldLines(headers);
    }
    return this.#lines;
  }
}

/** The value of the Date header, formatted at most once per second. */
export class HttpDate {
  readonly #clock: Pick<Clock, "wallMs">;
  #second: number = Number.NaN;
  #text = "";

  constructor(clock: Pick<Clock, "wallMs">) {
    this.#clock = clock;
  }

  now(): string {
    const second = Math.floor(this.#clock.wallMs() / 1000);
    if (second !== this.#second) {
      this.#second = second;
      // biome-ignore lint/style/noRestrictedGlobals: it formats the time of the clock, and asks for none.
      this.#text = new Date(second * 1000).toUTCString();
    }
    return this.#text;
  }
}

/** Matches characters that could terminate a header line or do not fit in one byte. */
const UNSAFE = /[^\t\x20-\x7e\x80-\xff]/g;

/** Replaces unsafe characters in a header value with question marks, to prevent header injection. */
export function fieldValue(value: string): string {
  return value.replace(UNSAFE, "?");
}
