/**
 * The receive buffer of a frame decoder: it accepts network chunks of any size, and returns contiguous byte ranges.
 *
 * Invariant: memory use grows with the bytes received, not with the length that a frame declares. A large range does
 * get a full-size buffer early, but the operating system commits memory only for the part that has been written.
 */
import { assert } from "@quorate/platform";

/** A frame declares a length above the decoder's limit. The message is etcd's. */
export class FrameTooLarge extends Error {
  readonly kind = "FrameTooLarge";
  constructor() {
    super("rafthttp: error limit exceeded");
    this.name = "FrameTooLarge";
  }
}

/** Byte ranges of at least this size are copied into one buffer incrementally as their chunks arrive. */
const LARGE_BYTES = 1024 * 1024;
/** The buffer for a large byte range is allocated once 1/LARGE_SHARE of the range has arrived. */
const LARGE_SHARE = 16;
const TWO_TO_32 = 0x1_0000_0000;

export class ReceiveBuffer {
  #chunks: Buffer[] = [];
  /** The number of bytes already consumed from the first chunk. */
  #at = 0;
  #length = 0;
  /**
   * The buffer into which a large, partly received byte range is being copied, and the number of bytes filled so far.
   * That buffer is also the first chunk.
   */
  #assembled: Buffer | null = null;
  #filled = 0;

  /** The number of unconsumed bytes. */
  get length(): number {
    return this.#length;
  }

  /** Appends received bytes, and takes ownership of the chunk. */
  push(chunk: Buffer): void {
    if (chunk.length === 0) return;
    this.#length += chunk.length;
    let rest = chunk;
    if (this.#assembled !== null && this.#filled < this.#assembled.length) {
      const taken = chunk.copy(this.#assembled, this.#filled);
      this.#filled += taken;
      if (taken === chunk.length) return;
      rest = chunk.subarray(taken);
    }
    this.#chunks.push(rest);
  }

  /**
   * Announces that the next `count` bytes form one range that has arrived only in part. A large range is then copied
   * into one buffer incrementally, instead of all at once at the end. Always returns null, so that a decoder can return
   * the result as its own "need more data".
   */
  assemble(count: number): null {
    if (count < LARGE_BYTES || this.#assembled !== null || this.#length < count / LARGE_SHARE) return null;
    const filled = this.#length;
    const whole = Buffer.allocUnsafeSlow(count);
    this.#copyTo(whole, filled);
    this.#chunks = [whole];
    this.#at = 0;
    this.#assembled = whole;
    this.#filled = filled;
    return null;
  }

  /** Returns the byte at `offset` from the read position. That byte must have arrived. */
  peek(offset: number): number {
    let at = this.#at + offset;
    for (const chunk of this.#chunks) {
      if (at < chunk.length) return chunk[at]!;
      at -= chunk.length;
    }
    throw new RangeError("no such byte has arrived");
  }

  /**
   * Returns the big-endian 64-bit number at `offset` from the read position.
   * @throws FrameTooLarge for 2^53 or more, which no real length, count or index reaches.
   */
  peekUint64(offset: number): number {
    const first = this.#chunks[0];
    const at = this.#at + offset;
    let high = 0;
    let low = 0;
    if (first !== undefined && at + 8 <= first.length) {
      high = first.readUInt32BE(at);
      low = first.readUInt32BE(at + 4);
    } else {
      for (let i = 0; i < 4; i++) high = high * 256 + this.peek(offset + i);
      for (let i = 4; i < 8; i++) low = low * 256 + this.peek(offset + i);
    }
    if (high >= 0x20_0000) throw new FrameTooLarge();
    return high * TWO_TO_32 + low;
  }

  skip(count: number): void {
    this.#length -= count;
    this.#at += count;
    while (this.#chunks.length > 0 && this.#at >= this.#chunks[0]!.length) {
      const taken = this.#chunks.shift()!;
      this.#at -= taken.length;
      if (taken === this.#assembled) this.#assembled = null;
    }
  }

  /**
   * Consumes `count` bytes, which must all have arrived. Returns a view if they are in one chunk, and otherwise a copy.
   * The caller owns the result.
   */
  take(count: number): Buffer {
    const [first] = this.#chunks;
    const view = first?.subarray(this.#at, this.#at + count);
    if (view !== undefined && view.length === count) {
      this.skip(count);
      return view;
    }
    assert(count <= this.#length, "a range is copied only when all of it has arrived");
    // Avoid Buffer's shared pool, because a retained part of a message would keep an entire pool slab in memory.
    const whole = Buffer.allocUnsafeSlow(count);
    this.#copyTo(whole, count);
    this.skip(count);
    return whole;
  }

  /**
   * Consumes `count` bytes, which must all have arrived, and returns what `decode` makes of `bytes[start, end)`. The
   * result may keep views of those bytes. Unlike {@link take}, this creates no view of its own, which matters once per
   * entry (bench/cluster-put.ts).
   */
  decode<T>(count: number, decode: (bytes: Buffer, start: number, end: number) => T): T {
    const first = this.#chunks[0];
    const start = this.#at;
    if (first === undefined || start + count > first.length) return decode(this.take(count), 0, count);
    this.skip(count);
    return decode(first, start, start + count);
  }

  /** Copies the next `count` bytes without consuming them. */
  #copyTo(into: Buffer, count: number): void {
    let filled = 0;
    let at = this.#at;
    for (const chunk of this.#chunks) {
      filled += chunk.copy(into, filled, at, Math.min(chunk.length, at + count - filled));
      at = 0;
      if (filled === count) break;
    }
  }

  /** Consumes all buffered bytes, and returns them in their original chunks. */
  takeRest(): Buffer[] {
    const rest = this.#chunks;
    if (rest.length > 0) rest[0] = rest[0]!.subarray(this.#at, this.#assembled === null ? undefined : this.#filled);
    this.#assembled = null;
    this.#chunks = [];
    this.#at = 0;
    this.#length = 0;
    return rest;
  }
}
