/**
 * Lets a compaction proceed past unreadable records. The key index shows which keys and revisions the records hold. If
 * the compaction needs none of the records, they are dropped without being read, which removes the corruption.
 */
import { isInRange, type RecordRange } from "../backend/storage.ts";
import { NONE } from "../key-index/limits.ts";
import type { CompactionFilter } from "../key-index/old-revision-cache.ts";
import type { StoreState } from "./state.ts";

/** The maximum number of affected keys listed in the log output. */
const NAMED_KEYS_MAX = 100;

/**
 * Finds out whether a compaction must keep any record in a range of corrupt records, by scanning all keys of the index
 * in short steps. Keys may be written between steps.
 */
export class NeededRecordSearch {
  readonly range: RecordRange;
  /** True if the compaction must keep any record in the corrupt range. */
  isNeeded: boolean;
  /**
   * The number of keys whose current value is in the corrupt range, and the first few of those keys. No compaction can
   * drop the corrupt records until those keys are written again.
   */
  keyCount = 0;
  readonly keys: Uint8Array[] = [];
  readonly #state: StoreState;
  readonly #revision: number;
  readonly #kept: CompactionFilter;
  #cursor = 0;

  constructor(state: StoreState, range: RecordRange, revision: number, kept: CompactionFilter) {
    this.range = range;
    this.#state = state;
    this.#revision = revision;
    this.#kept = kept;
    this.isNeeded = [revision, Infinity].some((each) => isInRange({ main: state.bumps.keptAt(each), sub: 0 }, range));
  }

  /** Visits about `budget` keys. Returns false when all keys have been visited. */
  step(budget: number): boolean {
    this.#cursor = this.#state.index.visitSlice(this.#cursor, budget, (slot) => this.#visit(slot));
    return this.#cursor !== -1;
  }

  #visit(slot: number): void {
    const { index } = this.#state;
    const { from, until } = this.range;
    let node = index.newestAtOrBefore(slot, until.main);
    for (; node !== NONE && index.main(node) >= from.main; node = index.older(node)) {
      const [main, sub] = [index.main(node), index.sub(node)];
      if (!isInRange({ main, sub }, this.range)) continue;
      if (main <= this.#revision && !this.#kept.keeps(slot, main, sub)) continue;
      this.isNeeded = true;
      if (node !== index.newest(slot) || index.isTombstone(node) || ++this.keyCount > NAMED_KEYS_MAX) continue;
      const key = new Uint8Array(index.keyLength(slot));
      index.copyKey(slot, key, 0);
      this.keys.push(key);
    }
  }
}
