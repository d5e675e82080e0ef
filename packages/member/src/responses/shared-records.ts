/**
 * Lets concurrent large responses share the records that they read from disk. API servers that restart together list
 * the same objects together, and reading and decompressing a record costs far more than copying it
 * (bench/control-plane.ts).
 *
 * The latest records are kept in a ring buffer, and found by their revision in a table without chaining. A list that
 * trails another by more than the ring's size finds nothing, and reads for itself. The memory exists only while large
 * responses overlap, and for some seconds afterwards, which bridge the pauses between pages.
 */
import type { RecordCache, Store } from "@quorate/mvcc";
import { copyBytes, type Timer, type Timers } from "@quorate/platform";

/** Smaller records cost too little to be worth a place in the ring. */
const RECORD_BYTES_MIN = 1024;
const LINGER_MS = 5000;

export class SharedRecords {
  readonly #timers: Timers;
  readonly #capacityBytes: number;
  #responseCount = 0;
  #shared: { readonly store: Store; readonly ring: RecordRing } | null = null;
  #expiry: Timer | null = null;
  #isStopped = false;

  /** @param cacheBytes the size of the member's cache of recent records. The ring takes half as much. */
  constructor(timers: Timers, cacheBytes: number = 64 * 1024 * 1024) {
    this.#timers = timers;
    this.#capacityBytes = cacheBytes >> 1;
  }

  /** Call when a large response begins to read `store`. */
  enter(store: Store): void {
    if (++this.#responseCount < 2) return;
    this.#expiry?.cancel();
    if (this.#shared?.store !== store) this.#shared = { store, ring: new RecordRing(this.#capacityBytes) };
  }

  /** Call once for each {@link enter}, when the response reads no more. */
  leave(): void {
    if (--this.#responseCount !== 1 || this.#isStopped) return;
    this.#expiry = this.#timers.after(LINGER_MS, () => {
      this.#shared = null;
    });
  }

  /** Returns the cache for the records of `store`, or null if nothing is shared. */
  of(store: Store): RecordRing | null {
    return this.#shared?.store === store ? this.#shared.ring : null;
  }

  stop(): void {
    this.#isStopped = true;
    this.#expiry?.cancel();
  }
}

export class RecordRing implements RecordCache {
  /** The total size of the records that were found. */
  foundBytes = 0;
  /** The OS commits this memory only as it is written. */
  readonly #bytes: Buffer;
  /** Three numbers for each record: its main and sub revision, and the value of `#end` before it was added. */
  readonly #table: Float64Array;
  readonly #slotCount: number;
  /** The number of bytes that were ever added or skipped. */
  #end = 0;

  constructor(capacityBytes: number) {
    this.#bytes = Buffer.allocUnsafeSlow(capacityBytes);
    this.#slotCount = Math.ceil(capacityBytes / RECORD_BYTES_MIN);
    this.#table = new Float64Array(3 * this.#slotCount);
  }

  copy(main: number, sub: number, sizeBytes: number, into: Uint8Array, at: number): boolean {
    if (!this.#accepts(sizeBytes)) return false;
    const table = this.#table;
    const slot = this.#slotOf(main, sub);
    const position = table[slot + 2]!;
    if (table[slot] !== main || table[slot + 1] !== sub || position < this.#end - this.#bytes.length) return false;
    const start = position % this.#bytes.length;
    copyBytes(this.#bytes, start, start + sizeBytes, into, at);
    this.foundBytes += sizeBytes;
    return true;
  }

  add(main: number, sub: number, bytes: Uint8Array, start: number, end: number): void {
    if (!this.#accepts(end - start)) return;
    const { length } = this.#bytes;
    const leftBytes = length - (this.#end % length);
    if (end - start > leftBytes) this.#end += leftBytes;
    const slot = this.#slotOf(main, sub);
    this.#table[slot] = main;
    this.#table[slot + 1] = sub;
    this.#table[slot + 2] = this.#end;
    copyBytes(bytes, start, end, this.#bytes, this.#end % length);
    this.#end += end - start;
  }

  #accepts(sizeBytes: number): boolean {
    return sizeBytes >= RECORD_BYTES_MIN && sizeBytes <= this.#bytes.length / 2;
  }

  #slotOf(main: number, sub: number): number {
    return 3 * (((Math.imul(main, 0x9e37_79b1) + Math.imul(sub, 0x85eb_ca6b)) >>> 8) % this.#slotCount);
  }
}
