/**
 * Read-ahead for sequential block reads: the longer the sequential run, the larger each read. Does not verify
 * checksums.
 */
import { NO_BYTES } from "@quorate/platform";
import { StorageCorruptError } from "../backend/storage.ts";
import type { RevisionFile } from "./revision-file.ts";

const AHEAD_BYTES_MAX = 256 * 1024;
/** Reading across a gap of this many bytes costs about as much as another system call. */
export const NEAR_BYTES: number = 16 * 1024;

/** Fills `into` with the file's bytes starting at `block`, or throws. */
type Fill = (file: RevisionFile, into: Uint8Array, block: number) => void;

export class ReadAhead {
  readonly #fill: Fill;
  /**
   * The read-ahead buffer, which holds the blocks [#start, #end) of `#file`. The blocks stay buffered while a scan is
   * paused.
   */
  #buffer: Buffer = NO_BYTES;
  #file: RevisionFile | null = null;
  #start = 0;
  #end = 0;

  constructor(fill: Fill) {
    this.#fill = fill;
  }

  /** True if the block is in the buffer. */
  has(file: RevisionFile, block: number): boolean {
    return file === this.#file && block >= this.#start && block < this.#end;
  }

  /** Returns the bytes of a block, borrowed until the next call. */
  bytesOf(file: RevisionFile, block: number): Uint8Array {
    if (!this.has(file, block)) this.#read(file, block);
    const origin = file.offsetOf(this.#start);
    return this.#buffer.subarray(file.offsetOf(block) - origin, file.offsetOf(block + 1) - origin);
  }

  /** Forgets the buffered blocks. */
  discard(): void {
    this.#file = null;
  }

  #read(file: RevisionFile, block: number): void {
    const start = file.offsetOf(block);
    const lastBytes = file === this.#file ? file.offsetOf(this.#end) - file.offsetOf(this.#start) : 0;
    // Readers skip the blocks that they do not need, so a short forward jump still counts as sequential.
    const gapBytes = lastBytes > 0 ? start - file.offsetOf(this.#end) : -1;
    const hasMore = gapBytes >= 0 && gapBytes <= Math.max(lastBytes, NEAR_BYTES);
    const limit = start + (hasMore ? Math.min(2 * lastBytes, AHEAD_BYTES_MAX) : 0);
    let end = block + 1;
    while (end < file.blockCount && file.offsetOf(end + 1) <= limit) end++;
    const sizeBytes = file.offsetOf(end) - start;
    // Reallocate if the buffer is too small, or is still oversized from a large block.
    if (this.#buffer.length < sizeBytes || this.#buffer.length > Math.max(AHEAD_BYTES_MAX, 2 * sizeBytes)) {
      this.#buffer = Buffer.allocUnsafeSlow(Math.max(sizeBytes, Math.min(2 * sizeBytes, AHEAD_BYTES_MAX)));
    }
    this.#file = null;
    try {
      this.#fill(file, this.#buffer.subarray(0, sizeBytes), block);
    } catch (error) {
      if (!(error instanceof StorageCorruptError) || end === block + 1) throw error;
      // The unreadable sector may belong to a later block, so the requested block is read by itself.
      end = block + 1;
      this.#fill(file, this.#buffer.subarray(0, file.offsetOf(end) - start), block);
    }
    this.#file = file;
    this.#start = block;
    this.#end = end;
  }
}
