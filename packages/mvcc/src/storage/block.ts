/**
 * A block is a few consecutive records under one checksum. It is the unit of reading from a revision file, and is
 * immutable.
 *
 *     block    record │ record │ … │ CRC-32 (u32, little-endian)
 *     record   main, as a delta from the previous record │ sub × 2 + 1 if a tombstone │ size × 2 + 1 if compressed │
 *              stored size, if compressed │ bytes (compression.ts)
 *
 * Numbers are varints. The checksum is seeded with the file ID and the block's offset, so a misdirected write is
 * detected too.
 */
import { crc32 } from "node:zlib";
import { findFlippedBit, flipBit, NO_BYTES } from "@quorate/platform";
import type { Writer } from "@quorate/protobuf";
import type { Compressor } from "./compression.ts";

/**
 * The maximum number of records per block. The limit is part of the file format: database metadata that lists a larger
 * block is rejected.
 */
export const BLOCK_RECORDS_MAX = 32;

/**
 * True if a block has enough records and bytes, so that the next record should start a new block. Small blocks make
 * point reads cheap: reading 1 KiB costs two thirds as much as reading 4 KiB, and a read must skip the preceding
 * records in its block. But each block needs an entry in the in-memory index, so a block has at least four records
 * unless they are large.
 */
export function isFull(storedBytes: number, recordCount: number): boolean {
  return storedBytes >= 2048 || (storedBytes >= 1024 && recordCount >= 4) || recordCount >= BLOCK_RECORDS_MAX;
}

export const CHECKSUM_BYTES = 4;
/** The constant that CRC-32 yields for any data followed by its own checksum. */
const RESIDUE = 0x2144_df1c;

/** Appends the checksum of `writer[start, …)`, seeded with the file ID and offset. */
export function appendChecksum(writer: Writer, start: number, fileId: number, offset: number): void {
  const checksum = crc32(writer.buffer.subarray(start, writer.position), seedOf(fileId, offset));
  writer.ensure(CHECKSUM_BYTES);
  writer.position = writer.buffer.writeUInt32LE(checksum, writer.position);
}

/** True if `bytes` end with the checksum that {@link appendChecksum} computes for this file and offset. */
export function isIntact(bytes: Uint8Array, fileId: number, offset: number): boolean {
  return bytes.length >= CHECKSUM_BYTES && crc32(bytes, seedOf(fileId, offset)) === RESIDUE;
}

/** If a single flipped bit explains a checksum failure, corrects it in place and returns true. */
export function correctFlippedBit(bytes: Buffer, fileId: number, offset: number): boolean {
  const end = bytes.length - CHECKSUM_BYTES;
  if (end < 0) return false;
  const bit = findFlippedBit(crc32(bytes.subarray(0, end), seedOf(fileId, offset)) ^ bytes.readUInt32LE(end), end);
  if (bit >= 0) flipBit(bytes, bit);
  return bit >= 0;
}

function seedOf(fileId: number, offset: number): number {
  return (Math.imul(fileId, 0x9e37_79b1) ^ offset) >>> 0;
}

/** Writes a record's size and bytes, compressed if worthwhile. The caller has already written its revision. */
export function writeContents(
  writer: Writer,
  compressor: Compressor,
  bytes: Uint8Array,
  start: number,
  end: number,
): void {
  const compressedBytes = compressor.compress(bytes, start, end);
  if (compressedBytes < 0) {
    writer.varint((end - start) * 2);
    writer.raw(bytes, start, end);
  } else {
    writer.varint((end - start) * 2 + 1);
    writer.varint(compressedBytes);
    writer.raw(compressor.output, 0, compressedBytes);
  }
}

/** Like {@link writeContents}, for the current record of another block, whose stored bytes are copied as they are. */
export function copyContents(writer: Writer, { bytes, start, end, sizeBytes, isCompressed }: BlockCursor): void {
  writer.varint(sizeBytes * 2 + (isCompressed ? 1 : 0));
  if (isCompressed) writer.varint(end - start);
  writer.raw(bytes, start, end);
}

/** Iterates over the records of a block whose checksum has been verified. The fields describe the current record. */
export class BlockCursor {
  bytes: Uint8Array = NO_BYTES;
  main = 0;
  sub = 0;
  isTombstone = false;
  /** The record's zero-based index among all records of its revision file. */
  ordinal = 0;
  /** The uncompressed size of the record, in bytes. */
  sizeBytes = 0;
  isCompressed = false;
  /** The record is stored in `bytes[start, end)`. */
  start = 0;
  end = 0;
  #recordsEnd = 0;

  /**
   * Positions the cursor before the first record of the block `bytes[start, end)`, which is borrowed while the cursor
   * is in use.
   */
  open(bytes: Uint8Array, start: number, end: number, firstOrdinal: number): void {
    this.bytes = bytes;
    this.main = 0;
    this.sub = -1;
    this.ordinal = firstOrdinal - 1;
    this.end = start;
    this.#recordsEnd = end - CHECKSUM_BYTES;
  }

  /** Advances to the next record. Returns false at the end of the block. */
  next(): boolean {
    if (this.end >= this.#recordsEnd) return false;
    this.start = this.end;
    this.main += this.#varint();
    const second = this.#varint();
    this.sub = second >>> 1;
    this.isTombstone = (second & 1) === 1;
    const size = this.#varint();
    this.sizeBytes = size >>> 1;
    this.isCompressed = (size & 1) === 1;
    const storedBytes = this.isCompressed ? this.#varint() : this.sizeBytes;
    this.end = this.start + storedBytes;
    this.ordinal++;
    return this.end <= this.#recordsEnd;
  }

  /** True if the current record is older than revision (main, sub). */
  isBefore(main: number, sub: number): boolean {
    return this.main < main || (this.main === main && this.sub < sub);
  }

  #varint(): number {
    const { bytes } = this;
    let byte = bytes[this.start++]!;
    if (byte < 0x80) return byte;
    let value = byte & 0x7f;
    for (let factor = 0x80; byte >= 0x80; factor *= 0x80) {
      byte = bytes[this.start++]!;
      value += (byte & 0x7f) * factor;
    }
    return value;
  }
}
