/**
 * The parts of a server connection that its streams use. A stream is a gRPC call, a non-gRPC request or a rejected
 * request.
 */
import type { Deadlines } from "../grpc/deadlines.ts";
import type { HttpDate } from "../http/response-fields.ts";
import type { Connection } from "../http2/connection.ts";
import type { Reader, ReadScheduler } from "../http2/connection-set.ts";
import { ErrorCode } from "../http2/frames.ts";
import { Stream } from "../http2/streams.ts";
import type { RpcHooks, ServerPeer } from "./method.ts";

export interface RequestConnection extends Connection, Omit<ServerPeer, "drain" | "openedMs"> {
  readonly unsent: Connection["unsent"];
  readonly deadlines: Deadlines;
  readonly hooks: RpcHooks | null;
  /** The number of calls whose stream is closed but whose work continues; see `ServerCall.holdSlot`. */
  heldSlots: number;
  readonly plainQueue: PlainRequestQueue;
  readonly date: HttpDate;
}

/**
 * Delays one connection's non-gRPC requests (non-grpc-exchange.ts) while its client has many unread response bytes.
 * Otherwise a client could request the metrics ten thousand times and read nothing.
 *
 * The bytes of streamed responses are not counted, because those have their own limits. Requests are delayed only if
 * many streamed responses are stalled at the same time.
 */
export class PlainRequestQueue {
  readonly #reading: ReadScheduler;
  readonly #highWaterBytes: number;
  /** The unread bytes of non-streamed responses. */
  #unreadBytes = 0;
  /** The number of streamed responses that are stalled because the client is not reading. */
  #stalled = 0;
  #waiting: Reader[] = [];
  /** The index of the next request in `#waiting` to dispatch. */
  #next = 0;

  constructor(reading: ReadScheduler, highWaterBytes: number) {
    this.#reading = reading;
    this.#highWaterBytes = highWaterBytes;
  }

  /** True if a request may be handled now; otherwise it must {@link wait}. */
  get hasCapacity(): boolean {
    return this.#unreadBytes < this.#highWaterBytes && this.#stalled < MAX_STALLED_RESPONSES;
  }

  /** Queues a request that cannot be handled yet. Its `readOn` method is called when it should try again. */
  wait(exchange: Reader): void {
    this.#waiting.push(exchange);
  }

  /** Records that a response body of `bytes` was queued. */
  queued(bytes: number): void {
    this.#unreadBytes += bytes;
  }

  /** Records that an exchange with a response body of `bytes` has finished. */
  left(bytes: number): void {
    this.#unreadBytes -= bytes;
    this.dispatchNext();
  }

  /** Records that a streamed response has stalled. */
  fallsBehind(): void {
    this.#stalled++;
  }

  /** Records that a stalled response has drained or been cancelled. */
  keepsUp(): void {
    this.#stalled--;
    this.dispatchNext();
  }

  /**
   * Schedules the next waiting request. Each request calls this method again after it has run, so the whole queue is
   * worked off in order.
   */
  dispatchNext(): void {
    if (this.#next === this.#waiting.length || !this.hasCapacity) return;
    this.#reading.wait(this.#waiting[this.#next++]!);
    if (this.#next < this.#waiting.length) return;
    this.#waiting = [];
    this.#next = 0;
  }
}

/**
 * Further requests on a connection must wait once its client has stopped reading this many streamed responses. The
 * value is higher than the number of unread streams that a browser's pages keep open.
 */
const MAX_STALLED_RESPONSES = 16;

/**
 * The stream of a request that was rejected because of its headers, after the response has been sent. The rest of the
 * request is still read and discarded. That way protocol violations are reported, and a client that follows the
 * protocol can finish sending.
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

  /** Discards the request data. Resets the stream once the discarded bytes exceed the stream's flow-control window. */
  receive(_buffer: Buffer, start: number, end: number): void {
    this.#unwantedBytes += end - start;
    const { limits } = this.#connection;
    if (this.#unwantedBytes > limits.streamWindowBytes) this.#connection.resetStream(this, ErrorCode.NoError);
  }

  remoteEnded(): void {}

  aborted(): void {}

  queueDrained(): void {}
}
