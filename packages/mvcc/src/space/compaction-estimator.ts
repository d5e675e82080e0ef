/** Finds out how much a compaction at which revision would free, so that one for short space takes no more history than it must. */
import { LIVE, RecordSizeScan, type ScannedStore } from "./record-size-scan.ts";

/** The revisions that are kept are cut into so many equal spans. A compaction may take one span more than it needs. */
const SPAN_COUNT = 4096;

export class CompactionEstimator extends RecordSizeScan {
  readonly #spanRevisions: number;
  /** What a compaction at the end of each span frees beyond one at the end of the span before. */
  readonly #freedBytes = new Float64Array(SPAN_COUNT);

  constructor(store: ScannedStore) {
    super(store);
    this.#spanRevisions = Math.max(1, Math.ceil((this.revision - this.compactRevision) / SPAN_COUNT));
  }

  /** After the last step: a low revision at which a compaction frees at least `bytes`; the walk's own if none does. */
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
