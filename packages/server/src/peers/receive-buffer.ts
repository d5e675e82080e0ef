/**
 * Buffers the bytes of a stream of frames for its decoder: chunks go in as the network cut them, whole pieces come out.
 *
 * Invariant: memory grows with the bytes that have arrived, not with the length that a frame claims. A large piece does
 * get a buffer of its full size early, but the system provides memory only for the part that has been written.
 */

/** A frame claims to be longer than its decoder accepts. The text is etcd's. */
export class FrameTooLarge extends Error {
  readonly kind = "FrameTooLarge";
  constructor() {
    super("rafthttp: error limit exceeded");
    this.name = "FrameTooLarge";
  }
}

/** Pieces from this size on are put together while they arrive. */
const LARGE_BYTES = 1024 * 1024;
/** That begins when one in so many of a piece's bytes has arrived. */
const LARGE_SHARE = 16;
const TWO_TO_32 = 0x1_0000_0000;

export class ReceiveBuffer {
  #chunks: Buffer[] = [];
  /** How many bytes of the first chunk have been taken. */
  #at = 0;
  #length = 0;
  /** The buffer of a large piece that is still arriving, which is also the first chunk, and how much of it is filled. */
  #assembled: Buffer | null = null;
  #filled = 0;

  /** Bytes not taken yet. */
  get length(): number {
    return this.#length;
  }

  /** Adds bytes that have arrived. The chunk is transferred. */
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
   * The decoder says that the next `count` bytes are one piece, of which only a part has arrived. If it is large, its
   * bytes are copied together as they arrive from now on, and not all at once when the last ones are there. Always
   * returns null, so that a decoder can return the call's result as its own "nothing yet".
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

  /** The byte `offset` after the next one, which must have arrived. */
  peek(offset: number): number {
    let at = this.#at + offset;
    for (const chunk of this.#chunks) {
      if (at < chunk.length) return chunk[at]!;
      at -= chunk.length;
    }
    throw new RangeError("no such byte has arrived");
  }

  /**
   * The eight bytes, big-endian, that begin `offset` after the next one.
   * @throws FrameTooLarge from 2^53 on, which no real length, count or index reaches.
   */
  peekUint64(offset: number): number {
    const [first] = this.#chunks;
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

  /** Takes `count` bytes, all of which have arrived: a view if they came in one piece, else a copy. Transferred. */
  take(count: number): Buffer {
    const [first] = this.#chunks;
    const view = first?.subarray(this.#at, this.#at + count);
    if (view !== undefined && view.length === count) {
      this.skip(count);
      return view;
    }
    // Memory from Buffer's pool would keep a whole slab of it alive for as long as part of a message is kept.
    const whole = Buffer.allocUnsafeSlow(count);
    this.#copyTo(whole, count);
    this.skip(count);
    return whole;
  }

  /** Copies the next `count` bytes, without taking them. */
  #copyTo(into: Buffer, count: number): void {
    let filled = 0;
    let at = this.#at;
    for (const chunk of this.#chunks) {
      filled += chunk.copy(into, filled, at, Math.min(chunk.length, at + count - filled));
      at = 0;
      if (filled === count) break;
    }
  }

  /** Takes all bytes that have arrived, in the pieces they came in. */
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
