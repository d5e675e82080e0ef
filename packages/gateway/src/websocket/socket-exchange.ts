/**
 * Tunnels an HTTP request and its response through a WebSocket. This is for browsers, which cannot send a request body
 * while they read the response:
 *
 *   each client message   one line of the request body
 *   each response line    one message to the client
 *
 * A call with a single request starts after the first message. The connection closes when the response is complete or
 * the client closes it:
 *
 *   accepted ──first message──▶ in use, for as long as the call lasts ──▶ closing ──▶ closed
 *       └────────── nothing arrives for UNUSED_MS ─────────────────────────┘ └─ no progress for CLOSING_MS ─▶ destroyed
 */

import { createHash } from "node:crypto";
import type { Duplex } from "node:stream";
import type { Timer, Timers } from "@quorate/platform";
import {
  type BodyReader,
  type ExchangeOwner,
  type HeaderFields,
  type HttpExchange,
  type HttpRequest,
  LARGE_MESSAGE_BYTES,
  type ServerPeer,
} from "@quorate/rpc";
import { CloseCode, FrameReader, type FrameSink, frameOf, Opcode } from "./frame-reader.ts";

/**
 * The maximum number of frames parsed per event-loop turn, so that a client with many small frames does not delay other
 * clients.
 */
const FRAMES_PER_TURN = 100;
/**
 * The idle timeout of a WebSocket before its first request, since an unused connection occupies a connection slot that
 * a gRPC client could use. Idle gRPC connections have the same limit.
 */
export const UNUSED_MS = 300_000;
export const CLOSING_MS = 60_000;
const NEWLINE = Buffer.from("\n");
const NOTHING = Buffer.alloc(0);

export class SocketExchange implements HttpExchange, FrameSink {
  readonly request: HttpRequest;
  readonly connection: ServerPeer;
  readonly audit: unknown;
  owner: ExchangeOwner | null = null;
  commonHeaders: HeaderFields = {};
  /** The HTTP request that was upgraded. */
  readonly #outer: HttpExchange;
  readonly #socket: Duplex;
  readonly #timers: Timers;
  readonly #hasOneRequest: boolean;
  readonly #frames: FrameReader = new FrameReader(this);
  #reader: BodyReader | null = null;
  /** Bytes that were received but not yet parsed. */
  #unread: Buffer | null = null;
  #receivedBytes = 0;
  #isScheduled = false;
  #isPaused = false;
  /** True if an outgoing message has been started, and its final frame has not been sent. */
  #isInMessage = false;
  #hasResponded = false;
  /** The idle timer. It runs only while no call is in progress. */
  #idleTimer: Timer | null = null;
  /**
   * The value of `#moved()` when the idle timer started. That value changes whenever the client sends or reads data.
   */
  #progress = 0;

  /**
   * Accepts the WebSocket handshake. Returns null, after sending an error response, if the handshake is invalid or the
   * connection cannot be upgraded. If `hasOneRequest`, the request body ends after the first message; otherwise it ends
   * when the client closes.
   */
  static accept(outer: HttpExchange, hasOneRequest: boolean, timers: Timers): SocketExchange | null {
    const headers = acceptance(outer);
    if (headers === null) return null;
    const socket = outer.switchTo(headers);
    if (socket !== null) return new SocketExchange(outer, socket, hasOneRequest, timers);
    outer.respond(400, { "content-type": "text/plain; charset=utf-8" }, "WebSockets need HTTP/1.1\n");
    return null;
  }

  private constructor(outer: HttpExchange, socket: Duplex, hasOneRequest: boolean, timers: Timers) {
    const { target, host, isTls, version } = outer.request;
    // etcd's WebSocket proxy forwards only these request headers.
    const headers = new Map([
      ["authorization", authorizationOf(outer.request)],
      ["origin", outer.request.header("origin")],
      ["referer", outer.request.header("referer")],
    ]);
    const header = (name: string): string | undefined => headers.get(name);
    this.request = { method: "POST", target, host, isTls, version, header, names: () => [...headers.keys()] };
    this.connection = outer.connection;
    this.audit = outer.audit;
    this.#outer = outer;
    this.#socket = socket;
    this.#hasOneRequest = hasOneRequest;
    this.#timers = timers;
    socket.on("data", (chunk: Buffer) => this.#received(chunk));
    socket.on("drain", () => this.#drained());
    socket.on("end", () => this.#gone());
    socket.on("error", () => {});
    socket.on("close", () => {
      this.#idleTimer?.cancel();
      this.#gone();
    });
    this.#awaitProgress();
  }

  get isOpen(): boolean {
    return !this.#hasResponded;
  }

  get queuedBytes(): number {
    return this.#socket.writableLength;
  }

  readBody(reader: BodyReader): void {
    this.#reader = reader;
  }

  pauseBody(): void {
    this.#isPaused = true;
  }

  resumeBody(): void {
    this.#isPaused = false;
    this.#readMore();
  }

  received(bytes: Buffer): void {
    this.#reader?.received(bytes);
  }

  messageEnded(): void {
    const reader = this.#reader;
    if (reader === null) return;
    if (!this.#hasResponded) this.#idleTimer?.cancel();
    reader.received(NEWLINE);
    if (!this.#hasOneRequest) return;
    this.#reader = null;
    reader.ended();
  }

  ping(bytes: Buffer): void {
    if (this.#socket.writable) this.#write(frameOf(Opcode.Pong, true, bytes));
  }

  closed(code: number | null): void {
    const hadResponded = this.#hasResponded;
    this.#hasResponded = true;
    this.#close(code);
    if (!hadResponded) this.owner?.cancelled();
  }

  #received(chunk: Buffer): void {
    this.#receivedBytes += chunk.length;
    this.#unread = this.#unread === null ? chunk : Buffer.concat([this.#unread, chunk]);
    this.#socket.pause();
    this.#readMore();
  }

  /**
   * Parses as many of the received frames as one event-loop turn allows. While the client is not reading the responses,
   * no frames are processed, not even pings.
   */
  #readMore(): void {
    const socket = this.#socket;
    if (this.#isScheduled || this.#isPaused || socket.writableNeedDrain) return;
    const unread = this.#unread;
    if (unread === null) {
      socket.resume();
      return;
    }
    const read = this.#frames.read(unread, 0, FRAMES_PER_TURN);
    this.#unread = read < unread.length ? unread.subarray(read) : null;
    this.#isScheduled = true;
    this.#timers.nextTurn(() => {
      this.#isScheduled = false;
      this.#readMore();
    });
  }

  #drained(): void {
    if (!this.#hasResponded) this.owner?.drained?.();
    this.#readMore();
  }

  /** Handles a client that disconnected without a close frame. */
  #gone(): void {
    if (this.#hasResponded) return;
    this.#hasResponded = true;
    this.#close(null);
    this.owner?.cancelled();
  }

  /** A WebSocket cannot carry the status and headers, so only the body is sent. The body also describes any error. */
  respond(status: number, _headers: HeaderFields, body: string | Uint8Array): void {
    this.#outer.respondedOnSocket?.(status);
    this.send(body);
    this.end();
  }

  begin(): void {}

  send(piece: string | Uint8Array): boolean {
    if (this.#hasResponded) return false;
    const bytes = typeof piece === "string" ? Buffer.from(piece) : piece;
    for (let start = 0; start < bytes.length;) {
      const newline = bytes.indexOf(0x0a, start);
      const end = newline < 0 ? bytes.length : newline;
      this.#sendPart(bytes.subarray(start, end), newline >= 0);
      start = end + 1;
    }
    return !this.#socket.writableNeedDrain;
  }

  end(): void {
    if (this.#hasResponded) return;
    if (this.#isInMessage) this.#sendPart(NOTHING, true);
    this.#hasResponded = true;
    this.#close(CloseCode.Normal);
  }

  cutOff(): void {
    this.#hasResponded = true;
    this.#socket.destroy();
  }

  switchTo(): null {
    return null;
  }

  #sendPart(payload: Uint8Array, isFinal: boolean): void {
    const opcode = this.#isInMessage ? Opcode.Continuation : Opcode.Text;
    this.#isInMessage = !isFinal;
    this.#write(frameOf(opcode, isFinal, payload));
  }

  /** Writes a frame. All frames of one event-loop turn are flushed together. */
  #write(frame: Buffer): void {
    const socket = this.#socket;
    if (socket.writableCorked === 0) {
      socket.cork();
      this.#timers.nextTurn(() => socket.uncork());
    }
    const { length } = frame;
    if (length < LARGE_MESSAGE_BYTES) return void socket.write(frame);
    this.connection.unsent?.change(length);
    socket.write(frame, () => this.connection.unsent?.change(-length));
  }

  /**
   * Sends a close frame, and waits for the client to close the connection. The wait lasts as long as the client keeps
   * reading the remaining data.
   */
  #close(code: number | null): void {
    const socket = this.#socket;
    this.#reader = null;
    this.#isPaused = false;
    if (!socket.writable) return;
    const payload = code === null ? NOTHING : Buffer.from([code >> 8, code & 0xff]);
    socket.end(frameOf(Opcode.Close, true, payload));
    this.#awaitProgress();
    this.#readMore();
  }

  #awaitProgress(): void {
    this.#idleTimer?.cancel();
    this.#progress = this.#moved();
    this.#idleTimer = this.#timers.after(this.#hasResponded ? CLOSING_MS : UNUSED_MS, () => this.#checkIdle());
  }

  #checkIdle(): void {
    if (this.#progress !== this.#moved()) this.#awaitProgress();
    else if (this.#hasResponded) this.#socket.destroy();
    else this.closed(CloseCode.GoingAway);
  }

  /**
   * Returns a counter that changes whenever the client sends or reads data. Bytes that arrive after the response is
   * complete do not count.
   */
  #moved(): number {
    return (this.#hasResponded ? 0 : this.#receivedBytes) - this.#socket.writableLength;
  }
}

/** The GUID that RFC 6455 appends to the client's key to compute Sec-WebSocket-Accept. */
const ACCEPT_SUFFIX = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

export function isWebSocketUpgrade(request: HttpRequest): boolean {
  const upgrade = request.header("upgrade");
  return (
    upgrade !== undefined && /\bwebsocket\b/i.test(upgrade) && /\bupgrade\b/i.test(request.header("connection") ?? "")
  );
}

/**
 * Returns the response headers that accept the handshake (RFC 6455, section 4.2). If the handshake is invalid, sends
 * the same error as etcd's WebSocket library and returns null.
 */
function acceptance(exchange: HttpExchange): HeaderFields | null {
  const { request } = exchange;
  const key = request.header("sec-websocket-key") ?? "";
  if (request.method !== "GET") return reject(exchange, 405, "Method Not Allowed");
  if (request.header("sec-websocket-version") !== "13" || Buffer.from(key, "base64").length !== 16) {
    return reject(exchange, 400, "Bad Request");
  }
  const accepted = {
    upgrade: "websocket",
    connection: "Upgrade",
    "sec-websocket-accept": createHash("sha1").update(`${key}${ACCEPT_SUFFIX}`).digest("base64"),
  };
  const protocols = request.header("sec-websocket-protocol") ?? "";
  return protocols.startsWith("Bearer") ? { ...accepted, "sec-websocket-protocol": "Bearer" } : accepted;
}

/**
 * Returns the client's token as an Authorization header value. Browsers cannot set that header on a WebSocket, so the
 * token comes as a subprotocol ("Bearer, <token>") or as the cookie "token". Other clients may send the header itself,
 * which etcd ignores.
 */
function authorizationOf(request: HttpRequest): string | undefined {
  const cookie = /(?:^|;\s*)token=([^;]*)/.exec(request.header("cookie") ?? "")?.[1];
  if (cookie !== undefined) return `Bearer ${cookie}`;
  const [, token] = /Bearer,\s*(.*)$/.exec(request.header("sec-websocket-protocol") ?? "") ?? [];
  return token === undefined ? request.header("authorization") : `Bearer ${token.trim()}`;
}

function reject(exchange: HttpExchange, status: number, text: string): null {
  const headers = {
    "content-type": "text/plain; charset=utf-8",
    "sec-websocket-version": "13",
    "x-content-type-options": "nosniff",
  };
  exchange.respond(status, headers, `${text}\n`);
  return null;
}
