/**
 * A client's connection over HTTP/1.1. Requests are answered one at a time, in the order they came:
 *
 *    ┌──▶ idle ──bytes──▶ head ──▶ the handler gets the exchange ──▶ its body is read, its answer is written ──┐
 *    │                      └─ malformed, too large or too slow: answered by an error ─┐                       │
 *    └──── the client may go on ◀──────────────────────────────────────────────────────┼───── both complete ◀──┘
 *                                                       closing, gently ◀──────────────┴────────────┘
 *
 * Bytes that cannot be read yet are held: those of the next request, or of a body that nobody wants yet. If they are many, the
 * socket is paused. A chunk is read when there is time ({@link ReadScheduler}), and so is each further request in it.
 *
 * A client may close its side before it has its answer. One that has gone looks the same at first. But its system refuses the
 * keep-alive probes of ours after a minute, and the next write then fails, even an empty one: see `sweep`.
 *
 * An idle connection stays until its client closes it: proxies keep theirs for later requests, and would lose one that crosses our
 * closing. How many there may be is the business of who accepts them.
 *
 * Closing gently means to end our side after the last answer, and to read and drop what the client still sends until it ends its
 * own. A socket that is closed with unread bytes makes the system throw away the answer.
 */
import type { Duplex } from "node:stream";
import { type Clock, NO_BYTES } from "@quorate/platform";
import type { HttpHandler } from "../http/exchange.ts";
import type { ManagedConnection, MemoryBudget } from "../http2/connection-set.ts";
import { LONG_CHUNK_BYTES, type Reader, type ReadScheduler } from "../http2/connection-set.ts";
import type { CloseReason } from "../http2/transport.ts";
import type { RpcLimits } from "../limits.ts";
import type { AcceptedSocket } from "../server/method.ts";
import { ChunkedBody } from "./chunked-body.ts";
import { type ExchangeCarrier, Http1Exchange, Outbox } from "./exchange.ts";
import { CHUNKED, type HeadReader, type Refusal } from "./request-head.ts";
import type { HttpDate } from "./response-head.ts";
import { fieldLines, type ResponseHeadCache, statusLine } from "./response-head.ts";

/** What the caller of `RpcServer.acceptHttp1` knows about the socket, and wants done with its requests. */
export interface AcceptedHttp1 extends AcceptedSocket {
  /** Answers the requests. */
  readonly handler: HttpHandler;
  /** The system's socket, if that is another one: the TCP connection beneath TLS. */
  readonly carrier?: Duplex;
  /** How long a request's head may take to arrive. A body of known length may stand still for three times as long. */
  readonly headMs: number;
  readonly hooks?: Http1Hooks;
}

/** Hears whether a connection is in use. */
export interface Http1Hooks {
  /** A request has arrived. */
  asked(): void;
  /** The answer under way has several pieces, and may take any time. */
  streams(): void;
  /** The client has closed its side before it had all answers. It may have gone, which shows only when it is written to. */
  mayHaveGone(): void;
  /** All requests have their answers, and these have left. */
  answered(): void;
}

/** What all connections of a server share. */
export interface Http1Context {
  readonly clock: Clock;
  readonly reading: ReadScheduler;
  /** Bounds the answers that wait to be read. */
  readonly unsent: MemoryBudget;
  readonly heads: HeadReader;
  readonly answerHeads: ResponseHeadCache;
  readonly date: HttpDate;
  readonly limits: RpcLimits;
  scheduleFlush(connection: Http1Connection): void;
  connectionClosed(connection: Http1Connection, reason: CloseReason): void;
}

/** A client that has got its last answer has this long to close its side. */
const LINGER_MS = 5000;
/** While so many bytes are held, the socket is paused. */
const HELD_BYTES_MAX = 64 * 1024;
/** The rest of a body that nobody wants is read up to this size, so that the connection can be used again. */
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
  readonly highWaterBytes: number;
  state: unknown = undefined;
  isClosed = false;
  readonly #context: Http1Context;
  readonly #accepted: AcceptedHttp1;
  #commonName: string | null | undefined = undefined;

  #exchange: Http1Exchange | null = null;
  /** What is left of the request's body; {@link CHUNKED} while `#chunks` reads it. */
  #bodyBytes = 0;
  #chunks: ChunkedBody | null = null;
  /** The reader of the body was told that it has ended. */
  #isBodyEnded = false;
  /** Bytes of the body that were dropped because the request was answered before. */
  #droppedBytes = 0;
  /** The client waits to be told that it may send the body. */
  #awaitsContinue = false;

  /** Bytes that arrived and were not read, from `#at` on. */
  #unread: Buffer | null = null;
  #at = 0;
  /** A head was begun in `#unread`, and this much of it holds no end. */
  #searchedBytes = 0;
  #isReading = false;
  #isPaused = false;
  /** `readOn` will be called. */
  #isWaiting = false;
  /** Requests wait until the client has read more of the answers. */
  #isHeld = false;
  /** The client has closed its side. */
  #hasEnded = false;

  #isDirty = false;
  /** The hooks were told of a request, and not yet of the answer. */
  #isBusy = false;
  /** The connection closes after this answer. */
  #isLast = false;
  /** The last answer is complete: what still comes is dropped. */
  #isClosing = false;
  /** The client may still be sending. */
  #mustLinger = false;
  /** Our side is closed. */
  #hasFinished = false;
  #isEvicted = false;
  #closeReason: CloseReason | null = null;
  /** When the connection became idle, a head was begun, or something of a body or an answer moved. */
  #sinceMs: number;

  constructor(socket: Duplex, context: Http1Context, accepted: AcceptedHttp1) {
    const { limits } = context;
    this.socket = socket;
    this.highWaterBytes = limits.streamHighWaterBytes;
    this.#context = context;
    this.#accepted = accepted;
    this.#sinceMs = context.clock.monotonicMs();
    this.outbox = new Outbox(socket, accepted.isTcp ?? false, limits.turnBytes, context.unsent, () => this.giveUp());
    // Clients may close their side before they have their answers.
    socket.allowHalfOpen = true;
    socket.on("data", this.#onData);
    socket.on("end", this.#onEnd);
    socket.on("drain", this.#onDrain);
    socket.on("error", this.#onError);
    socket.on("close", this.#onClose);
  }

  /** Requests without a complete answer. */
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

  /** Reads bytes of the client, now or when there is time. They must not change afterwards. */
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

  /** Reads what can be read now, and writes what was answered meanwhile. */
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

  /** The client has much to read before it may ask for more. */
  #isFull(): boolean {
    return this.outbox.isBlocked || this.outbox.bytes >= this.highWaterBytes;
  }

  #pauseOrResume(): void {
    const heldBytes = this.#unread === null ? 0 : this.#unread.length - this.#at;
    // A head that has not all arrived waits for the client, whatever its size.
    const waitsForUs = this.#exchange !== null || this.#isHeld || this.#isWaiting;
    if (waitsForUs && heldBytes >= HELD_BYTES_MAX) this.#pause();
    else if (this.#isPaused) {
      this.#isPaused = false;
      this.socket.resume();
    }
  }

  /** Reads the next request and calls its handler. False if its head has not all arrived, or is refused. */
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

  /** Passes on a piece of the body, or its end. False if there is none, or nobody wants it. */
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

  /** The answer is complete, and the request's body was read or will be dropped. */
  #finishExchange(nowMs: number): void {
    this.#exchange = null;
    this.#sinceMs = nowMs;
    // The hooks have yet to hear of it if the answer left before the request's body was read to its end.
    this.touched();
    if (this.#isLast) this.#beginClosing("local");
  }

  /** Answers what is no valid request, and closes the connection. */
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

  /** The client sends nothing more, and what it has sent was read as far as possible. */
  #readEnd(): void {
    const exchange = this.#exchange;
    if (this.#isClosing || this.#isWaiting || this.#isHeld) return;
    // A request that has not all arrived never will.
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
    // The next request begins in a later turn: this call may come from the middle of other work. A client that did not wait for
    // this answer lets the others go first.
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
      // Clients that have asked for little are answered first.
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

  /** Ends the connection when everything was written. */
  #beginClosing(reason: CloseReason): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#closeReason = reason;
    this.#mustLinger = reason === "protocol" || this.#bodyBytes !== 0 || this.#unread !== null;
    this.touched();
  }

  /** Takes no further requests: closes now if there is none, or else after its answer. */
  drain(): void {
    this.#isLast = true;
    if (this.#exchange === null) this.#beginClosing("drained");
  }

  close(reason: CloseReason): void {
    this.destroy(reason);
  }

  /** Closes the socket at once. */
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

  /** Called once a second. */
  sweep(nowMs: number): void {
    const sinceMs = nowMs - this.#sinceMs;
    const { headMs } = this.#accepted;
    const exchange = this.#exchange;
    if (this.#isClosing) {
      if (this.#hasFinished && this.socket.writableLength === 0 && sinceMs >= LINGER_MS) this.destroy("local");
    } else if (this.#isWaiting || this.#isHeld) {
      // The client waits for us.
    } else if (exchange === null) {
      if (this.#searchedBytes > 0 && sinceMs >= headMs) this.#reject(HEAD_TOO_SLOW);
    } else if (this.#waitsForBody(exchange)) {
      if (sinceMs >= 3 * headMs) this.#reject(BODY_TOO_SLOW);
    } else if (this.#hasEnded) {
      // The exchange may have got its owner since.
      if (this.#bodyBytes === 0) exchange.sideClosed();
      if (!this.isClosed && !this.outbox.isBlocked) (this.#accepted.carrier ?? this.socket).write(NO_BYTES);
    }
  }

  /** The client has yet to send a body of known length, or one that was answered already. Others may stand still for ever. */
  #waitsForBody({ isOpen, reader, isBodyPaused }: Http1Exchange): boolean {
    if (!isOpen) return true;
    return this.#bodyBytes > 0 && this.#unread === null && reader !== null && !isBodyPaused;
  }
}
