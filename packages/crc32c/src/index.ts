/** CRC-32C (the Castagnoli polynomial, reflected), the checksum of etcd's HashKV, WAL and snapshots. */
import * as zlib from "node:zlib";

/** Node has this function from 26.14 on. Bun and the playground lack it. */
const { crc32c: zlibCrc32c } = zlib as { crc32c?: (bytes: Uint8Array, crc: number) => number };

/** Below this length, the call into zlib costs more than the loop of {@link crc32c}. HashKV has mostly such inputs. */
const ZLIB_BYTES_MIN = 100;

/** The polynomial without its highest term. The highest bit is the coefficient of x^0. */
const POLYNOMIAL = 0x82f63b78 | 0;

/**
 * Four lookup tables, for processing four bytes per step ("slicing by 4"). Table k begins at index k * 256, and holds the
 * checksum of each byte value followed by k zero bytes. They are filled at the first call that needs them.
 */
const TABLES = new Int32Array(4 * 256);

/**
 * Continues `crc` over `bytes[start, end)`. Start with 0. The result is an unsigned 32-bit number, and
 * `crc32c(b, crc32c(a, 0))` equals the checksum of a then b.
 */
export function crc32c(bytes: Uint8Array, crc = 0, start = 0, end: number = bytes.length): number {
  if (end - start >= ZLIB_BYTES_MIN && zlibCrc32c !== undefined)
    return zlibCrc32c(bytes.subarray(start, end), crc >>> 0);

  const t = TABLES;
  if (t[1] === 0) fillTables();

  let c = ~crc;
  let i = start;
  for (const stop = end - 3; i < stop; i += 4) {
    c ^= bytes[i]! | (bytes[i + 1]! << 8) | (bytes[i + 2]! << 16) | (bytes[i + 3]! << 24);
    c = t[768 + (c & 255)]! ^ t[512 + ((c >>> 8) & 255)]! ^ t[256 + ((c >>> 16) & 255)]! ^ t[c >>> 24]!;
  }
  for (; i < end; i++) c = t[(c ^ bytes[i]!) & 255]! ^ (c >>> 8);
  return ~c >>> 0;
}

function fillTables(): void {
  for (let i = 0; i < TABLES.length; i++) {
    let c = i < 256 ? i : TABLES[i - 256]!;
    for (let bit = 0; bit < 8; bit++) c = c & 1 ? (c >>> 1) ^ POLYNOMIAL : c >>> 1;
    TABLES[i] = c;
  }
}

/** {@link crc32cShift} splits a byte count into digits of this many bits. */
const DIGIT_BITS = 6;
const DIGITS = 1 << DIGIT_BITS;
/** The size of a table that multiplies by one factor: 16 products for each of a checksum's eight nibbles. */
const PRODUCTS = 8 * 16;
/**
 * For each position and value of a digit, the table that multiplies by x^(8 · the digit's count of bytes). A position's
 * tables are filled at its first use. Tables of nibbles stay in the CPU's cache, which tables of bytes would not.
 */
const SHIFTS = new Int32Array(Math.ceil(32 / DIGIT_BITS) * DIGITS * PRODUCTS);

/**
 * Returns what a checksum contributes once `sizeBytes` (below 2^32) more bytes follow, as a signed 32-bit number: the
 * checksum of a then b is `crc32cShift(crc32c(a), b.length) ^ crc32c(b)`. Takes as long as checksumming a few dozen
 * bytes. Hot path: see bench/pods.ts.
 */
export function crc32cShift(crc: number, sizeBytes: number): number {
  const t = SHIFTS;
  let c = crc | 0;
  for (let first = 0, left = sizeBytes; left !== 0; first += DIGITS * PRODUCTS, left >>>= DIGIT_BITS) {
    if (t[first + 1] === 0) fillShifts(first);
    const at = first + (left & (DIGITS - 1)) * PRODUCTS;
    c =
      t[at + (c & 15)]! ^
      t[at + 16 + ((c >>> 4) & 15)]! ^
      t[at + 32 + ((c >>> 8) & 15)]! ^
      t[at + 48 + ((c >>> 12) & 15)]! ^
      t[at + 64 + ((c >>> 16) & 15)]! ^
      t[at + 80 + ((c >>> 20) & 15)]! ^
      t[at + 96 + ((c >>> 24) & 15)]! ^
      t[at + 112 + (c >>> 28)]!;
  }
  return c;
}

/** Fills the tables of one digit position, which start at `first`. */
function fillShifts(first: number): void {
  const one = 1 << 31;
  let step = one >>> 8;
  for (let left = (first / (DIGITS * PRODUCTS)) * DIGIT_BITS; left > 0; left--) step = multiply(step, step);
  for (let digit = 0, factor = one; digit < DIGITS; digit++, factor = multiply(factor, step)) {
    for (let i = 0; i < PRODUCTS; i++)
      SHIFTS[first + digit * PRODUCTS + i] = multiply((i & 15) << (4 * (i >> 4)), factor);
  }
}

/** Multiplies two polynomials modulo {@link POLYNOMIAL}. Masks replace branches, which would be unpredictable. */
function multiply(a: number, b: number): number {
  let product = 0;
  let shifted = b;
  for (let bits = a; bits !== 0; bits <<= 1) {
    product ^= shifted & (bits >> 31);
    shifted = (shifted >>> 1) ^ (POLYNOMIAL & -(shifted & 1));
  }
  return product;
}
