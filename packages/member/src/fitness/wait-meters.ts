/** Instruments that turn what a member sees at each tick into waiting times. All times are monotonic milliseconds. */

/** The waits of this many election timeouts count for a judgment. */
export const WINDOW_TIMEOUTS = 8;

/**
 * Sums the time that was spent in long waits during the last {@link WINDOW_TIMEOUTS} election timeouts. One wait of four
 * seconds thus counts like four waits of one second, so a stall and a lossy link are measured alike.
 */
export class LongWaits {
  totalMs = 0;
  readonly #longMs: number;
  readonly #timeoutMs: number;
  /** The counted periods, oldest first. There is at most one for each tick. */
  #periods: { readonly endMs: number; readonly lengthMs: number }[] = [];
  #tickMs = Number.POSITIVE_INFINITY;
  /** True if the last tick came an election timeout or more after the one before. */
  #wasPaused = false;

  /** A wait counts, with its whole length, once it has lasted `longMs`. `timeoutMs` is the election timeout. */
  constructor({ longMs, timeoutMs }: { readonly longMs: number; readonly timeoutMs: number }) {
    this.#longMs = longMs;
    this.#timeoutMs = timeoutMs;
  }

  /** The most that one tick within the window has added. */
  get longestMs(): number {
    return Math.max(0, ...this.#periods.map(({ lengthMs }) => lengthMs));
  }

  /** Call at each tick with the length of the current wait. */
  update(waitMs: number, nowMs: number): void {
    const periods = this.#periods;
    const windowStartMs = nowMs - WINDOW_TIMEOUTS * this.#timeoutMs;
    while (periods.length > 0 && periods[0]!.endMs <= windowStartMs) this.totalMs -= periods.shift()!.lengthMs;

    // A single pause of the process is over when it is noticed, however long. Only pauses in a row count in full.
    const isPaused = nowMs - this.#tickMs >= this.#timeoutMs;
    const limitMs = isPaused && this.#wasPaused ? WINDOW_TIMEOUTS * this.#timeoutMs : this.#timeoutMs;
    this.#wasPaused = isPaused;
    this.#tickMs = nowMs;
    if (waitMs < this.#longMs) return;

    const uncountedMs = nowMs - (periods.at(-1)?.endMs ?? Number.NEGATIVE_INFINITY);
    const lengthMs = Math.round(Math.min(waitMs, uncountedMs, limitMs));
    periods.push({ endMs: nowMs, lengthMs });
    this.totalMs += lengthMs;
  }

  clear(): void {
    this.#periods = [];
    this.totalMs = 0;
  }
}

/**
 * Measures how long one Raft index takes to reach an earlier value of another. Comparing their current values would
 * not work, because under load a healthy member always trails by some entries.
 */
export class LagTimer {
  /** How long the target has been outstanding. */
  lagMs: number = Number.POSITIVE_INFINITY;
  #target: number;
  #reachedMs: number = Number.NEGATIVE_INFINITY;

  /** The lag is infinite until `firstTarget` is reached. By default, that is the first value of `latest`. */
  constructor(firstTarget: number = Number.POSITIVE_INFINITY) {
    this.#target = firstTarget;
  }

  /** `latest` may fall, as when a new leader replaces uncommitted entries. */
  update({ reached, latest }: { readonly reached: number; readonly latest: number }, nowMs: number): void {
    this.#target = Math.min(this.#target, latest);
    if (reached >= this.#target) {
      this.#target = latest;
      this.#reachedMs = nowMs;
    }
    this.lagMs = nowMs - this.#reachedMs;
  }
}
