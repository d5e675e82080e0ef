/**
 * Maps the retention period to a revision. Compaction is irreversible, so under clock skew this errs toward an older
 * revision.
 *
 *     ── revision metadata ──┬───── samples, by the monotonic clock ─────▶
 *                          start                                        now
 *
 * Once the member has run for a whole retention period, it uses its own samples, regardless of wall clocks and revision
 * metadata. Until then it uses the timestamps in the revision metadata, so that a restart does not reset the retention,
 * but only for revisions that existed at startup. The timestamps are compared with the slowest clock seen since: this
 * member's at any sample, or that of any member that accepted a write.
 */
import type { RevisionMetadataTable } from "@quorate/mvcc";
import type { Clock } from "@quorate/platform";

interface Sample {
  /** The monotonic time of the sample. */
  readonly atMs: number;
  readonly revision: number;
}

/**
 * If at startup the clock is more than this many retention periods past the last write, it may have jumped while the
 * member was down.
 */
const CREDIBLE_PAUSE_RETENTIONS = 7;

type KnownStamps = Pick<RevisionMetadataTable, "revisionsAtTime" | "of">;

export class RevisionAges {
  readonly #clock: Clock;
  readonly #retentionMs: number;
  /** Samples in ascending order. Only the first may be older than the retention. */
  readonly #samples: Sample[] = [];
  /** Adding this to a monotonic time gives the time on the slowest clock. */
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
    // The write happened after the previous sample, so at that sample the writer's clock showed at most this time.
    if (writtenMs > 0 && (before !== undefined || !isCredible)) {
      this.#offsetMs = Math.min(this.#offsetMs, writtenMs - (before?.atMs ?? atMs));
    }
    samples.push({ atMs, revision });
    while (samples.length > 1 && atMs - samples[1]!.atMs >= this.#retentionMs) samples.shift();
  }

  /**
   * Returns a revision whose compaction keeps everything within the retention period, as of the last sample; 0 if none
   * is known.
   */
  expiredRevision(stamps: KnownStamps): number {
    const oldest = this.#samples[0]!;
    const { atMs } = this.#samples.at(-1)!;
    if (atMs - oldest.atMs >= this.#retentionMs) return oldest.revision;
    const nowMs = atMs + this.#offsetMs;
    // One timestamp in the far future must not protect all later revisions forever.
    const { firstRevisionSince } = stamps.revisionsAtTime(
      Math.max(1, nowMs - this.#retentionMs),
      nowMs + this.#retentionMs,
    );
    return Math.min(oldest.revision, firstRevisionSince - 1);
  }
}
