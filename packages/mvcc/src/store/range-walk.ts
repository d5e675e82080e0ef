/**
 * A walk over the keys of a range in slices. It may pause before any key and go on in a later turn, although writes and
 * compactions have changed the index meanwhile: it remembers the bytes of the first key that it has not seen.
 */

import { NO_BYTES } from "@quorate/platform";
import type { KeyIndex, SlotVisitor } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import type { ChainWalk } from "../key-index/old-revision-cache.ts";
import { compareKeys, isSingleKey, upperBound } from "./requests.ts";

/** A budget that no walk uses up in one step. It is a small integer, because V8 counts those fastest. */
export const UNLIMITED_BUDGET: number = 2 ** 30;

/** With these two a walk covers all keys. */
const FIRST_KEY = NO_BYTES;
const NO_END = Uint8Array.of(0);

/** Subclasses are shown each key by a call of `visit`, which counts down `left` and pauses when nothing is left. */
export abstract class RangeWalk implements SlotVisitor, ChainWalk {
  /** Work that this step may still do, in keys looked at; below 0 if it did more. */
  left = 0;
  /** Not NONE: the budget ran out while the history of the next key was looked at ({@link ChainWalk}). */
  reached: number = NONE;
  protected readonly index: KeyIndex;
  /** The first key not seen; null when all are. */
  #next: Uint8Array | null;
  #rangeEnd: Uint8Array;
  #isPaused = false;

  /** `key` and `rangeEnd` are a request's, borrowed until the first pause. Default: all keys. */
  constructor(index: KeyIndex, key: Uint8Array = FIRST_KEY, rangeEnd: Uint8Array = NO_END) {
    this.index = index;
    this.#next = key;
    this.#rangeEnd = rangeEnd;
  }

  /** Begins a step of about `budget` keys; what is not used up is in `left` afterwards. */
  protected allow(budget: number): void {
    this.left = budget >= UNLIMITED_BUDGET ? UNLIMITED_BUDGET : Math.ceil(budget) | 0;
  }

  /** Must not modify the index. False ends the walk, for good unless it comes from {@link pause}. */
  abstract visit(slot: number): boolean;

  /** Shows keys to `visit` until it returns false or there are no more. True if it paused, so that there is more to do. */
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

  /** For `visit` to return when it has not dealt with the key, which then comes first when the walk goes on. */
  protected pause(slot: number): false {
    this.#next = new Uint8Array(this.index.keyLength(slot));
    this.index.copyKey(slot, this.#next, 0);
    if (!this.#isPaused) this.#rangeEnd = new Uint8Array(this.#rangeEnd);
    this.#isPaused = true;
    return false;
  }

  /** Whether the walk is past a key of its range. */
  hasSeen(key: Uint8Array): boolean {
    return this.#next === null || compareKeys(key, this.#next) < 0;
  }
}
