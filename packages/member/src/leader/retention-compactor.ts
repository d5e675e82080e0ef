/**
 * Compacts the history automatically in clusters that were started with --address. The leader keeps the history for the
 * retention period of one day, or for a shorter time if space is low. Followers track the ages of revisions too, so
 * that a new leader can continue where the old one stopped.
 *
 *   by age      at most once an hour, compact revisions older than the retention (revision-ages.ts)
 *   for space   when the history reaches 8/10 of its limit, measure it by age, and compact the oldest until half of the limit is left
 *
 * A delete only turns live bytes into history, and must not cost anybody the means to undo. So beyond its limit, the
 * history may keep the quota that the keys have vacated since their peak at a retained revision. The peak is measured
 * with the history, so it needs no state that a restart or a change of leader could lose.
 *
 * Writes continue meanwhile, because proposals/space-quota.ts lets the history borrow the unused quota. A rejected or
 * lost compaction is retried. A revision that is already compacted counts as a success.
 */

import { type ErrorKind, RaftOp } from "@quorate/api";
import { CompactionRequest } from "@quorate/api/messages";
import { CompactionEstimator } from "@quorate/mvcc";
import { Intervals } from "@quorate/platform";
import type { MemberOptions } from "../member-options.ts";
import type { MemberView } from "../member-view.ts";
import { whenEnded } from "../proposals/pending-proposals.ts";
import type { Proposals } from "../proposals/proposals.ts";
import type { SpaceQuota } from "../proposals/space-quota.ts";
import { runSpaceScan } from "../responses/space-usage-scan.ts";
import { RevisionAges } from "./revision-ages.ts";

export interface RetentionCompactorDeps extends Pick<MemberView, "consensus" | "longReads" | "state"> {
  readonly proposals: Pick<Proposals, "proposeOwn">;
  readonly space: Pick<SpaceQuota, "historyAllowanceBytes" | "hasOwnShortage">;
}

export interface RetentionCompactorOptions extends Pick<MemberOptions, "clock" | "log" | "timers"> {
  readonly retentionMs: number;
}

/**
 * How often per retention period the leader checks whether to compact. For a retention of one day, that is every six
 * minutes.
 */
const CHECKS_PER_RETENTION = 240;
/**
 * Revisions older than the retention period are compacted at most once per this many checks, because a compaction reads
 * all live records.
 */
const CHECKS_PER_COMPACTION = 10;
const SHORT_SHARE = 0.8;
/** A history that was measured at this share is compacted, since it would have to be measured again at once. */
const NEARLY_SHORT_SHARE = 0.79;
const LEFT_SHARE = 0.5;
/** The delay before retrying a compaction that is needed to free space. */
const RETRY_MS = 1000;

export class RetentionCompactor {
  readonly #deps: RetentionCompactorDeps;
  readonly #options: RetentionCompactorOptions;
  readonly #ages: RevisionAges;
  readonly #intervals: Intervals;
  #checksToSkip = 0;
  /** True while the history is being measured, or a compaction proposal is pending. */
  #isBusy = false;
  #retryAtMs = 0;
  /** The last measured peak of the live bytes. Writes can only raise a peak, and a compaction voids it. */
  #peak = { bytes: 0, compactRevision: 0 };

  constructor(deps: RetentionCompactorDeps, options: RetentionCompactorOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#ages = new RevisionAges(options.clock, options.retentionMs);
    this.#intervals = new Intervals(options.timers);
  }

  start(): void {
    const { retentionMs, log } = this.#options;
    log.info("old history is compacted, and sooner if space is short; --auto-compaction-retention=0 keeps all", {
      "compact-period-ms": retentionMs,
    });
    this.#sample();
    this.#intervals.every(retentionMs / CHECKS_PER_RETENTION, () => this.#check());
  }

  stop(): void {
    this.#intervals.stop();
    this.#retryAtMs = Number.POSITIVE_INFINITY;
  }

  /**
   * Starts a compaction if the size of the revision history is near its limit. Hot path: call after each event-loop
   * turn, and periodically when idle.
   */
  checkSpace(): void {
    const { state, space, consensus } = this.#deps;
    const { store } = state;
    if (!this.#reaches(SHORT_SHARE) || this.#isBusy) return;
    // The leader knows its followers' free disk space. For any other shortage, they propose the compaction themselves.
    if (!consensus.isLeader && !space.hasOwnShortage) return;
    if (store.pendingCompactions > 0 || store.isWriting || this.#options.clock.monotonicMs() < this.#retryAtMs) return;
    this.#isBusy = true;
    const walk = new CompactionEstimator(store);
    runSpaceScan(this.#deps, walk, null, (error) => {
      const { historyBytes } = store.index;
      // Discard the measured history sizes if another compaction ran meanwhile, because they are stale.
      if (error !== null || store.compactRevision !== walk.compactRevision) return this.#pause();

      this.#peak = { bytes: walk.peakBytes, compactRevision: walk.compactRevision };
      if (!this.#reaches(NEARLY_SHORT_SHARE)) {
        this.#isBusy = false;
        return;
      }

      const revision = walk.revisionThatFrees((peak) => historyBytes - space.historyAllowanceBytes(LEFT_SHARE, peak));
      const limitBytes = space.historyAllowanceBytes(1, this.#peak.bytes);
      const fields = { "history-bytes": historyBytes, "history-limit-bytes": limitBytes };
      this.#compact(revision, "compacting history that nears its limit", fields);
    });
  }

  #reaches(share: number): boolean {
    const { state, space } = this.#deps;
    const peakBytes = this.#peak.compactRevision === state.store.compactRevision ? this.#peak.bytes : 0;
    return state.store.index.historyBytes >= space.historyAllowanceBytes(share, peakBytes);
  }

  #check(): void {
    const { state, consensus } = this.#deps;
    this.#sample();
    if (--this.#checksToSkip > 0 || this.#isBusy || !consensus.isLeader) return;
    const revision = this.#ages.expiredRevision(state.backend.revisionMetadata);
    if (revision <= Math.max(1, state.store.compactRevision)) return;
    this.#compact(revision, "compacting old history", { "compact-period-ms": this.#options.retentionMs });
  }

  #sample(): void {
    const { store, backend } = this.#deps.state;
    this.#ages.sample(store.revision, backend.revisionMetadata);
  }

  #compact(revision: number, message: string, fields: Record<string, number>): void {
    const { proposals, consensus } = this.#deps;
    const { log } = this.#options;
    const ended = (error: ErrorKind | null): void => {
      if (error === null) {
        this.#isBusy = false;
        this.#checksToSkip = CHECKS_PER_COMPACTION;
        return;
      }
      if (error !== "Compacted") log.warn("failed auto compaction", { revision, error });
      this.#pause();
    };
    this.#isBusy = true;
    log.info(message, { revision, ...fields });
    const leaderTerm = consensus.isLeader ? consensus.term : null;
    proposals.proposeOwn(RaftOp.Compaction, CompactionRequest.encode({ revision }), whenEnded(ended), leaderTerm);
  }

  #pause(): void {
    this.#isBusy = false;
    this.#retryAtMs = Math.max(this.#retryAtMs, this.#options.clock.monotonicMs() + RETRY_MS);
  }
}
