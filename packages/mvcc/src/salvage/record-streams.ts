/**
 * Functions that merge and compare streams of records, and write them into a new database. They are used to recover a
 * corrupt database. Every stream is in ascending revision order.
 */
import { type Disk, withFile } from "@quorate/platform";
import { readDatabase } from "../backend/snapshot-file.ts";
import { comparePositions, type RecordPosition, TABLES } from "../backend/storage.ts";
import { fillFrom } from "../storage/database-builder.ts";
import { buildDirectory } from "../storage/database-directory.ts";
import type { Tables } from "../storage/metadata-tables.ts";

export interface StoredRecord extends RecordPosition {
  readonly isTombstone: boolean;
  /**
   * The encoded KeyValue (store/key-value.ts), which the receiver may keep. Empty for a record that only bumps the
   * revision.
   */
  readonly bytes: Uint8Array;
}

/**
 * Merges record streams that are in ascending revision order into one stream. If several have a record at the same
 * revision, the record from the first of those streams is used.
 */
export function* joined(streams: readonly Iterable<StoredRecord>[]): Generator<StoredRecord> {
  if (streams.length <= 1) return yield* streams[0] ?? [];
  const half = streams.length >>> 1;
  for (const [one, other] of pairs(joined(streams.slice(0, half)), joined(streams.slice(half)))) yield (one ?? other)!;
}

/**
 * Returns the first revision at which two ascending streams have different records, or null if their histories agree.
 */
export function differ(one: Iterable<StoredRecord>, other: Iterable<StoredRecord>): RecordPosition | null {
  for (const [a, b] of pairs(one, other)) {
    if (a !== undefined && b !== undefined && Buffer.compare(a.bytes, b.bytes) !== 0) return a;
  }
  return null;
}

/**
 * True if there is a revision at which both record streams have a change to a key. Without such a revision,
 * {@link differ} has nothing to compare. Both streams must be in ascending order.
 */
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

/**
 * Creates a database from `records` and `tables`. Only the metadata tables that a snapshot would include are written.
 * `directory` must not exist. Throws disk errors.
 */
export function writeRecords(disk: Disk, directory: string, records: Iterable<StoredRecord>, tables: Tables): void {
  const fill = fillFrom(disk, directory, (target) => {
    for (const { main, sub, isTombstone, bytes } of records)
      target.addRecord(main, sub, isTombstone, bytes, 0, bytes.length);
    for (const name of TABLES) tables.scan(name, (key, value) => target.addRow(name, key, value));
  });
  buildDirectory(disk, directory, fill);
}

/**
 * Creates a database from a bbolt snapshot. `directory` must not exist. Throws SnapshotCorruptError or a disk error.
 */
export function copySnapshot(disk: Disk, path: string, directory: string): void {
  withFile(disk.open(path, "read"), (file) => {
    buildDirectory(
      disk,
      directory,
      fillFrom(disk, directory, (target) => readDatabase(path, file, target)),
    );
  });
}
