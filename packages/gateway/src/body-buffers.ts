/** Buffers incoming request bodies, and limits the total memory that they use. */

/**
 * Accumulates the bytes of a request body. The buffer grows geometrically: a client may send one byte at a time, and
 * one buffer per chunk would then use more than 100 times the memory.
 */
export class BodyBuffer {
  readonly #maxBytes: number;
  #buffer: Buffer = NOTHING;
  #length = 0;

  /** `maxBytes` is the maximum body size that the caller accepts. */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get length(): number {
    return this.#length;
  }

  /** The allocated size of the buffer, in bytes. */
  get memoryBytes(): number {
    return this.#buffer.length;
  }

  /** Appends a copy of `piece`. */
  add(piece: Uint8Array): void {
    const length = this.#length + piece.length;
    const old = this.#buffer;
    if (length > old.length) {
      this.#buffer = Buffer.allocUnsafe(Math.max(length, Math.min(2 * old.length, this.#maxBytes)));
      old.copy(this.#buffer, 0, 0, this.#length);
    }
    this.#buffer.set(piece, this.#length);
    this.#length = length;
  }

  /** Returns the accumulated bytes and resets the buffer. Ownership passes to the caller. */
  take(): Buffer {
    const bytes = this.#buffer.subarray(0, this.#length);
    this.#buffer = NOTHING;
    this.#length = 0;
    return bytes;
  }
}

const NOTHING: Buffer = Buffer.alloc(0);

export interface IncomingBody {
  /** Rejects the request with an error, to free its memory. */
  giveUp(): void;
}

/**
 * Limits the total memory of partially received request bodies, so that many slow clients cannot exhaust the member's
 * memory. At the limit, the body that has been idle longest is evicted. Otherwise stalled clients would lock out all
 * other clients.
 */
export class BodyMemoryLimiter {
  readonly #limitBytes: number;
  /** The memory of each body, in bytes, ordered with the longest idle body first. */
  readonly #held = new Map<IncomingBody, number>();
  #heldBytes = 0;

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /**
   * Records that `body` has received data and now uses `bytes` of memory. If the memory limit is exceeded, evicts other
   * bodies first, and evicts `body` itself only as a last resort.
   */
  grew(body: IncomingBody, bytes: number): void {
    this.release(body);
    this.#held.set(body, bytes);
    this.#heldBytes += bytes;
    for (const idlest of this.#held.keys()) {
      if (this.#heldBytes <= this.#limitBytes) return;
      this.release(idlest);
      idlest.giveUp();
    }
  }

  /** Stops counting the memory of `body`. */
  release(body: IncomingBody): void {
    this.#heldBytes -= this.#held.get(body) ?? 0;
    this.#held.delete(body);
  }
}
