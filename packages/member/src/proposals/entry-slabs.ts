/**
 * Allocates the data of proposed entries from slabs that hold nothing else. An entry stays in the Raft log for seconds.
 * In Node's buffer pool it would keep its short-lived neighbors allocated until a full garbage collection, which would
 * then be due almost twice as often (bench/control-plane.ts).
 */
import { NO_BYTES } from "@quorate/platform";

const SLAB_BYTES = 64 * 1024;

export class EntrySlabs {
  #slab: Buffer = NO_BYTES;
  #usedBytes = 0;

  /** Returns uninitialized bytes, which the caller owns. They are never reused, and need not be aligned. */
  allocUnsafe(sizeBytes: number): Buffer {
    if (sizeBytes >= SLAB_BYTES / 2) return Buffer.allocUnsafeSlow(sizeBytes);
    if (this.#usedBytes + sizeBytes > this.#slab.length) {
      this.#slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
      this.#usedBytes = 0;
    }
    this.#usedBytes += sizeBytes;
    return this.#slab.subarray(this.#usedBytes - sizeBytes, this.#usedBytes);
  }
}
