/**
 * Parses the request line and headers of an HTTP/1.1 request (RFC 9112) in one pass.
 *
 * To prevent request smuggling through a proxy, anything ambiguous is rejected: several lengths, a length together with
 * chunked encoding, spaces before a colon, folded lines, and line endings other than CR LF.
 */
import type { HttpRequest } from "../http/exchange.ts";

/** Why a request is rejected: the response status and an explanation for the client. */
export interface Refusal {
  readonly status: number;
  readonly reason: string;
}

const refusal = (status: number, reason: string): Refusal => ({ status, reason });

const BAD_LINE: Refusal = refusal(400, "the request line is not METHOD TARGET HTTP/1.1");
const BAD_VERSION: Refusal = refusal(505, "only HTTP/1.0, HTTP/1.1 and HTTP/2 are spoken here");
const BAD_FIELD: Refusal = refusal(400, "a header line is malformed");
/**
 * The error response for a stray carriage return in a header. Users often cause it by copying a header value from a
 * response into their next request.
 */
const EXTRA_RETURN: Refusal = refusal(
  400,
  "a header's value ends with a carriage return, as lines of curl -I do; tr -d '\\r' removes it",
);
const BAD_TARGET: Refusal = refusal(400, "the target must begin with / or http://");
const BAD_HOST: Refusal = refusal(400, "exactly one valid Host header is needed");
const BAD_LENGTH: Refusal = refusal(400, "Content-Length must be one number");
const TWO_LENGTHS: Refusal = refusal(400, "Content-Length and Transfer-Encoding exclude each other");
const BAD_CODING: Refusal = refusal(501, "the only Transfer-Encoding known here is chunked");
const OLD_CODING: Refusal = refusal(400, "HTTP/1.0 has no Transfer-Encoding");
const BAD_EXPECTATION: Refusal = refusal(417, "the only expectation known here is 100-continue");

const [TAB, LF, CR, SPACE, COLON, SLASH] = [9, 10, 13, 32, 58, 47] as const;

/** Lookup table of the bytes allowed in methods and header names. */
const TOKEN: Uint8Array = table((byte) => /[!#$%&'*+\-.^_`|~0-9A-Za-z]/.test(String.fromCharCode(byte)));
const TARGET: Uint8Array = table((byte) => byte > SPACE && byte !== 127);
const VALUE: Uint8Array = table((byte) => (byte >= SPACE && byte !== 127) || byte === TAB);
const HOST = /^[\w\-.~%!$&'()*+,;=:[\]]*$/;
const ABSOLUTE = /^https?:\/\/([^/?#]+)(.*)$/i;

function table(isIn: (byte: number) => boolean): Uint8Array {
  return Uint8Array.from({ length: 256 }, (_, byte) => (isIn(byte) ? 1 : 0));
}

/** The value of `bodyBytes` for a body in chunked encoding. */
export const CHUNKED = -1;

export class HeadReader {
  /**
   * The reason why `read` rejected the request and returned null. Null if `read` returned null only because the headers
   * are incomplete.
   */
  refusal: Refusal | null = null;
  /** The offset after the headers in the parsed buffer. */
  end = 0;
  /** The size of the request's body in bytes, or {@link CHUNKED}. */
  bodyBytes = 0;
  /** True if the client wants to reuse the connection. */
  keepsAlive = true;
  /** True if the client waits for 100 Continue before sending the body. */
  expectsContinue = false;
  #hostStart = 0;
  #hostEnd = 0;
  #hosts = 0;
  #hasLength = false;
  #isChunked = false;
  #mustClose = false;

  /** Parses the request that begins at `start`. The returned request retains `bytes`. */
  read(bytes: Buffer, start: number, isTls: boolean): Http1Request | null {
    this.refusal = null;
    const end = bytes.length;
    let at = start;
    while (at < end && TOKEN[bytes[at]!] === 1) at++;
    if (at === end) return null;
    if (bytes[at] !== SPACE || at === start) return this.#reject(BAD_LINE);
    const method = methodOf(bytes, start, at);
    const targetStart = ++at;
    while (at < end && TARGET[bytes[at]!] === 1) at++;
    if (at === end) return null;
    if (bytes[at] !== SPACE || at === targetStart) return this.#reject(BAD_LINE);
    const targetEnd = at++;
    if (at + 10 > end) return bytes.indexOf(LF, at) < 0 ? null : this.#reject(BAD_LINE);
    // The request line must continue with the HTTP version, as in "HTTP/1.1\r\n". The four bytes compared here spell
    // "HTTP".
    if (bytes[at] !== 72 || bytes[at + 1] !== 84 || bytes[at + 2] !== 84 || bytes[at + 3] !== 80) {
      return this.#reject(BAD_LINE);
    }
    if (bytes[at + 4] !== SLASH || bytes[at + 6] !== 46 || bytes[at + 8] !== CR || bytes[at + 9] !== LF) {
      return this.#reject(BAD_LINE);
    }
    const minor = bytes[at + 7]! - 48;
    if (bytes[at + 5] !== 49 || (minor !== 0 && minor !== 1)) return this.#reject(BAD_VERSION);
    const fieldsStart = at + 10;
    this.keepsAlive = minor === 1;
    if (!this.#readFields(bytes, fieldsStart)) return null;
    return this.#finish(bytes, method, targetStart, targetEnd, fieldsStart, isTls, minor === 1 ? "1.1" : "1.0");
  }

  /** Parses the header lines. Returns false if they are incomplete or rejected. */
  #readFields(bytes: Buffer, fieldsStart: number): boolean {
    this.bodyBytes = 0;
    this.expectsContinue = false;
    this.#hosts = 0;
    this.#hasLength = false;
    this.#isChunked = false;
    this.#mustClose = false;
    const end = bytes.length;
    let at = fieldsStart;
    for (;;) {
      const nameStart = at;
      while (at < end && TOKEN[bytes[at]!] === 1) at++;
      if (at === end) return false;
      const nameEnd = at;
      if (nameEnd === nameStart && bytes[at] === CR) {
        if (at + 1 === end) return false;
        this.end = at + 2;
        if (bytes[at + 1] !== LF) this.refusal = BAD_FIELD;
        return this.refusal === null;
      }
      if (bytes[at] !== COLON || nameEnd === nameStart) {
        this.refusal = BAD_FIELD;
        return false;
      }
      at++;
      const valueStart = at;
      while (at < end && VALUE[bytes[at]!] === 1) at++;
      if (at + 1 >= end) return false;
      if (bytes[at] !== CR || bytes[at + 1] !== LF) {
        this.refusal = bytes[at] === CR && bytes[at + 1] === CR ? EXTRA_RETURN : BAD_FIELD;
        return false;
      }
      const refused = this.#notice(bytes, nameStart, nameEnd, valueStart, at);
      if (refused !== null) {
        this.refusal = refused;
        return false;
      }
      at += 2;
    }
  }

  /** Interprets a header that affects framing or connection handling. */
  #notice(bytes: Buffer, nameStart: number, nameEnd: number, valueStart: number, valueEnd: number): Refusal | null {
    switch (nameEnd - nameStart) {
      case 4:
        if (!isName(bytes, nameStart, "host")) return null;
        this.#hosts++;
        this.#hostStart = valueStart;
        this.#hostEnd = valueEnd;
        return null;
      case 6:
        if (!isName(bytes, nameStart, "expect")) return null;
        this.expectsContinue = trimmed(bytes, valueStart, valueEnd).toLowerCase() === "100-continue";
        return this.expectsContinue ? null : BAD_EXPECTATION;
      case 10:
        if (isName(bytes, nameStart, "connection")) this.#noticeOptions(trimmed(bytes, valueStart, valueEnd));
        return null;
      case 14:
        return isName(bytes, nameStart, "content-length")
          ? this.#noticeLength(trimmed(bytes, valueStart, valueEnd))
          : null;
      case 17:
        if (!isName(bytes, nameStart, "transfer-encoding")) return null;
        if (this.#isChunked || trimmed(bytes, valueStart, valueEnd).toLowerCase() !== "chunked") return BAD_CODING;
        this.#isChunked = true;
        return null;
      default:
        return null;
    }
  }

  /**
   * Interprets the options of a Connection header. "close" overrides "keep-alive", regardless of their order (RFC 9112,
   * section 9.3).
   */
  #noticeOptions(value: string): void {
    for (const option of value.toLowerCase().split(",")) {
      const name = option.trim();
      if (name === "close") this.#mustClose = true;
      else if (name === "keep-alive") this.keepsAlive = true;
    }
    if (this.#mustClose) this.keepsAlive = false;
  }

  #noticeLength(value: string): Refusal | null {
    // Content-Length is limited to 15 digits, which a JavaScript number represents exactly.
    if (this.#hasLength || !/^\d{1,15}$/.test(value)) return BAD_LENGTH;
    this.#hasLength = true;
    this.bodyBytes = Number(value);
    return null;
  }

  #finish(
    bytes: Buffer,
    method: string,
    targetStart: number,
    targetEnd: number,
    fieldsStart: number,
    isTls: boolean,
    version: "1.0" | "1.1",
  ): Http1Request | null {
    if (this.#isChunked) {
      if (this.#hasLength) return this.#reject(TWO_LENGTHS);
      if (version === "1.0") return this.#reject(OLD_CODING);
      this.bodyBytes = CHUNKED;
    }
    if (version === "1.0") this.expectsContinue = false;
    if (this.#hosts > 1 || (this.#hosts === 0 && version === "1.1")) return this.#reject(BAD_HOST);
    let host = this.#hosts === 0 ? "" : trimmed(bytes, this.#hostStart, this.#hostEnd);
    let target = bytes.toString("latin1", targetStart, targetEnd);
    if (bytes[targetStart] !== SLASH && target !== "*") {
      const parts = ABSOLUTE.exec(target);
      if (parts === null) return this.#reject(BAD_TARGET);
      host = parts[1]!;
      target = parts[2]!.startsWith("/") ? parts[2]! : `/${parts[2]!}`;
    }
    if (!HOST.test(host)) return this.#reject(BAD_HOST);
    return new Http1Request(method, target, host, isTls, version, bytes, fieldsStart);
  }

  #reject(refused: Refusal): null {
    this.refusal = refused;
    return null;
  }
}

/** Returns the method, without allocating a string for GET and POST. */
function methodOf(bytes: Buffer, start: number, end: number): string {
  if (end - start === 3 && bytes[start] === 71 && bytes[start + 1] === 69 && bytes[start + 2] === 84) return "GET";
  if (end - start === 4 && bytes[start] === 80 && bytes[start + 1] === 79 && bytes[start + 2] === 83) {
    if (bytes[start + 3] === 84) return "POST";
  }
  return bytes.toString("latin1", start, end);
}

/** The request line and headers of an HTTP/1.1 request. Retains the raw bytes and looks up headers on demand. */
export class Http1Request implements HttpRequest {
  readonly method: string;
  readonly target: string;
  readonly host: string;
  readonly isTls: boolean;
  readonly version: "1.0" | "1.1";
  readonly #bytes: Buffer;
  readonly #fieldsStart: number;

  /** `bytes` must not be mutated. `fieldsStart` is the offset of the header lines, which the parser has validated. */
  constructor(
    method: string,
    target: string,
    host: string,
    isTls: boolean,
    version: "1.0" | "1.1",
    bytes: Buffer,
    fieldsStart: number,
  ) {
    this.method = method;
    this.target = target;
    this.host = host;
    this.isTls = isTls;
    this.version = version;
    this.#bytes = bytes;
    this.#fieldsStart = fieldsStart;
  }

  header(name: string): string | undefined {
    const bytes = this.#bytes;
    const nameBytes = name.length;
    let value: string | undefined;
    for (let at = this.#fieldsStart; bytes[at] !== CR; at += 2) {
      const colon = at + nameBytes;
      const isAsked = colon < bytes.length && bytes[colon] === COLON && isName(bytes, at, name);
      while (bytes[at] !== CR) at++;
      if (!isAsked) continue;
      const text = trimmed(bytes, colon + 1, at);
      value = value === undefined ? text : `${value}, ${text}`;
    }
    return value;
  }

  names(): readonly string[] {
    const bytes = this.#bytes;
    const names: string[] = [];
    for (let at = this.#fieldsStart; bytes[at] !== CR; at += 2) {
      names.push(bytes.toString("latin1", at, bytes.indexOf(COLON, at)).toLowerCase());
      while (bytes[at] !== CR) at++;
    }
    return names;
  }
}

/** True if `bytes` match the lower-case `name` at `start`, ignoring case. */
export function isName(bytes: Buffer, start: number, name: string): boolean {
  for (let i = 0; i < name.length; i++) {
    const byte = bytes[start + i]!;
    const lower = byte >= 65 && byte <= 90 ? byte + 32 : byte;
    if (lower !== name.charCodeAt(i)) return false;
  }
  return true;
}

/** A header's value without the spaces and tabs around it. */
function trimmed(bytes: Buffer, from: number, to: number): string {
  let start = from;
  let end = to;
  while (start < end && isBlank(bytes[start]!)) start++;
  while (end > start && isBlank(bytes[end - 1]!)) end--;
  return bytes.toString("latin1", start, end);
}

function isBlank(byte: number): boolean {
  return byte === 32 || byte === 9;
}
