/**
 * Opens, builds and removes a database directory crash-safely: a crash leaves a complete database, an empty one, or one
 * that {@link isIncomplete}. Opening never deletes revision files without a manifest that says they are leftovers.
 *
 *     version        "quorate-storage 2": the format of the other files
 *     manifest       the contents of the database (manifest.ts)
 *     <id>.rev       records of consecutive revisions (revision-file.ts); a file not in the manifest is a leftover
 *     crc-cache      optional, and no part of the format: it speeds up the next compaction (crc-cache.ts)
 *     manifest.new   a manifest being written. If `manifest` is absent, the database is being built or removed, or a
 *                    failed rename has deleted its target, as on SMB if another program has that open
 */
import { type Disk, isLostBytesError, readSmallFile, withFile, writeFileDurably } from "@quorate/platform";
import { StorageCorruptError, StorageVersionError } from "../backend/storage.ts";
import { Catalog } from "./file-catalog.ts";
import {
  MANIFEST,
  type ManifestContents,
  NEW_MANIFEST,
  putNewManifestInPlace,
  readManifest,
  recoverManifest,
  replaceManifest,
} from "./manifest.ts";
import { isRevisionFileName, type RevisionFile } from "./revision-file.ts";

export const FORMAT = "quorate-storage 2";

/** Matches the `version` file of every past and future release. Any other content means that the file is corrupt. */
export const ANY_FORMAT: RegExp = /^quorate-storage [1-9]\d*$/;

export const VERSION = "version";
/** The name of the database file in storage format 1. */
const OLDER_DATABASE = "db";
/** The maximum number of bytes read from the `version` file or shown in an error. */
const VERSION_BYTES_MAX = 100;

/**
 * Opens a database directory, creating it if necessary and cleaning up after crashes. The parent directory must exist.
 * @throws StorageVersionError or StorageCorruptError, before removing anything.
 */
export function openDirectory(disk: Disk, directory: string): ManifestContents {
  if (!disk.exists(directory)) disk.makeDirectory(directory);
  const names = disk.readDirectory(directory);
  const hasData = names.some((name) => name === MANIFEST || name === OLDER_DATABASE || isRevisionFileName(name));
  const format = formatOf(disk, directory);
  if (format === null ? hasData : format !== FORMAT) throw new StorageVersionError(directory, format ?? "", FORMAT);
  if (!names.includes(MANIFEST) && names.includes(NEW_MANIFEST) && !isIncomplete(disk, directory)) {
    withFile(disk.open(`${directory}/${NEW_MANIFEST}`, "write"), (file) => {
      // Its fsync may be missing or may have failed, after which the bytes reach the disk only if written again.
      const bytes = Buffer.allocUnsafeSlow(file.sizeBytes());
      file.write(bytes, 0, file.read(bytes, bytes.length, 0), 0);
      file.sync();
    });
    putNewManifestInPlace(disk, directory);
  } else if (!names.includes(MANIFEST)) {
    if (names.some(isRevisionFileName)) {
      throw new StorageCorruptError(`${directory}/${MANIFEST}`, 0, "the file is missing");
    }
    disk.syncDirectory(parentOf(directory));
    if (format === null) writeFormat(disk, directory);
    fillDirectory(disk, directory, () => new Uint8Array(0));
  } else {
    // A crash may have occurred after a new manifest (the database's journal) was renamed into place but before the
    // directory was fsynced. Make the rename durable before deleting files that the previous manifest needs.
    disk.syncDirectory(directory);
  }
  const contents = recoverManifest(disk, directory);
  for (const file of contents.catalog.files) checkLength(disk, directory, file);
  removeUncommitted(disk, directory, contents.catalog);
  return contents;
}

/**
 * True if the only manifest is a `manifest.new` that is unreadable or lacks some of its files. An interrupted build or
 * removal leaves that, but so can damage: only the WAL shows whether the member needs the database.
 */
export function isIncomplete(disk: Disk, directory: string): boolean {
  if (disk.exists(`${directory}/${MANIFEST}`) || !disk.exists(`${directory}/${NEW_MANIFEST}`)) return false;
  try {
    for (const file of readManifest(disk, directory, null, NEW_MANIFEST).catalog.files)
      checkLength(disk, directory, file);
    return false;
  } catch (error) {
    if (!(error instanceof StorageCorruptError)) throw error;
    return formatOf(disk, directory) === FORMAT;
  }
}

/**
 * Deletes or truncates the data that an interrupted commit or file rewrite left behind: all data that the catalog (the
 * list of committed files and blocks) does not reference.
 */
export function removeUncommitted(disk: Disk, directory: string, { files }: Catalog): void {
  const used = new Set(files.map((file) => file.name));
  removeFiles(disk, directory, (name) => name === NEW_MANIFEST || (isRevisionFileName(name) && !used.has(name)));
  // Commits append to the last file only.
  const last = files.at(-1);
  if (last === undefined) return;
  const path = `${directory}/${last.name}`;
  if (withFile(disk.open(path, "read"), (file) => file.sizeBytes()) <= last.endOffset) return;
  withFile(disk.open(path, "write"), (file) => file.truncate(last.endOffset));
}

/** Returns the contents of the directory's `version` file, or null if there is none. */
export function formatOf(disk: Disk, directory: string): string | null {
  return readSmallFile(disk, `${directory}/${VERSION}`, VERSION_BYTES_MAX)?.trim() ?? null;
}

/** Writes {@link FORMAT} to the directory's `version` file, atomically and durably. */
export function writeFormat(disk: Disk, directory: string): void {
  writeFileDurably(disk, `${directory}/${VERSION}`, `${FORMAT}\n`);
}

/**
 * A callback that supplies the contents of a new database. It writes and fsyncs the revision files, and adds them to
 * `catalog` (the database's list of files). It returns all metadata tables, encoded as in metadata-tables.ts.
 */
export type Fill = (catalog: Catalog) => Uint8Array;

/** Builds a database in a directory that must not exist yet. Removes the directory on error. */
export function buildDirectory(disk: Disk, directory: string, fill: Fill): void {
  disk.makeDirectory(directory);
  try {
    disk.syncDirectory(parentOf(directory));
    writeFormat(disk, directory);
    fillDirectory(disk, directory, fill);
  } catch (error) {
    removeDirectory(disk, directory);
    throw error;
  }
}

/** Builds a database in an existing directory, replacing its manifest and revision files. Other files are kept. */
export function fillDirectory(disk: Disk, directory: string, fill: Fill): void {
  emptyDirectory(disk, directory);
  if (!disk.exists(`${directory}/${NEW_MANIFEST}`)) {
    disk.open(`${directory}/${NEW_MANIFEST}`, "create").close();
    disk.syncDirectory(directory);
  }
  const catalog = new Catalog();
  const section = fill(catalog);
  if (catalog.files.length > 0) disk.syncDirectory(directory);
  replaceManifest(disk, directory, catalog.toEdit(section));
}

/** Marks the database as incomplete and deletes its revision files. Needs no free disk space. */
function emptyDirectory(disk: Disk, directory: string): void {
  if (disk.exists(`${directory}/${MANIFEST}`)) {
    disk.rename(`${directory}/${MANIFEST}`, `${directory}/${NEW_MANIFEST}`);
  }
  if (!disk.exists(`${directory}/${NEW_MANIFEST}`)) return;
  disk.syncDirectory(directory);
  removeFiles(disk, directory, isRevisionFileName);
  disk.syncDirectory(directory);
}

/** Durably deletes a database that is not open. Does nothing if the directory does not exist. */
export function removeDirectory(disk: Disk, directory: string): void {
  if (!disk.exists(directory)) return;
  emptyDirectory(disk, directory);
  removeFiles(disk, directory, (name) => name !== VERSION);
  disk.syncDirectory(directory);
  removeFiles(disk, directory, () => true);
  disk.remove(directory);
  disk.syncDirectory(parentOf(directory));
}

/** True if the name is that of a file that {@link fillDirectory} creates. */
export function isDatabaseFile(name: string): boolean {
  return name === MANIFEST || name === NEW_MANIFEST || isRevisionFileName(name);
}

export function parentOf(path: string): string {
  const end = path.lastIndexOf("/");
  return end < 0 ? "." : path.slice(0, Math.max(end, 1));
}

function checkLength(disk: Disk, directory: string, file: RevisionFile): void {
  const path = `${directory}/${file.name}`;
  try {
    if (!disk.exists(path)) throw file.corruptionError(directory, "the file is missing");
  } catch (error) {
    // A corrupt inode is repaired like a corrupt block.
    throw isLostBytesError(error) ? file.corruptionError(directory, (error as Error).message) : error;
  }

  const sizeBytes = withFile(disk.open(path, "read"), (open) => open.sizeBytes());
  if (sizeBytes < file.endOffset)
    throw file.corruptionError(directory, `the file has ${sizeBytes} of ${file.endOffset} bytes`);
}

export function removeFiles(disk: Disk, directory: string, isUnwanted: (name: string) => boolean): void {
  for (const name of disk.readDirectory(directory)) if (isUnwanted(name)) disk.remove(`${directory}/${name}`);
}
