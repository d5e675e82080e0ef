/**
 * Tells how many pending writes the cluster can apply in a given time, while writes arrive faster than that.
 *
 * The queue *stands* once every write that leaves it has waited long, as in CoDel. A burst, an election or a disk's
 * hiccup is no standing queue: either nothing leaves it, or soon a write that has hardly waited does. While writes are
 * being refused, short waits prove nothing, so the queue then counts as standing too.
 */

/** A refusal counts for this many measurements. */
const REFUSAL_MEASUREMENTS = 4;

export class StandingQueue {
  readonly #longMs: number;
  /** When the current measurement began; null unless the last write has waited long. */
  #sinceMs: number | null = null;
  #appliedCount = 0;
  #writesPerMs: number = Number.POSITIVE_INFINITY;
  #refusedMs: number = Number.NEGATIVE_INFINITY;

  /** A write has waited long after `longMs`, which is also the length of a measurement. */
  constructor(longMs: number) {
    this.#longMs = longMs;
  }

  /** True if the queue stands, and its rate is known. */
  get isStanding(): boolean {
    return this.#writesPerMs !== Number.POSITIVE_INFINITY;
  }

  /** The number of writes that are applied within `waitMs`. Call only while the queue stands. */
  writesWithin(waitMs: number): number {
    return this.#writesPerMs * waitMs;
  }

  /** Call when a client's write is applied. Hot path. */
  applied(waitedMs: number, nowMs: number): void {
    if (waitedMs < this.#longMs && !this.#isRefusing(nowMs)) return this.#forget();

    this.#sinceMs ??= nowMs;
    const measuredMs = nowMs - this.#sinceMs;
    if (measuredMs >= this.#longMs) {
      // The mean with the earlier rate keeps one garbage collection from halving what is admitted.
      const writesPerMs = this.#appliedCount / measuredMs;
      this.#writesPerMs = this.isStanding ? (this.#writesPerMs + writesPerMs) / 2 : writesPerMs;
      this.#sinceMs = nowMs;
      this.#appliedCount = 0;
    }
    this.#appliedCount++;
  }

  refused(nowMs: number): void {
    this.#refusedMs = nowMs;
  }

  /** Call when no write is pending. */
  emptied(nowMs: number): void {
    if (!this.#isRefusing(nowMs)) this.#forget();
  }

  #isRefusing(nowMs: number): boolean {
    return nowMs - this.#refusedMs < REFUSAL_MEASUREMENTS * this.#longMs;
  }

  #forget(): void {
    this.#sinceMs = null;
    this.#appliedCount = 0;
    this.#writesPerMs = Number.POSITIVE_INFINITY;
  }
}
