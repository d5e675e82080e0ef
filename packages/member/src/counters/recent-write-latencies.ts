/**
 * Tracks the latencies of the most recent disk writes. A histogram covers the time since startup, so it cannot show
 * whether the disk is slow right now.
 */
import type { WriteTimes } from "@quorate/health";
import type { Clock } from "@quorate/platform";

const LAST_COUNT = 5;
const STALL_MS = 1000;
const STALLS_MAX = 16;
const STALLS_KEPT_MS = 300_000;

export class RecentWriteLatencies {
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** A ring buffer of the last write latencies. */
  readonly #lastMs = new Float64Array(LAST_COUNT);
  #count = 0;
  #endedMs = 0;
  readonly #stalls: { readonly endedMs: number; readonly tookMs: number }[] = [];

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Records a completed write. Runs once per WAL write. */
  observe(tookMs: number): void {
    this.#lastMs[this.#count++ % LAST_COUNT] = tookMs;
    this.#endedMs = this.#clock.monotonicMs();
    if (tookMs < STALL_MS) return;
    if (this.#stalls.push({ endedMs: this.#endedMs, tookMs }) > STALLS_MAX) this.#stalls.shift();
  }

  /**
   * Returns the recent latencies. `pendingSinceMs` is the monotonic start time of the write in progress, or null if
   * there is none.
   */
  times(pendingSinceMs: number | null): WriteTimes {
    const nowMs = this.#clock.monotonicMs();
    const length = Math.min(this.#count, LAST_COUNT);
    return {
      lastMs: Array.from({ length }, (_, i) => rounded(this.#lastMs[(this.#count - length + i) % LAST_COUNT]!)),
      idleMs: this.#count === 0 ? 0 : rounded(nowMs - this.#endedMs),
      pendingMs: pendingSinceMs === null ? 0 : rounded(nowMs - pendingSinceMs),
      stallsMs: this.#stalls.flatMap(({ endedMs, tookMs }) =>
        nowMs - endedMs < STALLS_KEPT_MS ? rounded(tookMs) : [],
      ),
    };
  }
}

function rounded(ms: number): number {
  return Math.round(10 * ms) / 10;
}
