/**
 * The manifest is the database's journal. It defines the database's contents as a series of edits to the catalog (the
 * list of files and blocks, plus the metadata tables; see file-catalog.ts). A commit takes effect when its edit is
 * durable here. The first edit is a complete catalog. When the manifest grows long, it is replaced by a new file with a
 * single edit.
 *
 *     0                                       4096
 *     │ confirmed end (f64) │ CRC-32 │ zeros  │ length (u32) │ edit │ CRC-32 │ length │ edit │ CRC-32 │ …
 *
 * Numbers are little-endian. Checksums are computed as for blocks (block.ts), with file ID 0.
 *
 * The confirmed end is the offset up to which edits are known to be durable. It is written after each fsync, and
 * becomes durable with the next fsync. It distinguishes corruption from a torn write:
 * - An edit before the confirmed end was once durable, so a bad checksum there means corruption.
 * - An edit after the confirmed end with a bad checksum may have been torn by a crash, and was never acknowledged.
 *
 * The confirmed end has its own page, so writing it cannot tear an edit. Sector writes are atomic, so a bad checksum on
 * the confirmed end itself means corruption. In that case every edit counts as confirmed, because treating an edit as
 * torn would discard all later commits and delete their files.
 */

import { type Disk, type DiskFile, isNoSpace, withFile } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { StorageCorruptError } from "../backend/storage.ts";
import { appendChecksum, isIntact } from "./block.ts";
import { Catalog } from "./file-catalog.ts";
import { unlessFull } from "./thread-protocol.ts";

export const MANIFEST = "manifest";
/** The file name of a new manifest while it is being written. */
export const NEW_MANIFEST = "manifest.new";

export const HEAD_BYTES = 4096;
export const END_BYTES: number = 8 + 4;
export const LENGTH_BYTES = 4;
const CHECKSUM_BYTES = 4;

/**
 * The result of reading the manifest (the database's journal): the catalog of files and tables that it describes, and
 * the number of manifest bytes that were read.
 */
export interface ManifestContents {
  readonly catalog: Catalog;
  readonly sizeBytes: number;
  /**
   * The byte offset at which the manifest's first entry ends. That entry describes the whole database; later entries
   * hold only changes.
   */
  readonly firstEnd: number;
}

/**
 * Reads the manifest (the database's journal) at startup, truncates a torn last entry, and makes the remaining entries
 * durable.
 * @throws StorageCorruptError, before changing anything.
 */
export function recoverManifest(disk: Disk, directory: string): ManifestContents {
  return withFile(disk.open(`${directory}/${MANIFEST}`, "write"), (file) => {
    const bytes = readStart(file, file.sizeBytes());
    const hasEnd = isIntact(bytes.subarray(0, END_BYTES), 0, 0);
    const confirmedEnd = hasEnd ? bytes.readDoubleLE(0) : HEAD_BYTES;
    const contents = parse(file.path, bytes, hasEnd ? confirmedEnd : bytes.length);
    const { sizeBytes } = contents;
    if (confirmedEnd === sizeBytes && bytes.length === sizeBytes) return contents;
    // After a failed fsync, the page cache may hold bytes that will never reach the disk unless they are written again.
    file.write(bytes, confirmedEnd, sizeBytes, confirmedEnd);
    file.truncate(sizeBytes);
    file.sync();
    confirmUnlessFull(file, sizeBytes);
    return contents;
  });
}

/**
 * Rebuilds the catalog (the database's file list and metadata tables) from the first `sizeBytes` of the manifest,
 * or from all of it if that is null. Commits may append beyond `sizeBytes` concurrently.
 * @throws StorageCorruptError
 */
export function readManifest(
  disk: Disk,
  directory: string,
  sizeBytes: number | null,
  name: string = MANIFEST,
): ManifestContents {
  return withFile(disk.open(`${directory}/${name}`, "read"), (file) => {
    const end = sizeBytes ?? file.sizeBytes();
    return parse(file.path, readStart(file, end), end);
  });
}

/**
 * Durably appends an edit (one commit's encoded changes) to the manifest at offset `end`, and returns the new end
 * offset. If this throws OutOfSpace, a partly written edit may remain after `end`.
 */
export function appendEdit(file: DiskFile, end: number, edit: Uint8Array): number {
  const newEnd = unlessFull(() => writeEdit(file, end, edit));
  file.sync();
  confirmUnlessFull(file, newEnd);
  return newEnd;
}

/**
 * Atomically and durably replaces the manifest (the database's journal) with a new one whose only entry is `edit`.
 * Returns the new manifest's size.
 */
export function replaceManifest(disk: Disk, directory: string, edit: Uint8Array): number {
  const sizeBytes = writeNewManifest(disk, directory, edit);
  putNewManifestInPlace(disk, directory);
  return sizeBytes;
}

/**
 * The first step of {@link replaceManifest}: writes `manifest.new`, overwriting any leftover. The database is not
 * changed yet.
 */
export function writeNewManifest(disk: Disk, directory: string, edit: Uint8Array): number {
  const path = `${directory}/${NEW_MANIFEST}`;
  return withFile(disk.open(path, disk.exists(path) ? "write" : "create"), (file) => {
    const end = writeEdit(file, HEAD_BYTES, edit);
    file.truncate(end);
    confirm(file, end);
    file.sync();
    return end;
  });
}

/**
 * Renames `manifest.new` to `manifest` and fsyncs the directory. After OutOfSpace, the old manifest is still in place.
 * No thread may have it open: on SMB the rename then fails, and Linux's client deletes the target.
 */
export function putNewManifestInPlace(disk: Disk, directory: string): void {
  unlessFull(() => disk.rename(`${directory}/${NEW_MANIFEST}`, `${directory}/${MANIFEST}`));
  disk.syncDirectory(directory);
}

function writeEdit(file: DiskFile, at: number, edit: Uint8Array): number {
  const writer = new Writer(LENGTH_BYTES + edit.length + CHECKSUM_BYTES);
  writer.position = writer.buffer.writeUInt32LE(edit.length);
  writer.raw(edit, 0, edit.length);
  appendChecksum(writer, 0, 0, at);
  file.write(writer.buffer, 0, writer.position, at);
  return at + writer.position;
}

function confirm(file: DiskFile, end: number): void {
  const writer = new Writer(END_BYTES);
  writer.position = writer.buffer.writeDoubleLE(end);
  appendChecksum(writer, 0, 0, 0);
  file.write(writer.buffer, 0, END_BYTES, 0);
}

/**
 * Writes `end` into the manifest's header as the confirmed end: the offset up to which edits are known to be durable.
 * On a copy-on-write file system even this overwrite can fail on a full volume, and that error is ignored. Ignoring it
 * is safe because the edits are already durable, and a crash can leave a stale offset too. The next commit or startup
 * updates the offset.
 */
function confirmUnlessFull(file: DiskFile, end: number): void {
  try {
    confirm(file, end);
  } catch (error) {
    if (!isNoSpace(error)) throw error;
  }
}

function readStart(file: DiskFile, sizeBytes: number): Buffer {
  const bytes = Buffer.allocUnsafeSlow(sizeBytes);
  return bytes.subarray(0, file.read(bytes, sizeBytes, 0));
}

function parse(path: string, bytes: Buffer, confirmedEnd: number): ManifestContents {
  const edits: Uint8Array[] = [];
  let at = HEAD_BYTES;
  while (at + LENGTH_BYTES <= bytes.length) {
    const end = at + LENGTH_BYTES + bytes.readUInt32LE(at) + CHECKSUM_BYTES;
    if (end > bytes.length || !isIntact(bytes.subarray(at, end), 0, at)) break;
    edits.push(bytes.subarray(at + LENGTH_BYTES, end - CHECKSUM_BYTES));
    at = end;
  }
  if (edits[0] === undefined || at < confirmedEnd) {
    const detail = bytes.length < confirmedEnd ? "the file is truncated" : "a commit fails its checksum";
    throw new StorageCorruptError(path, at, detail);
  }
  const firstEnd = HEAD_BYTES + LENGTH_BYTES + edits[0].length + CHECKSUM_BYTES;
  return { catalog: Catalog.of(edits), sizeBytes: at, firstEnd };
}
