/**
 * Writes a snapshot of a database, or builds a database from a snapshot. The code is synchronous and meant to run on
 * its own thread, so that gigabytes of I/O block neither the event loop nor commits.
 *
 * A snapshot contains the state that the manifest (the database's journal) describes up to a given length. That state
 * is stable, because commits only append and space reclamation is paused meanwhile. Both tasks abort before the disk is
 * full, and clean up on failure.
 */
import { assert, type DiskFile, withFile } from "@quorate/platform";
import { dropsFrom, KeptRecords } from "../backend/kept-records.ts";
import {
  type ProgressCheck,
  readDatabase,
  SnapshotCancelled,
  type SnapshotContents,
  snapshotInfoOf,
  writeDatabase,
} from "../backend/snapshot-file.ts";
import { encodeMetadataRows, writeTrailerSection } from "../backend/snapshot-trailer.ts";
import type { RecordVisitor, SnapshotInfo, StorageBatch } from "../backend/storage.ts";
import { fillFrom } from "./database-builder.ts";
import { buildDirectory, parentOf } from "./database-directory.ts";
import { Catalog } from "./file-catalog.ts";
import { readManifest } from "./manifest.ts";
import { isPacked, packFiles, unpackFiles } from "./native-snapshot.ts";
import { RecordReader } from "./record-reader.ts";
import { checkSpace, type StorageDisk, serializeError, type Task, type TaskOutcome } from "./thread-protocol.ts";

type TaskOf<Kind extends Task["kind"]> = Extract<Task, { kind: Kind }>;

/**
 * The number of bytes written between two checks of the free disk space. A durable snapshot is also fsynced at this
 * interval, which keeps the disk queue short.
 */
const CHECK_INTERVAL_BYTES = 8 * 1024 * 1024;
/**
 * The disk space to leave free: SNAPSHOT_RESERVE_BYTES while writing a snapshot, and BUILDING_RESERVE_BYTES while
 * building a database. Both are scaled down for volumes below 2 GiB.
 */
const SNAPSHOT_RESERVE_BYTES = 256 * 1024 * 1024;
const BUILDING_RESERVE_BYTES = 32 * 1024 * 1024;
const LARGE_VOLUME_BYTES = 2 * 1024 ** 3;

/**
 * Runs a snapshot task, and polls `isCancelled` about every millisecond. Returns any error as part of the outcome,
 * except that a failed assertion is thrown.
 */
export function runTask(platform: StorageDisk, task: Task, isCancelled: () => boolean): TaskOutcome {
  const checkCancelled = (): void => {
    if (isCancelled()) throw new SnapshotCancelled();
  };
  try {
    checkCancelled();
    if (task.kind === "write") return { kind: "done", cut: writeSnapshot(platform, task, checkCancelled) };
    readSnapshot(platform, task, checkCancelled);
    return { kind: "done", cut: null };
  } catch (error) {
    return { kind: "failed", problem: serializeError(error) };
  }
}

function writeSnapshot(platform: StorageDisk, task: TaskOf<"write">, checkCancelled: () => void): SnapshotInfo {
  const { disk } = platform;
  if (task.existingFileIn !== undefined) {
    return withFile(disk.open(task.path, "write"), (file) => {
      assert(file.sizeBytes() === 0, "a snapshot overwrites nothing");
      return writeInto(file, platform, task, checkCancelled);
    });
  }
  const file = disk.open(task.path, "create");
  try {
    const info = withFile(file, () => writeInto(file, platform, task, checkCancelled));
    if (task.lifetime === "durable") disk.syncDirectory(parentOf(task.path));
    return info;
  } catch (error) {
    disk.remove(task.path);
    throw error;
  }
}

function writeInto(
  file: DiskFile,
  platform: StorageDisk,
  task: TaskOf<"write">,
  checkCancelled: () => void,
): SnapshotInfo {
  const { disk } = platform;
  const { directory, form, lifetime, fromMemory } = task;
  const volume = task.existingFileIn ?? parentOf(task.path);
  const reserveBytes = task.reserveBytes ?? SNAPSHOT_RESERVE_BYTES * shareOf(platform, volume);
  const catalog = fromMemory
    ? Catalog.of([fromMemory.edit])
    : readManifest(disk, directory, task.manifestBytes).catalog;
  const checkFreeSpace = (neededBytes: number): void =>
    checkSpace(platform, volume, { purpose: "a snapshot", neededBytes, reserveBytes });
  const liveBytes = catalog.total("liveBytes");
  checkFreeSpace(catalog.tables.sizeBytes + (form === "files" ? catalog.total("diskBytes") : liveBytes));
  const check = periodicCheck(checkCancelled, () => {
    if (lifetime === "durable") file.sync();
    checkFreeSpace(CHECK_INTERVAL_BYTES);
  });
  const reader = new RecordReader({ disk, directory, catalog });
  const batch = fromMemory?.batch;
  const rows = [...(batch?.changes ?? task.rows ?? [])];
  const contents: SnapshotContents = {
    scan(table, visit) {
      const added = rows.filter((row) => row.table === table).sort((a, b) => Buffer.compare(b.key, a.key));
      catalog.tables.scan(table, (key, value) => {
        while (added.length > 0 && Buffer.compare(added.at(-1)!.key, key) <= 0) {
          const row = added.pop()!;
          if (row.value !== null) visit(row.key, row.value);
          if (Buffer.compare(row.key, key) === 0) return;
        }
        visit(key, value);
      });
      for (const row of added.reverse()) if (row.value !== null) visit(row.key, row.value);
    },
    scanRecords: (main, sub, visitor) =>
      batch ? scanWithBatch(reader, batch, visitor) : reader.scan(main, sub, visitor),
  };
  try {
    const info =
      form === "files"
        ? snapshotInfoOf(contents, catalog.files.at(-1)?.lastMain ?? 0, packFiles(catalog, reader, file, check))
        : writeDatabase(contents, file, check);
    let { sizeBytes } = info;
    if (form === "bbolt" && task.hasRevisionMetadata === true) {
      const rows = encodeMetadataRows((visit) => contents.scan("stamps", visit));
      sizeBytes = writeTrailerSection(file, sizeBytes, "stamps", rows);
    }
    if (lifetime === "durable") file.sync();
    return { ...info, sizeBytes };
  } finally {
    reader.close();
  }
}

/** Visits all records as they would be after a commit of the batch, which has no runs. The visitor cannot stop the scan. */
function scanWithBatch(reader: RecordReader, batch: StorageBatch, visitor: RecordVisitor): void {
  const dropped = dropsFrom(0, batch.drops);
  reader.scan(0, 0, { visit: (...record) => dropped.has(record[0], record[1], record[2]) || visitor.visit(...record) });
  for (const records = new KeptRecords(batch); records.next();) {
    const { main, sub, isTombstone, bytes, start, sizeBytes } = records;
    visitor.visit(main, sub, isTombstone, bytes, start, start + sizeBytes);
  }
}

function readSnapshot(platform: StorageDisk, task: TaskOf<"read">, checkCancelled: () => void): void {
  const { disk } = platform;
  const { path, directory, fileBytes } = task;
  const reserveBytes = BUILDING_RESERVE_BYTES * shareOf(platform, parentOf(directory));
  const spaceNeeded = { purpose: "the database", neededBytes: CHECK_INTERVAL_BYTES, reserveBytes };
  const check = periodicCheck(checkCancelled, () => checkSpace(platform, directory, spaceNeeded));
  withFile(disk.open(path, "read"), (file) => {
    if (isPacked(file)) return buildDirectory(disk, directory, unpackFiles(disk, directory, file, check));
    let doneBytes = 0;
    const source = {
      sizeBytes: (): number => file.sizeBytes(),
      read: (into: Uint8Array, length: number, position: number): number => {
        doneBytes += length;
        check(doneBytes);
        return file.read(into, length, position);
      },
    };
    const fill = fillFrom(disk, directory, (target) => readDatabase(path, source, target), fileBytes);
    buildDirectory(disk, directory, fill);
  });
}

/**
 * Returns the factor by which to scale the amount of disk space that must be left free. The factor is 1, or less if the
 * directory is on a small volume.
 */
function shareOf({ disk }: StorageDisk, directory: string): number {
  return Math.min(1, disk.spaceOf(directory).totalBytes / LARGE_VOLUME_BYTES);
}

/** Returns a progress check that calls `always` every time, and `sometimes` once per CHECK_INTERVAL_BYTES. */
function periodicCheck(always: () => void, sometimes: () => void): ProgressCheck {
  let lastBytes = 0;
  return (doneBytes) => {
    always();
    if (doneBytes - lastBytes < CHECK_INTERVAL_BYTES) return;
    lastBytes = doneBytes;
    sometimes();
  };
}
