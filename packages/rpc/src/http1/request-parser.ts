/**
 * Connects node:http to one HTTP/1.1 connection. node:http parses the requests and formats the responses, but it never
 * sees the socket, only this stream:
 *
 *   socket ─▶ connection.ts ─ read ─▶ node:http ─▶ request ─▶ handler ─▶ response ─▶ node:http ─ write ─▶ outbox ─▶ socket
 *
 * On a socket of its own, node:http would read whenever bytes arrive, and start every pipelined request at once. The
 * limits on time per turn and on memory could then not be enforced (decision 0018).
 *
 * To prevent request smuggling through a proxy, anything ambiguous is rejected. node:http checks the syntax and the
 * framing, and {@link Http1Request} the target and the host.
 */
import type { createServer, IncomingMessage, Server, ServerResponse, STATUS_CODES } from "node:http";
import { Duplex } from "node:stream";
import type { HttpRequest } from "../http/exchange.ts";

/** Why a request is rejected: the response status and an explanation for the client. */
export interface Refusal {
  readonly status: number;
  readonly reason: string;
}

const refusal = (status: number, reason: string): Refusal => ({ status, reason });

const BAD_VERSION: Refusal = refusal(505, "only HTTP/1.0, HTTP/1.1 and HTTP/2 are spoken here");
const BAD_LINE: Refusal = refusal(400, "a line is malformed, or does not end with CR LF");
/** Users often cause this by copying a header value from a response into their next request. */
const EXTRA_RETURN: Refusal = refusal(
  400,
  "a header's value ends with a carriage return, as lines of curl -I do; tr -d '\\r' removes it",
);
const BAD_TARGET: Refusal = refusal(400, "the target must begin with / or http://");
const BAD_HOST: Refusal = refusal(400, "exactly one valid Host header is needed");
const BAD_LENGTH: Refusal = refusal(400, "Content-Length is too large");
const BAD_CODING: Refusal = refusal(501, "the only Transfer-Encoding known here is chunked");
const OLD_CODING: Refusal = refusal(400, "HTTP/1.0 has no Transfer-Encoding");
const BAD_EXPECTATION: Refusal = refusal(417, "the only expectation known here is 100-continue");

/** Refuses other line endings, and spaces in the names of headers, however lenient node:http may be. */
const STRICT_HEAD = /^.+(?:\r\n[^\s:]+:.*)*\r\n\r\n$/;
const NOT_ASCII = /[\x80-\xff]/g;
const HOST = /^[\w\-.~%!$&'()*+,;=:[\]]*$/;
const ABSOLUTE = /^https?:\/\/([^/?#]+)\/?(.*)$/i;

/** The value of `bodyBytes` for a body in chunked encoding. */
export const CHUNKED = -1;

/** Returns node:http, which the first call loads. An import would load more, and earlier (decision 0004). */
export function nodeHttp(): { createServer: typeof createServer; STATUS_CODES: typeof STATUS_CODES } {
  // biome-ignore lint/style/noRestrictedGlobals: process only loads the module; its parser opens no socket.
  return process.getBuiltinModule("node:http");
}

/** Receives what node:http produces for a connection. */
export interface ParserOwner {
  /** Called with bytes of a response, which never change afterwards. */
  written(bytes: Buffer): void;
  /** Called when `isReady` has become true. */
  parserReady(): void;
}

export class RequestParser extends Duplex {
  /** The text of the request headers so far. Empty between requests, and during a body. */
  head = "";
  /** False until node:http has finished with the last response, which is one tick after its end. */
  isReady = true;
  /** Why the connection must be closed; null while the input is valid. */
  refusal: Refusal | null = null;
  /** The response to a request that node:http has just found. */
  #response: ServerResponse | null = null;
  /** The last four bytes of a chunked body so far. */
  #tail = "";
  readonly #owner: ParserOwner;

  /** `server` comes from {@link RequestParser.server}. */
  constructor(server: Server, owner: ParserOwner) {
    // The outbox takes every write, and applies the backpressure itself.
    super({ writableHighWaterMark: Number.MAX_SAFE_INTEGER });
    this.#owner = owner;
    server.emit("connection", this);
  }

  /** Creates a server for any number of parsers. It never listens, and so runs no timers. */
  static server(maxHeaderSize: number): Server {
    const begin = (request: IncomingMessage, response: ServerResponse): void =>
      (request.socket as Duplex as RequestParser).#begin(response);
    const options = { maxHeaderSize, keepAliveTimeout: 0, requireHostHeader: false, insecureHTTPParser: false };
    const server = nodeHttp().createServer(options, begin).on("checkContinue", begin).on("checkExpectation", begin);
    // By default, headers after the first thousand are silently dropped.
    server.maxHeadersCount = 0;
    return server.on("clientError", ({ message }, parser) => {
      (parser as RequestParser).refusal ??= refusal(400, message);
    });
  }

  /**
   * Parses a piece that reaches no further than the end of a request's headers. Returns the request, or null if it is
   * incomplete or has a `refusal`.
   */
  readHead(piece: Buffer, isTls: boolean): Http1Request | null {
    const text = piece.toString("latin1");
    // node:http rejects a target that is not ASCII, but curl sends a query as it was typed.
    const mustEncode = text.search(NOT_ASCII) >= 0 && !this.head.includes("\n");
    this.emit("data", mustEncode ? Buffer.from(text.replace(/^.*/, percentEncoded), "latin1") : piece);
    this.head += text;
    // node:http destroys the stream of a CONNECT request.
    if (this.destroyed) this.refusal = BAD_TARGET;
    if (this.refusal !== null && this.head.includes("\r\r\n")) this.refusal = EXTRA_RETURN;
    if (this.#response === null) return null;
    const request = new Http1Request(this.#response, isTls);
    this.refusal ??= STRICT_HEAD.test(this.head) ? request.refusal : BAD_LINE;
    this.#response = null;
    this.head = "";
    return this.refusal === null ? request : null;
  }

  /** Parses a piece that reaches no further than the end of the request's body. Returns its data, or null if it has none. */
  readBody({ response, bodyBytes }: Http1Request, piece: Buffer): Buffer | null {
    this.emit("data", piece);
    if (bodyBytes === CHUNKED) {
      this.#tail = (this.#tail + piece.toString("latin1", piece.length - 4)).slice(-4);
      if (response.req.complete && (this.#tail !== "\r\n\r\n" || this.#response !== null)) this.refusal ??= BAD_LINE;
    }
    return response.req.read(response.req.readableLength) as Buffer | null;
  }

  #begin(response: ServerResponse): void {
    this.isReady = false;
    this.#response = response.on("finish", this.#onFinish);
    response.sendDate = false;
  }

  readonly #onFinish = (): void => {
    this.isReady = true;
    this.#owner.parserReady();
  };

  override _read(): void {}

  override _write(bytes: Buffer, _encoding: string, done: () => void): void {
    this.#owner.written(bytes);
    done();
  }
}

function percentEncoded(text: string): string {
  return text.replace(NOT_ASCII, (char) => `%${char.charCodeAt(0).toString(16)}`);
}

/** The request line and headers of an HTTP/1.1 request. */
export class Http1Request implements HttpRequest {
  readonly method: string;
  readonly target: string;
  readonly host: string;
  readonly isTls: boolean;
  readonly version: "1.0" | "1.1";
  /** The size of the body in bytes, or {@link CHUNKED}. */
  readonly bodyBytes: number;
  readonly response: ServerResponse;
  /** Why the request must be rejected, or null. */
  readonly refusal: Refusal | null;
  /** Names and values in turns. `IncomingMessage.headers` would hide repeated headers, such as a second Host. */
  readonly #fields: readonly string[];

  constructor(response: ServerResponse, isTls: boolean) {
    const { method, url, httpVersion, rawHeaders } = response.req;
    this.response = response;
    this.#fields = rawHeaders.map((text, i) => (i % 2 === 0 ? text.toLowerCase() : text));
    const absolute = ABSOLUTE.exec(url!);
    this.method = method!;
    this.target = absolute === null ? url! : `/${absolute[2]!}`;
    this.host = absolute?.[1] ?? this.header("host") ?? "";
    this.isTls = isTls;
    this.version = httpVersion === "1.0" ? "1.0" : "1.1";
    const coding = this.header("transfer-encoding");
    this.bodyBytes = coding === undefined ? Number(this.header("content-length") ?? 0) : CHUNKED;
    this.refusal = httpVersion === this.version ? this.#check(coding) : BAD_VERSION;
  }

  #check(coding: string | undefined): Refusal | null {
    if (coding !== undefined && coding.toLowerCase() !== "chunked") return BAD_CODING;
    if (coding !== undefined && this.version === "1.0") return OLD_CODING;
    if (!Number.isSafeInteger(this.bodyBytes)) return BAD_LENGTH;
    if ((this.header("expect")?.toLowerCase() ?? "100-continue") !== "100-continue") return BAD_EXPECTATION;
    if (!this.target.startsWith("/") && this.target !== "*") return BAD_TARGET;
    // Several Host headers are joined with a space, which no host contains.
    const named = this.header("host") ?? (this.version === "1.0" ? "" : " ");
    return HOST.test(named) && HOST.test(this.host) ? null : BAD_HOST;
  }

  header(name: string): string | undefined {
    const fields = this.#fields;
    let value: string | undefined;
    for (let i = 0; i < fields.length; i += 2) {
      if (fields[i] === name) value = value === undefined ? fields[i + 1] : `${value}, ${fields[i + 1]}`;
    }
    return value;
  }

  isLowerCase(name: string): boolean {
    return this.response.req.rawHeaders.some((text, i) => i % 2 === 0 && text === name);
  }

  names(): readonly string[] {
    return this.#fields.filter((_, i) => i % 2 === 0);
  }
}
