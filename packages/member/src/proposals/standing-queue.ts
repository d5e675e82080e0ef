/**
 * Tells how many pending writes the cluster can apply in a given time, while writes arrive faster than that.
 *
 * The queue *stands* once every write that leaves it has waited long, as in CoDel. A burst, an election or a disk's
 * hiccup is no standing queue: either nothing leaves it, or soon a write that has hardly waited does.
 */

export class StandingQueue {
  readonly #longMs: number;
  /** When the current measurement began; null unless the last write has waited long. */
  #sinceMs: number | null = null;
  #appliedCount = 0;
  #writesPerMs: number = Number.POSITIVE_INFINITY;

  /** A write has waited long after `longMs`, which is also the length of a measurement. */
  constructor(longMs: number) {
    this.#longMs = longMs;
  }

  /** True if the queue stands, and its rate is known. */
  get isStanding(): boolean {
    return this.#writesPerMs !== Number.POSITIVE_INFINITY;
  }

  /** The number of writes that are applied within `waitMs`. Infinity unless the queue stands. */
  writesWithin(waitMs: number): number {
    return this.#writesPerMs * waitMs;
  }

  /** Call when a client's write is applied. Hot path. */
  applied(startedMs: number, nowMs: number): void {
    if (nowMs - startedMs < this.#longMs) return this.emptied();

    this.#sinceMs ??= nowMs;
    const measuredMs = nowMs - this.#sinceMs;
    if (measuredMs >= this.#longMs) {
      this.#writesPerMs = this.#appliedCount / measuredMs;
      this.#sinceMs = nowMs;
      this.#appliedCount = 0;
    }
    this.#appliedCount++;
  }

  /** Call when no write is pending. */
  emptied(): void {
    this.#sinceMs = null;
    this.#appliedCount = 0;
    this.#writesPerMs = Number.POSITIVE_INFINITY;
  }
}
