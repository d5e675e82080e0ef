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
 *
 * A *run* is a frame that stands for consecutive tombstones of one transaction. A tombstone is nothing but its key, which
 * the key index has anyway, so a run only names the keys (see `DeletedKeys` in storage.ts).
 *
 *        ┌────────────┬────────────┬─────────────────────┬──────────────┬────────────┬┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┐
 *        │ size (u32) │ sub·2 + 1  │ −main (f64)         │ key ID (u32) │ size (u32) │ the next tombstones   │
 *        └────────────┴────────────┴─────────────────────┴──────────────┴────────────┴┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┘
 *
 * The negative revision marks it.
 */

export const FRAME_HEADER_BYTES = 16;
/** The memory of one tombstone in a run. */
export const RUN_ENTRY_BYTES = 8;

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
    return Math.abs(this.#doubles[(at >>> 3) + 1]!);
  }

  sub(at: number): number {
    return this.#words[(at >>> 2) + 1]! >>> 1;
  }

  isTombstone(at: number): boolean {
    return (this.#words[(at >>> 2) + 1]! & 1) === 1;
  }

  isRun(at: number): boolean {
    return this.#doubles[(at >>> 3) + 1]! < 0;
  }

  /** Writes the header of an empty run, whose first tombstone will be (main, sub). */
  beginRun(at: number, main: number, sub: number): void {
    this.writeHeader(at, -main, sub, true, 0);
  }

  /** Adds a tombstone of `sizeBytes` to a run. The {@link RUN_ENTRY_BYTES} after the run must be free. */
  extendRun(at: number, keyId: number, sizeBytes: number): void {
    const word = this.next(at) >>> 2;
    this.#words[word] = keyId;
    this.#words[word + 1] = sizeBytes;
    this.#words[at >>> 2]! += RUN_ENTRY_BYTES;
  }

  /** Returns the sub revision after that of a run's last tombstone. */
  runEnd(at: number): number {
    return this.sub(at) + this.sizeBytes(at) / RUN_ENTRY_BYTES;
  }

  /** Returns the key ID of the tombstone with this sub revision in a run. */
  keyIdInRun(at: number, sub: number): number {
    return this.#words[this.#entryWord(at, sub)]!;
  }

  /** Returns the record size of the tombstone with this sub revision in a run. */
  sizeBytesInRun(at: number, sub: number): number {
    return this.#words[this.#entryWord(at, sub) + 1]!;
  }

  #entryWord(at: number, sub: number): number {
    return (at + FRAME_HEADER_BYTES + (sub - this.sub(at)) * RUN_ENTRY_BYTES) >>> 2;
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
