/**
 * When each revision was made, and by whom. The applier adds a stamp for every revision, compactions take those away whose last record
 * they drop, and the backend writes what has changed into the table "stamps" with each batch.
 *
 *     add ──▶ open row ──full──▶ rows, ascending ──compaction──▶ thinned, and joined with their neighbours
 *
 * Stamps are no part of a record, so hashes are those of etcd. Where rows begin depends on a member's restarts, and only what they say
 * is equal among members. A revision has no stamp if an earlier release applied it, or if it came in a snapshot of etcd's form, which
 * has no place for this table.
 *
 * Invariants:
 *  - a stamp is added when its entry is complete, so a batch has the stamps of its revisions and no others;
 *  - a stamp stays for as long as a record of its revision does: a key that was last written long ago still has it.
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

/** Each batch writes the open row anew, so rows are small. */
const ROW_BYTES = 1024;

/** Where a time lies among the revisions. Members' clocks differ, so the times of revisions need not ascend. */
export interface RevisionsAtTime {
  /** The last revision that is known to be older; 0 if there is none. */
  readonly revisionBefore: number;
  /** No revision below this one is known to be as new as the time or newer. At most `revisionBefore` + 1. */
  readonly firstRevisionSince: number;
  /** The first revision that is known to be as new as the time or newer; 0 if there is none. */
  readonly revisionAfter: number;
}

export class RevisionMetadataTable {
  /** All but the open one. */
  readonly #rows: MetadataRow[] = [];
  #open = new MetadataRowWriter();
  #hasOpenChanged = false;
  /** By their first revisions, the rows that the next batch writes, or removes (null). */
  readonly #changed = new Map<number, MetadataRow | null>();

  constructor(storage: Pick<Storage, "scan">) {
    storage.scan("stamps", (key, value) => this.#rows.push(rowOf(Number(Buffer.from(key).readBigUInt64BE()), value)));
  }

  /** Revisions ascend. Hot: once for each write. */
  add(revision: number, timeMs: number, user: string, address: string, request: RevisionRequestKind): void {
    this.#open.add(revision, timeMs, user, address, request);
    this.#hasOpenChanged = true;
    if (this.#open.sizeBytes >= ROW_BYTES) this.#seal();
  }

  /** The stamps of those among these revisions that have one, in ascending order. */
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
   * `timeMs` is Unix time, above 0. A row with a time beyond `credibleUntilMs` has met a wrong clock, and is not taken for proof that
   * its revisions are new.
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

  /** Begins to follow a compaction at this revision. One at a time; one that is given up takes nothing away that it should not. */
  sweep(compactRevision: number): MetadataSweep {
    this.#seal();
    return new MetadataSweep(this.#rows, this.#changed, compactRevision);
  }

  /** Tells what has changed in the table since the last call; null removes a row. */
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

/** Thins each row once the compaction has passed its end, so the work is spread over the compaction's slices. */
export class MetadataSweep {
  readonly #rows: MetadataRow[];
  readonly #changed: Map<number, MetadataRow | null>;
  readonly #compactRevision: number;
  /** The place of the row that the compaction is in or before, and the revisions of it that keep a record. */
  #at = 0;
  readonly #kept = new Set<number>();

  constructor(rows: MetadataRow[], changed: Map<number, MetadataRow | null>, compactRevision: number) {
    this.#rows = rows;
    this.#changed = changed;
    this.#compactRevision = compactRevision;
  }

  /** Call for each record up to the compaction's revision, in ascending order. */
  visit(revision: number, isKept: boolean): void {
    while (this.#at < this.#rows.length && this.#rows[this.#at]!.last < revision) this.#pruneRow();
    if (isKept && revision >= (this.#rows[this.#at]?.first ?? Number.MAX_VALUE)) this.#kept.add(revision);
  }

  /** Call after the last record. */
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

  /** Puts a row of these stamps, if there are any, in the place of the next `count` rows, and goes on behind it. */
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
