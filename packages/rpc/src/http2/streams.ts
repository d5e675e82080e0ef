/** The streams of an HTTP/2 connection: what is known of each, the table of those that are open, and a memory of those that were. */

import { assert } from "@quorate/platform";
import type { SendQueue } from "./output-buffer.ts";

/** Why a stream ended before its time: it was reset, or the connection was lost. */
export type AbortReason = "cancelled" | "connection";

/**
 * The part of an HTTP/2 stream that servers and clients share: its id, its two windows, which halves are closed, and what is
 * queued. gRPC streams extend this class (grpc/grpc-stream.ts), so that a call is a single object.
 *
 *            opened                    both halves closed, reset, or connection lost
 *    (idle) ───────▶ open / half closed ───────────────────────────────────────────▶ gone
 *
 * Only the connection and the scheduler write the fields. Once `isGone` is true, it stays so.
 */
export abstract class Stream {
  readonly id: number;
  /** Bytes that may still be sent. Negative after the peer has made its window smaller (RFC 9113, section 6.9.2). */
  sendWindow: number;
  /** Bytes that the peer may still send. */
  receiveWindow: number;
  isRemoteClosed = false;
  isLocalClosed = false;
  isGone = false;
  /** Bytes of the declared content-length that have not arrived; -1 if none was declared. */
  contentLeft = -1;
  /** Bytes that have not arrived of the message being received; 0 between messages. */
  missingBytes = 0;
  /** Bytes of the assembly budget that this stream uses (see peer-limits.ts). */
  admittedBytes = 0;
  isAwaitingAdmission = false;
  /** The owner has no use for more bytes at the moment, so the peer gets no window to send them. */
  isHeldBack = false;
  readonly openedMs: number;

  /** What waits to be sent; null if nothing does. */
  sending: SendQueue | null = null;
  /** Whether the stream is in the scheduler's line; `nextReady` is the next one there. */
  isReady = false;
  nextReady: Stream | null = null;

  constructor(id: number, sendWindow: number, receiveWindow: number, nowMs: number) {
    this.id = id;
    this.sendWindow = sendWindow;
    this.receiveWindow = receiveWindow;
    this.openedMs = nowMs;
  }

  /** Payload of a DATA frame, borrowed until return. `isRemoteClosed` is already true if the frame ends the stream. */
  abstract receive(buffer: Buffer, start: number, end: number): void;
  /** The peer has closed its half of the stream, and all it sent was received. */
  abstract remoteEnded(): void;
  /** The stream has ended before its time; nothing more can be sent or received. `code` is that of the RST_STREAM. */
  abstract aborted(reason: AbortReason, code: number): void;
  /** The stream has ended, for whatever reason. Only for bookkeeping: the connection may be in the middle of other work. */
  gone(): void {}
  /** Whether a client may finish its request although it has the whole answer. If not, the server resets the stream. */
  get letsPeerFinish(): boolean {
    return false;
  }
  /** The queue is shorter than half the high-water mark again, after `send` had returned false. */
  abstract queueDrained(): void;
}

/**
 * The open streams of a connection by id. A peer's stream ids only ever rise, so the streams are stored in the order of their
 * ids: adding one appends it, removing one leaves a gap, and finding one takes a single look if there are no gaps, else a
 * binary search. Whatever ids a peer chooses, no operation walks past other streams, except that the gaps are closed now and
 * then: at most once in half as many operations as there are places.
 *
 *    ids      │ 5 │ 7 │ 9 │ 11 │ 13 │ 15 │    │    │
 *    streams  │ · │ ▓ │ · │ ▓  │ ·  │ ▓  │    │    │      · gone
 *                   └ first                └ end
 *
 * A Map would take the same time but make garbage. With a stream for each request it is rebuilt every few requests, and its old
 * tables, once in the old generation, keep chains of dead streams alive until the next full collection, which took half of all
 * time (bench/echo.ts).
 */
export class StreamTable {
  size = 0;
  #ids: Int32Array = new Int32Array(MIN_SLOTS);
  #streams: (Stream | null)[] = new Array<Stream | null>(MIN_SLOTS).fill(null);
  /** The streams are in [#first, #end), with gaps between them but not at either end. */
  #first = 0;
  #end = 0;

  get(id: number): Stream | undefined {
    const at = this.#find(id);
    return at < 0 ? undefined : (this.#streams[at] ?? undefined);
  }

  /** The stream with the highest id. */
  get newest(): Stream | undefined {
    return this.#end === 0 ? undefined : (this.#streams[this.#end - 1] ?? undefined);
  }

  /** The stream's id must be higher than all in the table. */
  add(stream: Stream): void {
    if (this.#end === this.#ids.length) this.#closeGaps();
    const at = this.#end++;
    assert(at === this.#first || stream.id > this.#ids[at - 1]!, "stream ids rise");
    this.#ids[at] = stream.id;
    this.#streams[at] = stream;
    this.size++;
  }

  /** Does nothing if the id is not in the table. */
  remove(id: number): void {
    const at = this.#find(id);
    if (at < 0 || this.#streams[at] === null) return;
    const streams = this.#streams;
    streams[at] = null;
    this.size--;
    if (this.size === 0) {
      this.#first = 0;
      this.#end = 0;
      if (streams.length > RETAINED_SLOTS) this.#resize(MIN_SLOTS);
      return;
    }
    while (streams[this.#first] === null) this.#first++;
    while (streams[this.#end - 1] === null) this.#end--;
  }

  /** All streams in the order of their ids, in a new array, so the table may change while it is used. */
  all(): Stream[] {
    const streams: Stream[] = [];
    for (let at = this.#first; at < this.#end; at++) {
      const stream = this.#streams[at]!;
      if (stream !== null) streams.push(stream);
    }
    return streams;
  }

  /** The place of the id, whose stream may be gone; -1 if it has none. */
  #find(id: number): number {
    const ids = this.#ids;
    let high = this.#end - 1;
    if (high < this.#first || id > ids[high]!) return -1;
    // Ids rise by at least two, so the id is here or further on.
    let low = Math.max(this.#first, high - ((ids[high]! - id) >>> 1));
    if (ids[low] === id) return low;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (ids[middle]! < id) low = middle + 1;
      else high = middle;
    }
    return ids[low] === id ? low : -1;
  }

  /** Makes room at the end: at least half of the places are free afterwards. */
  #closeGaps(): void {
    let slots = MIN_SLOTS;
    while (slots < this.size * 2) slots *= 2;
    this.#resize(slots);
  }

  #resize(slots: number): void {
    const ids = this.#ids;
    const streams = this.#streams;
    const isNew = slots !== ids.length;
    const newIds = isNew ? new Int32Array(slots) : ids;
    const newStreams = isNew ? new Array<Stream | null>(slots).fill(null) : streams;
    let to = 0;
    for (let at = this.#first; at < this.#end; at++) {
      const stream = streams[at]!;
      if (stream === null) continue;
      streams[at] = null;
      newIds[to] = ids[at]!;
      newStreams[to++] = stream;
    }
    this.#ids = newIds;
    this.#streams = newStreams;
    this.#first = 0;
    this.#end = to;
  }
}

const MIN_SLOTS = 64;
/** An empty table of up to this size keeps its places, because the next requests will need them. */
const RETAINED_SLOTS = 512;

/** How many lingering streams are remembered. */
const LINGERING_MAX = 1000;
/** How many closed streams are remembered. */
const RECENTLY_CLOSED_MAX = 64;

/**
 * Remembers streams that have ended, to tell frames that were already on their way from a peer's errors. Streams that this
 * side ended while the peer could still be sending are "lingering": their frames are dropped. On the last few other closed
 * streams, a frame is an error.
 */
export class ClosedStreams {
  readonly #lingering: Set<number> = new Set();
  readonly #recentlyClosed: Int32Array = new Int32Array(RECENTLY_CLOSED_MAX);
  #count = 0;

  /** The stream has ended. */
  add(id: number): void {
    this.#recentlyClosed[this.#count++ % RECENTLY_CLOSED_MAX] = id;
  }

  /** This side has ended or refused the stream, and the peer may still be sending. */
  linger(id: number): void {
    if (this.#lingering.size >= LINGERING_MAX) {
      for (const oldest of this.#lingering) {
        this.#lingering.delete(oldest);
        this.#forgetRecentlyClosed(oldest);
        break;
      }
    }
    this.#lingering.add(id);
  }

  isLingering(id: number): boolean {
    return this.#lingering.has(id);
  }

  /** The peer has ended the stream as well. */
  stopLingering(id: number): void {
    this.#lingering.delete(id);
  }

  wasClosedRecently(id: number): boolean {
    return this.#recentlyClosed.indexOf(id) >= 0;
  }

  /** Frames on a stream that lingered are legal, so it must not be taken for closed once it is not known to linger. */
  #forgetRecentlyClosed(id: number): void {
    const at = this.#recentlyClosed.indexOf(id);
    if (at >= 0) this.#recentlyClosed[at] = 0;
  }

  clear(): void {
    this.#lingering.clear();
  }
}
