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
   * The revision of the last compaction that finished in this database, which belongs to another member and supplies
   * missing records. At or below that revision, the database has only one record per key: the key's value as of the
   * compaction.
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
   * `files` is another member's database, from which missing records are taken. `lastRevision` is the last revision of
   * the corrupt database that is being recovered. Records after `lastRevision` are not taken, because the WAL replay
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
    // Work out from which revision on this database cannot fill the gaps of the database being recovered. Normally that
    // is just after its own end. But if it was compacted beyond `lastRevision`, it may lack any earlier record: the
    // compaction may have dropped the record in favor of one after `lastRevision`, which is ignored. Then all revisions
    // count as unknown.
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
