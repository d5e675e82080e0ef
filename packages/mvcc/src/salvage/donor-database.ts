/**
 * What the corrupt database of another member, a donor, tells about a corrupt one of the same history. Both have the same records at the
 * same positions, except that each has its own holes, may have compacted farther, and may end earlier.
 */
import { comparePositions, type RecordPosition, type RecordRange } from "../backend/storage.ts";
import { storedCompactions } from "../store/compactor.ts";
import type { DatabaseFiles, Hole } from "./database-files.ts";
import { joined, type StoredRecord } from "./record-streams.ts";

export class Donor {
  /** The donor may have dropped records up to this revision. */
  readonly compactedRevision: number;
  /** Each record up to this revision that the donor has was its key's value at this revision. */
  readonly settledRevision: number;
  /** Where the donor tells nothing: its holes, and everything behind its end. Ascending. */
  readonly unknown: readonly RecordRange[];
  readonly #files: DatabaseFiles;
  readonly #lastRevision: number;

  /** Records behind `lastRevision`, the end of the database that is salvaged, are not used: its WAL makes them. */
  constructor(files: DatabaseFiles, lastRevision: number) {
    const { scheduled, finished } = storedCompactions(files.state.tables);
    this.#files = files;
    this.#lastRevision = lastRevision;
    this.compactedRevision = scheduled;
    this.settledRevision = finished;
    // Without the manifest's end the last transaction may be torn.
    const end = files.isManifestComplete ? files.revision : Math.max(files.state.revision, files.revision - 1);
    // After a compaction behind `lastRevision`, a missing record may be one that a change which is not used here has replaced.
    const from = { main: scheduled > lastRevision ? 0 : end + 1, sub: 0 };
    const holes = files.holes.filter((hole) => comparePositions(hole.from, from) < 0);
    this.unknown = [...holes, { from, until: { main: Number.POSITIVE_INFINITY, sub: 0 } }];
  }

  /** Ascending. */
  *records(): Generator<StoredRecord> {
    const { state } = this.#files;
    for (const record of joined([state.records(), this.#recordsAfter(state.revision)])) {
      if (record.main > this.#lastRevision) return;
      yield record;
    }
  }

  /** Whether the donor has every record from `from` to the end of `lastRevision` that its compaction has not dropped. */
  hasAllRecords(from: RecordPosition, lastRevision: number): boolean {
    return !this.unknown.some((range) => range.from.main <= lastRevision && comparePositions(from, range.until) < 0);
  }

  /** The parts of `holes` that this donor cannot fill. Ascending. */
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
