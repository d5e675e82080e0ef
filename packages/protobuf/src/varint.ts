/**
 * Varint encoding over (buffer, position): seven bits per byte, lowest first, with the top bit set on all but the last
 * byte.
 *
 * The {@link Writer} and the hot-path encoders call these functions after computing the sizes. Every write function
 * returns the position after the varint, and relies on the caller to provide enough space (at most 10 bytes).
 *
 * 64-bit values come in three forms:
 * - `number`, exact up to ±(2^53 - 1); a negative value takes ten bytes, as int64's two's complement does;
 * - `bigint`, for opaque IDs; its low 64 bits are written, so int64 and uint64 share one function;
 * - two 32-bit halves, for request IDs that hot paths must not convert to a bigint.
 */

import { InexactInteger } from "./errors.ts";

/** The largest magnitude that {@link Reader.bound} returns. It clamps larger int64 values to this. */
export const BOUND_MAX: number = Number.MAX_SAFE_INTEGER;

export const VARINT_SIZE_MAX = 10;

const TWO_32 = 0x1_0000_0000;

// A 64-bit scratch buffer for splitting a bigint without allocating. Each call writes it before reading it.
const cell = new DataView(new ArrayBuffer(8));

/**
 * Returns the varint size of `value` in bytes. `value` must be an integer in ±(2^53 - 1). The function does not check
 * this.
 */
export function varintSize(value: number): number {
  if (value < 0x80) return value >= 0 ? 1 : VARINT_SIZE_MAX;
  if (value < 0x4000) return 2;
  if (value < 0x20_0000) return 3;
  if (value < 0x1000_0000) return 4;
  if (value < 0x8_0000_0000) return 5;
  if (value < 0x400_0000_0000) return 6;
  if (value < 0x2_0000_0000_0000) return 7;
  return 8;
}

/** Writes an integer in ±(2^53 - 1). Throws {@link InexactInteger} for any other number, fractions included. */
export function writeVarint(into: Uint8Array, at: number, value: number): number {
  // Almost every number has 31 bits or fewer. This fast path is small enough to be inlined into its callers.
  let rest = value | 0;
  if (rest !== value || rest < 0) return writeLongVarint(into, at, value);
  let position = at;
  while (rest >= 0x80) {
    into[position++] = (rest & 0x7f) | 0x80;
    rest >>>= 7;
  }
  into[position] = rest;
  return position + 1;
}

function writeLongVarint(into: Uint8Array, at: number, value: number): number {
  if (!Number.isSafeInteger(value)) throw new InexactInteger("write", value, at);
  return writeVarintHalves(into, at, Math.floor(value / TWO_32) >>> 0, value >>> 0);
}

/** Returns the varint size of the low 64 bits of `value`, in bytes. */
export function varintSizeBig(value: bigint): number {
  cell.setBigInt64(0, value, true);
  return varintSizeHalves(cell.getUint32(4, true), cell.getUint32(0, true));
}

/** Writes the low 64 bits of `value`: int64 in two's complement and uint64 alike. */
export function writeVarintBig(into: Uint8Array, at: number, value: bigint): number {
  cell.setBigInt64(0, value, true);
  return writeVarintHalves(into, at, cell.getUint32(4, true), cell.getUint32(0, true));
}

/** Returns the varint size of the 64-bit number high·2^32 + low, in bytes. Both halves are unsigned. */
export function varintSizeHalves(high: number, low: number): number {
  if (high === 0) return varintSize(low);
  return high >= 0x8000_0000 ? VARINT_SIZE_MAX : high >= 0x100_0000 ? 9 : varintSize(high * TWO_32 + low);
}

/** Writes the 64-bit number high·2^32 + low. Both halves are unsigned. */
export function writeVarintHalves(into: Uint8Array, at: number, high: number, low: number): number {
  let position = at;
  let upper = high;
  let lower = low;
  while (upper !== 0) {
    into[position++] = (lower & 0x7f) | 0x80;
    lower = ((lower >>> 7) | (upper << 25)) >>> 0;
    upper >>>= 7;
  }
  while (lower >= 0x80) {
    into[position++] = (lower & 0x7f) | 0x80;
    lower >>>= 7;
  }
  into[position++] = lower;
  return position;
}

/** The unsigned bigint high·2^32 + low. 0n is returned without allocating. */
export function uint64FromHalves(high: number, low: number): bigint {
  if (high === 0) return low === 0 ? 0n : BigInt(low);
  cell.setUint32(0, low, true);
  cell.setUint32(4, high, true);
  return cell.getBigUint64(0, true);
}

/** The signed bigint whose two's complement is high·2^32 + low. 0n is returned without allocating. */
export function int64FromHalves(high: number, low: number): bigint {
  if (high === 0) return low === 0 ? 0n : BigInt(low);
  cell.setUint32(0, low, true);
  cell.setUint32(4, high, true);
  return cell.getBigInt64(0, true);
}

/**
 * Writes an int64 that may have been clamped by {@link Reader.bound}. A value at or beyond ±BOUND_MAX is written as the
 * largest or smallest int64.
 */
export function writeBound(into: Uint8Array, at: number, value: number): number {
  if (value >= BOUND_MAX) return writeVarintHalves(into, at, 0x7fff_ffff, 0xffff_ffff);
  if (value <= -BOUND_MAX) return writeVarintHalves(into, at, 0x8000_0000, 0);
  return writeVarint(into, at, value);
}
