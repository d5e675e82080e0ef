/**
 * Records when each revision was created and by whom. The applier adds an entry for every revision, a compaction
 * removes the entries of revisions that have no records left, and the backend writes the changed rows to the table
 * "stamps" with each batch.
 *
 *     add ──▶ open row ──full──▶ rows, ascending ──compaction──▶ pruned, and merged with their neighbors
 *
 * The metadata is stored apart from the records, so hashes match etcd's. Row boundaries depend on a member's restarts;
 * only the decoded entries are equal across members. A revision has no metadata if an earlier release applied it, or if
 * it arrived in a bbolt snapshot without a trailer (snapshot-trailer.ts).
 *
 * The applier and the compaction decide how long metadata exists:
 * - Metadata is added once its Raft entry is fully applied, so a batch has the metadata of exactly its own revisions.
 * - Metadata is kept as long as any record of its revision, so a key that was last written long ago still has it.
 */
import {
  decodeRow,
  type MetadataRow,
  MetadataRowWriter,
  type RevisionMetadata,
  type RevisionRequestKind,
  rowOf,
} from "./revision-metadata-row.ts";
import type { Storage } from "./storage.ts";

/**
 * The target size of a row of revision metadata. Rows are small because every flush rewrites the row that is still
 * being filled.
 */
const ROW_BYTES = 1024;

/** The revisions around a given time. Members' clocks differ, so revision times are not necessarily monotonic. */
export interface RevisionsAtTime {
  /** The last revision known to have been created before the requested time; 0 if there is none. */
  readonly revisionBefore: number;
  /**
   * The lower of `revisionBefore` + 1 and `revisionAfter`, or `revisionBefore` + 1 if `revisionAfter` is 0. No revision
   * below this one is known to have been created at or after the requested time.
   */
  readonly firstRevisionSince: number;
  /** The first revision known to have been created at or after the requested time; 0 if there is none. */
  readonly revisionAfter: number;
}

export class RevisionMetadataTable {
  /** The completed metadata rows, which excludes the row that is still being filled. */
  readonly #rows: MetadataRow[] = [];
  #open = new MetadataRowWriter();
  #hasOpenChanged = false;
  /** The rows that the next batch writes, or deletes (null), keyed by their first revision. */
  readonly #changed = new Map<number, MetadataRow | null>();

  constructor(storage: Pick<Storage, "scan">) {
    storage.scan("stamps", (key, value) => this.#rows.push(rowOf(Number(Buffer.from(key).readBigUInt64BE()), value)));
  }

  /** Records the metadata of a revision. Revisions must be ascending. Hot path: called once per write. */
  add(revision: number, timeMs: number, user: string, address: string, request: RevisionRequestKind): void {
    this.#open.add(revision, timeMs, user, address, request);
    this.#hasOpenChanged = true;
    if (this.#open.sizeBytes >= ROW_BYTES) this.#seal();
  }

  /** Returns the metadata of the given revisions in ascending order, omitting revisions that have none. */
  of(revisions: Iterable<number>): RevisionMetadata[] {
    const wanted = [...new Set(revisions)].sort((a, b) => a - b);
    const found: RevisionMetadata[] = [];
    let next = 0;
    for (const row of this.#allRows()) {
      while (next < wanted.length && wanted[next]! < row.first) next++;
      if (next === wanted.length) break;
      if (wanted[next]! > row.last) continue;
      for (const metadata of decodeRow(row)) {
        while (wanted[next]! < metadata.revision) next++;
        if (wanted[next] === metadata.revision) found.push(metadata);
      }
    }
    return found;
  }

  /**
   * Returns the revisions that were created just before and just after `timeMs` (Unix time, above 0). If a metadata row
   * contains a time after `credibleUntilMs`, a clock is assumed to have been wrong. That row is then ignored in the
   * search for the first revision after `timeMs`.
   */
  revisionsAtTime(timeMs: number, credibleUntilMs: number = Number.POSITIVE_INFINITY): RevisionsAtTime {
    const rows = this.#allRows();
    const older = rows.findLast(({ earliestMs }) => earliestMs > 0 && earliestMs < timeMs);
    const newer = rows.find(({ latestMs }) => latestMs >= timeMs && latestMs <= credibleUntilMs);
    const before = older && decodeRow(older).findLast((metadata) => metadata.timeMs > 0 && metadata.timeMs < timeMs);
    const since = newer && decodeRow(newer).find((metadata) => metadata.timeMs >= timeMs);
    const revisionBefore = before?.revision ?? 0;
    const firstRevisionSince = Math.min(revisionBefore + 1, since?.revision ?? Number.MAX_VALUE);
    return { revisionBefore, firstRevisionSince, revisionAfter: since?.revision ?? 0 };
  }

  /**
   * Starts a sweep: a pass that removes the metadata of the revisions that a compaction at `compactRevision` discards.
   * Only one sweep may run at a time, and a sweep may safely be abandoned.
   */
  sweep(compactRevision: number): MetadataSweep {
    this.#seal();
    return new MetadataSweep(this.#rows, this.#changed, compactRevision);
  }

  /** Calls `put` for each row changed since the last call. A null value deletes the row. */
  takeChanges(put: (key: Uint8Array, value: Uint8Array | null) => void): void {
    if (this.#hasOpenChanged) {
      const row = this.#open.row();
      this.#changed.set(row.first, row);
      this.#hasOpenChanged = false;
    }
    const key = Buffer.alloc(8);
    for (const [first, row] of this.#changed) {
      key.writeBigUInt64BE(BigInt(first));
      put(key, row?.value ?? null);
    }
    this.#changed.clear();
  }

  #allRows(): readonly MetadataRow[] {
    return this.#open.sizeBytes === 0 ? this.#rows : [...this.#rows, this.#open.row()];
  }

  #seal(): void {
    if (this.#open.sizeBytes === 0) return;
    const row = this.#open.row();
    this.#rows.push(row);
    if (this.#hasOpenChanged) this.#changed.set(row.first, row);
    this.#open = new MetadataRowWriter();
    this.#hasOpenChanged = false;
  }
}

/**
 * Removes the metadata of compacted revisions. Each metadata row is pruned as soon as the compaction has passed the
 * row's last revision, which spreads the work over the whole compaction.
 */
export class MetadataSweep {
  readonly #rows: MetadataRow[];
  readonly #changed: Map<number, MetadataRow | null>;
  readonly #compactRevision: number;
  /**
   * `#at` is the index of the next metadata row to prune. `#kept` lists that row's revisions that still have a record
   * after the compaction.
   */
  #at = 0;
  readonly #kept = new Set<number>();

  constructor(rows: MetadataRow[], changed: Map<number, MetadataRow | null>, compactRevision: number) {
    this.#rows = rows;
    this.#changed = changed;
    this.#compactRevision = compactRevision;
  }

  /**
   * Notes whether the compaction keeps one record. Must be called for each record up to the compaction revision, in
   * ascending order.
   */
  visit(revision: number, isKept: boolean): void {
    while (this.#at < this.#rows.length && this.#rows[this.#at]!.last < revision) this.#pruneRow();
    if (isKept && revision >= (this.#rows[this.#at]?.first ?? Number.MAX_VALUE)) this.#kept.add(revision);
  }

  /** Prunes the remaining rows. Must be called after the last record. */
  finish(): void {
    while (this.#at < this.#rows.length && this.#rows[this.#at]!.first <= this.#compactRevision) this.#pruneRow();
  }

  #pruneRow(): void {
    const row = this.#rows[this.#at]!;
    const all = decodeRow(row);
    const left = all.filter(({ revision }) => revision >= this.#compactRevision || this.#kept.has(revision));
    this.#kept.clear();
    const previous = this.#rows[this.#at - 1];
    const leftBytes = (row.value.length * left.length) / all.length;
    if (left.length > 0 && previous !== undefined && previous.value.length + leftBytes < ROW_BYTES) {
      this.#at--;
      this.#replace(2, [...decodeRow(previous), ...left]);
    } else if (left.length < all.length) {
      this.#replace(1, left);
    } else {
      this.#at++;
    }
  }

  /**
   * Replaces the next `count` metadata rows with one row that holds `entries`, or with no row if `entries` is empty.
   * Pruning then continues after the replacement.
   */
  #replace(count: number, entries: readonly RevisionMetadata[]): void {
    const writer = new MetadataRowWriter();
    for (const { revision, timeMs, user, address, request } of entries)
      writer.add(revision, timeMs, user, address, request);
    const rows = entries.length === 0 ? [] : [writer.row()];
    for (const { first } of this.#rows.splice(this.#at, count, ...rows)) this.#changed.set(first, null);
    for (const row of rows) this.#changed.set(row.first, row);
    this.#at += rows.length;
  }
}
