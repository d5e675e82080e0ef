/** Records as a salvage handles them: in ascending streams that can be joined, compared, and written into a new database. */
import type { Disk } from "@quorate/platform";
import { readDatabase } from "../backend/snapshot-file.ts";
import { comparePositions, type RecordPosition, TABLES } from "../backend/storage.ts";
import { fillFrom } from "../storage/database-builder.ts";
import { buildDirectory } from "../storage/database-directory.ts";
import { withFile } from "../storage/manifest.ts";
import type { Tables } from "../storage/metadata-tables.ts";

export interface StoredRecord extends RecordPosition {
  readonly isTombstone: boolean;
  /** A KeyValue (store/key-value.ts), which the receiver may keep; empty for a record that only raises the revision. */
  readonly bytes: Uint8Array;
}

/** Joins ascending streams. Of records at one position it gives that of the earliest stream. */
export function* joined(streams: readonly Iterable<StoredRecord>[]): Generator<StoredRecord> {
  if (streams.length <= 1) return yield* streams[0] ?? [];
  const half = streams.length >>> 1;
  for (const [one, other] of pairs(joined(streams.slice(0, half)), joined(streams.slice(half)))) yield (one ?? other)!;
}

/** The first position at which two ascending streams have different records; null if there is none. Then they are of one history. */
export function differ(one: Iterable<StoredRecord>, other: Iterable<StoredRecord>): RecordPosition | null {
  for (const [a, b] of pairs(one, other)) {
    if (a !== undefined && b !== undefined && Buffer.compare(a.bytes, b.bytes) !== 0) return a;
  }
  return null;
}

/** Whether two ascending streams have a change of a key at the same position, so that {@link differ} has something to compare. */
export function overlap(one: Iterable<StoredRecord>, other: Iterable<StoredRecord>): boolean {
  for (const [a, b] of pairs(one, other)) if (a !== undefined && b !== undefined && a.bytes.length > 0) return true;
  return false;
}

function* pairs(
  one: Iterable<StoredRecord>,
  other: Iterable<StoredRecord>,
): Generator<readonly [StoredRecord | undefined, StoredRecord | undefined]> {
  const others = other[Symbol.iterator]();
  try {
    let next = others.next();
    for (const record of one) {
      for (; !next.done && comparePositions(next.value, record) < 0; next = others.next())
        yield [undefined, next.value];
      const isPaired = !next.done && comparePositions(next.value, record) === 0;
      yield [record, isPaired ? next.value : undefined];
      if (isPaired) next = others.next();
    }
    for (; !next.done; next = others.next()) yield [undefined, next.value];
  } finally {
    others.return?.();
  }
}

/** Makes a database in a directory that must not exist, with the tables that a snapshot has. Throws the disk's error. */
export function writeRecords(disk: Disk, directory: string, records: Iterable<StoredRecord>, tables: Tables): void {
  const fill = fillFrom(disk, directory, (target) => {
    for (const { main, sub, isTombstone, bytes } of records)
      target.addRecord(main, sub, isTombstone, bytes, 0, bytes.length);
    for (const name of TABLES) tables.scan(name, (key, value) => target.addRow(name, key, value));
  });
  buildDirectory(disk, directory, fill);
}

/** Makes a database of a snapshot in bbolt's form, in a directory that must not exist. Throws SnapshotDamagedError or the disk's error. */
export function copySnapshot(disk: Disk, path: string, directory: string): void {
  withFile(disk.open(path, "read"), (file) => {
    buildDirectory(
      disk,
      directory,
      fillFrom(disk, directory, (target) => readDatabase(path, file, target)),
    );
  });
}
