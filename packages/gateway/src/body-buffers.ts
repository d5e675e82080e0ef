/** The bodies of requests while they arrive: the bytes of each, and the memory that all may take together. */

/**
 * Bytes of a request's body, put together while they arrive. Their buffer grows ahead of need: a client may send one byte at a
 * time, and a buffer for each would take more than a hundred times the memory.
 */
export class BodyBuffer {
  readonly #maxBytes: number;
  #buffer: Buffer = NOTHING;
  #length = 0;

  /** `maxBytes`: the longest body that the caller accepts. */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get length(): number {
    return this.#length;
  }

  /** What the buffer takes. */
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

  /** All that was added. It belongs to the caller, and nothing is left here. */
  take(): Buffer {
    const bytes = this.#buffer.subarray(0, this.#length);
    this.#buffer = NOTHING;
    this.#length = 0;
    return bytes;
  }
}

const NOTHING: Buffer = Buffer.alloc(0);

export interface IncomingBody {
  /** Answers the request with an error. */
  giveUp(): void;
}

/**
 * The memory that bodies may take together while they arrive, so that many slow clients cannot fill it. When it is used up, the
 * body that has stood still for longest is given up: clients that send nothing more would else keep out all others.
 */
export class BodyMemoryLimiter {
  readonly #limitBytes: number;
  /** What each body takes. The one that has stood still for longest comes first. */
  readonly #held = new Map<IncomingBody, number>();
  #heldBytes = 0;

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** More of `body` has arrived, and now it takes `bytes`. Others may be given up for it; the last to go is `body` itself. */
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

  /** `body` takes nothing any more. */
  release(body: IncomingBody): void {
    this.#heldBytes -= this.#held.get(body) ?? 0;
    this.#held.delete(body);
  }
}
