/**
 * Uses another member's corrupt database (the donor) to supply records that are unreadable in the database being
 * recovered. Both databases come from the same cluster history, so they contain the same records at the same revisions.
 * They differ in three ways: each has its own unreadable ranges, either may be compacted further, and either may end
 * earlier.
 */
import { comparePositions, type RecordPosition, type RecordRange } from "../backend/storage.ts";
import { storedCompactions } from "../store/compactor.ts";
import type { DatabaseFiles, Hole } from "./database-files.ts";
import { joined, type StoredRecord } from "./record-streams.ts";

export class Donor {
  /**
   * The revision up to which compaction may have removed records from the donor (another member's database that
   * supplies missing records).
   */
  readonly compactedRevision: number;
  /**
   * The revision of the last finished compaction in the donor (another member's database that supplies missing
   * records). Each of the donor's records up to this revision holds the value that its key had at this revision.
   */
  readonly settledRevision: number;
  /**
   * The record ranges that the donor (another member's database) cannot supply, in ascending order: its unreadable
   * ranges, and all revisions after its last.
   */
  readonly unknown: readonly RecordRange[];
  readonly #files: DatabaseFiles;
  readonly #lastRevision: number;

  /**
   * `files` is the donor: another member's database that supplies missing records. `lastRevision` is the last revision
   * of the database being recovered. Later donor records are ignored, because replaying the recovering member's WAL
   * recreates them.
   */
  constructor(files: DatabaseFiles, lastRevision: number) {
    const { scheduled, finished } = storedCompactions(files.state.tables);
    this.#files = files;
    this.#lastRevision = lastRevision;
    this.compactedRevision = scheduled;
    this.settledRevision = finished;
    // If the end of the manifest (the database's journal of commits) is lost, the last transaction found in the files
    // may be incomplete.
    const end = files.isManifestComplete ? files.revision : Math.max(files.state.revision, files.revision - 1);
    // This database (the donor) supplies records only up to `lastRevision`, and its later records are ignored. If the
    // donor was compacted beyond `lastRevision`, the compaction might have removed any earlier record that one of the
    // ignored records superseded. So in that case all revisions count as unknown.
    const from = { main: scheduled > lastRevision ? 0 : end + 1, sub: 0 };
    const holes = files.holes.filter((hole) => comparePositions(hole.from, from) < 0);
    this.unknown = [...holes, { from, until: { main: Number.POSITIVE_INFINITY, sub: 0 } }];
  }

  /** Yields the readable records of the donor (another member's database) in ascending order. */
  *records(): Generator<StoredRecord> {
    const { state } = this.#files;
    for (const record of joined([state.records(), this.#recordsAfter(state.revision)])) {
      if (record.main > this.#lastRevision) return;
      yield record;
    }
  }

  /** True if the donor (another member's database) has every uncompacted record from `from` through `lastRevision`. */
  hasAllRecords(from: RecordPosition, lastRevision: number): boolean {
    return !this.unknown.some((range) => range.from.main <= lastRevision && comparePositions(from, range.until) < 0);
  }

  /**
   * Returns the parts of `holes` (unreadable record ranges) that the donor (another member's database) cannot supply,
   * in ascending order.
   */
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
