/**
 * Round-robin scheduler for the streams of a connection. Each stream that has data and window sends one frame and moves
 * to the back of the ready queue. A watch event therefore waits for one frame of each large response, never for a whole
 * response, so heavy reads cannot starve watches. Streams without window leave the ready queue until WINDOW_UPDATE,
 * SETTINGS or `resume`. No operation is linear in the number of waiting streams.
 *
 * The peer's windows are strictly obeyed, and nothing is divided by a number that the peer chose.
 */
import { assert, copyBytes } from "@quorate/platform";
import type { BudgetShare } from "./connection-set.ts";
import { FRAME_BYTES_MAX, FRAME_HEADER_BYTES, FrameFlag, FrameType, writeFrameHeader } from "./frames.ts";
import type { Output } from "./output-buffer.ts";
import { type BodySource, BURST_BYTES_MAX, SendQueue } from "./output-buffer.ts";
import type { Stream } from "./streams.ts";

/**
 * DATA frames below this size count as small, and are rate-limited while more data is queued: waiting for a larger
 * flow-control window is more efficient. A few small frames are allowed, because the remainder of a window is often
 * that small. A peer that grants only tiny windows receives one small frame per second.
 */
const EFFICIENT_FRAME_BYTES = 1024;
const LEAST_FRAME_BYTES = 64;
const SMALL_FRAMES_MAX = 32;
const FULL_FRAME_BYTES = FRAME_HEADER_BYTES + FRAME_BYTES_MAX;

export interface SchedulerOwner {
  /**
   * Called when all data in `queue` has been sent and `stream.sending` is null again. The callback must close the
   * stream if `queue.endsStream` is set.
   */
  queueEmptied(stream: Stream, queue: SendQueue): void;
  /**
   * Called when a stream's send queue has drained, if WINDOW_UPDATEs for that stream were being withheld from the peer.
   * The connection may now resume sending those WINDOW_UPDATEs.
   */
  peerMaySend(stream: Stream): void;
}

export class SendScheduler {
  /** The connection's send window. */
  window: number;
  /**
   * The number of bytes in the send queues of all streams. Data that a `BodySource` will produce on demand later is not
   * counted.
   */
  queuedBytes = 0;
  /** The number of HEADERS and DATA frames sent. Determines how many WINDOW_UPDATEs and pings the peer may send. */
  framesSent = 0;
  /** Set whenever a stream with queued data has less than a frame of window left. The connection resets it. */
  wasWindowShort = false;
  readonly #output: Output;
  readonly #owner: SchedulerOwner;
  /**
   * Counts this connection's unsent data against the memory limit of all connections. Bytes that are shared with other
   * streams are not counted.
   */
  readonly #unsent: BudgetShare;
  readonly #highWaterBytes: number;
  #head: Stream | null = null;
  #tail: Stream | null = null;
  #efficientBytes: number = EFFICIENT_FRAME_BYTES;
  /**
   * The number of small DATA frames that may still be sent. Sending a larger frame raises the allowance by one. At
   * zero, the allowance is raised by one per second.
   */
  #smallFrames: number = SMALL_FRAMES_MAX;
  /**
   * The streams that are waiting because their flow-control window allows only a small DATA frame, and the rate limit
   * on small frames has been reached.
   */
  readonly #throttled: Set<Stream> = new Set();

  constructor(output: Output, owner: SchedulerOwner, unsent: BudgetShare, window: number, highWaterBytes: number) {
    this.#output = output;
    this.#owner = owner;
    this.#unsent = unsent;
    this.window = window;
    this.#highWaterBytes = highWaterBytes;
  }

  /**
   * Adjusts the size below which DATA frames are rate-limited as too small. Called when SETTINGS change the initial
   * window size, so that a peer that deliberately uses a small window is not throttled.
   */
  initialWindowChanged(bytes: number): void {
    this.#efficientBytes = Math.max(LEAST_FRAME_BYTES, Math.min(EFFICIENT_FRAME_BYTES, bytes >>> 1));
  }

  /** True if streams are waiting for their turn to send. New DATA must then queue behind them. */
  get isBusy(): boolean {
    return this.#head !== null;
  }

  /** True if a stream has queued data that can be sent now, by calling `pump`. */
  get canPump(): boolean {
    return this.#head !== null && this.window > 0 && !this.#waitsForWindow(this.#head);
  }

  /** True if the send queues may hold `bytes` more without exceeding the memory limit for unsent data. */
  mayHold(bytes: number): boolean {
    return this.#unsent.mayHold(bytes);
  }

  /**
   * Returns true if `bytes` more fit within the memory limit for unsent data. If necessary, connections that hold more
   * memory are closed to make space. Used for responses that would otherwise be rejected.
   */
  ensureCapacity(bytes: number): boolean {
    return this.#unsent.ensureCapacity(bytes);
  }

  /** Returns the stream's send queue, creating it if needed. Call `queued` after appending to it. */
  queueOf(stream: Stream): SendQueue {
    if (stream.sending === null) stream.sending = new SendQueue();
    return stream.sending;
  }

  /** Records that `bytes` were appended to the stream's queue, `sharedBytes` of them without copying. */
  queued(stream: Stream, bytes: number, sharedBytes = 0): void {
    this.queuedBytes += bytes;
    const queue = stream.sending!;
    this.#charge(queue, queue.ownBytes + bytes - sharedBytes);
    this.#checkWindow(stream);
    if (stream.sendWindow > 0) this.wake(stream);
  }

  #checkWindow({ sendWindow }: Stream): void {
    if (Math.min(sendWindow, this.window) < FRAME_BYTES_MAX) this.wasWindowShort = true;
  }

  /** Attaches `source`, which will produce `totalBytes` after the data already in the stream's queue. */
  sourced(stream: Stream, source: BodySource, totalBytes: number): void {
    const queue = this.queueOf(stream);
    queue.source = source;
    queue.sourceBytes = totalBytes;
    this.#charge(queue, queue.ownBytes + (source.heldBytes ?? 0));
  }

  /** Adds the stream to the round-robin queue of senders, if it has data to send. May be called at any time. */
  wake(stream: Stream): void {
    if (stream.isReady || stream.isGone || stream.sending === null) return;
    if (this.#throttled.size > 0) this.#throttled.delete(stream);
    stream.isReady = true;
    stream.nextReady = null;
    if (this.#tail === null) this.#head = stream;
    else this.#tail.nextReady = stream;
    this.#tail = stream;
  }

  /**
   * Sends frames from the ready streams in round-robin order. Stops when the connection's flow-control window is used
   * up, no stream has data left, or the output has about `turnBytes`; see {@link BodySource.burstBytes} for an exception.
   */
  pump(turnBytes: number): void {
    const flushBytes = Math.max(turnBytes, this.#head?.sending?.source?.burstBytes ?? 0);
    // The last frame must fit too, because a TLS socket would copy two slabs into a new buffer.
    let leftBytes = Math.max(flushBytes - this.#output.bytes, 2 * FULL_FRAME_BYTES);

    while (leftBytes >= FULL_FRAME_BYTES && this.#head !== null) {
      // Stop if the connection's flow-control window is used up. Until it grows, no data is produced on demand and no
      // trailers are sent.
      if (this.window <= 0) return;
      const stream = this.#head;
      if (this.#waitsForWindow(stream)) return;
      this.#head = stream.nextReady;
      if (this.#head === null) this.#tail = null;
      stream.nextReady = null;
      stream.isReady = false;
      if (stream.isGone || stream.sending === null) continue;
      leftBytes -= this.#sendSome(stream, stream.sending, leftBytes);
    }
  }

  /**
   * Refills the allowance of small DATA frames: if the allowance is zero and streams are waiting, raises it to one.
   * Called once per second. Returns true if a stream can then send something.
   */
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

  /** Discards the stream's queued data. */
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

  /**
   * True if the stream must wait: the connection's flow-control window allows only a small DATA frame, and the rate
   * limit on small frames has been reached.
   */
  #waitsForWindow(stream: Stream): boolean {
    const queue = stream.sending;
    if (this.window >= this.#efficientBytes || this.#smallFrames > 0 || queue === null || stream.isGone) return false;
    return this.window < Math.min(stream.sendWindow, queue.bytes + queue.sourceBytes);
  }

  /**
   * Sends at most one frame and returns its size. Requeues the stream if it has more to send. `leftBytes` is how much
   * the current flush may still take.
   */
  #sendSome(stream: Stream, queue: SendQueue, leftBytes: number): number {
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
    if (piece !== null) output.expect(Math.min(pending, stream.sendWindow, this.window, leftBytes), BURST_BYTES_MAX);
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
    this.#checkWindow(stream);
    if (queue.bytes + queue.sourceBytes === 0) this.#finish(stream, queue);
    else if (stream.sendWindow > 0 && !(queue.isSourceWaiting && queue.bytes === 0)) this.wake(stream);
    if (queue.bytes < this.#highWaterBytes / 2) this.#drained(stream, queue);
    return FRAME_HEADER_BYTES + length;
  }

  /**
   * Handles a drained send queue: notifies the sending code if it is waiting, and resumes any withheld WINDOW_UPDATEs
   * to the peer.
   */
  #drained(stream: Stream, queue: SendQueue): void {
    const { isPeerWaiting } = queue;
    queue.isPeerWaiting = false;
    if (queue.isOwnerWaiting) {
      queue.isOwnerWaiting = false;
      if (!stream.isGone) stream.queueDrained();
    }
    // Keep withholding flow-control window from the peer if the sending code has just refilled the send queue.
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

/** Returns the flags for a HEADERS frame that holds a complete header block. */
export function headersFlags(endStream: boolean): number {
  return endStream ? FrameFlag.EndHeaders | FrameFlag.EndStream : FrameFlag.EndHeaders;
}
