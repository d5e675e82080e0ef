/**
 * The native snapshot format: a database's files concatenated into one, without recompression. Sent only to members
 * that advertise support for it. The catalog lists the files and their blocks, and holds the metadata tables.
 *
 *     "QUORATE2" │ catalog length (u32, little-endian) │ catalog (file-catalog.ts) │ CRC-32 │ for each file: dictionary │ blocks
 *
 * Sender and receiver both verify every block and compression dictionary, so corruption does not spread between
 * members. Blocks with no live records are sent as zeros.
 */

import { type Disk, type DiskFile, throwIfBroken } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import type { ProgressCheck } from "../backend/snapshot-file.ts";
import { SnapshotCorruptError, StorageCorruptError } from "../backend/storage.ts";
import { appendChecksum, isIntact } from "./block.ts";
import { DICTIONARY_BYTES_MAX } from "./compression.ts";
import type { Fill } from "./database-directory.ts";
import type { Catalog } from "./file-catalog.ts";
import { withFile } from "./manifest.ts";
import { RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";

const MAGIC = Buffer.from("QUORATE2");
const HEAD_BYTES = MAGIC.length + 4;
const CHECKSUM_BYTES = 4;
const PIECE_BYTES = 1024 * 1024;

/** True if the snapshot is in the native format. A bbolt file starts with zeros instead of the magic. */
export function isPacked(snapshot: DiskFile): boolean {
  const start = Buffer.alloc(MAGIC.length);
  snapshot.read(start, start.length, 0);
  return start.equals(MAGIC);
}

/**
 * Writes a native snapshot and returns its size. Throws StorageCorruptError, and errors from the disk and from `check`.
 */
export function packFiles(catalog: Catalog, reader: RecordReader, into: DiskFile, check: ProgressCheck): number {
  const edit = catalog.toEdit(catalog.tables.toSection());
  const piece = new Writer(2 * PIECE_BYTES);
  let writtenBytes = 0;
  const flush = (): void => {
    into.write(piece.buffer, 0, piece.position, writtenBytes);
    writtenBytes += piece.position;
    piece.reset();
    check(writtenBytes);
  };
  piece.raw(MAGIC, 0, MAGIC.length);
  piece.position = piece.buffer.writeUInt32LE(edit.length, piece.position);
  piece.raw(edit, 0, edit.length);
  appendChecksum(piece, 0, 0, 0);
  for (const file of catalog.files) {
    piece.raw(reader.dictionaryOf(file), 0, file.dictionaryBytes);
    for (let block = 0; block < file.blockCount; block++) {
      const sizeBytes = file.offsetOf(block + 1) - file.offsetOf(block);
      piece.raw(file.isDead(block) ? new Uint8Array(sizeBytes) : reader.scannedBlock(file, block), 0, sizeBytes);
      if (piece.position >= PIECE_BYTES) flush();
    }
  }
  flush();
  return writtenBytes;
}

/**
 * Returns the `Fill` callback with which `buildDirectory` unpacks a native snapshot into a new database. The callback
 * throws SnapshotCorruptError, and errors from the disk and from `check`.
 */
export function unpackFiles(disk: Disk, directory: string, snapshot: DiskFile, check: ProgressCheck): Fill {
  return (catalog) => {
    const head = readHead(snapshot);
    const edit = head.subarray(HEAD_BYTES, -CHECKSUM_BYTES);
    try {
      catalog.applyFirst(edit);
    } catch (error) {
      throwIfBroken(error);
      throw new SnapshotCorruptError(snapshot.path, `offset ${HEAD_BYTES}`, (error as Error).message);
    }
    const expectedBytes = head.length + catalog.total("diskBytes");
    if (snapshot.sizeBytes() !== expectedBytes) {
      const detail = `it has ${snapshot.sizeBytes()} bytes instead of ${expectedBytes}`;
      throw new SnapshotCorruptError(snapshot.path, "its end", detail);
    }
    const piece = Buffer.allocUnsafeSlow(PIECE_BYTES);
    let position = head.length;
    const copy = (to: DiskFile, start: number, end: number): void => {
      for (let at = start; at < end; at += PIECE_BYTES) {
        const sizeBytes = Math.min(PIECE_BYTES, end - at);
        snapshot.read(piece, sizeBytes, position);
        to.write(piece, 0, sizeBytes, at);
        position += sizeBytes;
        check(position);
      }
    };
    for (const file of catalog.files) {
      withFile(disk.open(`${directory}/${file.name}`, "create"), (to) => {
        copy(to, 0, file.dictionaryBytes);
        copy(to, DICTIONARY_BYTES_MAX, file.endOffset);
        to.sync();
      });
      checkFile(new RecordReader({ disk, directory, catalog }), file, snapshot.path);
    }
    return catalog.tables.toSection();
  };
}

function readHead(snapshot: DiskFile): Buffer {
  const start = Buffer.alloc(HEAD_BYTES);
  snapshot.read(start, HEAD_BYTES, 0);
  const head = Buffer.alloc(
    Math.min(HEAD_BYTES + start.readUInt32LE(MAGIC.length) + CHECKSUM_BYTES, snapshot.sizeBytes()),
  );
  snapshot.read(head, head.length, 0);
  if (isIntact(head, 0, 0)) return head;
  throw new SnapshotCorruptError(snapshot.path, "its beginning", "the list of files fails its checksum");
}

function checkFile(reader: RecordReader, file: RevisionFile, snapshotPath: string): void {
  try {
    reader.dictionaryOf(file);
    for (let block = 0; block < file.blockCount; block++) if (!file.isDead(block)) reader.scannedBlock(file, block);
  } catch (error) {
    // Report the corruption as the snapshot's, not as corruption of this member's database.
    if (!(error instanceof StorageCorruptError)) throw error;
    throw new SnapshotCorruptError(snapshotPath, `${file.name}, offset ${error.offset}`, error.detail);
  } finally {
    reader.close();
  }
}
