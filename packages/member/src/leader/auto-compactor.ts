/**
 * Automatic compaction, as etcd does it: every so often the leader proposes a compaction of old revisions. Followers watch the
 * revision as well, so that one that becomes leader knows how far the store was a retention period ago.
 *
 *   periodic, retention d    every i = min(d, 1h)/10 note the revision; once d has passed, and then every min(d, 1h),
 *                            compact what is older than the oldest of the last d/i + 1 notes
 *   revision, retention n    every 5 minutes compact all but the last n revisions
 *
 * A compaction that was refused or lost is tried again at the next look. One that others have done already counts as done.
 */

import { type ErrorKind, RaftOp } from "@quorate/api";
import { CompactionRequest } from "@quorate/api/messages";
import type { Timer } from "@quorate/platform";
import type { EtcdCompaction, MemberOptions } from "../member-options.ts";
import type { ProposalHandler } from "../proposals/pending-proposals.ts";

export interface AutoCompactorCallbacks {
  /** The store's current revision. */
  revision(): number;
  isLeader(): boolean;
  propose(op: RaftOp, bytes: Uint8Array, handler: ProposalHandler): void;
}

export type AutoCompactorOptions = Pick<MemberOptions, "clock" | "log" | "timers">;

const HOUR_MS = 3_600_000;
const CHECKS_PER_PERIOD = 10;
const REVISION_MODE_MS = 5 * 60 * 1000;

export class AutoCompactor {
  readonly #settings: EtcdCompaction;
  readonly #callbacks: AutoCompactorCallbacks;
  readonly #options: AutoCompactorOptions;
  /** Time between two looks at the revision. */
  readonly #checkIntervalMs: number;
  /** How many notes of the revision are kept, in periodic mode. */
  readonly #sampleCount: number;
  readonly #samples: number[] = [];
  #timer: Timer | null = null;
  #lastRevision = 0;
  #lastSuccessMs = 0;
  /** The first retention period has passed, so compactions are due every min(d, 1h) from here on. */
  #hasBegun = false;
  #isCompacting = false;

  constructor(settings: EtcdCompaction, callbacks: AutoCompactorCallbacks, options: AutoCompactorOptions) {
    this.#settings = settings;
    this.#callbacks = callbacks;
    this.#options = options;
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
    this.#scheduleCheck();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #scheduleCheck(): void {
    this.#timer = this.#options.timers.after(this.#checkIntervalMs, () => {
      if (this.#settings.mode === "periodic") this.#checkPeriodic(this.#settings.retentionMs);
      else this.#checkRevisionCount(this.#settings.retention);
      this.#scheduleCheck();
    });
  }

  #checkPeriodic(retentionMs: number): void {
    const oldest = this.#samples[0]!;
    const waitedMs = this.#options.clock.monotonicMs() - this.#lastSuccessMs;
    const pauseMs = this.#hasBegun ? Math.min(retentionMs, HOUR_MS) : retentionMs;
    // Half a look of tolerance: a timer that fires a moment early must not put the compaction off to the next look.
    if (
      this.#callbacks.isLeader() &&
      waitedMs >= pauseMs - this.#checkIntervalMs / 2 &&
      oldest !== this.#lastRevision
    ) {
      this.#hasBegun = true;
      this.#compact(oldest, { "compact-period-ms": retentionMs });
    }
    this.#sample();
  }

  #checkRevisionCount(retention: number): void {
    const revision = this.#callbacks.revision() - retention;
    if (!this.#callbacks.isLeader() || revision <= 0 || revision === this.#lastRevision) return;
    this.#compact(revision, { "revision-compaction-retention": retention });
  }

  #sample(): void {
    if (this.#sampleCount === 0) return;
    this.#samples.push(this.#callbacks.revision());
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
    this.#callbacks.propose(RaftOp.Compaction, CompactionRequest.encode({ revision }), {
      applied: (_pending, { error }) => ended(error),
      failed: (_pending, error) => ended(error),
    });
  }
}
