/**
 * Estimates the space that a compaction at each revision would free, so that a compaction under space pressure discards
 * no more history than necessary.
 */
import { LIVE, RecordSizeScan, type ScannedStore } from "./record-size-scan.ts";

/**
 * The estimator divides the retained revisions into this many equal spans. The suggested compaction may therefore
 * discard up to one span of history more than necessary.
 */
const SPAN_COUNT = 4096;

export class CompactionEstimator extends RecordSizeScan {
  readonly #spanRevisions: number;
  /**
   * For each span of revisions, the additional bytes freed by compacting at the end of that span instead of at the end
   * of the previous span.
   */
  readonly #freedBytes = new Float64Array(SPAN_COUNT);

  constructor(store: ScannedStore) {
    super(store);
    this.#spanRevisions = Math.max(1, Math.ceil((this.revision - this.compactRevision) / SPAN_COUNT));
  }

  /**
   * Returns a low revision at which a compaction frees at least `bytes`. If no compaction frees that much, returns the
   * revision at which the scan started. Call only after `step` has returned false.
   */
  revisionThatFrees(bytes: number): number {
    let missingBytes = bytes;
    for (let span = 0; span < SPAN_COUNT; span++) {
      missingBytes -= this.#freedBytes[span]!;
      if (missingBytes <= 0) return Math.min(this.revision, this.compactRevision + (span + 1) * this.#spanRevisions);
    }
    return this.revision;
  }

  protected override record(bytes: number, _revision: number, untilRevision: number): void {
    if (untilRevision === LIVE) return;
    this.#freedBytes[Math.floor((untilRevision - this.compactRevision - 1) / this.#spanRevisions)]! += bytes;
  }
}
