/**
 * A walk in slices over the sizes of all records of a range of keys. It reads the key index alone, and no record.
 *
 * It sees the store as it was when the walk was made, and as if the compactions accepted until then were finished. The caller pins
 * `compactRevision` until the walk has ended: a slice may end within a key's revisions, and no later compaction may remove its place.
 */
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { RangeWalk } from "../store/range-walk.ts";

export interface ScannedStore {
  readonly index: KeyIndex;
  readonly revision: number;
  readonly compactRevision: number;
}

/** The `untilRevision` of a record that is live. */
export const LIVE: number = Number.POSITIVE_INFINITY;

export abstract class RecordSizeScan extends RangeWalk {
  readonly revision: number;
  readonly compactRevision: number;
  /** The revision of the record seen last, which replaced the next one of the same key. */
  #untilRevision = LIVE;

  /** `key` and `rangeEnd` as in a request. Default: all keys. */
  constructor({ index, revision, compactRevision }: ScannedStore, key?: Uint8Array, rangeEnd?: Uint8Array) {
    super(index, key, rangeEnd);
    this.revision = revision;
    this.compactRevision = compactRevision;
  }

  /** Looks at about `budget` keys and revisions; false when there are no more. */
  step(budget: number): boolean {
    this.allow(budget);
    return this.walk();
  }

  /**
   * Called for a key's records, newest first. Readers see the record from `revision` until just before `untilRevision`, and a
   * compaction at `untilRevision` frees its bytes. The two are equal for a tombstone.
   */
  protected abstract record(bytes: number, revision: number, untilRevision: number): void;

  /** Called after a key's last record, also if it has none. */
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
