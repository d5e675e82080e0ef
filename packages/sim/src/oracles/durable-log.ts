/**
 * A record of what one machine's WAL must still contain after any crash. durability.ts extends it whenever the real WAL
 * reports data as durable, and compares the two after each start.
 *
 *   ───────── base ─────────┼── terms of the entries ──┤ lastIndex
 *   committed, may be gone    all of these must exist
 */

import { assert } from "@quorate/platform";
import type { Entry, HardState } from "@quorate/raft";

export class DurableLog {
  base = 0;
  #baseTerm = 0;
  #terms: number[] = [];
  term = 0;
  vote = 0n;
  /** The commit index in the last WAL write. The WAL may hold a higher commit index in its record of a snapshot. */
  commit = 0;

  get lastIndex(): number {
    return this.base + this.#terms.length;
  }

  /** Returns the term at an index, or undefined if the index is before the base or after the last entry. */
  termAt(index: number): number | undefined {
    return index === this.base ? this.#baseTerm : this.#terms[index - this.base - 1];
  }

  /**
   * True if the log has the entry with this index and term, or the entry is already part of the state before the log's
   * first entry.
   */
  holds(index: number, term: number): boolean {
    return index <= this.base || this.termAt(index) === term;
  }

  append(entries: readonly Entry[]): void {
    for (const { index, term } of entries) {
      if (index <= this.base) continue;
      assert(index <= this.lastIndex + 1, "a log grows without a gap");
      this.#terms.length = index - this.base - 1;
      this.#terms.push(term);
    }
  }

  setHardState(state: HardState): void {
    this.term = state.term;
    this.vote = state.vote;
    this.commit = state.commit;
  }

  /** Resets the log to be empty after `index`. The machine's state includes everything up to that index. */
  restartAt(index: number, term: number): void {
    this.base = index;
    this.#baseTerm = term;
    this.#terms = [];
  }

  /** Forgets the entries from `index` on, because an unfinished write may or may not have replaced them. */
  truncate(index: number): void {
    if (index > this.base) this.#terms.length = Math.min(this.#terms.length, index - this.base - 1);
  }
}
