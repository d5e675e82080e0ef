/**
 * A resumable iteration over the keys of a range. It can pause before any key and resume in a later event-loop turn,
 * even if writes and compactions have changed the index, because it remembers the bytes of the next key.
 */

import { NO_BYTES } from "@quorate/platform";
import type { KeyIndex, SlotVisitor } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import type { ChainWalk } from "../key-index/old-revision-cache.ts";
import { compareKeys, isSingleKey, upperBound } from "./requests.ts";

/** An effectively unlimited budget. It is a small integer (Smi), which V8 decrements fastest. */
export const UNLIMITED_BUDGET: number = 2 ** 30;

/** The default key and range end, which together cover all keys. */
const FIRST_KEY = NO_BYTES;
const NO_END = Uint8Array.of(0);

/**
 * The base class for incremental range scans. A subclass's `visit` is called for each key, decrements `left`, and
 * pauses when it reaches 0.
 */
export abstract class RangeWalk implements SlotVisitor, ChainWalk {
  /** The remaining budget of this step, in key visits; negative if the step overran it. */
  left = 0;
  /** The node at which the budget ran out within the next key's revision chain, or NONE ({@link ChainWalk}). */
  reached: number = NONE;
  protected readonly index: KeyIndex;
  /** The next key to visit; null when the iteration is complete. */
  #next: Uint8Array | null;
  #rangeEnd: Uint8Array;
  #isPaused = false;

  /**
   * `key` and `rangeEnd` have the same meaning as in a request, and are borrowed until the first pause. Default: all
   * keys.
   */
  constructor(index: KeyIndex, key: Uint8Array = FIRST_KEY, rangeEnd: Uint8Array = NO_END) {
    this.index = index;
    this.#next = key;
    this.#rangeEnd = rangeEnd;
  }

  /** Sets the budget for a step to about `budget` keys. The unused part remains in `left` afterwards. */
  protected allow(budget: number): void {
    this.left = budget >= UNLIMITED_BUDGET ? UNLIMITED_BUDGET : Math.ceil(budget) | 0;
  }

  /**
   * Processes one key, without modifying the index. Returning false ends the iteration, unless the value comes from
   * {@link pause}.
   */
  abstract visit(slot: number): boolean;

  /** Calls `visit` for each key until it returns false or the range ends. Returns true if the iteration paused. */
  protected walk(): boolean {
    const from = this.#next!;
    this.#next = null;
    if (!isSingleKey(this.#rangeEnd)) {
      this.index.walk(from, upperBound(this.#rangeEnd), this);
    } else {
      const slot = this.index.find(from, 0, from.length);
      if (slot !== NONE) this.visit(slot);
    }
    return this.#next !== null;
  }

  /**
   * Pauses the iteration so that it resumes at this key. `visit` returns the result when it has not processed the key.
   */
  protected pause(slot: number): false {
    this.#next = new Uint8Array(this.index.keyLength(slot));
    this.index.copyKey(slot, this.#next, 0);
    if (!this.#isPaused) this.#rangeEnd = new Uint8Array(this.#rangeEnd);
    this.#isPaused = true;
    return false;
  }

  /** True if the iteration has already passed `key`, which must be in its range. */
  hasSeen(key: Uint8Array): boolean {
    return this.#next === null || compareKeys(key, this.#next) < 0;
  }
}
