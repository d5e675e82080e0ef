/**
 * Holds audit lines in reused buffers until they are written. A line never spans two buffers.
 *
 *   add ─▶ full buffers ── take ─▶ being written ── release ─▶ spare buffers
 */

/** Whole lines in `bytes[0, length)`. */
export interface Batch {
  readonly bytes: Buffer;
  readonly length: number;
}

/** Holds the lines of one write at full load, because each write costs the event loop time (bench/audit-log.ts). */
const BUFFER_BYTES = 2 * 1024 * 1024;
const SPARES_MAX = 2;

export class LineQueue {
  /** The buffer that takes the next line, at the offset `used`. */
  bytes: Buffer = EMPTY;
  used = 0;
  readonly #full: Batch[] = [];
  readonly #spares: Buffer[] = [];
  /** The bytes in batches that are full or being written. */
  #batchBytes = 0;
  readonly #onLines: (isBatchFull: boolean) => void;

  /** `onLines` is called before the first line of each buffer is added. It must not call back synchronously. */
  constructor(onLines: (isBatchFull: boolean) => void) {
    this.#onLines = onLines;
  }

  /** The size of all lines that are not written yet. */
  get backlogBytes(): number {
    return this.#batchBytes + this.used;
  }

  get hasFullBatch(): boolean {
    return this.#full.length > 0;
  }

  /** Makes sure that `bytes` has room for `sizeBytes` more. */
  #reserve(sizeBytes: number): void {
    if (this.used + sizeBytes <= this.bytes.length) return;
    const isBatchFull = this.used > 0;
    this.#seal();
    this.bytes =
      (sizeBytes <= BUFFER_BYTES && this.#spares.pop()) || Buffer.allocUnsafeSlow(Math.max(sizeBytes, BUFFER_BYTES));
    this.#onLines(isBatchFull);
  }

  /** Adds a line of ASCII text, which ends with its line feed. */
  add(line: string): void {
    this.#reserve(line.length);
    this.used += this.bytes.write(line, this.used, "latin1");
  }

  /** Adds a copy of whole lines. */
  addBytes(lines: Uint8Array): void {
    this.#reserve(lines.length);
    this.bytes.set(lines, this.used);
    this.used += lines.length;
  }

  /** Removes and returns the lines so far, oldest first. They count as backlog until {@link release}. */
  take(): Batch[] {
    this.#seal();
    return this.#full.splice(0);
  }

  /** Returns a batch's buffer for reuse. */
  release({ bytes, length }: Batch): void {
    this.#batchBytes -= length;
    if (bytes.length === BUFFER_BYTES && this.#spares.length < SPARES_MAX) this.#spares.push(bytes);
  }

  #seal(): void {
    if (this.used > 0) this.#full.push({ bytes: this.bytes, length: this.used });
    this.#batchBytes += this.used;
    this.bytes = EMPTY;
    this.used = 0;
  }
}

const EMPTY: Buffer = Buffer.alloc(0);
