/**
 * Uses another member's corrupt database (the donor) to fill holes in a corrupt database with the same history. Both
 * contain the same records at the same revisions, except that each has its own holes, may be compacted further, and may
 * end earlier.
 */
import { comparePositions, type RecordPosition, type RecordRange } from "../backend/storage.ts";
import { storedCompactions } from "../store/compactor.ts";
import type { DatabaseFiles, Hole } from "./database-files.ts";
import { joined, type StoredRecord } from "./record-streams.ts";

export class Donor {
  /** The donor may have compacted records up to this revision. */
  readonly compactedRevision: number;
  /**
   * The donor's last finished compaction. Every donor record up to this revision was its key's current value at this
   * revision.
   */
  readonly settledRevision: number;
  /**
   * The ranges for which the donor has no data, in ascending order: its holes, and everything after its last revision.
   */
  readonly unknown: readonly RecordRange[];
  readonly #files: DatabaseFiles;
  readonly #lastRevision: number;

  /**
   * `lastRevision` is the last revision of the database being salvaged. Later donor records are ignored, because
   * replaying that member's WAL recreates them.
   */
  constructor(files: DatabaseFiles, lastRevision: number) {
    const { scheduled, finished } = storedCompactions(files.state.tables);
    this.#files = files;
    this.#lastRevision = lastRevision;
    this.compactedRevision = scheduled;
    this.settledRevision = finished;
    // If the end of the manifest is lost, the last transaction may be incomplete.
    const end = files.isManifestComplete ? files.revision : Math.max(files.state.revision, files.revision - 1);
    // If the donor was compacted beyond `lastRevision`, any missing record may have been superseded by a change that is
    // ignored here, so all revisions count as unknown.
    const from = { main: scheduled > lastRevision ? 0 : end + 1, sub: 0 };
    const holes = files.holes.filter((hole) => comparePositions(hole.from, from) < 0);
    this.unknown = [...holes, { from, until: { main: Number.POSITIVE_INFINITY, sub: 0 } }];
  }

  /** Yields the donor's readable records in ascending order. */
  *records(): Generator<StoredRecord> {
    const { state } = this.#files;
    for (const record of joined([state.records(), this.#recordsAfter(state.revision)])) {
      if (record.main > this.#lastRevision) return;
      yield record;
    }
  }

  /** True if the donor has every uncompacted record from `from` through `lastRevision`. */
  hasAllRecords(from: RecordPosition, lastRevision: number): boolean {
    return !this.unknown.some((range) => range.from.main <= lastRevision && comparePositions(from, range.until) < 0);
  }

  /** Returns the parts of `holes` that this donor cannot fill, in ascending order. */
  remainderOf(holes: readonly Hole[]): Hole[] {
    return holes.flatMap((hole) =>
      this.unknown.flatMap((range): Hole[] => {
        const from = comparePositions(hole.from, range.from) < 0 ? range.from : hole.from;
        const until = comparePositions(hole.until, range.until) < 0 ? hole.until : range.until;
        if (comparePositions(from, until) >= 0) return [];
        return [from === hole.from && until === hole.until ? hole : { ...hole, from, until, recordCount: null }];
      }),
    );
  }

  *#recordsAfter(revision: number): Generator<StoredRecord> {
    for (const record of this.#files.foundRecords()) if (record.main > revision) yield record;
  }
}
