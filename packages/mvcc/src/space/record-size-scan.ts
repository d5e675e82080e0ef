/**
 * An incremental scan over the sizes of all records in a key range. It reads only the key index, not the records.
 *
 * The scan sees the store as it was when the scan was created, as if all compactions accepted by then had finished. The
 * caller must pin `compactRevision` (hold back later compactions) until the scan ends. The reason is that a step may
 * pause within a key's revisions, and a later compaction could remove the revision at which the scan resumes.
 */
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { RangeWalk } from "../store/range-walk.ts";

export interface ScannedStore {
  readonly index: KeyIndex;
  readonly revision: number;
  readonly compactRevision: number;
}

/**
 * The end revision (`untilRevision`) of a record that is still its key's current value: infinity, because no later
 * change has superseded it.
 */
export const LIVE: number = Number.POSITIVE_INFINITY;

export abstract class RecordSizeScan extends RangeWalk {
  readonly revision: number;
  readonly compactRevision: number;
  /** The revision of the last record visited, which superseded the next (older) record of the same key. */
  #untilRevision = LIVE;

  /** `key` and `rangeEnd` have the same meaning as in a range request. Default: all keys. */
  constructor({ index, revision, compactRevision }: ScannedStore, key?: Uint8Array, rangeEnd?: Uint8Array) {
    super(index, key, rangeEnd);
    this.revision = revision;
    this.compactRevision = compactRevision;
  }

  /** Visits about `budget` keys and revisions. Returns false when the scan is complete. */
  step(budget: number): boolean {
    this.allow(budget);
    return this.walk();
  }

  /**
   * Called for each of a key's records, newest first. The record is visible in [revision, untilRevision), and a
   * compaction at `untilRevision` frees its bytes. The two revisions are equal for a tombstone.
   */
  protected abstract record(bytes: number, revision: number, untilRevision: number): void;

  /** Called after all records of a key have been visited, even if none of the records was reported to `record`. */
  protected keyEnded(_slot: number): void {}

  override visit(slot: number): boolean {
    if (this.left <= 0) return this.pause(slot);
    const { index } = this;
    let node = this.reached === NONE ? index.newest(slot) : index.older(this.reached);
    for (; node !== NONE; node = index.older(node)) {
      const main = index.main(node);
      const isTombstone = index.isTombstone(node);
      const isOldest = main <= this.compactRevision;
      this.left--;
      if (main <= this.revision) {
        if (!(isTombstone && isOldest))
          this.record(index.countedBytes(node), main, isTombstone ? main : this.#untilRevision);
        this.#untilRevision = main;
      }
      if (isOldest) break;
      if (this.left <= 0) {
        this.reached = node;
        return this.pause(slot);
      }
    }
    this.reached = NONE;
    this.#untilRevision = LIVE;
    this.keyEnded(slot);
    return true;
  }
}
