/**
 * A database as one file, for members that have announced this format. Nothing is expanded or compressed again on the way.
 *
 *     "QUORATE2" │ length of the edit (u32, little-endian) │ edit (file-catalog.ts) │ CRC-32 │ for each file: dictionary │ blocks
 *
 * Both sides check each block and dictionary, so rot neither leaves a member nor enters one. Blocks in which nothing lives travel as
 * zeros.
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

/** Whether a snapshot has this form. A bbolt file begins with zeros. */
export function isPacked(snapshot: DiskFile): boolean {
  const start = Buffer.alloc(MAGIC.length);
  snapshot.read(start, start.length, 0);
  return start.equals(MAGIC);
}

/** Returns the size of what it wrote. Throws StorageDamagedError, and what the disk and `check` throw. */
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

/** For `buildDirectory`. Throws SnapshotDamagedError, and what the disk and `check` throw. */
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
    // It is not this member's database that is damaged.
    if (!(error instanceof StorageCorruptError)) throw error;
    throw new SnapshotCorruptError(snapshotPath, `${file.name}, offset ${error.offset}`, error.detail);
  } finally {
    reader.close();
  }
}
