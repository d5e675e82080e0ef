/**
 * Holds the keys of plain requests while they are in progress: puts without a lease and reads of one key, whose key is
 * short and needs no escaping. Such a call stores only its slot's offset, a small integer. An object for each call would
 * cost the put benchmark several percent, in cache misses and garbage collection (bench/audit-log.ts).
 *
 * A slot holds its key as an encoded request: the byte 0x0a, the length, and the key. Slots are packed into pages in
 * their order of arrival, which is mostly the order in which they are read again, so that the CPU prefetches them. A
 * page is reused once all its slots are released.
 */
import { isPlainByte } from "./json-fields.ts";

const SLOT_BYTES_MAX = 128;
const PAGE_SHIFT = 12;
const PAGE_BYTES = 1 << PAGE_SHIFT;
const PAGES = 256;
const KEY_TAG = 0x0a;
const VALUE_TAG = 0x12;
const LEASE_TAG = 0x18;
/** The offset of the key in its slot. */
export const KEY_OFFSET = 2;
export const NO_SLOT = -1;

export class KeySlots {
  /** The spare bytes at the end allow a key to be copied in whole words. */
  readonly bytes: Uint8Array = new Uint8Array(PAGES * PAGE_BYTES + 8);
  readonly view: DataView = new DataView(this.bytes.buffer);
  /** The number of slots in use in each page. */
  readonly #counts = new Int32Array(PAGES);
  readonly #freePages: number[] = Array.from({ length: PAGES - 1 }, (_, i) => PAGES - 1 - i);
  /** The page that is being filled, and the offset in `bytes` of its next slot. */
  #page = 0;
  #nextSlot = 0;
  /** The buffer of the last request, and a view of it. Consecutive requests usually arrive in the same buffer. */
  #source: Uint8Array = this.bytes;
  #sourceView: DataView = this.view;

  /**
   * Copies the key of the PutRequest or RangeRequest in `buffer[start, end)`, and returns its slot. Returns
   * {@link NO_SLOT} if the request is not plain or no slot is free.
   */
  take(isPut: boolean, buffer: Uint8Array, start: number, end: number): number {
    if (end - start <= KEY_OFFSET || buffer[start] !== KEY_TAG) return NO_SLOT;
    const length = buffer[start + 1]!;
    const keyEnd = start + KEY_OFFSET + length;
    if (length > SLOT_BYTES_MAX - KEY_OFFSET || !hasPlainRest(isPut, buffer, keyEnd, end)) return NO_SLOT;
    if (this.#nextSlot + SLOT_BYTES_MAX > (this.#page + 1) << PAGE_SHIFT && !this.#turnPage()) return NO_SLOT;
    const slot = this.#nextSlot;
    const { bytes, view } = this;
    bytes[slot] = KEY_TAG;
    bytes[slot + 1] = length;
    // `| 0` keeps the offsets in integer registers, without a check for overflow.
    const keyStart = (start + KEY_OFFSET) | 0;
    const to = (slot + KEY_OFFSET) | 0;
    const source = buffer === this.#source ? this.#sourceView : this.#viewOf(buffer);
    let i = 0;
    for (; i + 4 <= length; i += 4) {
      const word = source.getInt32((keyStart + i) | 0, true);
      if (!isPlainWord(word)) return NO_SLOT;
      view.setInt32((to + i) | 0, word, true);
    }
    for (; i < length; i++) {
      const byte = buffer[keyStart + i]!;
      if (!isPlainByte(byte)) return NO_SLOT;
      bytes[to + i] = byte;
    }
    this.#nextSlot = to + length;
    this.#counts[this.#page]!++;
    return slot;
  }

  keyLength(slot: number): number {
    return this.bytes[slot + 1]!;
  }

  release(slot: number): void {
    const page = slot >> PAGE_SHIFT;
    if (--this.#counts[page]! === 0 && page !== this.#page) this.#freePages.push(page);
  }

  #viewOf(buffer: Uint8Array): DataView {
    this.#source = buffer;
    this.#sourceView = new DataView(buffer.buffer, buffer.byteOffset, buffer.length);
    return this.#sourceView;
  }

  /** Starts to fill an empty page. Returns false if there is none. */
  #turnPage(): boolean {
    const page = this.#counts[this.#page] === 0 ? this.#page : this.#freePages.pop();
    if (page === undefined) return false;
    this.#page = page;
    this.#nextSlot = page << PAGE_SHIFT;
    return true;
  }
}

/**
 * True if {@link isPlainByte} holds for all four bytes. A term sets the top bit of a byte that is below 0x20, above
 * 0x7e, a quote or a backslash. Only such a byte causes a carry into its neighbor.
 */
function isPlainWord(word: number): boolean {
  const outOfRange = (word - 0x20202020) | (word + 0x01010101) | word;
  const escaped = ((word ^ 0x22222222) - 0x01010101) | ((word ^ 0x5c5c5c5c) - 0x01010101);
  return ((outOfRange | escaped) & 0x80808080) === 0;
}

/** True if `buffer[start, end)` holds only a put's value and one-byte options: no second key, range end or lease. */
function hasPlainRest(isPut: boolean, buffer: Uint8Array, start: number, end: number): boolean {
  let at = start;
  if (isPut && at < end && buffer[at] === VALUE_TAG) {
    // Reads a length of up to three bytes. Each further byte takes back the continuation bit of the one before it.
    if (at + 2 > end) return false;
    let length = buffer[at + 1]!;
    at += 2;
    if (length >= 0x80 && at < end) length += (buffer[at++]! - 1) << 7;
    if (length >= 0x4000 && at < end) length += (buffer[at++]! - 1) << 14;
    if (length >= 0x200000) return false;
    at += length;
  }
  return at === end || hasPlainOptions(isPut, buffer, at, end);
}

function hasPlainOptions(isPut: boolean, buffer: Uint8Array, start: number, end: number): boolean {
  let at = start;
  for (; at + 2 <= end; at += 2) {
    const tag = buffer[at]!;
    if ((tag & 0x87) !== 0 || buffer[at + 1]! >= 0x80 || (isPut && tag === LEASE_TAG)) return false;
  }
  return at === end;
}
