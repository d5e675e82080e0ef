/**
 * The in-memory layout of a record. The record buffer writes frames, the backend scans them, and the commit worker
 * reads them from shared memory. Frames are never written to disk, so numbers use the native byte order.
 *
 *        0            4            8                     16              16 + size, rounded up to 8
 *        ┌────────────┬────────────┬─────────────────────┬──────────────┬┄┄┄┄┄┄┐
 *        │ size (u32) │ sub·2 + t  │ main (f64)          │ record bytes │ pad  │
 *        └────────────┴────────────┴─────────────────────┴──────────────┴┄┄┄┄┄┄┘
 *
 * t is 1 for a tombstone. Frames start at multiples of 8, so that typed arrays can read the header in place.
 */

export const FRAME_HEADER_BYTES = 16;

/**
 * The largest sub revision (the index of a change within its transaction). A transaction runs out of memory long before
 * it reaches this limit.
 */
export const SUB_MAX = 0x7fff_ffff;

/** Typed-array views for reading and writing a memory region that contains frames (records with their headers). */
export class FrameView {
  /**
   * The region's bytes. This is a Buffer because Buffer.copy() is several times faster than set() for large records in
   * shared memory.
   */
  readonly bytes: Buffer;
  readonly #words: Uint32Array;
  readonly #doubles: Float64Array;

  constructor(memory: ArrayBufferLike) {
    this.bytes = Buffer.from(memory);
    this.#words = new Uint32Array(memory);
    this.#doubles = new Float64Array(memory);
  }

  writeHeader(at: number, main: number, sub: number, isTombstone: boolean, sizeBytes: number): void {
    const word = at >>> 2;
    this.#words[word] = sizeBytes;
    this.#words[word + 1] = sub * 2 + (isTombstone ? 1 : 0);
    this.#doubles[(at >>> 3) + 1] = main;
  }

  sizeBytes(at: number): number {
    return this.#words[at >>> 2]!;
  }

  main(at: number): number {
    return this.#doubles[(at >>> 3) + 1]!;
  }

  sub(at: number): number {
    return this.#words[(at >>> 2) + 1]! >>> 1;
  }

  isTombstone(at: number): boolean {
    return (this.#words[(at >>> 2) + 1]! & 1) === 1;
  }

  /** True if the record whose header starts at offset `at` has exactly this revision. */
  is(at: number, main: number, sub: number, isTombstone: boolean): boolean {
    return this.main(at) === main && this.#words[(at >>> 2) + 1] === sub * 2 + (isTombstone ? 1 : 0);
  }

  /** Returns the offset of the frame (a record with its header) that follows the frame at offset `at`. */
  next(at: number): number {
    return at + frameBytes(this.#words[at >>> 2]!);
  }
}

/** Returns the size of the frame for a record of `sizeBytes`, including header and padding. */
export function frameBytes(sizeBytes: number): number {
  return FRAME_HEADER_BYTES + Math.ceil(sizeBytes / 8) * 8;
}
