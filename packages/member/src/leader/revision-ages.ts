/**
 * Says which revision a store had a retention ago. What it says is compacted for good, so where clocks disagree it answers too early a
 * revision rather than too late a one.
 *
 *     ───── stamps ─────┬───── notes, by the monotonic clock ─────▶
 *                     start                                      now
 *
 * Once the member has run for a retention its own notes answer, whatever the wall clocks do and whether revisions have stamps or not.
 * Until then the stamps answer, so that restarts do not begin the retention anew, but only for what was there at the start. They are held
 * against the slowest clock that was seen since: this member's at any note, or that of whoever took a write.
 */
import type { RevisionMetadataTable } from "@quorate/mvcc";
import type { Clock } from "@quorate/platform";

interface Sample {
  /** Monotonic. */
  readonly atMs: number;
  readonly revision: number;
}

/** A clock that is more retentions ahead of the last write at a start may have jumped while the member was down. */
const CREDIBLE_PAUSE_RETENTIONS = 7;

type KnownStamps = Pick<RevisionMetadataTable, "revisionsAtTime" | "of">;

export class RevisionAges {
  readonly #clock: Clock;
  readonly #retentionMs: number;
  /** Ascending. Only the first may be older than the retention. */
  readonly #samples: Sample[] = [];
  /** Added to a monotonic time, this gives what the slowest clock shows. */
  #offsetMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock, retentionMs: number) {
    this.#clock = clock;
    this.#retentionMs = retentionMs;
  }

  /** Call at the start and at regular intervals, with the store's revision. */
  sample(revision: number, stamps: KnownStamps): void {
    const samples = this.#samples;
    const atMs = this.#clock.monotonicMs();
    const wallMs = this.#clock.wallMs();
    const before = samples.at(-1);
    const writtenMs = revision === before?.revision ? 0 : (stamps.of([revision])[0]?.timeMs ?? 0);
    const isCredible = wallMs - writtenMs <= CREDIBLE_PAUSE_RETENTIONS * this.#retentionMs;
    this.#offsetMs = Math.min(this.#offsetMs, wallMs - atMs);
    // The write came after the note before, so its clock showed no more than this then.
    if (writtenMs > 0 && (before !== undefined || !isCredible)) {
      this.#offsetMs = Math.min(this.#offsetMs, writtenMs - (before?.atMs ?? atMs));
    }
    samples.push({ atMs, revision });
    while (samples.length > 1 && atMs - samples[1]!.atMs >= this.#retentionMs) samples.shift();
  }

  /** As of the last note: a compaction at this revision leaves everything that has happened within the retention. 0 if none is known. */
  expiredRevision(stamps: KnownStamps): number {
    const oldest = this.#samples[0]!;
    const { atMs } = this.#samples.at(-1)!;
    if (atMs - oldest.atMs >= this.#retentionMs) return oldest.revision;
    const nowMs = atMs + this.#offsetMs;
    // One stamp from the far future must not keep everything behind it for ever.
    const { firstRevisionSince } = stamps.revisionsAtTime(
      Math.max(1, nowMs - this.#retentionMs),
      nowMs + this.#retentionMs,
    );
    return Math.min(oldest.revision, firstRevisionSince - 1);
  }
}
