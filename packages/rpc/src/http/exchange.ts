/**
 * A non-gRPC HTTP request and its response. Handlers use the same interface for HTTP/1.1 and HTTP/2.
 *
 *   headers ─▶ handler ─┬─ readBody(reader) ─▶ reader.received* ─▶ reader.ended
 *                       ├─ respond ─────────────▶ the whole response in one call
 *                       ├─ begin ─▶ send* ─▶ end ▶ a streamed response, as fast as the client reads
 *                       └─ switchTo ────────────▶ the handler takes over the socket (HTTP/1.1 only)
 *   the client disconnects before the response is complete ─▶ owner.cancelled
 */
import type { Duplex } from "node:stream";
import type { ServerPeer } from "../server/method.ts";

/** HTTP headers by lower-case name. */
export type HeaderFields = Readonly<Record<string, string>>;

export interface HttpRequest {
  readonly method: string;
  /** The path with its query, not decoded. Bytes that are not ASCII may have been percent-encoded. */
  readonly target: string;
  /** The requested host and port: the Host header, or :authority. */
  readonly host: string;
  readonly isTls: boolean;
  readonly version: "1.0" | "1.1" | "2";
  /**
   * The value of a header by its lower-case name, one character per byte; undefined if there is none. Several values are joined
   * by ", ".
   */
  header(name: string): string | undefined;
  /** Returns all header names in lower case. A repeated header may be listed several times. */
  names(): readonly string[];
  /** True if the client has written this header's name in lower case. Absent if the protocol keeps no spelling. */
  isLowerCase?(name: string): boolean;
}

/**
 * True if a response with this HTTP status has no body. For such a status, a Content-Length header would describe a
 * different response (RFC 9110, section 8.6).
 */
export function isBodiless(status: number): boolean {
  return status === 204 || status === 304;
}

/** Receives the body of a request. */
export interface BodyReader {
  /** Receives a chunk of the request body. The bytes are valid only until this callback returns. */
  received(bytes: Buffer): void;
  /** Called once when the whole body has arrived, unless the client disconnects first. */
  ended(): void;
}

/**
 * Callbacks through which a request handler learns of events, such as a disconnect, before its HTTP response is
 * complete.
 */
export interface ExchangeOwner {
  /** Called at most once, when the client has disconnected. Nothing more can be sent. */
  cancelled(): void;
  /**
   * Called when the client half-closes the connection after its request (HTTP/1.1 only). Usually the client has
   * disconnected, but the server can confirm that only 90 s later. A few clients half-close and still wait for the
   * response. May be called more than once.
   */
  sideClosed?(): void;
  /** Called when the send queue has drained enough after `send` returned false. */
  drained?(): void;
}

/** One request and its response. The response methods do nothing once `isOpen` is false. */
export interface HttpExchange {
  readonly request: HttpRequest;
  readonly connection: ServerPeer;
  /** False once the response is complete or the client has disconnected. */
  readonly isOpen: boolean;
  owner: ExchangeOwner | null;
  /** The audit log's state for this request, which the calls made for it inherit; undefined without an audit log. */
  readonly audit?: unknown;
  /**
   * Tells the audit log that the request was answered on the WebSocket to which it has switched. `status` is the one that
   * the response would have had over HTTP. Undefined without an audit log.
   */
  respondedOnSocket?(status: number): void;
  /**
   * Tells the audit log that the request is carried out even if its client disconnects. The handler must then call
   * `respond` in any case. Undefined without an audit log.
   */
  outlivesClient?(): void;
  /**
   * Extra response headers, which are sent in addition to the headers passed to `respond` or `begin`. Initially empty.
   */
  commonHeaders: HeaderFields;

  /**
   * Starts passing the request body to `reader`, possibly synchronously. Until then the client can send only as much as
   * the connection buffers. Data that arrives after the response is discarded.
   */
  readBody(reader: BodyReader): void;
  /** Applies backpressure to the request body until `resumeBody`. A few more chunks may still arrive. */
  pauseBody(): void;
  resumeBody(): void;

  /**
   * Sends a complete response and adds its content-length. The body is omitted for HEAD requests. Bytes are not copied.
   */
  respond(status: number, headers: HeaderFields, body: string | Uint8Array): void;
  /**
   * Starts a streamed response, whose chunks are written with `send`. Without a content-length header it may have any
   * length.
   */
  begin(status: number, headers: HeaderFields): void;
  /** Sends a copy of a chunk. Returns false if the queue is full: wait for `owner.drained` before sending more. */
  send(piece: string | Uint8Array): boolean;
  /** The number of response bytes queued until the client reads them. */
  readonly queuedBytes: number;
  /** Completes a streamed response. */
  end(): void;
  /** Aborts the response so that the client can detect that it is truncated. */
  cutOff(): void;
  /**
   * Responds with 101 Switching Protocols and returns the socket, which then carries another protocol (WebSocket). Data
   * may already be buffered in the socket, so attach listeners immediately. Over HTTP/2, sends nothing and returns
   * null.
   */
  switchTo(headers: HeaderFields): Duplex | null;
}

/** Handles a request. Called as soon as the request headers have arrived. */
export type HttpHandler = (exchange: HttpExchange) => void;
