/**
 * What has yet to be sent: a connection's output, whose bytes go to the socket with the next flush, and the queue of a stream that
 * could not send at once.
 */
import type { Duplex } from "node:stream";
import { copyBytes, NO_BYTES } from "@quorate/platform";

/**
 * The bytes that a connection has yet to write to its socket. Frames are built in place in a slab, and a flush hands
 * everything to the socket in one write, or in one vectored write if there are large shared parts.
 *
 *    parts: │ sealed slab │ shared bytes │ sealed slab │ ...   then   slab: │ used ▓▓▓▓░░░░░░ free │
 *
 * Bytes given to `appendShared` must never change afterwards. The slab can be filled again as soon as the socket does not need
 * it any more. A TCP socket whose `writableLength` is 0 after a write has handed everything to the kernel, so with a peer that
 * reads, no flush makes garbage. Any other socket may keep what it is given until later. For these, small flushes are copied
 * into a buffer of the right size, and large ones give the slab away: giving it away always made a thousand connections three
 * times slower (bench/echo.ts -c 1000). Slabs of the largest size go back to the {@link SlabPool} when they are free.
 */
export class Output {
  /** To write a frame, call `reserve`, put it at `slab[used]`, and advance `used`. */
  slab: Buffer = NO_BYTES;
  used = 0;
  #parts: Buffer[] = [];
  #partBytes = 0;
  /** The size of the next slab: that of the last one which was given away. */
  #slabBytes: number = SMALLEST_SLAB_BYTES;
  readonly #spares: SlabPool | null;
  /** The slabs of the largest size among `#parts`. */
  readonly #sealed: Buffer[] = [];

  /** Without `spares` an output keeps its last slab, whatever its size. */
  constructor(spares: SlabPool | null = null) {
    this.#spares = spares;
  }

  /** Bytes waiting to be flushed. */
  get bytes(): number {
    return this.#partBytes + this.used;
  }

  /** Makes room for `bytes` in the slab. */
  reserve(bytes: number): void {
    if (this.used + bytes > this.slab.length) this.#grow(bytes);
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
   * Hands everything to the socket. Returns false if the socket is full and will emit "drain". `keepsNothing`: the socket has
   * no reference to the bytes once its `writableLength` is 0.
   */
  flush(socket: Duplex, keepsNothing: boolean): boolean {
    const used = this.used;
    if (this.#parts.length === 0) {
      if (used === 0) return true;
      if (keepsNothing && socket.writableLength === 0) {
        const mayContinue = socket.write(this.slab.subarray(0, used));
        if (socket.writableLength > 0) this.#giveSlab();
        else if (this.slab.length === LARGEST_SLAB_BYTES && this.#spares?.give(this.slab)) this.#giveSlab();
        else this.used = 0;
        return mayContinue;
      }
      let bytes: Buffer;
      if (used <= COPIED_FLUSH_BYTES) {
        bytes = Buffer.allocUnsafe(used);
        this.slab.copy(bytes, 0, 0, used);
        this.used = 0;
      } else bytes = this.#giveSlab();
      return socket.write(bytes);
    }
    this.#seal();
    const parts = this.#parts;
    this.#parts = [];
    this.#partBytes = 0;
    let mayContinue = true;
    socket.cork();
    for (let i = 0; i < parts.length; i++) mayContinue = socket.write(parts[i]!);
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

  #grow(bytes: number): void {
    const needed = this.used + bytes;
    if (needed <= LARGEST_SLAB_BYTES || this.used === 0) {
      let size = Math.max(this.#slabBytes, this.slab.length * 2);
      while (size < needed) size *= 2;
      const grown = (size === LARGEST_SLAB_BYTES ? this.#spares?.take() : undefined) ?? Buffer.allocUnsafeSlow(size);
      this.slab.copy(grown, 0, 0, this.used);
      this.slab = grown;
      return;
    }
    this.#seal();
    this.#grow(bytes);
  }

  #seal(): void {
    if (this.used === 0) return;
    this.#partBytes += this.used;
    if (this.slab.length === LARGEST_SLAB_BYTES) this.#sealed.push(this.slab);
    this.#parts.push(this.#giveSlab());
  }

  #giveSlab(): Buffer {
    const bytes = this.slab.subarray(0, this.used);
    let size: number = SMALLEST_SLAB_BYTES;
    while (size < this.used && size < LARGEST_SLAB_BYTES) size *= 2;
    this.#slabBytes = size;
    this.slab = NO_BYTES;
    this.used = 0;
    return bytes;
  }
}

const SMALLEST_SLAB_BYTES = 2048;
const LARGEST_SLAB_BYTES = 65_536;
const COPIED_FLUSH_BYTES = 8192;
/** A turn's events for watchers fit into so many, even if each connection fills half a slab. */
const SPARE_SLABS_MAX = 256;

/**
 * Free slabs of the largest size, which the connections of a server or client share. Events for 100,000 watchers fill 35 MB of them.
 * As garbage, that much makes V8 collect the whole heap, which takes longer than the delivery (bench/observers.ts, fan-out).
 */
export class SlabPool {
  readonly #slabs: Buffer[] = [];
  #wasTaken = false;

  take(): Buffer | undefined {
    this.#wasTaken = true;
    return this.#slabs.pop();
  }

  /** Takes over a slab that nothing else refers to; false if there are enough. */
  give(slab: Buffer): boolean {
    if (this.#slabs.length >= SPARE_SLABS_MAX) return false;
    this.#slabs.push(slab);
    return true;
  }

  /** Drops all slabs if none was asked for since the last call. */
  sweep(): void {
    if (!this.#wasTaken) this.#slabs.length = 0;
    this.#wasTaken = false;
  }
}

/** A body of known length, produced while it is being sent. */
export interface BodySource {
  /** Bytes of memory that the source holds until it is released. Default: not counted. */
  readonly heldBytes?: number;
  /**
   * Returns the next piece, 1 to `maxBytes` long, borrowed until the next `read`; or null if there is none yet: the source is
   * read again after `ServerCall.resume`. It may end its own call instead, but must not flush the connection.
   */
  read(maxBytes: number): Uint8Array | null;
  /** Called once, when all was read or the call has ended before. No more reads follow. */
  released?(): void;
}

/**
 * What one stream could not send at once, in order: copied or shared chunks, then perhaps a source that produces the rest piece
 * by piece, then perhaps the trailers. Only streams that need a queue have one.
 *
 *    chunks │ open block being filled │ source ─ ─ ─ ─ │ trailers
 */
export class SendQueue {
  /** Bytes in chunks, without those that the source has yet to produce. */
  bytes = 0;
  /** An upper bound of the memory held for this queue alone: chunks that are not shared, and what the source holds. */
  ownBytes = 0;
  source: BodySource | null = null;
  sourceBytes = 0;
  /** The source has returned null, and nothing is read from it until `resume`. */
  isSourceWaiting = false;
  /** The stream ends when everything was sent: with `trailers`, or with an empty DATA frame if that is null. */
  endsStream = false;
  trailers: Buffer | null = null;
  /** The owner waits to be told that the queue is short again, because `send` has returned false. */
  isOwnerWaiting = false;
  /** The peer gets no window to send more on this stream until the queue is short again. */
  isPeerWaiting = false;
  #chunks: Buffer[] = [];
  #head = 0;
  #headStart = 0;
  #nextBlockBytes: number = FIRST_BLOCK_BYTES;
  #open: Buffer | null = null;
  #openStart = 0;
  #openEnd = 0;

  /** Copies `from[start, end)`. */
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
      // From Node's pool: very many streams may each have one small answer waiting, which is not worth a block.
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

  /** Makes the filled part of the open block a chunk. The rest of the block can still be filled. */
  #seal(): void {
    if (this.#open === null || this.#openStart === this.#openEnd) return;
    this.#chunks.push(this.#open.subarray(this.#openStart, this.#openEnd));
    this.#openStart = this.#openEnd;
  }
}

const FIRST_BLOCK_BYTES = 64;
const OPEN_BLOCK_BYTES = 4096;
/** From this size on, passing a piece to the socket by itself is cheaper than copying it. */
export const SHARED_PIECE_BYTES = 4096;
