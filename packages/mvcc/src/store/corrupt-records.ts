/**
 * Lets a compaction get past records that cannot be read. The index knows which keys and revisions lie there without reading them. If
 * the compaction keeps none of them, they are dropped unread, and the database is intact again.
 */
import { isInRange, type RecordRange } from "../backend/storage.ts";
import { NONE } from "../key-index/limits.ts";
import type { CompactionFilter } from "../key-index/old-revision-cache.ts";
import type { StoreState } from "./state.ts";

/** So many keys are named in the log. */
const NAMED_KEYS_MAX = 100;

/** Goes through all keys in slices, and looks for changes in the range that a compaction keeps. Keys may be written meanwhile. */
export class NeededRecordSearch {
  readonly range: RecordRange;
  /** Whether any record in the range is kept. */
  isNeeded: boolean;
  /** How many keys have their newest change in the range, and the first of them. No compaction drops those before they are written again. */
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

  /** Looks at about `budget` keys; false when all have been looked at. */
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
