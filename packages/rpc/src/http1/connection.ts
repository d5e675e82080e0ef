/**
 * The server side of an HTTP/1.1 connection: it decides when node:http (request-parser.ts) gets which bytes, and enforces
 * the limits. Requests are handled one at a time, in order:
 *
 *   idle ─▶ read headers ─▶ handler: read body, write response ─▶ idle (keep-alive), or lingering close
 *             └─ malformed, too large or too slow ─▶ error response ─▶ lingering close
 *
 * In a lingering close, the server half-closes after the last response, then discards input until the client closes
 * too. This is needed because closing a socket with unread bytes makes the kernel discard the response.
 *
 * Bytes that cannot be processed yet are buffered: a pipelined request, or a body that the handler is not reading yet.
 * If the buffer grows large, the socket is paused. {@link ReadScheduler} limits the time spent reading in one
 * event-loop turn. That limit is checked before each received chunk, and before each further piece of the chunk.
 *
 * A client may half-close before it has its response, which at first looks the same as a disconnect. If the client has
 * disconnected, its kernel rejects our TCP keepalive probes after a minute, and our next write fails. `sweep` detects
 * this by making an empty write once per second.
 *
 * An idle connection stays open until the client closes it. Proxies reuse connections, and would lose a request that
 * races with our close. The listener limits the number of connections.
 */
import type { Server } from "node:http";
import type { Duplex } from "node:stream";
import { type Clock, NO_BYTES } from "@quorate/platform";
import type { HttpHandler } from "../http/exchange.ts";
import type { HttpDate } from "../http/response-fields.ts";
import type { ManagedConnection, MemoryBudget } from "../http2/connection-set.ts";
import { BudgetShare, LONG_CHUNK_BYTES, type Reader, type ReadScheduler } from "../http2/connection-set.ts";
import type { CloseReason } from "../http2/transport.ts";
import type { RpcLimits } from "../limits.ts";
import type { AcceptedSocket } from "../server/method.ts";
import { type ExchangeCarrier, Http1Exchange, Outbox } from "./exchange.ts";
import { CHUNKED, nodeHttp, type ParserOwner, type Refusal, RequestParser } from "./request-parser.ts";

/** Options of `RpcServer.acceptHttp1`: properties of the socket, and how to handle its requests. */
export interface AcceptedHttp1 extends AcceptedSocket {
  /** Handles the requests. */
  readonly handler: HttpHandler;
  /** The underlying TCP socket, if the connection uses TLS. */
  readonly carrier?: Duplex;
  /**
   * The timeout for receiving the request headers. A request body of known length times out if it stalls for three
   * times this duration.
   */
  readonly headMs: number;
  readonly hooks?: Http1Hooks;
}

/** Callbacks that report whether a connection is busy or idle. */
export interface Http1Hooks {
  /** Called when a request arrives. */
  asked(): void;
  /** Called when a streamed response begins, which may last indefinitely. */
  streams(): void;
  /**
   * Called when the client half-closes the connection while responses are outstanding. The client may have
   * disconnected, but only a write to the socket can reveal that.
   */
  mayHaveGone(): void;
  /** Called when all responses are complete and written to the socket. */
  answered(): void;
}

/** State shared by all HTTP/1.1 connections of a server. */
export interface Http1Context {
  readonly clock: Clock;
  readonly reading: ReadScheduler;
  /** Limits the memory, across all connections, for responses that clients have not read yet. */
  readonly unsent: MemoryBudget;
  /** Limits the memory, across all connections, for request headers and unprocessed input. */
  readonly input: MemoryBudget;
  /** The server of node:http that parses all requests. The first connection creates it. */
  http: Server | null;
  readonly date: HttpDate;
  readonly limits: RpcLimits;
  scheduleFlush(connection: Http1Connection): void;
  connectionClosed(connection: Http1Connection, reason: CloseReason): void;
}

/** How long the server waits, after its last response, for the client to close its side of the connection. */
const LINGER_MS = 5000;
const NOTHING: Buffer = Buffer.alloc(0);
/** Reading from the socket is paused while this many received bytes are waiting to be processed. */
const HELD_BYTES_MAX = 64 * 1024;
/** The server reads and discards an unneeded request body up to this size, so that the connection can be reused. */
const DROPPED_BYTES_MAX = 256 * 1024;
/** Input up to this size does not count against the shared budget, so that an ordinary request never fails for lack of it. */
const UNCOUNTED_BYTES = 8 * 1024;

const [LF, CR] = [10, 13] as const;
const HEAD_TOO_LARGE: Refusal = { status: 431, reason: "the request's head is too large" };
const HEAD_TOO_SLOW: Refusal = { status: 408, reason: "the request's head took too long" };
const NO_MEMORY: Refusal = { status: 503, reason: "too many requests are still arriving" };
const BODY_TOO_SLOW: Refusal = { status: 408, reason: "the request's body stalled for too long" };

export class Http1Connection implements ExchangeCarrier, ManagedConnection, ParserOwner, Reader {
  readonly socket: Duplex;
  readonly outbox: Outbox;
  readonly unsent: BudgetShare;
  readonly highWaterBytes: number;
  state: unknown = undefined;
  isClosed = false;
  readonly #context: Http1Context;
  readonly #accepted: AcceptedHttp1;
  readonly #parser: RequestParser;
  readonly #input: BudgetShare;
  /** The memory that the current request's headers take. */
  #headBytes = 0;
  #commonName: string | null | undefined = undefined;

  #exchange: Http1Exchange | null = null;
  /** The number of request body bytes that remain to be read, or {@link CHUNKED} until a chunked body ends. */
  #bodyBytes = 0;
  /** True once the body reader's `ended` has been called. */
  #isBodyEnded = false;
  /** The number of body bytes discarded because the response was already complete. */
  #droppedBytes = 0;
  /** True while the client waits for 100 Continue. */
  #awaitsContinue = false;

  /** Received bytes that have not been processed. */
  #unread: Buffer = NOTHING;
  #isReading = false;
  #isPaused = false;
  /**
   * True while reading is postponed to a later event-loop turn. `ReadScheduler`, which limits the reading time per
   * turn, then calls `readOn`.
   */
  #isWaiting = false;
  /** True while further requests are deferred until the client reads its responses. */
  #isHeld = false;
  /** True once the client has half-closed. */
  #hasEnded = false;

  #isDirty = false;
  /**
   * True if the connection was last reported as busy, through the `asked` callback. The `answered` callback reports it
   * as idle again.
   */
  #isBusy = false;
  /** True if the connection closes after the current response. */
  #isLast = false;
  /** True once the last response is complete. Further input is discarded. */
  #isClosing = false;
  /**
   * True if the client may still be sending. The server must then half-close and discard input until the client closes,
   * or the kernel would discard the response.
   */
  #mustLinger = false;
  /** True once the server has half-closed. */
  #hasFinished = false;
  #isEvicted = false;
  #closeReason: CloseReason | null = null;
  /**
   * The time from which timeouts are measured: when the connection became idle, a request began, or a request body or
   * response last made progress.
   */
  #sinceMs: number;
  readonly openedMs: number;

  constructor(socket: Duplex, context: Http1Context, accepted: AcceptedHttp1) {
    const { limits } = context;
    this.socket = socket;
    this.highWaterBytes = limits.streamHighWaterBytes;
    this.#context = context;
    this.#accepted = accepted;
    this.openedMs = context.clock.monotonicMs();
    this.#sinceMs = this.openedMs;
    this.unsent = new BudgetShare(context.unsent, () => this.giveUp());
    this.#input = new BudgetShare(context.input, () => this.giveUp());
    this.outbox = new Outbox(socket, accepted.isTcp ?? false, limits.turnBytes, this.unsent);
    context.http ??= RequestParser.server(limits.maxHeaderListBytes);
    this.#parser = new RequestParser(context.http, this);
    // Clients may half-close before they have received their responses.
    socket.allowHalfOpen = true;
    socket.on("data", this.#onData);
    socket.on("end", this.#onEnd);
    socket.on("drain", this.#onDrain);
    socket.on("error", this.#onError);
    socket.on("close", this.#onClose);
  }

  /** The number of requests without a complete response (0 or 1). */
  get streamCount(): number {
    return this.#exchange?.isOpen === true ? 1 : 0;
  }

  get peerCommonName(): string | null {
    if (this.#commonName === undefined) this.#commonName = this.#accepted.commonName?.() ?? null;
    return this.#commonName;
  }

  readonly #onData = (chunk: Buffer): void => this.receive(chunk);

  /**
   * Processes bytes from the client. If this event-loop turn's time for reading is used up, they are processed in a
   * later turn. The chunk must not be mutated afterwards.
   */
  receive(chunk: Buffer): void {
    if (this.#isClosing) return;
    this.#unread = this.#unread.length === 0 ? chunk : Buffer.concat([this.#unread, chunk]);
    if (this.#isWaiting) {
      if (this.#unread.length >= HELD_BYTES_MAX) this.#pause();
      this.#countInput();
      return;
    }
    const nowMs = this.#context.clock.monotonicMs();
    const isShort = chunk.length < LONG_CHUNK_BYTES;
    if (this.#context.reading.hasTime(isShort, nowMs)) this.#read(nowMs);
    else this.#wait(isShort);
  }

  readOn(): void {
    this.#isWaiting = false;
    if (!this.isClosed) this.#read(this.#context.clock.monotonicMs());
  }

  #wait(isShort: boolean): void {
    if (this.#isWaiting || this.isClosed) return;
    this.#isWaiting = true;
    this.#context.reading.wait(this, isShort);
    this.#countInput();
  }

  #countInput(): void {
    const bytes = this.#isClosing ? 0 : this.#headBytes + this.#unread.length;
    if (this.#input.tryChange((bytes > UNCOUNTED_BYTES ? bytes : 0) - this.#input.heldBytes)) return;
    // The refusal says that a request had no effect, which is unknown once its handler has all of it.
    if (this.#exchange !== null && this.#bodyBytes === 0) this.giveUp();
    else this.#reject(NO_MEMORY);
  }

  #pause(): void {
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.socket.pause();
  }

  /** Processes as much buffered input as possible, and schedules a flush of the responses produced. */
  #read(nowMs: number): void {
    if (this.#isReading) return;
    this.#isReading = true;
    for (let pieces = 0; !this.#isClosing; pieces++) {
      const exchange = this.#exchange;
      // The headers and the body of one request are read together.
      if (pieces >= 2 && this.#unread.length > 0 && !this.#context.reading.hasTime()) {
        this.#wait(false);
        break;
      }
      if (exchange === null) {
        if (this.#unread.length === 0) break;
        this.#isHeld = this.#isFull();
        if (this.#isHeld) break;
        this.#readHead(nowMs);
      } else if (!exchange.isOpen && (this.#bodyBytes === 0 || this.#isLast)) this.#finishExchange(nowMs);
      else if (this.#isBodyEnded || !this.#readBody(exchange, nowMs)) break;
    }
    this.#countInput();
    this.#isReading = false;
    if (this.#isDirty) this.#context.scheduleFlush(this);
    if (this.isClosed) return;
    if (this.#hasEnded) this.#readEnd();
    this.#pauseOrResume();
  }

  /** True if further requests must wait for earlier responses. */
  #isFull(): boolean {
    return !this.#parser.isReady || this.outbox.isBlocked || this.outbox.bytes >= this.highWaterBytes;
  }

  #pauseOrResume(): void {
    if (this.#unread.length >= HELD_BYTES_MAX) this.#pause();
    else if (this.#isPaused) {
      this.#isPaused = false;
      this.socket.resume();
    }
  }

  /**
   * Removes `bytes` of the buffered input, or with {@link CHUNKED} everything up to the next empty line. Headers and
   * chunked bodies both end with one, so the piece never reaches into the next request.
   */
  #take(bytes: number): Buffer {
    const unread = this.#unread;
    let end = bytes;
    if (bytes === CHUNKED) {
      // The CR LF CR LF may have begun in the previous piece.
      const mark = unread[0] === LF || unread[1] === LF ? "\n" : "\r\n\r\n";
      const at = unread.indexOf(mark, 0, "latin1");
      end = at < 0 ? unread.length : at + mark.length;
    }
    this.#unread = end < unread.length ? unread.subarray(end) : NOTHING;
    return unread.subarray(0, end);
  }

  /** Parses the next piece of a request's headers, and calls the handler if they are complete. */
  #readHead(nowMs: number): void {
    const piece = this.#take(CHUNKED);
    const parser = this.#parser;
    // Some clients send an empty line after a body.
    if (parser.head === "" && piece.every((byte) => byte === CR || byte === LF)) return;
    if (parser.head === "") this.#sinceMs = nowMs;
    const { maxHeaderListBytes } = this.#context.limits;
    if (parser.head.length + piece.length > maxHeaderListBytes) return this.#reject(HEAD_TOO_LARGE);
    // node:http and the parser each keep a copy, and every piece and field is an object of its own.
    this.#headBytes += 4 * piece.length + 64;
    const request = parser.readHead(piece, this.#accepted.isTls ?? false);
    if (parser.refusal !== null) return this.#reject(parser.refusal);
    // A complete head is kept only once, however long its request stays open.
    if (request !== null) this.#headBytes >>= 2;
    this.#countInput();
    if (request === null || this.#isClosing) return;
    this.#sinceMs = nowMs;
    this.#bodyBytes = request.bodyBytes;
    this.#isBodyEnded = false;
    this.#droppedBytes = 0;
    this.#awaitsContinue = request.bodyBytes !== 0 && request.version === "1.1" && !!request.header("expect");
    if (!request.response.shouldKeepAlive) this.#isLast = true;
    if (!this.#isBusy) {
      this.#isBusy = true;
      this.#accepted.hooks?.asked();
    }
    this.#exchange = new Http1Exchange(request, this);
    this.#accepted.handler(this.#exchange);
  }

  /** Delivers the next chunk of the body, or its end. Returns false if no data is buffered or no reader is ready. */
  #readBody(exchange: Http1Exchange, nowMs: number): boolean {
    const { isOpen, reader } = exchange;
    if (isOpen && (reader === null || exchange.isBodyPaused)) return false;
    if (this.#bodyBytes === 0) {
      this.#isBodyEnded = true;
      if (isOpen) reader!.ended();
      return true;
    }
    if (this.#unread.length === 0) return false;
    this.#awaitsContinue = false;
    this.#sinceMs = nowMs;
    const piece = this.#take(this.#bodyBytes);
    const bytes = this.#parser.readBody(exchange.request, piece);
    if (this.#parser.refusal !== null) {
      this.#reject(this.#parser.refusal);
      return false;
    }
    if (exchange.request.response.req.complete) this.#bodyBytes = 0;
    else if (this.#bodyBytes !== CHUNKED) this.#bodyBytes -= piece.length;
    if (!isOpen) this.#droppedBytes += piece.length;
    if (this.#droppedBytes > DROPPED_BYTES_MAX) this.#isLast = true;
    if (isOpen && bytes !== null) reader!.received(bytes);
    return true;
  }

  /** Called when the response is complete and the request body has been read or will be discarded. */
  #finishExchange(nowMs: number): void {
    this.#exchange = null;
    this.#sinceMs = nowMs;
    this.#headBytes = 0;
    // Schedule a flush, because it is the flush that reports the connection as idle (the `answered` callback). The
    // response's own flush may have happened before the request body was fully read.
    this.touched();
    if (this.#isLast) this.#beginClosing("local");
  }

  /** Sends an error response to an invalid request, and closes the connection. */
  #reject({ status, reason }: Refusal): void {
    const exchange = this.#exchange;
    this.#exchange = null;
    if (exchange === null || (exchange.isOpen && !exchange.hasBegun)) {
      // node:http has no response object for a request that it cannot parse.
      const head = `HTTP/1.1 ${status} ${nodeHttp().STATUS_CODES[status]}\r\ncontent-type: text/plain; charset=utf-8\r\n`;
      const rest = `content-length: ${reason.length + 1}\r\ndate: ${this.#context.date.now()}\r\nconnection: close`;
      this.outbox.put(Buffer.from(`${head}${rest}\r\n\r\n${reason}\n`));
    }
    this.#beginClosing("protocol");
    this.#dropInput();
    this.touched();
    exchange?.gone();
  }

  readonly #onEnd = (): void => {
    this.#hasEnded = true;
    if (this.#isBusy) this.#accepted.hooks?.mayHaveGone();
    if (!this.#isReading && !this.#isWaiting) this.#readEnd();
  };

  /** Handles the client's half-close, once its buffered input has been processed as far as possible. */
  #readEnd(): void {
    const exchange = this.#exchange;
    if (this.#isClosing || this.#isWaiting || this.#isHeld) return;
    // An incomplete request can never be completed after a half-close.
    if (exchange === null) this.#beginClosing("peer");
    else if (this.#bodyBytes !== 0 && this.#unread.length === 0) {
      if (exchange.isOpen) this.destroy("peer");
      else this.#beginClosing("peer");
    } else if (this.#bodyBytes === 0) exchange.sideClosed();
  }

  addConnectionFields(fields: string[], mustClose: boolean): void {
    if (mustClose || this.#awaitsContinue || this.#bodyBytes > DROPPED_BYTES_MAX) this.#isLast = true;
    fields.push("date", this.#context.date.now(), "connection", this.#isLast ? "close" : "keep-alive");
  }

  written(bytes: Buffer): void {
    if (bytes.length > 0) this.outbox.put(bytes);
    this.touched();
  }

  parserReady(): void {
    if (this.#isHeld) this.touched();
  }

  bodyWanted(): void {
    if (this.#awaitsContinue && this.#unread.length === 0) {
      this.#awaitsContinue = false;
      this.#exchange!.request.response.writeContinue();
    }
    if (!this.#isReading) this.#wait(true);
  }

  streams(): void {
    if (!this.#hasEnded) this.#accepted.hooks?.streams();
  }

  answered(): void {
    if (this.#isReading) return;
    if (this.#bodyBytes === 0 || this.#isLast) this.#finishExchange(this.#context.clock.monotonicMs());
    this.#countInput();
    // Defer the next request to a later event-loop turn, because the caller may be in the middle of other work. A
    // client that pipelines requests is read with low priority.
    if (this.#unread.length > 0 || this.#hasEnded) this.#wait(false);
  }

  handOver(): Duplex {
    const { socket } = this;
    this.outbox.flush();
    this.outbox.clear();
    socket.off("data", this.#onData);
    socket.off("end", this.#onEnd);
    socket.off("drain", this.#onDrain);
    socket.off("error", this.#onError);
    socket.off("close", this.#onClose);
    socket.allowHalfOpen = false;
    if (this.#isPaused) socket.resume();
    if (this.#unread.length > 0) socket.unshift(this.#unread);
    this.streams();
    this.#isClosing = true;
    this.#finish("local");
    return socket;
  }

  touched(): void {
    if (this.#isDirty || this.isClosed) return;
    this.#isDirty = true;
    if (!this.#isReading) this.#context.scheduleFlush(this);
  }

  flush(): void {
    this.#isDirty = false;
    if (this.isClosed) return;
    if (this.#isEvicted) {
      this.destroy("memory");
      return;
    }
    const { outbox } = this;
    if (!outbox.flush()) this.touched();
    else if (outbox.isEmpty && !outbox.isBlocked) this.#allLeft();
    if (this.#isHeld && !this.#isFull()) {
      this.#isHeld = false;
      // Resume reading with low priority, so that clients with small requests are served first.
      this.#wait(false);
    }
    const exchange = this.#exchange;
    if (exchange?.isOwnerWaiting === true && outbox.bytes < this.highWaterBytes / 2) exchange.drained();
  }

  #allLeft(): void {
    if (this.#isClosing) {
      if (this.#hasFinished) return;
      this.#hasFinished = true;
      this.#sinceMs = this.#context.clock.monotonicMs();
      if (this.#mustLinger) this.socket.end();
      else this.socket.end(() => this.socket.destroy());
      this.#unread = NOTHING;
      this.#pauseOrResume();
    } else if (this.#isBusy && this.#exchange === null) {
      this.#isBusy = false;
      this.#sinceMs = this.#context.clock.monotonicMs();
      this.#accepted.hooks?.answered();
    }
  }

  readonly #onDrain = (): void => {
    this.outbox.isBlocked = false;
    this.flush();
  };

  giveUp(): void {
    this.#isEvicted = true;
    this.touched();
  }

  cutOff(): void {
    this.outbox.flush();
    this.destroy("local");
  }

  /** Closes the connection once all output has been written. */
  #beginClosing(reason: CloseReason): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#closeReason = reason;
    this.#mustLinger = reason === "protocol" || this.#bodyBytes !== 0 || this.#unread.length > 0;
    this.touched();
  }

  /** Stops accepting requests. Closes now if idle, otherwise after the current response. */
  drain(): void {
    this.#isLast = true;
    if (this.#exchange === null) this.#beginClosing("drained");
  }

  close(reason: CloseReason): void {
    this.destroy(reason);
  }

  /** Closes the socket immediately. */
  destroy(reason: CloseReason): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#isClosing = true;
    this.socket.destroy();
    this.#finish(this.#closeReason ?? reason);
  }

  #finish(reason: CloseReason): void {
    this.isClosed = true;
    this.#dropInput();
    this.outbox.clear();
    const exchange = this.#exchange;
    this.#exchange = null;
    this.#context.connectionClosed(this, reason);
    exchange?.gone();
  }

  #dropInput(): void {
    this.#unread = NOTHING;
    this.#parser.head = "";
    this.#parser.destroy();
    this.#input.change(-this.#input.heldBytes);
  }

  endStreams(): void {}

  readonly #onError = (): void => this.destroy("socket-error");
  readonly #onClose = (): void => this.destroy("peer");

  /** Checks the connection's timeouts. Called once per second. */
  sweep(nowMs: number): void {
    const sinceMs = nowMs - this.#sinceMs;
    const { headMs } = this.#accepted;
    const exchange = this.#exchange;
    if (this.#isClosing) {
      if (this.#hasFinished && this.socket.writableLength === 0 && sinceMs >= LINGER_MS) this.destroy("local");
    } else if (this.#isWaiting || this.#isHeld) {
      // No timeout applies while it is the server, not the client, that delays the reading of requests.
    } else if (exchange === null) {
      if (this.#parser.head !== "" && sinceMs >= headMs) this.#reject(HEAD_TOO_SLOW);
    } else if (this.#waitsForBody(exchange)) {
      if (sinceMs >= 3 * headMs) this.#reject(BODY_TOO_SLOW);
    } else if (this.#hasEnded) {
      // Report the client's half-close again, because the request handler may have registered its callbacks only after
      // the first report.
      if (this.#bodyBytes === 0) exchange.sideClosed();
      if (!this.isClosed && !this.outbox.isBlocked) (this.#accepted.carrier ?? this.socket).write(NO_BYTES);
    }
  }

  /**
   * True if the timeout for the request body applies. It applies while the client has yet to finish a body of known
   * length, or a body whose response is already complete. Other request bodies may stall indefinitely.
   */
  #waitsForBody({ isOpen, reader, isBodyPaused }: Http1Exchange): boolean {
    if (!isOpen) return true;
    return this.#bodyBytes > 0 && this.#unread.length === 0 && reader !== null && !isBodyPaused;
  }
}
