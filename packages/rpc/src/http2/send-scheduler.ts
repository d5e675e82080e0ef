/**
 * Decides which stream of a connection sends next. Streams that have something to send, and a window to send it in, take turns:
 * each sends one frame and goes to the end of the line. So a watch event waits behind one frame of each large answer, never
 * behind a whole one, and heavy reads can not starve watches. Streams without a window are not in the line; WINDOW_UPDATE,
 * SETTINGS or `resume` put them back. No operation takes time in proportion to the number of waiting streams.
 *
 * The peer's windows are strictly obeyed, and nothing is divided by a number that the peer chose.
 */
import { assert, copyBytes } from "@quorate/platform";
import type { BudgetShare } from "./connection-set.ts";
import { FRAME_BYTES_MAX, FRAME_HEADER_BYTES, FrameFlag, FrameType, writeFrameHeader } from "./frames.ts";
import type { Output } from "./output-buffer.ts";
import { type BodySource, SendQueue } from "./output-buffer.ts";
import type { Stream } from "./streams.ts";

/**
 * A smaller frame is hardly worth sending while more is queued and the window may grow. Some are allowed, because the last
 * bytes of a window are often that few. A peer that only ever opens tiny windows gets one small frame a second.
 */
const EFFICIENT_FRAME_BYTES = 1024;
const LEAST_FRAME_BYTES = 64;
const SMALL_FRAMES_MAX = 32;

export interface SchedulerOwner {
  /** All of `queue` was sent, and the stream's `sending` is null again. If the stream is to end, it must be ended now. */
  queueEmptied(stream: Stream, queue: SendQueue): void;
  /** The queue of a stream with `isPeerWaiting` is short again, so the peer may get a window to send more. */
  peerMaySend(stream: Stream): void;
}

export class SendScheduler {
  /** The connection's send window. */
  window: number;
  /** Bytes in all queues, not counting what sources have yet to produce. */
  queuedBytes = 0;
  /** How many HEADERS and DATA frames were sent. It decides how many WINDOW_UPDATEs and pings the peer may send. */
  framesSent = 0;
  readonly #output: Output;
  readonly #owner: SchedulerOwner;
  /** Memory that the queues alone hold: bytes that other streams share are not counted. */
  readonly #unsent: BudgetShare;
  readonly #highWaterBytes: number;
  #head: Stream | null = null;
  #tail: Stream | null = null;
  #efficientBytes: number = EFFICIENT_FRAME_BYTES;
  /** How many small frames may still be sent. Each larger frame earns one; without any, so does a second. */
  #smallFrames: number = SMALL_FRAMES_MAX;
  /** Streams whose window has room for a small frame only, and that wait because no more of these may be sent. */
  readonly #throttled: Set<Stream> = new Set();

  constructor(output: Output, owner: SchedulerOwner, unsent: BudgetShare, window: number, highWaterBytes: number) {
    this.#output = output;
    this.#owner = owner;
    this.#unsent = unsent;
    this.window = window;
    this.#highWaterBytes = highWaterBytes;
  }

  /** SETTINGS have changed the window of new streams. If it is small by design, so may the frames be. */
  initialWindowChanged(bytes: number): void {
    this.#efficientBytes = Math.max(LEAST_FRAME_BYTES, Math.min(EFFICIENT_FRAME_BYTES, bytes >>> 1));
  }

  /** Streams are waiting in line, so that DATA must not be written past them. */
  get isBusy(): boolean {
    return this.#head !== null;
  }

  /** Whether `pump` would send something. */
  get canPump(): boolean {
    return this.#head !== null && this.window > 0 && !this.#waitsForWindow(this.#head);
  }

  /** Whether there is memory for `bytes` more in the queues. */
  mayHold(bytes: number): boolean {
    return this.#unsent.mayHold(bytes);
  }

  /** Whether there is room for `bytes`; if not, connections that hold more are closed to make some. For answers that would otherwise be refused. */
  ensureCapacity(bytes: number): boolean {
    return this.#unsent.ensureCapacity(bytes);
  }

  /** The stream's queue, made if it has none. After putting bytes into it, call `queued`. */
  queueOf(stream: Stream): SendQueue {
    if (stream.sending === null) stream.sending = new SendQueue();
    return stream.sending;
  }

  /** `bytes` were put into the stream's queue, `sharedBytes` of them without being copied. */
  queued(stream: Stream, bytes: number, sharedBytes = 0): void {
    this.queuedBytes += bytes;
    const queue = stream.sending!;
    this.#charge(queue, queue.ownBytes + bytes - sharedBytes);
    if (stream.sendWindow > 0) this.wake(stream);
  }

  /** `source` will produce `totalBytes` behind what is in the stream's queue. */
  sourced(stream: Stream, source: BodySource, totalBytes: number): void {
    const queue = this.queueOf(stream);
    queue.source = source;
    queue.sourceBytes = totalBytes;
    this.#charge(queue, queue.ownBytes + (source.heldBytes ?? 0));
  }

  /** Puts the stream in line if it has something to send. May be called at any time. */
  wake(stream: Stream): void {
    if (stream.isReady || stream.isGone || stream.sending === null) return;
    if (this.#throttled.size > 0) this.#throttled.delete(stream);
    stream.isReady = true;
    stream.nextReady = null;
    if (this.#tail === null) this.#head = stream;
    else this.#tail.nextReady = stream;
    this.#tail = stream;
  }

  /** Lets streams send in turn until `budgetBytes` are written, the connection's window is used up, or nothing is left. */
  pump(budgetBytes: number): void {
    let budget = budgetBytes;
    while (budget > 0 && this.#head !== null) {
      // No source is read, and no trailers are sent, while the connection has no window.
      if (this.window <= 0) return;
      const stream = this.#head;
      if (this.#waitsForWindow(stream)) return;
      this.#head = stream.nextReady;
      if (this.#head === null) this.#tail = null;
      stream.nextReady = null;
      stream.isReady = false;
      if (stream.isGone || stream.sending === null) continue;
      budget -= this.#sendSome(stream, stream.sending);
    }
  }

  /** Called once a second: allows one more small frame if none is left. Returns whether `pump` would now send something. */
  secondPassed(): boolean {
    if (this.#smallFrames === 0 && (this.#head !== null || this.#throttled.size > 0)) this.#smallFrames = 1;
    for (const stream of this.#throttled) {
      this.#throttled.delete(stream);
      if (stream.sendWindow <= 0) continue;
      this.wake(stream);
      break;
    }
    return this.canPump;
  }

  /** Drops what the stream had queued. */
  forget(stream: Stream): void {
    const queue = stream.sending;
    if (queue === null) return;
    this.queuedBytes -= queue.bytes;
    this.#charge(queue, 0);
    this.#throttled.delete(stream);
    stream.sending = null;
    releaseSource(queue);
  }

  #charge(queue: SendQueue, ownBytes: number): void {
    const change = ownBytes - queue.ownBytes;
    if (change === 0) return;
    queue.ownBytes = ownBytes;
    this.#unsent.change(change);
  }

  /** The connection's window has room for a small frame only, and no more of these may be sent. */
  #waitsForWindow(stream: Stream): boolean {
    const queue = stream.sending;
    if (this.window >= this.#efficientBytes || this.#smallFrames > 0 || queue === null || stream.isGone) return false;
    return this.window < Math.min(stream.sendWindow, queue.bytes + queue.sourceBytes);
  }

  /** Sends at most one frame, and returns its size. Puts the stream back in line if it has more to send. */
  #sendSome(stream: Stream, queue: SendQueue): number {
    const pending = queue.bytes + queue.sourceBytes;
    if (pending === 0) {
      this.#finish(stream, queue);
      return FRAME_HEADER_BYTES;
    }
    let room = Math.min(FRAME_BYTES_MAX, stream.sendWindow, this.window, pending);
    if (room <= 0) return 0;
    if (room < this.#efficientBytes && room < pending) {
      if (this.#smallFrames === 0) {
        this.#throttled.add(stream);
        return 0;
      }
      this.#smallFrames--;
    }
    const queued = Math.min(queue.bytes, room);
    room -= queued;
    let piece: Uint8Array | null = null;
    if (room > 0) {
      const source = queue.source!;
      piece = source.read(room);
      if (stream.isGone || stream.sending !== queue) return 0;
      if (piece === null) {
        queue.isSourceWaiting = true;
        if (queued === 0) return 0;
      } else assert(piece.length > 0 && piece.length <= room, "a body source's piece has 1 to maxBytes bytes");
    }
    const length = queued + (piece === null ? 0 : piece.length);
    const output = this.#output;
    output.reserve(FRAME_HEADER_BYTES);
    output.used = writeFrameHeader(output.slab, output.used, length, FrameType.Data, 0, stream.id);
    if (queued > 0) {
      queue.moveTo(output, queued);
      this.queuedBytes -= queued;
    }
    if (piece !== null) {
      output.reserve(piece.length);
      copyBytes(piece, 0, piece.length, output.slab, output.used);
      output.used += piece.length;
      queue.sourceBytes -= piece.length;
      if (queue.sourceBytes === 0) releaseSource(queue);
    }
    const ownMostBytes = queue.bytes + (queue.source?.heldBytes ?? 0);
    if (queue.ownBytes > ownMostBytes) this.#charge(queue, ownMostBytes);
    if (length >= this.#efficientBytes && this.#smallFrames < SMALL_FRAMES_MAX) this.#smallFrames++;
    stream.sendWindow -= length;
    this.window -= length;
    this.framesSent++;
    if (queue.bytes + queue.sourceBytes === 0) this.#finish(stream, queue);
    else if (stream.sendWindow > 0 && !(queue.isSourceWaiting && queue.bytes === 0)) this.wake(stream);
    if (queue.bytes < this.#highWaterBytes / 2) this.#drained(stream, queue);
    return FRAME_HEADER_BYTES + length;
  }

  /** The queue is short again: tells the call's owner and the peer, if they wait for that. */
  #drained(stream: Stream, queue: SendQueue): void {
    const { isPeerWaiting } = queue;
    queue.isPeerWaiting = false;
    if (queue.isOwnerWaiting) {
      queue.isOwnerWaiting = false;
      if (!stream.isGone) stream.queueDrained();
    }
    // If the owner has made the queue long again meanwhile, the peer goes on waiting.
    if (isPeerWaiting && !stream.isGone && stream.sending?.isPeerWaiting !== true) this.#owner.peerMaySend(stream);
  }

  #finish(stream: Stream, queue: SendQueue): void {
    stream.sending = null;
    this.#owner.queueEmptied(stream, queue);
  }
}

function releaseSource(queue: SendQueue): void {
  const source = queue.source;
  queue.source = null;
  if (source?.released !== undefined) source.released();
}

/** The flags of a HEADERS frame that is a whole block. */
export function headersFlags(endStream: boolean): number {
  return endStream ? FrameFlag.EndHeaders | FrameFlag.EndStream : FrameFlag.EndHeaders;
}
