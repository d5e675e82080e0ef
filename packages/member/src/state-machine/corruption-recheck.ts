/** Rereads a corrupt database in time slices, to check whether a compaction has removed all corrupt records. */
import { type RecordVisitor, type Storage, StorageCorruptError } from "@quorate/mvcc";
import type { Timers } from "@quorate/platform";

/** The bytes of records read per event-loop turn, about a millisecond of work. */
const SLICE_BYTES = 512 * 1024;
const RECORD_BYTES = 256;

export class CorruptionRecheck implements RecordVisitor {
  readonly #storage: Storage;
  readonly #timers: Timers;
  readonly #passed: () => void;
  #nextMain = 0;
  #nextSub = 0;
  #leftBytes = 0;
  #isCancelled = false;

  /**
   * Starts rereading the database in the next event-loop turn. `passed` is called if all records are readable;
   * otherwise storage reports the corruption.
   */
  constructor(storage: Storage, timers: Timers, passed: () => void) {
    this.#storage = storage;
    this.#timers = timers;
    this.#passed = passed;
    timers.after(0, () => this.#step());
  }

  cancel(): void {
    this.#isCancelled = true;
  }

  /** Called by the scan for each record. */
  visit(main: number, sub: number, _isTombstone: boolean, _bytes: Uint8Array, start: number, end: number): boolean {
    this.#nextMain = main;
    this.#nextSub = sub + 1;
    this.#leftBytes -= RECORD_BYTES + end - start;
    return this.#leftBytes > 0;
  }

  #step(): void {
    if (this.#isCancelled) return;
    this.#leftBytes = SLICE_BYTES;
    try {
      this.#storage.scanRecords(this.#nextMain, this.#nextSub, this);
      if (this.#leftBytes > 0) this.#storage.verifyDictionaries?.();
    } catch (error) {
      if (error instanceof StorageCorruptError) return;
      throw error;
    }
    if (this.#leftBytes > 0) this.#passed();
    else this.#timers.after(1, () => this.#step());
  }
}
