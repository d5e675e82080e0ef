/**
 * A resumable iteration over the keys of a range. It can pause before any key and resume in a later event-loop turn,
 * even if writes and compactions have changed the index, because it remembers the bytes of the next key.
 */

import { NO_BYTES } from "@quorate/platform";
import type { KeyIndex, SlotVisitor } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import type { ChainWalk } from "../key-index/old-revision-cache.ts";
import { compareKeys, isSingleKey, upperBound } from "./requests.ts";

/**
 * A work limit so large that a scan effectively never pauses. The value fits V8's small integer type (Smi), which V8
 * decrements fastest.
 */
export const UNLIMITED_BUDGET: number = 2 ** 30;

/** The default key and range end, which together cover all keys. */
const FIRST_KEY = NO_BYTES;
const NO_END = Uint8Array.of(0);

/**
 * The base class for range scans that run in short steps. A subclass implements `visit`, which is called for each key.
 * The field `left` holds how much work the current step may still do. `visit` subtracts its cost from `left`, and
 * pauses the scan when `left` reaches 0.
 */
export abstract class RangeWalk implements SlotVisitor, ChainWalk {
  /**
   * How much work the current step of the scan may still do, where visiting one key costs 1. Negative if the step
   * exceeded its limit.
   */
  left = 0;
  /**
   * If the scan paused partway through a key's revisions, the revision node at which it resumes; otherwise NONE
   * ({@link ChainWalk}).
   */
  reached: number = NONE;
  protected readonly index: KeyIndex;
  protected rangeEnd: Uint8Array;
  /** The next key to visit; null when the iteration is complete. */
  #next: Uint8Array | null;
  #isPaused = false;

  /**
   * `key` and `rangeEnd` have the same meaning as in a range request, and are borrowed until the scan first pauses.
   * Default: all keys.
   */
  constructor(index: KeyIndex, key: Uint8Array = FIRST_KEY, rangeEnd: Uint8Array = NO_END) {
    this.index = index;
    this.#next = key;
    this.rangeEnd = rangeEnd;
  }

  /**
   * Lets the next step of the scan do as much work as visiting about `budget` keys. After the step, `left` holds the
   * unused amount.
   */
  protected allow(budget: number): void {
    this.left = budget >= UNLIMITED_BUDGET ? UNLIMITED_BUDGET : Math.ceil(budget) | 0;
  }

  /**
   * Processes one key, without modifying the index. Return false to end the iteration, or return the result of
   * {@link pause} to resume at this key later.
   */
  abstract visit(slot: number): boolean;

  /**
   * Calls `visit` for each key, until `visit` returns false or the range ends. Returns true if the iteration paused.
   */
  protected walk(): boolean {
    const from = this.#next!;
    this.#next = null;
    if (!isSingleKey(this.rangeEnd)) {
      this.index.walk(from, upperBound(this.rangeEnd), this);
    } else {
      const slot = this.index.find(from, 0, from.length);
      if (slot !== NONE) this.visit(slot);
    }
    return this.#next !== null;
  }

  /**
   * Pauses the iteration so that it later resumes at this key. To pause, `visit` calls `return this.pause(slot)`
   * without processing the key.
   */
  protected pause(slot: number): false {
    this.#next = new Uint8Array(this.index.keyLength(slot));
    this.index.copyKey(slot, this.#next, 0);
    if (!this.#isPaused) this.rangeEnd = new Uint8Array(this.rangeEnd);
    this.#isPaused = true;
    return false;
  }

  /** True if the iteration has already passed `key`, which must be in its range. */
  hasSeen(key: Uint8Array): boolean {
    return this.#next === null || compareKeys(key, this.#next) < 0;
  }
}
