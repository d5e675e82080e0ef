/**
 * Exponential backoff. The object is stateless, because the caller counts the failures. One policy can therefore be
 * shared, and a pure state machine can use it. A caller that measures time in ticks may treat all durations as ticks.
 */
import { assert } from "./assert.ts";

export interface BackoffOptions {
  /** The delay after the first failure. */
  readonly minMs: number;
  /** The maximum delay. */
  readonly maxMs: number;
  /** Each further failure multiplies the delay by this. Default 2. */
  readonly factor?: number;
}

export class Backoff {
  readonly #options: Required<BackoffOptions>;

  constructor({ minMs, maxMs, factor = 2 }: BackoffOptions) {
    assert(minMs > 0 && minMs <= maxMs && factor >= 1, "a backoff grows from a positive delay");
    this.#options = { minMs, maxMs, factor };
  }

  /** Returns the delay in milliseconds after this many consecutive failures; 0 after none. */
  delayMs(failureCount: number): number {
    const { minMs, maxMs, factor } = this.#options;
    return failureCount === 0 ? 0 : Math.min(minMs * factor ** (failureCount - 1), maxMs);
  }
}
