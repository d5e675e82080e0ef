/**
 * etcd's automatic compaction: the leader periodically proposes a compaction of old revisions. Followers sample the
 * revision too, so that a new leader knows which revision was current one retention period ago.
 *
 *   periodic, retention d    sample the revision every i = min(d, 1h)/10; once d has passed, and then every min(d, 1h),
 *                            compact up to the oldest of the last d/i + 1 samples
 *   revision, retention n    every 5 minutes compact all but the last n revisions
 *
 * A rejected or lost compaction is retried at the next check. A revision that is already compacted counts as a success.
 */

import { type ErrorKind, RaftOp } from "@quorate/api";
import { CompactionRequest } from "@quorate/api/messages";
import type { Store } from "@quorate/mvcc";
import { Intervals } from "@quorate/platform";
import type { Consensus } from "../consensus/consensus.ts";
import type { EtcdCompaction, MemberOptions } from "../member-options.ts";
import { whenEnded } from "../proposals/pending-proposals.ts";
import type { Proposals } from "../proposals/proposals.ts";

export interface AutoCompactorDeps {
  readonly state: { readonly store: Pick<Store, "revision"> };
  readonly consensus: Pick<Consensus, "isLeader" | "term">;
  readonly proposals: Pick<Proposals, "proposeOwn">;
}

export type AutoCompactorOptions = Pick<MemberOptions, "clock" | "log" | "timers">;

const HOUR_MS = 3_600_000;
const CHECKS_PER_PERIOD = 10;
const REVISION_MODE_MS = 5 * 60 * 1000;

export class AutoCompactor {
  readonly #settings: EtcdCompaction;
  readonly #deps: AutoCompactorDeps;
  readonly #options: AutoCompactorOptions;
  /** The time between two checks of the revision. */
  readonly #checkIntervalMs: number;
  /** The number of revision samples kept in periodic mode. */
  readonly #sampleCount: number;
  readonly #samples: number[] = [];
  readonly #intervals: Intervals;
  #lastRevision = 0;
  #lastSuccessMs = 0;
  /**
   * True once the first retention period has passed. A compaction is then due once per retention period, or once per
   * hour if that is shorter.
   */
  #hasBegun = false;
  #isCompacting = false;

  constructor(settings: EtcdCompaction, deps: AutoCompactorDeps, options: AutoCompactorOptions) {
    this.#settings = settings;
    this.#deps = deps;
    this.#options = options;
    this.#intervals = new Intervals(options.timers);
    if (settings.mode === "periodic") {
      this.#checkIntervalMs = Math.min(settings.retentionMs, HOUR_MS) / CHECKS_PER_PERIOD;
      this.#sampleCount = Math.floor(settings.retentionMs / this.#checkIntervalMs) + 1;
    } else {
      this.#checkIntervalMs = REVISION_MODE_MS;
      this.#sampleCount = 0;
    }
  }

  start(): void {
    this.#lastSuccessMs = this.#options.clock.monotonicMs();
    this.#sample();
    this.#intervals.every(this.#checkIntervalMs, () => {
      if (this.#settings.mode === "periodic") this.#checkPeriodic(this.#settings.retentionMs);
      else this.#checkRevisionCount(this.#settings.retention);
    });
  }

  stop(): void {
    this.#intervals.stop();
  }

  #checkPeriodic(retentionMs: number): void {
    const oldest = this.#samples[0]!;
    const waitedMs = this.#options.clock.monotonicMs() - this.#lastSuccessMs;
    const pauseMs = this.#hasBegun ? Math.min(retentionMs, HOUR_MS) : retentionMs;
    // Allow half an interval of tolerance, so that a timer that fires slightly early does not postpone the compaction
    // to the next check.
    if (
      this.#deps.consensus.isLeader &&
      waitedMs >= pauseMs - this.#checkIntervalMs / 2 &&
      oldest !== this.#lastRevision
    ) {
      this.#hasBegun = true;
      this.#compact(oldest, { "compact-period-ms": retentionMs });
    }
    this.#sample();
  }

  #checkRevisionCount(retention: number): void {
    const revision = this.#deps.state.store.revision - retention;
    if (!this.#deps.consensus.isLeader || revision <= 0 || revision === this.#lastRevision) return;
    this.#compact(revision, { "revision-compaction-retention": retention });
  }

  #sample(): void {
    if (this.#sampleCount === 0) return;
    this.#samples.push(this.#deps.state.store.revision);
    if (this.#samples.length > this.#sampleCount) this.#samples.shift();
  }

  #compact(revision: number, details: Record<string, number>): void {
    if (this.#isCompacting) return;
    this.#isCompacting = true;
    const { clock, log } = this.#options;
    const { mode } = this.#settings;
    const startedMs = clock.monotonicMs();
    log.info(`starting auto ${mode} compaction`, { revision, ...details });
    const ended = (error: ErrorKind | null): void => {
      this.#isCompacting = false;
      if (error !== null && error !== "Compacted") {
        log.warn(`failed auto ${mode} compaction`, {
          revision,
          ...details,
          "retry-interval-ms": this.#checkIntervalMs,
          error,
        });
        return;
      }
      this.#lastRevision = revision;
      this.#lastSuccessMs = startedMs;
      const tookMs = clock.monotonicMs() - startedMs;
      log.info(`completed auto ${mode} compaction`, { revision, ...details, "took-ms": tookMs });
    };
    const { proposals, consensus } = this.#deps;
    proposals.proposeOwn(RaftOp.Compaction, CompactionRequest.encode({ revision }), whenEnded(ended), consensus.term);
  }
}
