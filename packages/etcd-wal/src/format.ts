/**
 * The format of etcd's WAL, which is the same from etcd 3.0 to 3.7.
 *
 * The WAL is a directory of segments named `<sequence>-<index>.wal`: the sequence number and the first possible entry
 * index, as 16 hex digits each. Sequence numbers have no gaps. Other files are ignored, such as `0.tmp` (the
 * preallocated next segment) and `*.broken` (copies of segments that etcd repaired). Segments are preallocated to 64
 * MB, so either a zero length word or the end of the file terminates a segment's records.
 *
 *   segment  │ crc │ metadata │ snapshot 0/0 (the first) or hard state (the others) │ records ... │ zeroes │
 *
 *   frame    ┌─────────────────────────────┬──────────────────────────────────┬─────────┐
 *            │ word, 8 bytes, little-endian │ record                           │ padding │ to a multiple of 8
 *            └─────────────────────────────┴──────────────────────────────────┴─────────┘
 *   word     bits 0..55 length of the record; top byte 0, or 0x80 | bytes of padding if there are any
 *   record   {1 type, 2 crc, 3 data}       protobuf; crc is CRC-32C over the data of all records so far: a chain
 *
 * A record of type crc has no data: it holds the chain at the end of the segment before, 0 in the first. No checksum
 * covers the type and the word, so the rules of a log ({@link LogBuilder} in read-log.ts) are checked as well.
 */
import { posix } from "node:path";
import { type Disk, withFile } from "@quorate/platform";

/** Types of records. */
export const RecordType = { Metadata: 1, Entry: 2, HardState: 3, Crc: 4, Snapshot: 5 } as const;

export const WORD_BYTES = 8;

/** The unit that a disk writes either completely or not at all, even in a crash. */
export const SECTOR_BYTES = 512;

/** etcd begins another segment when one has grown to this size. */
export const DEFAULT_SEGMENT_BYTES = 64_000_000;

/**
 * The largest segment that is read, since each is loaded into memory whole. etcd's segments exceed their nominal size
 * by at most one batch of entries, which the request size limit keeps to megabytes.
 */
export const SEGMENT_BYTES_MAX: number = 1024 * 1024 * 1024;

const SEGMENT_NAME = /^([0-9a-f]{16})-([0-9a-f]{16})\.wal$/;

interface SegmentName {
  readonly name: string;
  readonly sequence: number;
}

/** The segments of a directory, oldest first. */
export function segmentsOf(disk: Disk, directory: string): SegmentName[] {
  const segments: SegmentName[] = [];
  for (const name of disk.readDirectory(directory)) {
    const match = SEGMENT_NAME.exec(name);
    if (match !== null) segments.push({ name, sequence: Number.parseInt(match[1]!, 16) });
  }
  return segments.sort((a, b) => a.sequence - b.sequence);
}

/** The name of a segment. `firstIndex` is the index of the first entry that may be in it. */
export function segmentName(sequence: number, firstIndex: number): string {
  return `${hex16(sequence)}-${hex16(firstIndex)}.wal`;
}

/** Returns the name of the snapshot file for this term and index. etcd's `.snap.db` files are named differently. */
export function snapFileName({ term, index }: { readonly term: number; readonly index: number }): string {
  return `${hex16(term)}-${hex16(index)}.snap`;
}

/** Reads a whole file. Throws {@link EtcdLogDamagedError}, which calls it a `noun`, if it exceeds `bytesMax`. */
export function readFile(disk: Disk, path: string, noun: string, bytesMax: number): Buffer {
  return withFile(disk.open(path, "read"), (file) => {
    const sizeBytes = file.sizeBytes();
    if (sizeBytes > bytesMax) {
      throw new EtcdLogDamagedError(path, 0, `${sizeBytes} bytes, a ${noun} has at most ${bytesMax}`);
    }
    const bytes = Buffer.allocUnsafeSlow(sizeBytes);
    return bytes.subarray(0, file.read(bytes, sizeBytes, 0));
  });
}

export function join(directory: string, name: string): string {
  return posix.join(directory, name);
}

function hex16(value: number): string {
  return value.toString(16).padStart(16, "0");
}

/**
 * Thrown when a file of etcd's WAL violates the format in a way that a crash cannot explain. Nothing was changed on
 * disk.
 */
export class EtcdLogDamagedError extends Error {
  readonly kind = "EtcdLogDamaged";
  readonly file: string;
  /** The byte offset in the file at which the bad record begins, or at which the file ends prematurely. */
  readonly offset: number;
  readonly reason: string;

  constructor(file: string, offset: number, reason: string) {
    super(`${file} is damaged at offset ${offset}: ${reason}`);
    this.name = "EtcdLogDamagedError";
    this.file = file;
    this.offset = offset;
    this.reason = reason;
  }
}

/** The directory contains no etcd WAL segment. */
export class EtcdLogMissingError extends Error {
  readonly kind = "EtcdLogMissing";

  constructor(directory: string) {
    super(`${directory} holds no log of etcd's`);
    this.name = "EtcdLogMissingError";
  }
}
