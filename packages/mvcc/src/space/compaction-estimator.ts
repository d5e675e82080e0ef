/**
 * Estimates the space that a compaction at each revision would free, so that a compaction under space pressure discards
 * no more history than necessary. It also finds the peak: the most that the keys have taken at any retained revision.
 * A key that was deleted later counts with its tombstone, so the peak covers all that a delete adds to the history.
 */
import { LIVE, RecordSizeScan, type ScannedStore } from "./record-size-scan.ts";

/**
 * The estimator divides the retained revisions into this many equal spans. The suggested compaction may therefore
 * discard up to one span of history more than necessary, and a peak includes all records of its span.
 */
const SPAN_COUNT = 4096;

/** Its results are valid only after `step` has returned false. */
export class CompactionEstimator extends RecordSizeScan {
  readonly #spanRevisions: number;
  /**
   * For each span of revisions, the additional bytes freed by compacting at the end of that span instead of at the end
   * of the previous span. Span 0 is the compacted revision alone.
   */
  readonly #freedBytes = new Float64Array(1 + SPAN_COUNT);
  /** For each span, the size of the records that are live within it, less that of the previous span. */
  readonly #grownBytes = new Float64Array(1 + SPAN_COUNT + 1);
  /** The size of the last record visited, if that was a tombstone. */
  #tombstoneBytes = 0;

  constructor(store: ScannedStore) {
    super(store);
    this.#spanRevisions = Math.max(1, Math.ceil((this.revision - this.compactRevision) / SPAN_COUNT));
  }

  get peakBytes(): number {
    return this.#peaks()[0]!;
  }

  /**
   * Returns a low revision at which a compaction frees at least `bytesFor(peak)`, for the peak that it leaves. If no
   * compaction frees that much, returns the revision at which the scan started.
   */
  revisionThatFrees(bytesFor: (peakBytes: number) => number): number {
    const peaks = this.#peaks();
    let freedBytes = 0;
    for (let span = 1; span <= SPAN_COUNT; span++) {
      freedBytes += this.#freedBytes[span]!;
      if (freedBytes < bytesFor(peaks[span]!)) continue;

      return Math.min(this.revision, this.compactRevision + span * this.#spanRevisions);
    }
    return this.revision;
  }

  /** Returns for each span the peak from that span on. */
  #peaks(): Float64Array {
    const peaks = new Float64Array(this.#grownBytes);
    for (let span = 1; span < peaks.length; span++) peaks[span]! += peaks[span - 1]!;
    for (let span = peaks.length - 2; span >= 0; span--) peaks[span] = Math.max(peaks[span]!, peaks[span + 1]!);
    return peaks;
  }

  protected override record(bytes: number, revision: number, untilRevision: number): void {
    if (untilRevision !== LIVE) this.#freedBytes[this.#span(untilRevision)]! += bytes;

    const isTombstone = revision === untilRevision;
    if (!isTombstone) {
      const takenBytes = bytes + this.#tombstoneBytes;
      this.#grownBytes[this.#span(revision)]! += takenBytes;
      if (untilRevision !== LIVE) this.#grownBytes[this.#span(untilRevision - 1) + 1]! -= takenBytes;
    }
    this.#tombstoneBytes = isTombstone ? bytes : 0;
  }

  protected override keyEnded(): void {
    this.#tombstoneBytes = 0;
  }

  #span(revision: number): number {
    return Math.max(0, Math.ceil((revision - this.compactRevision) / this.#spanRevisions));
  }
}
