/**
 * A record of what one machine's log must still hold after any crash. durability.ts adds to it whenever the real log
 * reports something as durable, and compares the two after each start.
 *
 *   ──────── base ────────┼── terms of the entries ──┤ lastIndex
 *   committed, maybe gone   every one of them is there
 */

import { assert } from "@quorate/platform";
import type { Entry, HardState } from "@quorate/raft";

export class DurableLog {
  #base = 0;
  #baseTerm = 0;
  #terms: number[] = [];
  term = 0;
  vote = 0n;
  /** The commit index of the last save. A mark may have stored a higher one. */
  commit = 0;

  get lastIndex(): number {
    return this.#base + this.#terms.length;
  }

  get base(): number {
    return this.#base;
  }

  /** The term of an entry, or of the base; undefined before the base and after the end. */
  termAt(index: number): number | undefined {
    return index === this.#base ? this.#baseTerm : this.#terms[index - this.#base - 1];
  }

  /** Whether the log has this entry, or the machine's state at the base covers it. */
  holds(index: number, term: number): boolean {
    return index <= this.#base || this.termAt(index) === term;
  }

  append(entries: readonly Entry[]): void {
    for (const { index, term } of entries) {
      if (index <= this.#base) continue;
      assert(index <= this.lastIndex + 1, "a log grows without a gap");
      this.#terms.length = index - this.#base - 1;
      this.#terms.push(term);
    }
  }

  setHardState(state: HardState): void {
    this.term = state.term;
    this.vote = state.vote;
    this.commit = state.commit;
  }

  /** Begins anew after `index`: the machine's state covers everything up to it, and no entry follows yet. */
  restartAt(index: number, term: number): void {
    this.#base = index;
    this.#baseTerm = term;
    this.#terms = [];
  }

  /** Forgets the entries from `index` on, because an unfinished write may or may not have replaced them. */
  truncate(index: number): void {
    if (index > this.#base) this.#terms.length = Math.min(this.#terms.length, index - this.#base - 1);
  }
}
