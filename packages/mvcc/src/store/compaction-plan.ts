/**
 * Lists which revisions a compaction keeps and which it drops, from the key index alone. With these lists, a compaction
 * can decide about a record without knowing its key, and so without reading it (record-sweep.ts).
 *
 * The lists are built in short steps. Keys may be written between steps, but nothing may be removed from the index.
 */
import { CompactedRevisionList } from "../backend/compacted-revision-list.ts";
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import type { CompactionFilter } from "../key-index/old-revision-cache.ts";

/**
 * The lists take about 40 bytes per revision. They are made for any index up to the first number of revisions, and up
 * to the second if its records average at least {@link LARGE_RECORD_BYTES}.
 */
const REVISIONS_MAX = 2 ** 16;
const LARGE_REVISIONS_MAX = 2 ** 20;
const LARGE_RECORD_BYTES = 1024;
/** The number of keys taken from the index at a time. */
const FETCHED_KEYS = 256;

export class CompactionPlan {
  /** The key index's revisions up to the compact revision. Each is in one of the lists once {@link step} is done. */
  readonly kept: CompactedRevisionList;
  readonly dropped: CompactedRevisionList;
  readonly #index: KeyIndex;
  readonly #revision: number;
  readonly #filter: CompactionFilter;
  #cursor = 0;
  /** The keys that were taken from the index and not yet visited. */
  readonly #slots: number[] = [];
  /** The key being visited, and its next revision; NONE between keys. */
  #slot: number = NONE;
  #node: number = NONE;

  /** True if the lists of this index are worth their memory. */
  static isAffordable({ revisionCount, liveBytes, historyBytes }: KeyIndex): boolean {
    const isLarge = liveBytes + historyBytes >= revisionCount * LARGE_RECORD_BYTES;
    return revisionCount <= (isLarge ? LARGE_REVISIONS_MAX : REVISIONS_MAX);
  }

  /** `filter` is the index's filter for the compaction at `revision`. */
  constructor(index: KeyIndex, revision: number, filter: CompactionFilter) {
    this.#index = index;
    this.#revision = revision;
    this.#filter = filter;
    // Growing a long list would block the event loop.
    const capacity = 2 ** (32 - Math.clz32(index.revisionCount));
    this.kept = new CompactedRevisionList(capacity);
    this.dropped = new CompactedRevisionList(capacity);
  }

  get isDone(): boolean {
    return this.#cursor === -1 && this.#slots.length === 0 && this.#node === NONE;
  }

  /** Visits about `budget` revisions. */
  step(budget: number): void {
    const index = this.#index;
    for (let left = budget; left > 0 && !this.isDone; left--) {
      if (this.#node === NONE && !this.#nextKey()) continue;
      const node = this.#node;
      const main = index.main(node);
      this.#node = index.older(node);
      if (main > this.#revision) continue;
      const sub = index.sub(node);
      const list = this.#filter.keeps(this.#slot, main, sub) ? this.kept : this.dropped;
      list.add(main, sub, index.isTombstone(node));
    }
  }

  #nextKey(): boolean {
    const slots = this.#slots;
    if (slots.length === 0)
      this.#cursor = this.#index.visitSlice(this.#cursor, FETCHED_KEYS, (slot) => slots.push(slot));
    if (slots.length === 0) return false;
    this.#slot = slots.pop()!;
    this.#node = this.#index.newest(this.#slot);
    return true;
  }
}
