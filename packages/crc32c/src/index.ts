/**
 * CRC-32C (the Castagnoli polynomial, reflected), the checksum of etcd's HashKV, WAL and snapshots. Node's `zlib.crc32`
 * uses a different polynomial.
 */

/** The polynomial without its highest term. The highest bit is the coefficient of x^0. */
const POLYNOMIAL = 0x82f63b78 | 0;

/**
 * Sixteen lookup tables of 256 entries, for processing sixteen bytes per step ("slicing by 16"). They are filled at the
 * first call, because most members never need them.
 */
const TABLES = new Int32Array(16 * 256);

/** The minimum input length at which it pays to create a DataView and read 32-bit words. */
const WORDS_BYTES_MIN = 128;

/**
 * Continues `crc` over `bytes[start, end)`. Start with 0. The result is an unsigned 32-bit number, and
 * `crc32c(b, crc32c(a, 0))` equals the checksum of a then b.
 */
export function crc32c(bytes: Uint8Array, crc = 0, start = 0, end: number = bytes.length): number {
  const t = TABLES;
  if (t[1] === 0) fill(t);
  let c = ~crc;
  let i = start;
  if (end - start >= WORDS_BYTES_MIN) {
    const view = new DataView(bytes.buffer, bytes.byteOffset, end);
    for (const stop = end - 15; i < stop; i += 16) {
      c =
        ofWord(c ^ view.getInt32(i, true), 3072) ^
        ofWord(view.getInt32(i + 4, true), 2048) ^
        ofWord(view.getInt32(i + 8, true), 1024) ^
        ofWord(view.getInt32(i + 12, true), 0);
    }
  }
  for (const stop = end - 3; i < stop; i += 4) {
    c = ofWord(c ^ (bytes[i]! | (bytes[i + 1]! << 8) | (bytes[i + 2]! << 16) | (bytes[i + 3]! << 24)), 0);
  }
  for (; i < end; i++) c = t[(c ^ bytes[i]!) & 255]! ^ (c >>> 8);
  return ~c >>> 0;
}

/** Returns the contribution of four bytes to the checksum, using the four tables that start at `first`. */
function ofWord(word: number, first: number): number {
  const t = TABLES;
  return (
    t[first + 768 + (word & 255)]! ^
    t[first + 512 + ((word >>> 8) & 255)]! ^
    t[first + 256 + ((word >>> 16) & 255)]! ^
    t[first + (word >>> 24)]!
  );
}

/**
 * Fills the CRC lookup tables. Table k begins at index k * 256, and holds the checksum of each byte value followed by k
 * zero bytes.
 */
function fill(tables: Int32Array): void {
  for (let byte = 0; byte < 256; byte++) {
    let c = byte;
    for (let bit = 0; bit < 8; bit++) c = c & 1 ? (c >>> 1) ^ POLYNOMIAL : c >>> 1;
    tables[byte] = c;
  }
  for (let k = 1; k < 16; k++) {
    for (let byte = 0; byte < 256; byte++) {
      const previous = tables[(k - 1) * 256 + byte]!;
      tables[k * 256 + byte] = tables[previous & 255]! ^ (previous >>> 8);
    }
  }
}

/**
 * Four tables of 256 entries, filled at the first use. Entry n of table k is the factor by which appending n · 256^k
 * bytes multiplies a checksum: x^(8 · n · 256^k) modulo the polynomial.
 */
const APPEND_FACTORS = new Int32Array(4 * 256);

/**
 * Returns the checksum of a then b, given the checksum of each and the length of b, which must be below 2^32. Takes as
 * long as checksumming a few hundred bytes. Hot path: see bench/pods.ts.
 */
export function crc32cCombine(crcOfA: number, crcOfB: number, bytesOfB: number): number {
  if (APPEND_FACTORS[0] === 0) fillAppendFactors();
  let crc = crcOfA | 0;
  for (let table = 0, left = bytesOfB; left !== 0; table += 256, left >>>= 8) {
    crc = multiply(crc, APPEND_FACTORS[table + (left & 255)]!);
  }
  return (crc ^ crcOfB) >>> 0;
}

function fillAppendFactors(): void {
  const one = 1 << 31;
  let step = one >>> 8;
  for (let table = 0; table < APPEND_FACTORS.length; table += 256) {
    let factor = one;
    for (let n = 0; n < 256; n++) {
      APPEND_FACTORS[table + n] = factor;
      factor = multiply(factor, step);
    }
    step = factor;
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
