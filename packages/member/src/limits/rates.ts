/** Measures and limits how often something happens. All times are monotonic, in milliseconds. */

const SECOND_MS = 1000;

/** Counts events in windows of about a second. */
export class RecentRate {
  #startMs = Number.NEGATIVE_INFINITY;
  #count = 0;
  #lastPerSecond = 0;

  add(nowMs: number, count = 1): void {
    this.#advance(nowMs);
    this.#count += count;
  }

  /** Returns the rate in the last window, or the count in the present one if that is higher already. */
  perSecond(nowMs: number): number {
    this.#advance(nowMs);
    return Math.max(this.#lastPerSecond, this.#count);
  }

  #advance(nowMs: number): void {
    const windowMs = nowMs - this.#startMs;
    if (windowMs < SECOND_MS) return;

    this.#lastPerSecond = windowMs < 2 * SECOND_MS ? Math.round((this.#count * SECOND_MS) / windowMs) : 0;
    this.#count = 0;
    this.#startMs = nowMs;
  }
}

/**
 * A token bucket that fills at `perSecond`, and holds a second's worth. Requests that add nothing to the store may
 * overdraw it by as much again, so a user whose puts exhaust the limit can still read and delete.
 *
 *     -perSecond ─── only reads and deletes ─── 0 ─── every request ─── perSecond
 */
export class RequestBucket {
  readonly perSecond: number;
  #tokens: number;
  #filledMs: number;

  constructor(perSecond: number, nowMs: number) {
    this.perSecond = perSecond;
    this.#tokens = perSecond;
    this.#filledMs = nowMs;
  }

  /** Takes a token for a request of any kind. Returns false if there is none. */
  take(nowMs: number): boolean {
    const addedTokens = ((nowMs - this.#filledMs) * this.perSecond) / SECOND_MS;
    this.#tokens = Math.min(this.perSecond, this.#tokens + addedTokens);
    this.#filledMs = nowMs;
    if (this.#tokens - 1 < -this.perSecond) return false;

    this.#tokens--;
    return true;
  }

  /** True if the last token was taken from the overdraft. */
  get isOverdrawn(): boolean {
    return this.#tokens < 0;
  }

  /** Returns the last token, because its request was refused after all. */
  giveBack(): void {
    this.#tokens++;
  }
}
