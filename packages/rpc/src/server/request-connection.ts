/** What the streams of a server's connection use of it: calls, plain requests and refused ones. */
import type { Deadlines } from "../grpc/deadlines.ts";
import type { HttpDate } from "../http1/response-head.ts";
import type { Connection } from "../http2/connection.ts";
import type { Reader, ReadScheduler } from "../http2/connection-set.ts";
import { ErrorCode } from "../http2/frames.ts";
import { Stream } from "../http2/streams.ts";
import type { RpcHooks, ServerPeer } from "./method.ts";

export interface RequestConnection extends Connection, ServerPeer {
  readonly deadlines: Deadlines;
  readonly hooks: RpcHooks | null;
  /** Calls whose stream is gone while their work goes on; see `ServerCall.holdSlot`. */
  heldSlots: number;
  readonly plainQueue: PlainRequestQueue;
  readonly date: HttpDate;
}

/**
 * The queue of one connection's requests that are not gRPC (non-grpc-exchange.ts). While the client has many bytes of earlier
 * answers to read, further requests wait: a client may ask for the metrics ten thousand times and read nothing. Answers that
 * are sent in pieces have limits of their own. One that the client does not read keeps nobody waiting, but many together do.
 */
export class PlainRequestQueue {
  readonly #reading: ReadScheduler;
  readonly #highWaterBytes: number;
  /** Bytes that clients have yet to read of answers that were given as a whole. */
  #unreadBytes = 0;
  /** How many answers in pieces wait for the client to read. */
  #stalled = 0;
  #waiting: Reader[] = [];
  /** The first in `#waiting` that has not had its turn. */
  #next = 0;

  constructor(reading: ReadScheduler, highWaterBytes: number) {
    this.#reading = reading;
    this.#highWaterBytes = highWaterBytes;
  }

  /** Whether a request may be answered now; if not, it must {@link wait}. */
  get hasCapacity(): boolean {
    return this.#unreadBytes < this.#highWaterBytes && this.#stalled < MAX_STALLED_RESPONSES;
  }

  /** Calls the exchange's `readOn` when there may be room. */
  wait(exchange: Reader): void {
    this.#waiting.push(exchange);
  }

  /** An answer's body of `bytes` was queued for the client. */
  queued(bytes: number): void {
    this.#unreadBytes += bytes;
  }

  /** An exchange with a body of `bytes` has ended. */
  left(bytes: number): void {
    this.#unreadBytes -= bytes;
    this.dispatchNext();
  }

  /** An answer in pieces waits for the client to read. */
  fallsBehind(): void {
    this.#stalled++;
  }

  /** The client has read much of that answer, or given it up. */
  keepsUp(): void {
    this.#stalled--;
    this.dispatchNext();
  }

  /** Gives the next exchange its turn, at the end of which it calls this again. */
  dispatchNext(): void {
    if (this.#next === this.#waiting.length || !this.hasCapacity) return;
    this.#reading.wait(this.#waiting[this.#next++]!);
    if (this.#next < this.#waiting.length) return;
    this.#waiting = [];
    this.#next = 0;
  }
}

/** More than a browser's pages keep open and do not read. */
const MAX_STALLED_RESPONSES = 16;

/**
 * The stream of a request that was refused because of its headers. The client has its answer already. The rest of the request
 * is still read and dropped, so that a client which breaks the protocol is told, and any other can finish what it is sending.
 */
export class RejectedRequest extends Stream {
  readonly #connection: RequestConnection;
  #unwantedBytes = 0;

  constructor(connection: RequestConnection, id: number, contentLength: number) {
    super(id, 0, connection.limits.streamWindowBytes, connection.nowMs);
    this.#connection = connection;
    this.contentLeft = contentLength;
    this.isLocalClosed = true;
  }

  /** Drops the data, and resets the stream once the client has sent more than a window of it. */
  receive(_buffer: Buffer, start: number, end: number): void {
    this.#unwantedBytes += end - start;
    const { limits } = this.#connection;
    if (this.#unwantedBytes > limits.streamWindowBytes) this.#connection.resetStream(this, ErrorCode.NoError);
  }

  remoteEnded(): void {}

  aborted(): void {}

  queueDrained(): void {}
}
