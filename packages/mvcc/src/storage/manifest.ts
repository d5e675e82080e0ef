/**
 * The file that says what a database holds: the edits of its catalog (file-catalog.ts). A commit has happened when its edit is durable
 * here. The first edit is a whole catalog; when many have been appended, a new file with only that one takes the name.
 *
 *     0                                       4096
 *     │ confirmed end (f64) │ CRC-32 │ zeros  │ length (u32) │ edit │ CRC-32 │ length │ edit │ CRC-32 │ …
 *
 * Numbers are little-endian, and checksums are those of blocks (block.ts) in a file with the id 0.
 *
 * The confirmed end tells rot from a crash. It is written after each sync, and becomes durable with the next one. An edit before
 * it was once durable, so if it does not pass, the file is damaged. One after it may have been torn by a crash, and was never
 * reported as committed. The end has a page of its own, so that writing it cannot tear an edit. A crash leaves that sector
 * old or new, so an end that does not pass has rotted. Every edit counts as confirmed then: taking one for torn would drop the commits
 * behind it, and remove their files.
 */

import { type Disk, type DiskFile, isNoSpace } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { StorageCorruptError } from "../backend/storage.ts";
import { appendChecksum, isIntact } from "./block.ts";
import { Catalog } from "./file-catalog.ts";
import { unlessFull } from "./thread-protocol.ts";

export const MANIFEST = "manifest";
/** A manifest that is being written. Where there is no other, the whole database is unfinished. */
export const NEW_MANIFEST = "manifest.new";

export const HEAD_BYTES = 4096;
export const END_BYTES: number = 8 + 4;
export const LENGTH_BYTES = 4;
const CHECKSUM_BYTES = 4;

/** A catalog, and the part of the manifest that it was read from. */
export interface ManifestContents {
  readonly catalog: Catalog;
  readonly sizeBytes: number;
  /** Where the first edit ends. */
  readonly firstEnd: number;
}

/**
 * Reads the manifest at a start: cuts off a torn edit, and makes the others durable.
 * @throws StorageDamagedError, having changed nothing.
 */
export function recoverManifest(disk: Disk, directory: string): ManifestContents {
  return withFile(disk.open(`${directory}/${MANIFEST}`, "write"), (file) => {
    const bytes = readStart(file, file.sizeBytes());
    const hasEnd = isIntact(bytes.subarray(0, END_BYTES), 0, 0);
    const confirmedEnd = hasEnd ? bytes.readDoubleLE(0) : HEAD_BYTES;
    const contents = parse(file.path, bytes, hasEnd ? confirmedEnd : bytes.length);
    const { sizeBytes } = contents;
    if (confirmedEnd === sizeBytes && bytes.length === sizeBytes) return contents;
    // After a failed sync the system shows bytes that it will never write, unless they are written again.
    file.write(bytes, confirmedEnd, sizeBytes, confirmedEnd);
    file.truncate(sizeBytes);
    file.sync();
    confirmUnlessFull(file, sizeBytes);
    return contents;
  });
}

/**
 * Reads the state that the manifest had when it was this long. Edits may be appended meanwhile.
 * @throws StorageDamagedError
 */
export function readManifest(disk: Disk, directory: string, sizeBytes: number): ManifestContents {
  return withFile(disk.open(`${directory}/${MANIFEST}`, "read"), (file) => {
    return parse(file.path, readStart(file, sizeBytes), sizeBytes);
  });
}

/** Appends an edit to the manifest that ends at `end`, durably; returns the new end. After OutOfSpace a torn edit may lie behind `end`. */
export function appendEdit(file: DiskFile, end: number, edit: Uint8Array): number {
  const newEnd = unlessFull(() => writeEdit(file, end, edit));
  file.sync();
  confirmUnlessFull(file, newEnd);
  return newEnd;
}

/** Makes a manifest with this one edit, in place of the one that is there, durably and in one step. Returns its size. */
export function replaceManifest(disk: Disk, directory: string, edit: Uint8Array): number {
  const sizeBytes = writeNewManifest(disk, directory, edit);
  putNewManifestInPlace(disk, directory);
  return sizeBytes;
}

/** The first half of {@link replaceManifest}, which changes nothing that counts. It writes the whole file, whatever was there. */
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

/** After OutOfSpace the old manifest is still in place. */
export function putNewManifestInPlace(disk: Disk, directory: string): void {
  unlessFull(() => disk.rename(`${directory}/${NEW_MANIFEST}`, `${directory}/${MANIFEST}`));
  disk.syncDirectory(directory);
}

/** Closes the file when `use` has ended, however it has. */
export function withFile<Result>(file: DiskFile, use: (file: DiskFile) => Result): Result {
  try {
    return use(file);
  } finally {
    file.close();
  }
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
 * On a file system that copies on write, overwriting needs space too. The edits up to `end` are durable already, and an older confirmed
 * end is what a crash leaves as well, so a full volume fails nothing here. The next commit or start confirms them.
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
