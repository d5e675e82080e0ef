/**
 * A block: a few consecutive records under one checksum. It is the unit in which a revision file is read, and never changes.
 *
 *     block    record │ record │ … │ CRC-32 (u32, little-endian)
 *     record   main, less that of the record before │ sub × 2 + 1 if a tombstone │ size × 2 + 1 if compressed │
 *              stored size, if compressed │ bytes (compression.ts)
 *
 * Numbers are varints. The checksum begins with a value made of the file's id and the block's offset, so that a block which the
 * disk has put in the wrong place does not pass either.
 */
import { crc32 } from "node:zlib";
import { findFlippedBit, flipBit, NO_BYTES } from "@quorate/platform";
import type { Writer } from "@quorate/protobuf";
import type { Compressor } from "./compression.ts";

/** Part of the format: a catalog with a larger block is refused. */
export const BLOCK_RECORDS_MAX = 32;

/**
 * Whether a block ends here. Small blocks make a single read cheap: one of 1 KiB costs two thirds of one of 4 KiB. But each has a row in
 * the index in memory, which four records share unless they are large, and a read walks over the records before its own.
 */
export function isFull(storedBytes: number, recordCount: number): boolean {
  return storedBytes >= 4096 || (storedBytes >= 1024 && recordCount >= 4) || recordCount >= BLOCK_RECORDS_MAX;
}

export const CHECKSUM_BYTES = 4;
/** The CRC-32 of any bytes that are followed by their own. */
const RESIDUE = 0x2144_df1c;

/** Ends `writer[start, …)` with a checksum that belongs to this offset of this file. */
export function appendChecksum(writer: Writer, start: number, fileId: number, offset: number): void {
  const checksum = crc32(writer.buffer.subarray(start, writer.position), seedOf(fileId, offset));
  writer.ensure(CHECKSUM_BYTES);
  writer.position = writer.buffer.writeUInt32LE(checksum, writer.position);
}

/** Whether `bytes` end with the checksum that {@link appendChecksum} gave them at this place. */
export function isIntact(bytes: Uint8Array, fileId: number, offset: number): boolean {
  return bytes.length >= CHECKSUM_BYTES && crc32(bytes, seedOf(fileId, offset)) === RESIDUE;
}

/** For bytes that are not intact: if one flipped bit explains that, flips it back and returns true. */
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

/** Writes a record's size and bytes, which follow its revision. */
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

/** Walks over the records of a block whose checksum was checked. Its fields describe the record at which it stands. */
export class BlockCursor {
  bytes: Uint8Array = NO_BYTES;
  main = 0;
  sub = 0;
  isTombstone = false;
  /** The record's number in its file. */
  ordinal = 0;
  /** Size of the record, expanded. */
  sizeBytes = 0;
  isCompressed = false;
  /** The record is stored in `bytes[start, end)`. */
  start = 0;
  end = 0;
  #recordsEnd = 0;

  /** Stands before the first record of the block `bytes[start, end)`, which is borrowed for as long as the cursor is used. */
  open(bytes: Uint8Array, start: number, end: number, firstOrdinal: number): void {
    this.bytes = bytes;
    this.main = 0;
    this.sub = -1;
    this.ordinal = firstOrdinal - 1;
    this.end = start;
    this.#recordsEnd = end - CHECKSUM_BYTES;
  }

  /** Goes to the next record; false, and stays where it is, if there is none. */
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

  /** Whether the cursor has not come to this revision yet. */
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
