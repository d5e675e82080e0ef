/**
 * Converts a member's database directories in place from the legacy LMDB format (format 1). It is synchronous, and runs
 * in a worker thread (conversion-thread.ts). A format 1 directory contains:
 *
 *     version              "quorate-storage 1"
 *     db                   LMDB, with one named tree for each etcd bucket; may be missing after a crash
 *     db-lock, db.new*, db.defragmented*, space.new      temporary files, unneeded while the directory is closed
 *
 * Each step is completed for all directories before the next starts:
 *
 *     copy      the files of the new format are written next to `db`, and fsynced
 *     compare   the new files are read back, and must match what was read from `db`
 *     switch    `version` is replaced atomically
 *     clear     the format 1 files are removed
 *
 * After a crash before the switch, the earlier release can still open the directory, and the conversion restarts. After
 * the switch, the earlier release rejects the directory, and the conversion resumes.
 *
 * The WAL and the saved key index refer to entries and revisions instead of file offsets, so they stay unchanged.
 */
import { crc32 } from "node:zlib";
import {
  fillDirectory,
  fillFrom,
  formatOf,
  isDatabaseFile,
  isRevisionKey,
  readDirectoryInto,
  readRevisionKey,
  removeFiles,
  type SerializedError,
  type SnapshotTarget,
  StorageCorruptError,
  type StorageDisk,
  TABLES,
  writeFormat,
} from "@quorate/mvcc/storage-thread";
import { type Disk, withFile } from "@quorate/platform";
import { FORMAT_1, isOfFormat1, OLD_DATABASE } from "./format-detection.ts";
import { LmdbFile } from "./lmdb-reader.ts";

export interface ConversionProgress {
  readonly step: "copy" | "compare";
  /** The bytes in use in the old files. The new files take at most about this much, and usually far less. */
  readonly totalBytes: number;
  /** How many of `totalBytes` the current step has processed. */
  readonly doneBytes: number;
  /** The size of the new files so far. */
  readonly writtenBytes: number;
  readonly freeBytes: number;
}

/** The messages that the conversion thread posts: any number of progress reports, and then the result. */
export type ConversionMessage =
  | { readonly kind: "progress"; readonly progress: ConversionProgress }
  | { readonly kind: "end"; readonly problem: SerializedError | null };

/** The name of the LMDB tree that holds the key-value records. */
const RECORDS = "key";
/** Progress is reported, and free space is checked, each time this many bytes have been processed. */
const REPORT_INTERVAL_BYTES = 8 * 1024 * 1024;
/**
 * The free disk space that the conversion leaves unused. The conversion fails instead of using the last bytes of a disk
 * that other processes may share.
 */
const RESERVE_BYTES = 32 * 1024 * 1024;

/**
 * Converts the directories to the current format, and removes leftover format 1 files from already converted ones.
 * `report` is called before the first write, and then periodically.
 * @throws StorageCorruptError if `db` is corrupt, an Error with the code "ENOSPC" if space runs out, or another disk
 * error. Unless the switch step has begun, the new files are then removed, and the earlier release can still open the
 * directories.
 */
export function convertDirectories(
  machine: StorageDisk,
  directories: readonly string[],
  report: (progress: ConversionProgress) => void,
): void {
  const { disk } = machine;
  const old = directories.filter((directory) => formatOf(disk, directory) === FORMAT_1);
  const filled = old.filter((directory) => disk.exists(`${directory}/${OLD_DATABASE}`));
  if (filled.length > 0) copyAll(machine, filled, report);
  for (const directory of directories) {
    const copy = [OLD_DATABASE, "db.defragmented"].find((name) => disk.exists(`${directory}/${name}`));
    if (copy === undefined || disk.exists(`${directory}/manifest`)) continue;
    throw new StorageCorruptError(`${directory}/${copy}`, 0, "the database is missing, and this may be its only copy");
  }
  for (const directory of old) writeFormat(disk, directory);
  for (const directory of directories) {
    // Fsync the directory first. A previous process may have updated the `version` file and died before its fsync. A
    // power failure must not bring back the old version after the old database file (`db`) is removed.
    disk.syncDirectory(directory);
    removeFiles(disk, directory, isOfFormat1);
    disk.syncDirectory(directory);
  }
}

function copyAll(machine: StorageDisk, directories: string[], report: (progress: ConversionProgress) => void): void {
  const { disk } = machine;
  let totalBytes = 0;
  for (const directory of directories) totalBytes += withOldFile(disk, directory, (file) => file.usedBytes);
  for (const directory of directories) {
    removeCopy(disk, directory);
    removeFiles(disk, directory, (name) => isOfFormat1(name) && name !== OLD_DATABASE);
  }
  const meter = new ProgressMeter(machine, directories, totalBytes, report);
  try {
    const copies = directories.map((directory) => copy(disk, directory, meter));
    meter.beginComparing();
    for (const each of copies) compare(disk, each, meter);
  } catch (error) {
    for (const directory of directories) removeCopy(disk, directory);
    throw error;
  }
}

interface Copy {
  readonly directory: string;
  readonly usedBytes: number;
  /** The counts and the checksum of what was read from the old file. */
  readonly tally: ContentDigest;
}

function copy(disk: Disk, directory: string, meter: ProgressMeter): Copy {
  return withOldFile(disk, directory, (file) => {
    const tally = new ContentDigest();
    const startBytes = meter.doneBytes;
    const read = (target: SnapshotTarget): void => {
      const revision = { main: 0, sub: 0, isTombstone: false };
      file.scan(RECORDS, (key, keyStart, keyEnd, value, start, end) => {
        const { main: lastMain, sub: lastSub } = revision;
        readRevisionKey(key, keyStart, keyEnd, revision);
        const { main, sub, isTombstone } = revision;
        const isNumber = Number.isSafeInteger(main) && Number.isSafeInteger(2 * sub + 1);
        if (!isRevisionKey(key, keyStart, keyEnd) || !isNumber || (main === lastMain && sub === lastSub)) {
          const detail = `the record after revision ${lastMain} has the key ${key.toString("hex", keyStart, keyEnd)}`;
          throw new StorageCorruptError(`${directory}/${OLD_DATABASE}`, 0, detail);
        }
        tally.addRecord(main, sub, isTombstone, value, start, end);
        target.addRecord(main, sub, isTombstone, value, start, end);
        meter.reach(startBytes + file.scannedBytes);
      });
      for (const table of TABLES) {
        file.scan(table, (key, keyStart, keyEnd, value, start, end) => {
          tally.addRow(table, key.subarray(keyStart, keyEnd), value.subarray(start, end));
          target.addRow(table, key.subarray(keyStart, keyEnd), value.subarray(start, end));
        });
      }
    };
    fillDirectory(disk, directory, fillFrom(disk, directory, read));
    return { directory, usedBytes: file.usedBytes, tally };
  });
}

function compare(disk: Disk, { directory, usedBytes, tally }: Copy, meter: ProgressMeter): void {
  const found = new ContentDigest();
  const startBytes = meter.doneBytes;
  try {
    readDirectoryInto(disk, directory, {
      addRecord: (main, sub, isTombstone, bytes, start, end) => {
        found.addRecord(main, sub, isTombstone, bytes, start, end);
        meter.reach(startBytes + Math.floor((usedBytes * found.sizeBytes) / tally.sizeBytes));
      },
      addRow: (table, key, value) => found.addRow(table, key, value),
    });
  } catch (error) {
    // Rethrow corruption in the new files as a plain Error. A StorageCorruptError would make the member quarantine its
    // database, although the old file is intact.
    if (!(error instanceof StorageCorruptError)) throw error;
    throw new Error(`the new files do not read back: ${error.message}`, { cause: error });
  }
  if (found.text !== tally.text) throw new Error(`the new files in ${directory} have ${found.text}, not ${tally.text}`);
}

/** Counts records and rows, and computes an order-sensitive checksum of them. */
class ContentDigest implements SnapshotTarget {
  sizeBytes = 0;
  #recordCount = 0;
  #rowCount = 0;
  #checksum = 0;
  readonly #head = new Float64Array(4);

  get text(): string {
    return `${this.#recordCount} records and ${this.#rowCount} rows with the checksum ${this.#checksum}`;
  }

  addRecord(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    const head = this.#head;
    head[0] = main;
    head[1] = sub;
    head[2] = isTombstone ? 1 : 0;
    head[3] = end - start;
    this.#add(head);
    this.#add(bytes.subarray(start, end));
    this.#recordCount++;
  }

  addRow(table: string, key: Uint8Array, value: Uint8Array): void {
    for (const part of [Buffer.from(`${table} ${key.length} ${value.length}`), key, value]) this.#add(part);
    this.#rowCount++;
  }

  #add(part: Uint8Array | Float64Array): void {
    // Skip empty byte arrays: for an array without backing memory, zlib returns the initial CRC instead of the running
    // value.
    if (part.byteLength > 0) this.#checksum = crc32(part, this.#checksum);
    this.sizeBytes += part.byteLength;
  }
}

/** Reports progress, and aborts the copy if the disk runs out of space. */
class ProgressMeter {
  doneBytes = 0;
  readonly #machine: StorageDisk;
  readonly #directories: readonly string[];
  readonly #totalBytes: number;
  readonly #report: (progress: ConversionProgress) => void;
  #step: ConversionProgress["step"] = "copy";
  #reportedBytes = 0;

  /** Sends the first progress report. */
  constructor(
    machine: StorageDisk,
    directories: readonly string[],
    totalBytes: number,
    report: (progress: ConversionProgress) => void,
  ) {
    this.#machine = machine;
    this.#directories = directories;
    this.#totalBytes = totalBytes;
    this.#report = report;
    this.#reportAndCheckSpace();
  }

  beginComparing(): void {
    this.#step = "compare";
    this.doneBytes = 0;
    this.#reportAndCheckSpace();
  }

  reach(doneBytes: number): void {
    this.doneBytes = doneBytes;
    if (doneBytes - this.#reportedBytes >= REPORT_INTERVAL_BYTES) this.#reportAndCheckSpace();
  }

  #reportAndCheckSpace(): void {
    const { doneBytes } = this;
    const totalBytes = this.#totalBytes;
    const freeBytes = this.#machine.freeBytes(this.#directories[0]!);
    this.#reportedBytes = doneBytes;
    this.#report({ step: this.#step, totalBytes, doneBytes, writtenBytes: this.#writtenBytes(), freeBytes });
    // Abort the copy only if the free space is below both RESERVE_BYTES and the size of the uncopied data. The final
    // size of the new files depends on the unknown compression ratio, so the copy continues as long as the rest might
    // fit.
    if (this.#step === "copy" && freeBytes < Math.min(totalBytes - doneBytes, RESERVE_BYTES)) {
      throw Object.assign(new Error("the disk is nearly full"), { code: "ENOSPC" });
    }
  }

  #writtenBytes(): number {
    const { disk } = this.#machine;
    let total = 0;
    for (const directory of this.#directories) {
      for (const name of disk.readDirectory(directory)) {
        if (isDatabaseFile(name))
          total += withFile(disk.open(`${directory}/${name}`, "read"), (file) => file.sizeBytes());
      }
    }
    return total;
  }
}

function withOldFile<Result>(disk: Disk, directory: string, use: (file: LmdbFile) => Result): Result {
  return withFile(disk.open(`${directory}/${OLD_DATABASE}`, "read"), (file) => use(new LmdbFile(file)));
}

/**
 * Removes the files that an earlier conversion attempt wrote. They cannot be reused, because the earlier release may
 * have changed `db` since.
 */
function removeCopy(disk: Disk, directory: string): void {
  removeFiles(disk, directory, isDatabaseFile);
  disk.syncDirectory(directory);
}
