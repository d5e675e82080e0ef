/**
 * Buffers for outgoing data: a connection's output buffer, which the next flush writes to the socket, and the send
 * queue of a stream that could not send immediately.
 */
import type { Duplex } from "node:stream";
import { copyBytes, NO_BYTES } from "@quorate/platform";

/**
 * Writes as much of `bytes[0, sizeBytes)` to a socket as it takes immediately, and returns that number. Never throws,
 * does not retain `bytes`, and takes nothing while the socket has earlier writes queued.
 */
export type DirectWrite = (bytes: Uint8Array, sizeBytes: number) => number;

/**
 * The bytes that a connection has yet to write to its socket. Frames are built in place in a write buffer, called a
 * slab. A flush passes everything to the socket in one write. The write is vectored if large buffers were appended
 * without copying (`appendShared`).
 *
 *    parts: │ sealed slab │ shared bytes │ sealed slab │ ...   then   slab: │ used ▓▓▓▓░░░░░░ free │
 *
 * Bytes passed to `appendShared` must never be mutated. The slab is reused as soon as the socket has released it:
 * - A TCP socket whose `writableLength` is 0 after a write has passed everything to the kernel. So flushes allocate
 *   nothing while the peer keeps reading.
 * - Other sockets may retain the buffer. For those, a small flush is copied into an exactly sized buffer, and a large
 *   flush gives the slab to the socket. Giving it away on every flush made a thousand connections three times slower
 *   (bench/echo.ts -c 1000).
 *
 * Large free slabs return to the {@link SlabPool}.
 */
export class Output {
  /**
   * The buffer in which frames are built. To write a frame, call `reserve`, write the frame at `slab[used]`, and
   * advance `used`.
   */
  slab: Buffer = NO_BYTES;
  used = 0;
  /**
   * True if the socket has released a buffer by the time it calls the write's callback, as a TLS socket has. The slabs
   * of a large response are then reused, instead of becoming garbage (bench/cluster-memory.ts).
   */
  isReleasedByCallback = false;
  #parts: Buffer[] = [];
  #partBytes = 0;
  /** The size of the next slab (write buffer) to allocate, based on the last slab that was handed to the socket. */
  #slabBytes: number = SMALLEST_SLAB_BYTES;
  readonly #spares: SlabPool | null;
  /** The filled write buffers (slabs) in `#parts` that are large enough for the pool. */
  readonly #sealed: Buffer[] = [];

  /** `spares` is the pool of free slabs (write buffers). */
  constructor(spares: SlabPool | null = null) {
    this.#spares = spares;
  }

  /** Bytes waiting to be flushed. */
  get bytes(): number {
    return this.#partBytes + this.used;
  }

  /** Ensures that the current write buffer (`slab`) has space for `bytes` more. */
  reserve(bytes: number): void {
    if (this.used + bytes > this.slab.length) this.#grow(bytes);
  }

  /** Enlarges the slab for up to `bytes` more in one step, instead of by repeated doubling. */
  expect(bytes: number, slabBytesMax: number = FULL_SLAB_BYTES): void {
    const neededBytes = Math.min(this.used + bytes, slabBytesMax);
    // Shared pieces seal the slab between frames, which would leave many large slabs nearly empty.
    if (this.#parts.length === 0 && neededBytes > this.slab.length) this.#resize(neededBytes);
  }

  /** Appends `bytes` without copying them. */
  appendShared(bytes: Buffer): void {
    this.#seal();
    this.#parts.push(bytes);
    this.#partBytes += bytes.length;
  }

  /** Appends a copy of `from[start, end)`. */
  append(from: Uint8Array, start: number, end: number): void {
    const length = end - start;
    this.reserve(length);
    copyBytes(from, start, end, this.slab, this.used);
    this.used += length;
  }

  /**
   * Writes everything to the socket. Returns false if the socket is full and will emit "drain". `keepsNothing` means
   * that the socket holds no reference to the bytes once its `writableLength` is 0.
   */
  flush(socket: Duplex, keepsNothing: boolean, directWrite: DirectWrite | null = null): boolean {
    const used = this.used;
    if (this.#parts.length === 0) {
      if (used === 0) return true;
      if (keepsNothing && socket.writableLength === 0) {
        const written = directWrite === null ? 0 : directWrite(this.slab, used);
        const mayContinue = written === used || socket.write(this.slab.subarray(written, used));
        if (socket.writableLength > 0) this.#giveSlab();
        else this.#emptySlab();
        return mayContinue;
      }
      if (used <= COPIED_FLUSH_BYTES) {
        const bytes = Buffer.allocUnsafe(used);
        this.slab.copy(bytes, 0, 0, used);
        this.#emptySlab();
        return socket.write(bytes);
      }
    }
    this.#seal();
    const parts = this.#parts;
    this.#parts = [];
    this.#partBytes = 0;
    let mayContinue = true;
    socket.cork();
    const last = parts.length - 1;
    const written = this.isReleasedByCallback ? this.#recyclerOfSealed() : undefined;
    for (let i = 0; i <= last; i++) mayContinue = socket.write(parts[i]!, i === last ? written : undefined);
    socket.uncork();
    if (keepsNothing && socket.writableLength === 0) for (const slab of this.#sealed) this.#spares?.give(slab);
    this.#sealed.length = 0;
    return mayContinue;
  }

  clear(): void {
    this.slab = NO_BYTES;
    this.used = 0;
    this.#parts = [];
    this.#partBytes = 0;
    this.#sealed.length = 0;
  }

  /** Returns a write callback that takes over the slabs in `#sealed`, and returns them to the pool on success. */
  #recyclerOfSealed(): ((error?: Error | null) => void) | undefined {
    if (this.#sealed.length === 0) return undefined;
    const slabs = this.#sealed.splice(0);
    return (error) => {
      if (!error) for (const slab of slabs) this.#spares?.give(slab);
    };
  }

  #grow(bytes: number): void {
    if (this.used + bytes > FULL_SLAB_BYTES) this.#seal();
    this.#resize(this.used + bytes);
  }

  #resize(neededBytes: number): void {
    let size = Math.max(this.#slabBytes, this.slab.length * 2);
    while (size < neededBytes) size *= 2;

    const grown = this.#spares?.take(size) ?? Buffer.allocUnsafeSlow(size);
    this.slab.copy(grown, 0, 0, this.used);
    this.#spares?.give(this.slab);
    this.slab = grown;
  }

  #seal(): void {
    if (this.used === 0) return;
    this.#partBytes += this.used;
    if (this.slab.length >= POOLED_SLAB_BYTES_MIN) this.#sealed.push(this.slab);
    this.#parts.push(this.#giveSlab());
  }

  /** Call when nothing refers to the slab's bytes. A connection keeps no large slab, because it may now go idle. */
  #emptySlab(): void {
    if (this.#spares?.give(this.slab) || this.slab.length > POOLED_SLAB_BYTES_MIN) this.#giveSlab();
    else this.used = 0;
  }

  #giveSlab(): Buffer {
    const bytes = this.slab.subarray(0, this.used);
    let size: number = SMALLEST_SLAB_BYTES;
    while (size < this.used && size < FULL_SLAB_BYTES) size *= 2;
    this.#slabBytes = size;
    this.slab = NO_BYTES;
    this.used = 0;
    return bytes;
  }
}

const SMALLEST_SLAB_BYTES = 2048;
const POOLED_SLAB_BYTES_MIN = 65_536;
/** One slab holds a usual time slice of a large response, because a TLS socket copies several buffers into a new one. */
const FULL_SLAB_BYTES = 262_144;
/** The limit of {@link BodySource.burstBytes}, and of the slabs that are reused. */
export const BURST_BYTES_MAX = 1_048_576;
const COPIED_FLUSH_BYTES = 8192;
/**
 * The maximum size of all free slabs (write buffers) in the pool. This is enough for the watch events of one event-loop
 * turn, even if each connection fills half a slab.
 */
const SPARE_BYTES_MAX = 16 * 1024 * 1024;

/**
 * A pool of large free write buffers (slabs), shared by the connections of a server or client. Events for
 * 100,000 watchers fill 35 MB of write buffers. Without a pool, that much garbage would trigger a full V8 collection,
 * which takes longer than delivering the events (bench/observers.ts, fan-out).
 */
export class SlabPool {
  /** The free slabs by their size. */
  readonly #slabs = new Map<number, Buffer[]>();
  #spareBytes = 0;
  /** The sizes that were requested since the last sweep. They are powers of two, so each has a bit. */
  #takenSizes = 0;

  take(sizeBytes: number): Buffer | undefined {
    this.#takenSizes |= sizeBytes;
    const slab = this.#slabs.get(sizeBytes)?.pop();
    if (slab !== undefined) this.#spareBytes -= sizeBytes;
    return slab;
  }

  /**
   * Adds a write buffer to the pool. Nothing else may still reference the buffer. Returns false if the pool is full, or
   * keeps no buffers of that size.
   */
  give(slab: Buffer): boolean {
    const { length } = slab;
    if (length < POOLED_SLAB_BYTES_MIN || length > BURST_BYTES_MAX) return false;
    if (this.#spareBytes + length > SPARE_BYTES_MAX) return false;
    this.#spareBytes += length;
    const slabs = this.#slabs.get(length);
    if (slabs === undefined) this.#slabs.set(length, [slab]);
    else slabs.push(slab);
    return true;
  }

  /** Drops the write buffers of each size that was not requested since the last call of this method. */
  sweep(): void {
    for (const [sizeBytes, slabs] of this.#slabs) {
      if ((this.#takenSizes & sizeBytes) === 0) this.#spareBytes -= sizeBytes * slabs.splice(0).length;
    }
    this.#takenSizes = 0;
  }
}

/** A body of known length, produced while it is being sent. */
export interface BodySource {
  /** Bytes of memory that the source holds until it is released. Default: not counted. */
  readonly heldBytes?: number;
  /**
   * Lets the next flush exceed `RpcLimits.turnBytes`, up to this size, which is at most {@link BURST_BYTES_MAX}. A TLS
   * socket keeps buffers of the size of its writes for as long as it is open. Default: 0.
   */
  readonly burstBytes?: number;
  /**
   * Returns the next chunk of the body, 1 to `maxBytes` long and valid until the next `read`. Returns null if no data
   * is ready; `read` is then called again after `ServerCall.resume`. An implementation may terminate its own gRPC call
   * from here, but must not flush the connection.
   */
  read(maxBytes: number): Uint8Array | null;
  /** Called once, when the body has been fully read or the call has terminated early. No reads follow. */
  released?(): void;
}

/**
 * The data that one stream could not send immediately. It is sent in this order: the queued chunks, then the output of
 * an optional `BodySource` (which produces data on demand), then optional trailers. A queue is created only for streams
 * that need one.
 *
 *    chunks │ open block being filled │ source ─ ─ ─ ─ │ trailers
 */
export class SendQueue {
  /** The number of queued bytes. Data that a `BodySource` will produce on demand later is not counted. */
  bytes = 0;
  /**
   * An upper bound on the memory that only this queue holds. It counts the chunks that are not shared with other
   * streams, and the memory of the `BodySource` that produces the remaining data.
   */
  ownBytes = 0;
  source: BodySource | null = null;
  sourceBytes = 0;
  /**
   * True if the `BodySource` that produces this stream's data had none ready. It is not read again until `resume` is
   * called.
   */
  isSourceWaiting = false;
  /**
   * True if the stream closes once the queue is empty: with `trailers`, or with an empty DATA frame if `trailers` is
   * null.
   */
  endsStream = false;
  trailers: Buffer | null = null;
  /** True if `send` returned false, so the sending code is waiting for this queue to drain. */
  isOwnerWaiting = false;
  /** True if WINDOW_UPDATEs for this stream are withheld from the peer until this send queue drains. */
  isPeerWaiting = false;
  #chunks: Buffer[] = [];
  #head = 0;
  #headStart = 0;
  #nextBlockBytes: number = FIRST_BLOCK_BYTES;
  #open: Buffer | null = null;
  #openStart = 0;
  #openEnd = 0;

  /** Appends a copy of `from[start, end)` to the queue. */
  append(from: Uint8Array, start: number, end: number): void {
    const length = end - start;
    this.bytes += length;
    if (length > OPEN_BLOCK_BYTES / 2) {
      this.#seal();
      const copy = Buffer.allocUnsafeSlow(length);
      copyBytes(from, start, end, copy, 0);
      this.#chunks.push(copy);
      return;
    }
    if (this.#open === null || this.#openEnd + length > this.#open.length) {
      this.#seal();
      // Allocate a small buffer from Node's buffer pool. Very many streams may each have one small response queued, and
      // a full-size block for each would waste memory.
      this.#open = Buffer.allocUnsafe(Math.max(this.#nextBlockBytes, length));
      this.#nextBlockBytes = Math.min(this.#nextBlockBytes * 4, OPEN_BLOCK_BYTES);
      this.#openStart = 0;
      this.#openEnd = 0;
    }
    copyBytes(from, start, end, this.#open, this.#openEnd);
    this.#openEnd += length;
  }

  /** Appends without copying, so the bytes must never change afterwards. */
  appendShared(bytes: Buffer): void {
    this.#seal();
    this.#chunks.push(bytes);
    this.bytes += bytes.length;
  }

  /** Moves the first `count` bytes into the output. Large pieces are not copied. */
  moveTo(output: Output, count: number): void {
    let left = count;
    this.bytes -= count;
    while (left > 0) {
      if (this.#head === this.#chunks.length) {
        this.#chunks.length = 0;
        this.#head = 0;
        this.#seal();
      }
      const chunk = this.#chunks[this.#head]!;
      const take = Math.min(left, chunk.length - this.#headStart);
      const end = this.#headStart + take;
      if (take >= SHARED_PIECE_BYTES) output.appendShared(chunk.subarray(this.#headStart, end));
      else output.append(chunk, this.#headStart, end);
      left -= take;
      if (end < chunk.length) this.#headStart = end;
      else {
        this.#chunks[this.#head++] = NO_BYTES;
        this.#headStart = 0;
      }
    }
    if (this.#head > 64 && this.#head * 2 > this.#chunks.length) {
      this.#chunks.splice(0, this.#head);
      this.#head = 0;
    }
  }

  /**
   * Turns the filled part of the current block into a queued chunk. Later appends can still fill the rest of the block.
   */
  #seal(): void {
    if (this.#open === null || this.#openStart === this.#openEnd) return;
    this.#chunks.push(this.#open.subarray(this.#openStart, this.#openEnd));
    this.#openStart = this.#openEnd;
  }
}

const FIRST_BLOCK_BYTES = 64;
const OPEN_BLOCK_BYTES = 4096;
/** Buffers of at least this size are cheaper to pass to the socket directly than to copy. */
export const SHARED_PIECE_BYTES = 4096;
