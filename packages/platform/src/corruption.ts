/**
 * Helpers for the offline tools that read corrupt files (wal, mvcc/src/salvage). This file defines how those tools
 * describe a corruption. It also offers two ways to read past one: correcting a flipped bit, and zero-filling
 * unreadable pages. A running member uses none of this, and rejects anything that fails its checksum.
 */
import type { DiskFile } from "./io-interfaces.ts";

/** A corrupt part of a file. */
export interface Corruption {
  readonly path: string;
  /** The offset from the start of the file, in bytes. */
  readonly offset: number;
  readonly detail: string;
  /**
   * How serious the corruption is:
   * - "harmless": a member can still start, and rebuilds this part;
   * - "recoverable": a member rejects the file, but the contents can still be read;
   * - "unreadable": the contents of this part cannot be read.
   */
  readonly severity: "harmless" | "recoverable" | "unreadable";
}

/**
 * The size of the largest checksummed block in which to search for a single flipped bit. The larger the block, the more
 * likely a multi-bit corruption is mistaken for a single flip. That probability is bits / 2^32: 1 in 130,000 for a
 * block of 4 KiB, and 1 in 32 at this size.
 */
const CORRECTED_BYTES_MAX = 16 * 1024 * 1024;
const CRC32_POLYNOMIAL = 0xedb8_8320;
const PAGE_BYTES = 4096;

/**
 * Finds the one bit whose flip explains a wrong CRC-32. The checksum is linear, so each bit changes it by an amount that depends only
 * on the bit's distance from the end, and these amounts differ for all messages below 512 MiB.
 *
 * @param difference the stored checksum XOR the computed one.
 * @returns byte × 8 + bit, counted over the message and then its checksum in little-endian; -1 if no single bit explains it.
 */
export function findFlippedBit(difference: number, messageBytes: number): number {
  const wanted = difference | 0;
  if (wanted === 0 || messageBytes > CORRECTED_BYTES_MAX) return -1;
  if ((wanted & (wanted - 1)) === 0 || wanted === 1 << 31) return messageBytes * 8 + 31 - Math.clz32(wanted);
  let effect = 1;
  for (let bit = messageBytes * 8 - 1; bit >= 0; bit--) {
    effect = (effect >>> 1) ^ (effect & 1 ? CRC32_POLYNOMIAL : 0);
    if ((effect | 0) === wanted) return bit;
  }
  return -1;
}

/** Flips one bit, where `bit` is byte × 8 + bit. */
export function flipBit(bytes: Uint8Array, bit: number): void {
  bytes[bit >>> 3]! ^= 1 << (bit & 7);
}

/**
 * Returns the {@link Corruption.detail} for a bit that {@link findFlippedBit} has found in `what`, with the odds of a
 * false match.
 */
export function flippedBitText(what: string, messageBytes: number): string {
  const odds = Math.floor(2 ** 32 / (messageBytes * 8 + 32));
  return `one bit of ${what} is flipped, and the checksum tells which (1 in ${odds} wider corruptions would look the same)`;
}

/** Node has no names for Linux's EBADMSG (74) and EUCLEAN (117), with which ext4 and XFS report corruption. */
const LOST_BYTES_CODES: readonly unknown[] = [
  ...["EIO", "EBADMSG", "EUCLEAN"],
  ...["Unknown system error -74", "Unknown system error -117"],
];

/** True if this error means that the disk or the file system has lost data. */
export function isLostBytesError(error: unknown): boolean {
  return LOST_BYTES_CODES.includes((error as { code?: string } | null)?.code);
}

/** Reads `length` bytes into a new buffer. Bytes beyond the end of the file, and pages that the disk has lost, read as zeroes. */
export function readOrZeroes(file: DiskFile, position: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  const tryRead = (start: number, end: number): boolean => {
    try {
      file.read(bytes.subarray(start, end), end - start, position + start);
      return true;
    } catch (error) {
      if (!isLostBytesError(error)) throw error;
      bytes.fill(0, start, end);
      return false;
    }
  };
  if (length === 0 || tryRead(0, length)) return bytes;
  for (let at = -(position % PAGE_BYTES); at < length; at += PAGE_BYTES) {
    tryRead(Math.max(0, at), Math.min(length, at + PAGE_BYTES));
  }
  return bytes;
}
