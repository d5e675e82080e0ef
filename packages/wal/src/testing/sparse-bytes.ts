/**
 * A sparse byte array for the files of a simulated disk. Pages that were only filled with zeroes use no memory, so that a
 * simulation of several members with full-sized segments stays small.
 */
import { Buffer } from "node:buffer";

const PAGE_BYTES = 4096;
const SLAB_PAGES_MAX = 64;
/** As large as the writes that fill a segment with zeroes. */
const ZEROES = new Uint8Array(1024 * 1024);

interface Page {
  readonly bytes: Uint8Array;
  isShared: boolean;
}

export class SparseBytes {
  readonly #pages: Map<number, Page> = new Map();
  /** The zeroed memory from which the next pages are cut. */
  #slab = new Uint8Array(0);
  #slabUsedBytes = 0;

  /** Copies `[position, position + length)` into `into[at, ...)`. */
  read(into: Uint8Array, at: number, length: number, position: number): void {
    let done = 0;
    while (done < length) {
      const location = position + done;
      const offset = location % PAGE_BYTES;
      const part = Math.min(length - done, PAGE_BYTES - offset);
      const page = this.#pages.get((location - offset) / PAGE_BYTES);
      into.set(viewOf(page?.bytes ?? ZEROES, offset, part), at + done);
      done += part;
    }
  }

  /** Copies `from[start, end)` to `position`. */
  write(from: Uint8Array, start: number, end: number, position: number): void {
    const areAllZero = isZero(viewOf(from, start, end - start));
    let at = start;
    while (at < end) {
      const location = position + at - start;
      const offset = location % PAGE_BYTES;
      const part = Math.min(end - at, PAGE_BYTES - offset);
      const number = (location - offset) / PAGE_BYTES;
      if (!areAllZero || this.#pages.has(number)) this.#ownPage(number).set(viewOf(from, at, part), offset);
      at += part;
    }
  }

  /** Copies the byte range `[from, until)` of `other`. Whole pages are shared until either array writes to them. */
  copyFrom(other: SparseBytes, from: number, until: number): void {
    let at = from;
    while (at < until) {
      const offset = at % PAGE_BYTES;
      const part = Math.min(until - at, PAGE_BYTES - offset);
      const number = (at - offset) / PAGE_BYTES;
      const theirs = other.#pages.get(number);
      at += part;
      if (theirs === this.#pages.get(number)) continue;
      if (part < PAGE_BYTES) this.#ownPage(number).set(viewOf(theirs?.bytes ?? ZEROES, offset, part), offset);
      else if (theirs === undefined) this.#pages.delete(number);
      else {
        theirs.isShared = true;
        this.#pages.set(number, theirs);
      }
    }
  }

  /** Zeroes everything from `position` on. */
  clearFrom(position: number): void {
    const last = Math.floor(position / PAGE_BYTES);
    for (const number of this.#pages.keys()) if (number > last) this.#pages.delete(number);
    if (this.#pages.has(last)) this.#ownPage(last).fill(0, position % PAGE_BYTES);
  }

  /** Returns the bytes of a page for writing. It creates a missing page, and copies a shared one. */
  #ownPage(number: number): Uint8Array {
    const page = this.#pages.get(number);
    if (page?.isShared === false) return page.bytes;
    const bytes = this.#allocate();
    if (page !== undefined) bytes.set(page.bytes);
    this.#pages.set(number, { bytes, isShared: false });
    return bytes;
  }

  /** Allocating and collecting an ArrayBuffer costs more than writing a page, so the pages of a large file share one. */
  #allocate(): Uint8Array {
    if (this.#slabUsedBytes === this.#slab.length) {
      this.#slab = new Uint8Array(Math.min(this.#pages.size + 1, SLAB_PAGES_MAX) * PAGE_BYTES);
      this.#slabUsedBytes = 0;
    }
    this.#slabUsedBytes += PAGE_BYTES;
    return viewOf(this.#slab, this.#slabUsedBytes - PAGE_BYTES, PAGE_BYTES);
  }
}

function viewOf(bytes: Uint8Array, at: number, length: number): Uint8Array {
  return at === 0 && length === bytes.length ? bytes : bytes.subarray(at, at + length);
}

function isZero(bytes: Uint8Array): boolean {
  return bytes[0] === 0 && Buffer.compare(bytes, ZEROES.subarray(0, bytes.length)) === 0;
}
