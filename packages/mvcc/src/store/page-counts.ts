/**
 * Remembers how many keys a paginated list has left. Each page reports the number of keys up to the end of the range, so
 * without this a list of n pages would walk the range n / 2 times (bench/control-plane.ts, pages of 500).
 *
 * A page is recognized by its first record, its range end and its revision. Entries never become wrong: the keys at a
 * committed revision do not change, and the index reuses a record's node only after that revision is compacted.
 */
import { compareKeys } from "./requests.ts";

/** The number of lists that can be in progress without displacing each other. */
const ENTRIES_MAX = 64;
/** A list with a longer range end is not remembered, which bounds the memory. */
const RANGE_END_BYTES_MAX = 1024;

interface Entry {
  readonly firstNode: number;
  readonly rangeEnd: Uint8Array;
  readonly revision: number;
  readonly count: number;
}

export class PageCounts {
  /** Oldest first. */
  readonly #entries: Entry[] = [];

  /** Notes that `count` keys exist from the key of `firstNode` to `rangeEnd` (copied), at a committed `revision`. */
  add(firstNode: number, rangeEnd: Uint8Array, revision: number, count: number): void {
    if (rangeEnd.length > RANGE_END_BYTES_MAX) return;
    if (this.#entries.length === ENTRIES_MAX) this.#entries.shift();
    this.#entries.push({ firstNode, rangeEnd: new Uint8Array(rangeEnd), revision, count });
  }

  /** Returns and forgets the count that was added with these arguments; -1 if there is none. */
  take(firstNode: number, rangeEnd: Uint8Array, revision: number): number {
    const entries = this.#entries;
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]!;
      if (entry.firstNode !== firstNode || entry.revision !== revision) continue;
      if (compareKeys(entry.rangeEnd, rangeEnd) === 0) return entries.splice(i, 1)[0]!.count;
    }
    return -1;
  }
}
