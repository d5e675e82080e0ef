/**
 * The server side of an HTTP/1.1 connection. Requests are handled one at a time, in order:
 *
 *   idle ─▶ read headers ─▶ handler: read body, write response ─▶ idle (keep-alive), or lingering close
 *             └─ malformed, too large or too slow ─▶ error response ─▶ lingering close
 *
 * In a lingering close, the server half-closes after the last response, then discards input until the client closes
 * too. This is needed because closing a socket with unread bytes makes the kernel discard the response.
 *
 * Bytes that cannot be processed yet are buffered: a pipelined request, or a body that the handler is not reading yet.
 * If the buffer grows large, the socket is paused. {@link ReadScheduler} limits the time spent reading in one
 * event-loop turn. That limit is checked before each received chunk, and before each further request in the chunk.
 *
 * A client may half-close before it has its response, which at first looks the same as a disconnect. If the client has
 * disconnected, its kernel rejects our TCP keepalive probes after a minute, and our next write fails. `sweep` detects
 * this by making an empty write once per second.
 *
 * An idle connection stays open until the client closes it. Proxies reuse connections, and would lose a request that
 * races with our close. The listener limits the number of connections.
 */
import type { Duplex } from "node:stream";
import { type Clock, NO_BYTES } from "@quorate/platform";
import type { HttpHandler } from "../http/exchange.ts";
import type { ManagedConnection, MemoryBudget } from "../http2/connection-set.ts";
import { BudgetShare, LONG_CHUNK_BYTES, type Reader, type ReadScheduler } from "../http2/connection-set.ts";
import type { CloseReason } from "../http2/transport.ts";
import type { RpcLimits } from "../limits.ts";
import type { AcceptedSocket } from "../server/method.ts";
import { ChunkedBody } from "./chunked-body.ts";
import { type ExchangeCarrier, Http1Exchange, Outbox } from "./exchange.ts";
import { CHUNKED, type HeadReader, type Refusal } from "./request-head.ts";
import type { HttpDate } from "./response-head.ts";
import { fieldLines, type ResponseHeadCache, statusLine } from "./response-head.ts";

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
  readonly heads: HeadReader;
  readonly answerHeads: ResponseHeadCache;
  readonly date: HttpDate;
  readonly limits: RpcLimits;
  scheduleFlush(connection: Http1Connection): void;
  connectionClosed(connection: Http1Connection, reason: CloseReason): void;
}

/** How long the server waits, after its last response, for the client to close its side of the connection. */
const LINGER_MS = 5000;
/** Reading from the socket is paused while this many received bytes are waiting to be processed. */
const HELD_BYTES_MAX = 64 * 1024;
/** The server reads and discards an unneeded request body up to this size, so that the connection can be reused. */
const DROPPED_BYTES_MAX = 256 * 1024;

const HEAD_END = Buffer.from("\r\n\r\n");
const HEAD_TOO_LARGE: Refusal = { status: 431, reason: "the request's head is too large" };
const HEAD_TOO_SLOW: Refusal = { status: 408, reason: "the request's head took too long" };
const BODY_TOO_SLOW: Refusal = { status: 408, reason: "the request's body stalled for too long" };
const BAD_CHUNK: Refusal = { status: 400, reason: "the request's body has malformed chunks" };

const KEEP_ALIVE = "connection: keep-alive\r\n";
const CLOSE = "connection: close\r\n";

export class Http1Connection implements ExchangeCarrier, ManagedConnection, Reader {
  readonly socket: Duplex;
  readonly outbox: Outbox;
  readonly unsent: BudgetShare;
  readonly highWaterBytes: number;
  state: unknown = undefined;
  isClosed = false;
  readonly #context: Http1Context;
  readonly #accepted: AcceptedHttp1;
  #commonName: string | null | undefined = undefined;

  #exchange: Http1Exchange | null = null;
  /**
   * The number of request body bytes that remain to be read, or {@link CHUNKED} while `#chunks` is decoding a chunked
   * body.
   */
  #bodyBytes = 0;
  #chunks: ChunkedBody | null = null;
  /** True once the body reader's `ended` has been called. */
  #isBodyEnded = false;
  /** The number of body bytes discarded because the response was already complete. */
  #droppedBytes = 0;
  /** True while the client waits for 100 Continue. */
  #awaitsContinue = false;

  /** Received bytes that have not been processed, starting at `#at`. */
  #unread: Buffer | null = null;
  #at = 0;
  /**
   * The number of bytes in `#unread` that have already been searched for the empty line that ends the request headers.
   */
  #searchedBytes = 0;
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

  constructor(socket: Duplex, context: Http1Context, accepted: AcceptedHttp1) {
    const { limits } = context;
    this.socket = socket;
    this.highWaterBytes = limits.streamHighWaterBytes;
    this.#context = context;
    this.#accepted = accepted;
    this.#sinceMs = context.clock.monotonicMs();
    this.unsent = new BudgetShare(context.unsent, () => this.giveUp());
    this.outbox = new Outbox(socket, accepted.isTcp ?? false, limits.turnBytes, this.unsent);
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

  get answerHeads(): ResponseHeadCache {
    return this.#context.answerHeads;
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
    if (this.#unread === null) this.#unread = chunk;
    else {
      this.#unread = Buffer.concat([this.#unread.subarray(this.#at), chunk]);
      this.#at = 0;
    }
    if (this.#isWaiting) {
      if (this.#unread.length >= HELD_BYTES_MAX) this.#pause();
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
    let requests = 0;
    while (!this.#isClosing) {
      const exchange = this.#exchange;
      if (exchange === null) {
        if (this.#unread === null) break;
        if (this.#isFull()) {
          this.#isHeld = true;
          break;
        }
        if (requests > 0 && !this.#context.reading.hasTime()) {
          this.#wait(false);
          break;
        }
        if (!this.#readHead(nowMs)) break;
        requests++;
      } else if (!exchange.isOpen && (this.#bodyBytes === 0 || this.#isLast)) this.#finishExchange(nowMs);
      else if (this.#isBodyEnded || !this.#readBody(exchange, nowMs)) break;
    }
    this.#isReading = false;
    if (this.#isDirty) this.#context.scheduleFlush(this);
    if (this.isClosed) return;
    if (this.#hasEnded) this.#readEnd();
    this.#pauseOrResume();
  }

  /** True if so much output is pending that further requests must wait. */
  #isFull(): boolean {
    return this.outbox.isBlocked || this.outbox.bytes >= this.highWaterBytes;
  }

  #pauseOrResume(): void {
    const heldBytes = this.#unread === null ? 0 : this.#unread.length - this.#at;
    // The socket is paused only if the server is the one delaying the input. It is never paused for incomplete headers,
    // because only more input can complete them.
    const waitsForUs = this.#exchange !== null || this.#isHeld || this.#isWaiting;
    if (waitsForUs && heldBytes >= HELD_BYTES_MAX) this.#pause();
    else if (this.#isPaused) {
      this.#isPaused = false;
      this.socket.resume();
    }
  }

  /** Parses the next request and calls the handler. Returns false if the headers are incomplete or rejected. */
  #readHead(nowMs: number): boolean {
    const unread = this.#unread!;
    // Some clients send an empty line after a body.
    while (this.#at < unread.length && (unread[this.#at] === 13 || unread[this.#at] === 10)) this.#at++;
    if (this.#at === unread.length) {
      this.#dropUnread();
      return false;
    }
    const { heads, limits } = this.#context;
    const headBytes = unread.length - this.#at;
    if (this.#searchedBytes > 0 && headBytes <= limits.maxHeaderListBytes) {
      const from = this.#at + Math.max(0, this.#searchedBytes - HEAD_END.length);
      this.#searchedBytes = headBytes;
      if (unread.indexOf(HEAD_END, from) < 0) return false;
    }
    const request = heads.read(unread, this.#at, this.#accepted.isTls ?? false);
    if (request === null) {
      if (heads.refusal !== null) this.#reject(heads.refusal);
      else if (headBytes > limits.maxHeaderListBytes) this.#reject(HEAD_TOO_LARGE);
      else {
        if (this.#searchedBytes === 0) this.#sinceMs = nowMs;
        this.#searchedBytes = headBytes;
      }
      return false;
    }
    this.#searchedBytes = 0;
    if (heads.end - this.#at > limits.maxHeaderListBytes) {
      this.#reject(HEAD_TOO_LARGE);
      return false;
    }
    this.#at = heads.end;
    if (this.#at === unread.length) this.#dropUnread();
    this.#sinceMs = nowMs;
    this.#bodyBytes = heads.bodyBytes;
    this.#chunks = heads.bodyBytes === CHUNKED ? new ChunkedBody() : null;
    this.#isBodyEnded = false;
    this.#droppedBytes = 0;
    this.#awaitsContinue = heads.expectsContinue && heads.bodyBytes !== 0;
    if (!heads.keepsAlive) this.#isLast = true;
    if (!this.#isBusy) {
      this.#isBusy = true;
      this.#accepted.hooks?.asked();
    }
    const exchange = new Http1Exchange(request, this);
    this.#exchange = exchange;
    this.#accepted.handler(exchange);
    return true;
  }

  #dropUnread(): void {
    this.#unread = null;
    this.#at = 0;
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
    const unread = this.#unread;
    if (unread === null) return false;
    this.#awaitsContinue = false;
    this.#sinceMs = nowMs;
    const from = this.#at;
    let [start, end] = [from, Math.min(unread.length, from + this.#bodyBytes)];
    this.#at = end;
    const chunks = this.#chunks;
    if (chunks !== null) {
      this.#at = chunks.read(unread, from);
      if (this.#at < 0) {
        this.#reject(BAD_CHUNK);
        return false;
      }
      [start, end] = [chunks.pieceStart, chunks.pieceEnd];
      if (chunks.isDone) this.#bodyBytes = 0;
    } else this.#bodyBytes -= end - from;
    const readTo = this.#at;
    if (readTo === unread.length) this.#dropUnread();
    if (isOpen) {
      if (end > start) reader!.received(unread.subarray(start, end));
    } else {
      this.#droppedBytes += readTo - from;
      if (this.#droppedBytes > DROPPED_BYTES_MAX) this.#isLast = true;
    }
    return true;
  }

  /** Called when the response is complete and the request body has been read or will be discarded. */
  #finishExchange(nowMs: number): void {
    this.#exchange = null;
    this.#sinceMs = nowMs;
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
      const body = `${reason}\n`;
      const lines = fieldLines({ "content-type": "text/plain; charset=utf-8", "content-length": String(body.length) });
      this.#isLast = true;
      this.outbox.putLatin1(`${statusLine(status)}${lines}${this.connectionLines(true)}\r\n${body}`);
    }
    this.#beginClosing("protocol");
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
    else if (this.#bodyBytes !== 0 && this.#unread === null) {
      if (exchange.isOpen) this.destroy("peer");
      else this.#beginClosing("peer");
    } else if (this.#bodyBytes === 0) exchange.sideClosed();
  }

  connectionLines(mustClose: boolean): string {
    if (mustClose || this.#awaitsContinue || this.#bodyBytes > DROPPED_BYTES_MAX) this.#isLast = true;
    return `date: ${this.#context.date.now()}\r\n${this.#isLast ? CLOSE : KEEP_ALIVE}`;
  }

  bodyWanted(): void {
    if (this.#awaitsContinue && this.#unread === null) {
      this.#awaitsContinue = false;
      this.outbox.putLatin1("HTTP/1.1 100 Continue\r\n\r\n");
      this.touched();
    }
    if (!this.#isReading) this.#wait(true);
  }

  streams(): void {
    if (!this.#hasEnded) this.#accepted.hooks?.streams();
  }

  answered(): void {
    if (this.#isReading) return;
    if (this.#bodyBytes === 0 || this.#isLast) this.#finishExchange(this.#context.clock.monotonicMs());
    // Defer the next request to a later event-loop turn, because the caller may be in the middle of other work. A
    // client that pipelines requests is read with low priority.
    if (this.#unread !== null || this.#hasEnded) this.#wait(false);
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
    if (this.#unread !== null) socket.unshift(this.#unread.subarray(this.#at));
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
      this.#dropUnread();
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
    this.#mustLinger = reason === "protocol" || this.#bodyBytes !== 0 || this.#unread !== null;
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
    this.#dropUnread();
    this.outbox.clear();
    const exchange = this.#exchange;
    this.#exchange = null;
    this.#context.connectionClosed(this, reason);
    exchange?.gone();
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
      if (this.#searchedBytes > 0 && sinceMs >= headMs) this.#reject(HEAD_TOO_SLOW);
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
    return this.#bodyBytes > 0 && this.#unread === null && reader !== null && !isBodyPaused;
  }
}
