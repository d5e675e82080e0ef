/**
 * Scans the records of a native snapshot (native-snapshot.ts) in place. A follower uses it to index the records while
 * another thread builds a database from the same file. The scan verifies checksums as a scan of that database does, and
 * visits the same records.
 */
import type { Disk, DiskFile } from "@quorate/platform";
import type { RecordVisitor } from "../backend/storage.ts";
import { DICTIONARY_BYTES_MAX } from "./compression.ts";
import { Catalog } from "./file-catalog.ts";
import { isPacked, readCatalog } from "./native-snapshot.ts";
import { type ReadableFile, RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";

export class SnapshotRecords {
  readonly #snapshot: DiskFile;
  readonly #reader: RecordReader;

  private constructor(disk: Disk, snapshot: DiskFile) {
    const catalog = new Catalog();
    const starts = new Map<RevisionFile, number>();
    let position = readCatalog(snapshot, catalog);
    for (const file of catalog.files) {
      starts.set(file, position);
      position += file.diskBytes;
    }
    const open = (file: RevisionFile): ReadableFile => packedFile(snapshot, starts.get(file)!, file);
    this.#snapshot = snapshot;
    this.#reader = new RecordReader({ disk, directory: snapshot.path, catalog, open });
  }

  /** Returns null if the snapshot is not in the native format. Throws SnapshotCorruptError, or a disk error. */
  static open(disk: Disk, path: string): SnapshotRecords | null {
    const snapshot = disk.open(path, "read");
    let records: SnapshotRecords | null = null;
    try {
      if (isPacked(snapshot)) records = new SnapshotRecords(disk, snapshot);
      return records;
    } finally {
      if (records === null) snapshot.close();
    }
  }

  /** Like Storage.scanRecords. */
  scanRecords(main: number, sub: number, visitor: RecordVisitor): void {
    this.#reader.scan(main, sub, visitor);
  }

  close(): void {
    this.#snapshot.close();
  }
}

/** Presents the part of a snapshot from `start` on as the revision file, which has a hole after its dictionary. */
function packedFile(snapshot: DiskFile, start: number, { dictionaryBytes }: RevisionFile): ReadableFile {
  const holeBytes = DICTIONARY_BYTES_MAX - dictionaryBytes;
  return {
    read: (into, length, offset) =>
      snapshot.read(into, length, start + offset - (offset < DICTIONARY_BYTES_MAX ? 0 : holeBytes)),
    close: () => {},
  };
}
