/**
 * A sparse byte array for the files of a simulated disk. All-zero pages use no memory, so that a simulation of several
 * members with full-sized segments stays small.
 */
import { Buffer } from "node:buffer";

const PAGE_BYTES = 4096;
const ZERO_PAGE: Buffer = Buffer.alloc(PAGE_BYTES);
const SLAB_PAGES_MAX = 64;

export class SparseBytes {
  readonly #pages: Map<number, Buffer> = new Map();
  /** The zeroed memory from which the next pages are cut. */
  #slab: Buffer = Buffer.alloc(0);
  #slabUsedBytes = 0;

  /** Copies `[position, position + length)` into `into[at, ...)`. */
  read(into: Uint8Array, at: number, length: number, position: number): void {
    let done = 0;
    while (done < length) {
      const location = position + done;
      const offset = location % PAGE_BYTES;
      const part = Math.min(length - done, PAGE_BYTES - offset);
      const page = this.#pages.get((location - offset) / PAGE_BYTES) ?? ZERO_PAGE;
      into.set(page.subarray(offset, offset + part), at + done);
      done += part;
    }
  }

  /** Copies `from[start, end)` to `position`. */
  write(from: Uint8Array, start: number, end: number, position: number): void {
    let at = start;
    while (at < end) {
      const location = position + at - start;
      const offset = location % PAGE_BYTES;
      const part = Math.min(end - at, PAGE_BYTES - offset);
      const bytes = from.subarray(at, at + part);
      const number = (location - offset) / PAGE_BYTES;
      const page = this.#pages.get(number);
      if (page !== undefined) page.set(bytes, offset);
      else if (Buffer.compare(bytes, ZERO_PAGE.subarray(0, part)) !== 0) this.#addPage(number).set(bytes, offset);
      at += part;
    }
  }

  /** Copies the byte range `[position, position + length)` from `other`. The range must be within one page. */
  copyWithinPage(other: SparseBytes, position: number, length: number): void {
    const offset = position % PAGE_BYTES;
    const number = (position - offset) / PAGE_BYTES;
    const theirs = other.#pages.get(number);
    const page = this.#pages.get(number);
    if (theirs === undefined) page?.fill(0, offset, offset + length);
    else theirs.copy(page ?? this.#addPage(number), offset, offset, offset + length);
  }

  /** Zeroes everything from `position` on. */
  clearFrom(position: number): void {
    const last = Math.floor(position / PAGE_BYTES);
    for (const number of [...this.#pages.keys()]) if (number > last) this.#pages.delete(number);
    this.#pages.get(last)?.fill(0, position % PAGE_BYTES);
  }

  /** Allocating and collecting an ArrayBuffer costs more than writing a page, so the pages of a large file share one. */
  #addPage(number: number): Buffer {
    if (this.#slabUsedBytes === this.#slab.length) {
      this.#slab = Buffer.alloc(Math.min(this.#pages.size + 1, SLAB_PAGES_MAX) * PAGE_BYTES);
      this.#slabUsedBytes = 0;
    }
    const page = this.#slab.subarray(this.#slabUsedBytes, this.#slabUsedBytes + PAGE_BYTES);
    this.#slabUsedBytes += PAGE_BYTES;
    this.#pages.set(number, page);
    return page;
  }
}
