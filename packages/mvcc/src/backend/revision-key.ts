/**
 * Encodes a revision as the key of a record. The encoding is identical to etcd's, and keys sort bytewise in revision
 * order:
 *
 *     0          8     9          17
 *     │ main, BE │ '_' │ sub, BE  │ 't' only if a tombstone
 */

/** Identifies one change in the history. Hot paths reuse a single instance. */
export interface Revision {
  main: number;
  sub: number;
  isTombstone: boolean;
}

/** The length of an encoded revision, in bytes. A tombstone's key is one byte longer. */
export const REVISION_KEY_BYTES = 17;

/** Writes the encoded revision at `at` and returns the offset after it. */
export function writeRevisionKey(to: Uint8Array, at: number, main: number, sub: number, isTombstone: boolean): number {
  writeBigEndian64(to, at, main);
  to[at + 8] = UNDERSCORE;
  writeBigEndian64(to, at + 9, sub);
  if (!isTombstone) return at + REVISION_KEY_BYTES;
  to[at + REVISION_KEY_BYTES] = LETTER_T;
  return at + REVISION_KEY_BYTES + 1;
}

/**
 * True if `from[at, end)` is a well-formed revision key. Does not check that the main and sub revision are below 2^53.
 */
export function isRevisionKey(from: Uint8Array, at: number, end: number): boolean {
  if (from[at + 8] !== UNDERSCORE) return false;
  const length = end - at;
  return length === REVISION_KEY_BYTES || (length === REVISION_KEY_BYTES + 1 && from[end - 1] === LETTER_T);
}

/** Decodes the revision key in `from[at, end)` into `into`. */
export function readRevisionKey(from: Uint8Array, at: number, end: number, into: Revision): void {
  into.main = readBigEndian64(from, at);
  into.sub = readBigEndian64(from, at + 9);
  into.isTombstone = end - at > REVISION_KEY_BYTES;
}

const UNDERSCORE = 0x5f;
const LETTER_T = 0x74;

/** Writes a number below 2^53 as 8 bytes, big-endian. */
export function writeBigEndian64(to: Uint8Array, at: number, value: number): void {
  const high = Math.floor(value / 0x1_0000_0000);
  const low = value >>> 0;
  to[at] = high >>> 24;
  to[at + 1] = high >>> 16;
  to[at + 2] = high >>> 8;
  to[at + 3] = high;
  to[at + 4] = low >>> 24;
  to[at + 5] = low >>> 16;
  to[at + 6] = low >>> 8;
  to[at + 7] = low;
}

/** Reads 8 bytes, big-endian. The result is inexact from 2^53 on. */
export function readBigEndian64(from: Uint8Array, at: number): number {
  const high = (from[at]! << 24) | (from[at + 1]! << 16) | (from[at + 2]! << 8) | from[at + 3]!;
  const low = (from[at + 4]! << 24) | (from[at + 5]! << 16) | (from[at + 6]! << 8) | from[at + 7]!;
  return (high >>> 0) * 0x1_0000_0000 + (low >>> 0);
}
