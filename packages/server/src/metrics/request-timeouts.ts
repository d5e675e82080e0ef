/**
 * Counts the reads and writes that a member let wait for over an election timeout, and that then failed. That leaves out
 * invalid requests and a client's own short deadline. Only such a failure does any work here.
 */
import type { RequestTimeoutsReport } from "@quorate/health";
import type { Clock } from "@quorate/platform";

/** The report covers this many election timeouts. */
const WINDOW = 10;
/** Timeouts are reported once they fall into this many periods, because a single pause ends many requests at once. */
const PERIODS_LEAST = 3;

/** One election timeout that began with a timeout. The counts are the totals before that request. */
interface Period {
  readonly startedMs: number;
  readonly term: number;
  readonly count: number;
  readonly requestCount: number;
}

export interface RequestTimeoutsOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly electionTimeoutMs: number;
  /** Returns the number of reads and writes that have ended since startup. */
  readonly requestCount: () => number;
  /** Returns the term of the leader; null if none is known. */
  readonly leaderTerm: () => number | null;
}

export class RequestTimeouts {
  /** The number of timeouts since startup, except those without a leader. */
  count = 0;
  readonly #options: RequestTimeoutsOptions;
  /** At most {@link WINDOW}, oldest first. */
  #periods: readonly Period[] = [];

  constructor(options: RequestTimeoutsOptions) {
    this.#options = options;
  }

  /** Records a request with an unknown outcome. `requestCount` must already include it. */
  failed(tookMs: number): void {
    const { clock, electionTimeoutMs, requestCount, leaderTerm } = this.#options;
    const term = leaderTerm();
    if (tookMs <= electionTimeoutMs || term === null) return;

    const nowMs = clock.monotonicMs();
    const last = this.#periods.at(-1);
    if (last === undefined || nowMs - last.startedMs >= electionTimeoutMs) {
      const period = { startedMs: nowMs, term, count: this.count, requestCount: requestCount() - 1 };
      this.#periods = [...this.#recentPeriods(), period];
    }
    this.count++;
  }

  /** The recent timeouts under the current leader; undefined unless they keep occurring. */
  get report(): RequestTimeoutsReport | undefined {
    const periods = this.#recentPeriods();
    if (periods.length < PERIODS_LEAST) return undefined;

    const first = periods[0]!;
    return { count: this.count - first.count, requestCount: this.#options.requestCount() - first.requestCount };
  }

  #recentPeriods(): readonly Period[] {
    const { clock, electionTimeoutMs, leaderTerm } = this.#options;
    const sinceMs = clock.monotonicMs() - WINDOW * electionTimeoutMs;
    return this.#periods.filter(({ startedMs, term }) => startedMs > sinceMs && term === leaderTerm());
  }
}
