/**
 * The streams of an HTTP/2 connection: per-stream state, the table of open streams, and a record of recently closed
 * streams.
 */

import { assert } from "@quorate/platform";
import type { SendQueue } from "./output-buffer.ts";

/** Why a stream was aborted: it was reset, or the connection was lost. */
export type AbortReason = "cancelled" | "connection";

/**
 * The HTTP/2 stream state shared by servers and clients: the ID, both flow-control windows, which halves are closed,
 * and the send queue. gRPC streams extend this class (grpc/grpc-stream.ts), so that a call is a single object.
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
  /** The number of bytes still missing from the message that is being received; 0 between messages. */
  missingBytes = 0;
  /**
   * The bytes of memory reserved for this stream's incoming message, if that message is larger than the window (see
   * peer-limits.ts).
   */
  admittedBytes = 0;
  isAwaitingAdmission = false;
  /** True if the receiver has paused the stream, so the peer is granted no more window. */
  isHeldBack = false;
  readonly openedMs: number;

  /** The send queue; null if nothing is waiting to be sent. */
  sending: SendQueue | null = null;
  /**
   * True if the stream is in the round-robin queue of streams with data to send. `nextReady` links to the next stream
   * in that queue.
   */
  isReady = false;
  nextReady: Stream | null = null;

  constructor(id: number, sendWindow: number, receiveWindow: number, nowMs: number) {
    this.id = id;
    this.sendWindow = sendWindow;
    this.receiveWindow = receiveWindow;
    this.openedMs = nowMs;
  }

  /**
   * Receives the payload of a DATA frame, valid only during the call. `isRemoteClosed` is already true if the frame has
   * END_STREAM.
   */
  abstract receive(buffer: Buffer, start: number, end: number): void;
  /** Called when the peer has half-closed the stream and all its data has been received. */
  abstract remoteEnded(): void;
  /** Called when the stream is aborted; nothing more can be sent or received. `code` is the RST_STREAM error code. */
  abstract aborted(reason: AbortReason, code: number): void;
  /**
   * Called when the stream is closed for any reason. For bookkeeping only: the connection may be in the middle of other
   * work.
   */
  gone(): void {}

  /** Rejects the stream's incomplete message, if it has one, because other connections need the memory. */
  shed(): void {}
  /**
   * True if a client may finish sending its request after the response is complete. Otherwise the server resets the
   * stream.
   */
  get letsPeerFinish(): boolean {
    return false;
  }
  /** Called when the queue falls below half the high-water mark after `send` returned false. */
  abstract queueDrained(): void;
}

/**
 * The open streams of a connection by ID. Stream IDs only increase, so the streams are stored in a sorted array. Adding
 * a stream appends it, and removing one leaves a gap. A lookup takes one probe if there are no gaps, and otherwise a
 * binary search. Only the removal of gaps scans the array, whatever IDs a peer chooses. With n slots, that happens at
 * most once in n/2 operations.
 *
 *    ids      │ 5 │ 7 │ 9 │ 11 │ 13 │ 15 │    │    │
 *    streams  │ · │ ▓ │ · │ ▓  │ ·  │ ▓  │    │    │      · removed
 *                   └ first                └ end
 *
 * A Map would be as fast, but creates garbage. With one stream per request, V8 rebuilds the Map's hash table every few
 * requests. Old tables that reach the old generation keep chains of closed streams alive until the next full
 * collection. Those collections took half of the total time (bench/echo.ts).
 */
export class StreamTable {
  size = 0;
  #ids: Int32Array = new Int32Array(MIN_SLOTS);
  #streams: (Stream | null)[] = new Array<Stream | null>(MIN_SLOTS).fill(null);
  /**
   * The index of the first occupied slot. The streams are in slots [#first, #end), and only slots in the interior of
   * that range can be empty.
   */
  #first = 0;
  #end = 0;

  get(id: number): Stream | undefined {
    const at = this.#find(id);
    return at < 0 ? undefined : (this.#streams[at] ?? undefined);
  }

  /** The stream with the highest ID. */
  get newest(): Stream | undefined {
    return this.#end === 0 ? undefined : (this.#streams[this.#end - 1] ?? undefined);
  }

  /** Appends a stream, whose ID must be higher than all IDs in the table. */
  add(stream: Stream): void {
    if (this.#end === this.#ids.length) this.#closeGaps();
    const at = this.#end++;
    assert(at === this.#first || stream.id > this.#ids[at - 1]!, "stream ids rise");
    this.#ids[at] = stream.id;
    this.#streams[at] = stream;
    this.size++;
  }

  /** Removes a stream. Does nothing if the ID is not in the table. */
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

  /** Returns all streams in ID order, as a copy, so the table may change during iteration. */
  all(): Stream[] {
    const streams: Stream[] = [];
    for (let at = this.#first; at < this.#end; at++) {
      const stream = this.#streams[at]!;
      if (stream !== null) streams.push(stream);
    }
    return streams;
  }

  /** Returns the slot of the ID, whose stream may already be removed, or -1 if there is none. */
  #find(id: number): number {
    const ids = this.#ids;
    let high = this.#end - 1;
    if (high < this.#first || id > ids[high]!) return -1;
    // Consecutive stream IDs differ by at least two, which gives a lower bound for the slot that holds `id`.
    let low = Math.max(this.#first, high - ((ids[high]! - id) >>> 1));
    if (ids[low] === id) return low;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (ids[middle]! < id) low = middle + 1;
      else high = middle;
    }
    return ids[low] === id ? low : -1;
  }

  /** Compacts the table, resizing it so that at least half of the slots are free. */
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
/** An empty table of up to this many slots is not shrunk, because the next requests will need the slots. */
const RETAINED_SLOTS = 512;

/**
 * The maximum number of lingering streams to remember: streams that this side closed while the peer could still be
 * sending.
 */
const LINGERING_MAX = 1000;
/** How many closed streams are remembered. */
const RECENTLY_CLOSED_MAX = 64;

/**
 * Tracks closed streams, to distinguish in-flight frames from protocol errors. Streams that this side closed while the
 * peer could still be sending are "lingering": their frames are discarded. On other recently closed streams, a frame is
 * an error.
 */
export class ClosedStreams {
  readonly #lingering: Set<number> = new Set();
  readonly #recentlyClosed: Int32Array = new Int32Array(RECENTLY_CLOSED_MAX);
  #count = 0;

  /** Records a closed stream. */
  add(id: number): void {
    this.#recentlyClosed[this.#count++ % RECENTLY_CLOSED_MAX] = id;
  }

  /** Records a stream that this side closed or rejected while the peer may still be sending. */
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

  /**
   * Records that the peer has also closed a stream that this side closed first, so no more frames are in flight on it.
   */
  stopLingering(id: number): void {
    this.#lingering.delete(id);
  }

  wasClosedRecently(id: number): boolean {
    return this.#recentlyClosed.indexOf(id) >= 0;
  }

  /**
   * Removes the stream from the list of recently closed streams. Called when this side stops tracking a stream that the
   * peer has not closed yet. The peer's frames on that stream are still legal, but any frame on a stream in the list is
   * treated as a protocol error.
   */
  #forgetRecentlyClosed(id: number): void {
    const at = this.#recentlyClosed.indexOf(id);
    if (at >= 0) this.#recentlyClosed[at] = 0;
  }

  clear(): void {
    this.#lingering.clear();
  }
}
