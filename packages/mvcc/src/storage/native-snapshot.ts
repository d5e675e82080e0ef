/**
 * The native snapshot format: a database's files concatenated into one, without recompression. Sent only to members
 * that advertise support for it. The catalog lists the files and their blocks, and holds the metadata tables.
 *
 *     "QUORATE2" │ catalog length (u32, little-endian) │ catalog (file-catalog.ts) │ CRC-32 │ for each file: dictionary │ blocks
 *
 * Sender and receiver both verify every block and compression dictionary, so corruption does not spread between
 * members. Blocks with no live records are sent as zeros.
 */

import { crc32 } from "node:zlib";
import { type Disk, type DiskFile, throwIfBroken, withFile } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import type { ProgressCheck } from "../backend/snapshot-file.ts";
import { SnapshotCorruptError } from "../backend/storage.ts";
import { appendChecksum, isIntact } from "./block.ts";
import type { Fill } from "./database-directory.ts";
import type { Catalog } from "./file-catalog.ts";
import type { RecordReader } from "./record-reader.ts";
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
  const head = new Writer(HEAD_BYTES + edit.length + CHECKSUM_BYTES);
  head.raw(MAGIC, 0, MAGIC.length);
  head.position = head.buffer.writeUInt32LE(edit.length, head.position);
  head.raw(edit, 0, edit.length);
  appendChecksum(head, 0, 0, 0);
  let writtenBytes = 0;
  const write = (bytes: Uint8Array): void => {
    into.write(bytes, 0, bytes.length, writtenBytes);
    writtenBytes += bytes.length;
    check(writtenBytes);
  };
  write(head.bytes());
  const buffer = new Uint8Array(PIECE_BYTES);
  for (const file of catalog.files) {
    write(reader.dictionaryOf(file));
    for (const piece of piecesOf(file, buffer)) {
      readLiveBlocks(reader, file, piece);
      write(piece.bytes);
    }
  }
  return writtenBytes;
}

/** Consecutive blocks of a file, which are read and written at once (bench/cluster-catch-up.ts). */
interface Piece {
  /** The piece consists of the blocks [first, end). */
  readonly first: number;
  readonly end: number;
  /** Space for exactly those blocks. */
  readonly bytes: Uint8Array;
}

/** Splits a file's blocks into pieces that fit into `buffer`. A larger block is a piece with its own memory. */
function* piecesOf(file: RevisionFile, buffer: Uint8Array): Generator<Piece> {
  for (let first = 0, end = 1; first < file.blockCount; first = end++) {
    const start = file.offsetOf(first);
    while (end < file.blockCount && file.offsetOf(end + 1) - start <= buffer.length) end++;
    const sizeBytes = file.offsetOf(end) - start;
    yield { first, end, bytes: sizeBytes <= buffer.length ? buffer.subarray(0, sizeBytes) : new Uint8Array(sizeBytes) };
  }
}

/** Returns the part of a piece that holds the blocks [from, to). */
function bytesOfBlocks(file: RevisionFile, { first, bytes }: Piece, from: number, to: number): Uint8Array {
  return bytes.subarray(file.offsetOf(from) - file.offsetOf(first), file.offsetOf(to) - file.offsetOf(first));
}

/** Fills a piece with its verified blocks, and with zeros for the blocks that have no live records. */
function readLiveBlocks(reader: RecordReader, file: RevisionFile, piece: Piece): void {
  for (let from = piece.first, to = from + 1; from < piece.end; from = to++) {
    const isDead = file.isDead(from);
    while (to < piece.end && file.isDead(to) === isDead) to++;
    if (isDead) bytesOfBlocks(file, piece, from, to).fill(0);
    else reader.readBlocks(file, from, to, bytesOfBlocks(file, piece, from, to));
  }
}

/**
 * Returns the `Fill` callback with which `buildDirectory` unpacks a native snapshot into a new database. The callback
 * throws SnapshotCorruptError, and errors from the disk and from `check`.
 */
export function unpackFiles(disk: Disk, directory: string, snapshot: DiskFile, check: ProgressCheck): Fill {
  return (catalog) => {
    let position = readCatalog(snapshot, catalog);
    const read = (into: Uint8Array): Uint8Array => {
      snapshot.read(into, into.length, position);
      position += into.length;
      check(position);
      return into;
    };
    const buffer = new Uint8Array(PIECE_BYTES);
    for (const file of catalog.files) {
      withFile(disk.open(`${directory}/${file.name}`, "create"), (to) => {
        const dictionary = read(new Uint8Array(file.dictionaryBytes));
        if (crc32(dictionary) !== file.dictionaryChecksum) throw corruptionIn(snapshot, file, 0, "the dictionary");
        to.write(dictionary, 0, dictionary.length, 0);
        for (const piece of piecesOf(file, buffer)) {
          read(piece.bytes);
          checkLiveBlocks(snapshot, file, piece);
          to.write(piece.bytes, 0, piece.bytes.length, file.offsetOf(piece.first));
        }
        to.sync();
      });
    }
    return catalog.tables.toSection();
  };
}

/**
 * Reads a native snapshot's catalog into the empty `catalog`, and returns the offset of the first file. Throws
 * SnapshotCorruptError.
 */
export function readCatalog(snapshot: DiskFile, catalog: Catalog): number {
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
  return head.length;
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

function checkLiveBlocks(snapshot: DiskFile, file: RevisionFile, piece: Piece): void {
  for (let block = piece.first; block < piece.end; block++) {
    const offset = file.offsetOf(block);
    if (file.isDead(block) || isIntact(bytesOfBlocks(file, piece, block, block + 1), file.id, offset)) continue;
    throw corruptionIn(snapshot, file, offset, "a block");
  }
}

function corruptionIn(snapshot: DiskFile, file: RevisionFile, offset: number, part: string): SnapshotCorruptError {
  return new SnapshotCorruptError(snapshot.path, `${file.name}, offset ${offset}`, `${part} fails its checksum`);
}
