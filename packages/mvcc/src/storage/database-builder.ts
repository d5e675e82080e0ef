/** Builds a new database record by record, from a bbolt snapshot or from a database in an earlier format. */
import type { Disk } from "@quorate/platform";
import type { SnapshotTarget } from "../backend/snapshot-file.ts";
import { TABLES } from "../backend/storage.ts";
import type { Fill } from "./database-directory.ts";
import { Appender, FILE_BYTES } from "./file-writer.ts";
import { recoverManifest } from "./manifest.ts";
import { SectionWriter, Tables } from "./metadata-tables.ts";
import { RecordReader } from "./record-reader.ts";

/**
 * Returns the `Fill` callback with which `buildDirectory` or `fillDirectory` writes a new database's files. `read`
 * supplies the contents: it must pass all records to the target in ascending order, and the table rows in any order.
 * @param fileBytes the size at which a revision file is full and the next file is started.
 */
export function fillFrom(
  disk: Disk,
  directory: string,
  read: (target: SnapshotTarget) => void,
  fileBytes: number = FILE_BYTES,
): Fill {
  return (catalog) => {
    const appender = new Appender(disk, directory, catalog, fileBytes);
    const rows = new SectionWriter();
    try {
      read({
        addRecord: (main, sub, isTombstone, bytes, start, end) =>
          appender.add(main, sub, isTombstone, bytes, start, end),
        addRow: (table, key, value) => rows.add(table, key, value),
      });
      appender.sync();
    } finally {
      appender.close();
    }
    const tables = new Tables();
    tables.apply(rows.finish());
    return tables.toSection();
  };
}

/**
 * Reads a closed database into the target, ignoring its `version` file: all records, then the tables in the order of
 * `TABLES`.
 * @throws StorageCorruptError
 */
export function readDirectoryInto(disk: Disk, directory: string, target: SnapshotTarget): void {
  const { catalog } = recoverManifest(disk, directory);
  const reader = new RecordReader({ disk, directory, catalog });
  try {
    reader.scan(0, 0, {
      visit: (main, sub, isTombstone, bytes, start, end) => {
        target.addRecord(main, sub, isTombstone, bytes, start, end);
        return true;
      },
    });
  } finally {
    reader.close();
  }
  for (const table of TABLES) catalog.tables.scan(table, (key, value) => target.addRow(table, key, value));
}
