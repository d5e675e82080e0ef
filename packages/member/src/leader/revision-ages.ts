/**
 * Finds the revision that was current one retention period ago, for automatic compaction. Compaction is irreversible,
 * so under clock skew this errs toward an older revision.
 *
 *     ── stored revision timestamps ──┬───── samples, by the monotonic clock ─────▶
 *                                member start                                    now
 *
 * A running member samples its revision periodically. Once it has run for a whole retention period, it uses only those
 * samples, and ignores wall clocks. Until then it uses the stored timestamps of the revisions that existed at startup,
 * so that a restart does not reset the retention. It compares those timestamps with the slowest wall clock seen since
 * startup: its own at any sample, or that of any member that accepted a write.
 */
import type { RevisionMetadataTable } from "@quorate/mvcc";
import type { Clock } from "@quorate/platform";

interface Sample {
  /** The monotonic time of the sample. */
  readonly atMs: number;
  readonly revision: number;
}

/**
 * If at startup the wall clock is more than this many retention periods past the last write, the clock is not trusted:
 * it may have jumped while the member was down.
 */
const CREDIBLE_PAUSE_RETENTIONS = 7;

type KnownStamps = Pick<RevisionMetadataTable, "revisionsAtTime" | "of">;

export class RevisionAges {
  readonly #clock: Clock;
  readonly #retentionMs: number;
  /** Samples of the store's revision, oldest first. Only the first sample may be older than the retention period. */
  readonly #samples: Sample[] = [];
  /** The offset that converts a monotonic time to wall-clock time, by the slowest wall clock seen on any member. */
  #offsetMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock, retentionMs: number) {
    this.#clock = clock;
    this.#retentionMs = retentionMs;
  }

  /** Records the store's current revision. Call at startup and at regular intervals. */
  sample(revision: number, stamps: KnownStamps): void {
    const samples = this.#samples;
    const atMs = this.#clock.monotonicMs();
    const wallMs = this.#clock.wallMs();
    const before = samples.at(-1);
    const writtenMs = revision === before?.revision ? 0 : (stamps.of([revision])[0]?.timeMs ?? 0);
    const isCredible = wallMs - writtenMs <= CREDIBLE_PAUSE_RETENTIONS * this.#retentionMs;
    this.#offsetMs = Math.min(this.#offsetMs, wallMs - atMs);
    // Derive an upper bound on the clock of the member that accepted the newest write. That write has the timestamp
    // `writtenMs` and happened after the previous sample, so at the previous sample that clock showed at most
    // `writtenMs`.
    if (writtenMs > 0 && (before !== undefined || !isCredible)) {
      this.#offsetMs = Math.min(this.#offsetMs, writtenMs - (before?.atMs ?? atMs));
    }
    samples.push({ atMs, revision });
    while (samples.length > 1 && atMs - samples[1]!.atMs >= this.#retentionMs) samples.shift();
  }

  /**
   * Returns a revision that is safe to compact up to, because everything before it is older than the retention period
   * as of the last sample. Returns 0 if no such revision is known.
   */
  expiredRevision(stamps: KnownStamps): number {
    const oldest = this.#samples[0]!;
    const { atMs } = this.#samples.at(-1)!;
    if (atMs - oldest.atMs >= this.#retentionMs) return oldest.revision;
    const nowMs = atMs + this.#offsetMs;
    // Pass an upper bound on the timestamps too. Otherwise a single revision with a timestamp in the far future would
    // block the compaction of all later revisions forever.
    const { firstRevisionSince } = stamps.revisionsAtTime(
      Math.max(1, nowMs - this.#retentionMs),
      nowMs + this.#retentionMs,
    );
    return Math.min(oldest.revision, firstRevisionSince - 1);
  }
}
