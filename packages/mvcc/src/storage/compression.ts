/**
 * Compresses records individually against a per-file dictionary, so that any record can be decompressed on its own in a
 * few microseconds (docs/internals/decisions/0012-revision-files.md).
 *
 * The format is LZ77 without entropy coding. A compressed record is a series of sequences, and the last may end after
 * its literals:
 *
 *     token │ more literals │ literals │ more match │ source
 *
 *     token    high nibble: the number of literals; low nibble: the match length minus 4. 15 means that a varint adds more
 *     source   a varint. Odd: the match starts source / 2 bytes back in the record. Even: it is in the dictionary, at a distance
 *              (source / 2, zigzag) from the predicted offset: the end of the last dictionary match, plus all bytes since
 *
 * Objects of one type usually differ only in fixed-length fields, such as IDs and timestamps, so most matches are at
 * the predicted offset.
 *
 * Hot path: see packages/mvcc/bench/compression.ts.
 */

import { copyBytes } from "@quorate/platform";
import { writeVarint } from "@quorate/protobuf";

export const DICTIONARY_BYTES_MAX: number = 128 * 1024;

/**
 * Records outside this size range are stored uncompressed. The upper limit bounds the memory of compressor and
 * decompressor.
 */
const RECORD_BYTES_MIN = 24;
const RECORD_BYTES_MAX = 2 * 1024 * 1024;
/** A decompressor keeps a buffer for a record and its stored form up to this size. */
const KEPT_RECORD_BYTES_MAX = 128 * 1024;

/**
 * After this many consecutive incompressible records of one size class (encrypted values, for example), compression is
 * tried only once per this many records of the class.
 */
const PLAIN_RUN = 16;

const MATCH_BYTES_MIN = 4;
/**
 * The minimum length of a match that was found by hash lookup, rather than at the offset predicted from the previous
 * dictionary match. A shorter match saves fewer bytes than it takes to encode the match's location.
 */
const FOUND_BYTES_MIN = 6;
/**
 * The minimum length of a dictionary match that was found by hash lookup, in a large record that has so far compressed
 * by SIMILAR_RATIO. Shorter matches save such a record little space, and slow down its decompression.
 */
const SIMILAR_FOUND_BYTES_MIN = 12;
const SIMILAR_RATIO = 3;
const LARGE_RECORD_BYTES = 2048;
/**
 * The match length that is good enough to stop searching. The compressor first tries the dictionary offset predicted
 * from the previous match, and tries no other candidate if the match there is this long.
 */
const GOOD_BYTES = 32;
/** The number of bytes hashed to find match candidates. */
const HASHED_BYTES = 8;
const DICTIONARY_HASH_BITS = 16;
/**
 * The dictionary's hash table starts with 2 to the power of this many entries. The table is enlarged once the
 * dictionary's size in bytes exceeds a quarter of the entry count. Starting small keeps the many small, short-lived
 * files cheap.
 */
const FIRST_DICTIONARY_HASH_BITS = 12;
const RECORD_HASH_BITS = 13;
/** From this length on, a native copy is faster than a word-by-word loop. */
const NATIVE_BYTES_MIN = 256;
/** Buffer padding: word-by-word loops may read and write this many bytes past their end. */
const SLACK_BYTES = 16;

/**
 * The number of bytes by which a file's compression dictionary may grow at first. After that it may grow by a sixteenth
 * of the bytes stored. The dictionary is a sample of the records that compress badly, so each type of record gets a
 * share of the dictionary proportional to its stored size.
 */
const FIRST_CREDIT_BYTES = 8 * 1024;
const STORED_BYTES_PER_CREDIT = 16;
const SAMPLE_BYTES_MAX = 32 * 1024;
/** A record that already compresses by this factor is not added to the dictionary. */
const KNOWN_RATIO = 16;

/** A padded buffer with a DataView for word-sized reads and writes. */
class Words {
  readonly bytes: Buffer;
  readonly view: DataView;
  readonly capacity: number;

  constructor(capacity: number) {
    this.bytes = Buffer.allocUnsafeSlow(capacity + SLACK_BYTES);
    this.view = new DataView(this.bytes.buffer);
    this.capacity = capacity;
  }
}

/** Compresses the records of one file, and builds the file's dictionary from samples of them. */
export class Compressor {
  /** The output of the last {@link compress} call, starting at offset 0. */
  output: Buffer = Buffer.allocUnsafeSlow(0);
  /** The compressor's search window: the dictionary, followed by the current record at offset DICTIONARY_BYTES_MAX. */
  #window: Words;
  #dictionaryBytes = 0;
  #creditBytes = 0;
  /**
   * For each size class, the number of consecutive records stored uncompressed, and how many more to store without a
   * trial. Sizes between two powers of two form a class, so that encrypted objects of one type do not keep objects of
   * another type from being compressed.
   */
  readonly #plainCounts = new Int32Array(32);
  readonly #skipCounts = new Int32Array(32);
  /**
   * Maps a hash to the last window offset with that hash. Entries may be stale, so candidates are verified by comparing
   * bytes.
   */
  #inDictionary = new Int32Array(1 << FIRST_DICTIONARY_HASH_BITS);
  #dictionaryShift = 32 - FIRST_DICTIONARY_HASH_BITS;
  readonly #inRecord = new Int32Array(1 << RECORD_HASH_BITS);

  /** @param dictionary the file's existing dictionary; copied. */
  constructor(dictionary: Uint8Array) {
    this.#window = new Words(dictionary.length);
    this.#window.bytes.set(dictionary);
    this.#extendDictionary(dictionary.length);
    this.#creditBytes = Math.max(0, FIRST_CREDIT_BYTES - dictionary.length);
  }

  /** The current dictionary, borrowed until the next {@link compress} call. It is append-only. */
  get dictionary(): Uint8Array {
    return this.#window.bytes.subarray(0, this.#dictionaryBytes);
  }

  /**
   * Compresses `bytes[start, end)` into {@link output} and returns the compressed length. Returns -1 if the record
   * should be stored uncompressed, which happens in these cases:
   * - Compression would save less than an eighth of the record's size.
   * - The record is too small or too large.
   * - Compression was not tried, because many consecutive records of a similar size were incompressible.
   */
  compress(bytes: Uint8Array, start: number, end: number): number {
    const sizeBytes = end - start;
    if (sizeBytes < RECORD_BYTES_MIN || sizeBytes > RECORD_BYTES_MAX) return -1;
    const sizeClass = Math.clz32(sizeBytes);
    this.#plainCounts[sizeClass]!++;
    if (--this.#skipCounts[sizeClass]! > 0) return -1;
    if (DICTIONARY_BYTES_MAX + sizeBytes > this.#window.capacity) this.#ensureCapacity(sizeBytes);
    copyBytes(bytes, start, end, this.#window.bytes, DICTIONARY_BYTES_MAX);
    let length = this.#encode(sizeBytes);
    const isSampled = this.#dictionaryBytes < DICTIONARY_BYTES_MAX && this.#sample(sizeBytes, length);
    if (isSampled) length = this.#encode(sizeBytes);
    const isWorthwhile = length <= sizeBytes - (sizeBytes >> 3);
    // A sampled record matches itself, which says nothing about the records that follow.
    if (isWorthwhile && !isSampled) this.#plainCounts[sizeClass] = 0;
    this.#skipCounts[sizeClass] = trialIntervalAfter(this.#plainCounts[sizeClass]!, sizeBytes);
    return isWorthwhile ? length : -1;
  }

  #ensureCapacity(sizeBytes: number): void {
    const capacityBytes = Math.min(2 * sizeBytes, RECORD_BYTES_MAX);
    const { dictionary } = this;
    this.#window = new Words(DICTIONARY_BYTES_MAX + capacityBytes);
    this.#window.bytes.set(dictionary);
    // Worst-case output size: a 4-byte match encodes in at most 3 bytes and a 6-byte match in 5, so only the length
    // prefixes of long literals add overhead.
    this.output = Buffer.allocUnsafeSlow(capacityBytes + (capacityBytes >> 3) + 16);
  }

  /**
   * Adds the current record to the compression dictionary, if the dictionary's growth allowance permits. The record
   * then compresses to a single reference into the dictionary, so its bytes are not stored twice.
   */
  #sample(sizeBytes: number, storedBytes: number): boolean {
    this.#creditBytes += storedBytes / STORED_BYTES_PER_CREDIT;
    if (this.#creditBytes <= 0 || storedBytes * KNOWN_RATIO <= sizeBytes) return false;
    const sampleBytes = Math.min(sizeBytes, SAMPLE_BYTES_MAX, DICTIONARY_BYTES_MAX - this.#dictionaryBytes);
    this.#window.bytes.copyWithin(this.#dictionaryBytes, DICTIONARY_BYTES_MAX, DICTIONARY_BYTES_MAX + sampleBytes);
    this.#extendDictionary(sampleBytes);
    this.#creditBytes -= sampleBytes;
    return true;
  }

  #extendDictionary(sizeBytes: number): void {
    const { view } = this.#window;
    let start = this.#dictionaryBytes;
    this.#dictionaryBytes += sizeBytes;
    if (this.#inDictionary.length < Math.min(4 * this.#dictionaryBytes, 1 << DICTIONARY_HASH_BITS)) {
      this.#inDictionary = new Int32Array(1 << DICTIONARY_HASH_BITS);
      this.#dictionaryShift = 32 - DICTIONARY_HASH_BITS;
      start = 0;
    }
    for (let at = start; at + HASHED_BYTES <= this.#dictionaryBytes; at++) {
      this.#inDictionary[hashAt(view, at) >>> this.#dictionaryShift] = at;
    }
  }

  /**
   * Compresses the current record. At each offset, picks the longest of three candidate matches: the dictionary offset
   * predicted from the previous match, the latest hash hit in the dictionary, and the latest hash hit earlier in the
   * record.
   */
  #encode(sizeBytes: number): number {
    const { bytes, view } = this.#window;
    const { output } = this;
    const inDictionary = this.#inDictionary;
    const dictionaryShift = this.#dictionaryShift;
    const inRecord = this.#inRecord;
    const dictionaryEnd = this.#dictionaryBytes;
    const end = DICTIONARY_BYTES_MAX + sizeBytes;
    let knownLengthMin = FOUND_BYTES_MIN;
    let written = 0;
    let literalStart = DICTIONARY_BYTES_MAX;
    /**
     * The distance from the current byte back to the place in the dictionary where its match is expected. The
     * dictionary and the record are in one buffer.
     */
    let shift = DICTIONARY_BYTES_MAX;
    let misses = 0;
    for (let at = literalStart; at + HASHED_BYTES <= end;) {
      let source = at - shift;
      let length = matchLength(view, source, at, Math.min(dictionaryEnd - source, end - at));
      if (length < GOOD_BYTES) {
        const hash = hashAt(view, at);
        const known = inDictionary[hash >>> dictionaryShift]!;
        const knownLength = matchLength(view, known, at, Math.min(dictionaryEnd - known, end - at));
        if (knownLength >= knownLengthMin && knownLength > length + 2) {
          source = known;
          length = knownLength;
        }
        const earlier = inRecord[hash >>> (32 - RECORD_HASH_BITS)]!;
        inRecord[hash >>> (32 - RECORD_HASH_BITS)] = at;
        const earlierLength = earlier !== 0 && earlier < at ? matchLength(view, earlier, at, end - at) : 0;
        if (earlierLength >= FOUND_BYTES_MIN && earlierLength > length + 2) {
          source = earlier;
          length = earlierLength;
        }
      }
      if (length === 0) {
        // Skip incompressible data in increasingly large steps.
        at += 1 + (misses++ >> 2);
        continue;
      }
      const isInRecord = source >= DICTIONARY_BYTES_MAX;
      const sourceMin = isInRecord ? DICTIONARY_BYTES_MAX : 0;
      for (; at > literalStart && source > sourceMin && bytes[at - 1] === bytes[source - 1]; length++) {
        at--;
        source--;
      }
      written = writeLiterals(bytes, literalStart, at, length - MATCH_BYTES_MIN, output, written);
      if (length - MATCH_BYTES_MIN >= 15) written = writeVarint(output, written, length - MATCH_BYTES_MIN - 15);
      const distance = source - (at - shift);
      const code = isInRecord ? (at - source) * 2 + 1 : ((distance << 1) ^ (distance >> 31)) * 2;
      written = writeVarint(output, written, code);
      if (!isInRecord) shift = at - source;
      at += length;
      literalStart = at;
      misses = 0;

      const isSimilar = sizeBytes >= LARGE_RECORD_BYTES && written * SIMILAR_RATIO < at - DICTIONARY_BYTES_MAX;
      knownLengthMin = isSimilar ? SIMILAR_FOUND_BYTES_MIN : FOUND_BYTES_MIN;
    }
    return literalStart < end ? writeLiterals(bytes, literalStart, end, 0, output, written) : written;
  }
}

/**
 * Returns the number of records from one compression trial to the next, after `plainCount` incompressible records. For
 * records above 1 KiB, the interval grows to an eighth of the run: the large records between two trials evict the hash
 * tables from the CPU cache, which makes a trial expensive.
 */
function trialIntervalAfter(plainCount: number, sizeBytes: number): number {
  return plainCount < PLAIN_RUN ? 1 : Math.max(Math.min(plainCount >> 3, sizeBytes >> 6), PLAIN_RUN);
}

function hashAt(view: DataView, at: number): number {
  return Math.imul(Math.imul(view.getInt32(at, true), 0x9e37_79b1) ^ view.getInt32(at + 4, true), 0x85eb_ca6b);
}

/** Returns the length of the match between two offsets, at most `limit`; 0 if it is shorter than MATCH_BYTES_MIN. */
function matchLength(view: DataView, source: number, at: number, limit: number): number {
  if (limit < MATCH_BYTES_MIN || view.getInt32(source, true) !== view.getInt32(at, true)) return 0;
  for (let length = 4; length < limit; length += 4) {
    const difference = view.getInt32(source + length, true) ^ view.getInt32(at + length, true);
    // The lowest set bit identifies the first byte that differs.
    if (difference !== 0) return Math.min(limit, length + ((31 - Math.clz32(difference & -difference)) >> 3));
  }
  return limit;
}

/** Writes a sequence's token and literals; returns the position after them. */
function writeLiterals(from: Uint8Array, start: number, end: number, match: number, into: Buffer, at: number): number {
  const count = end - start;
  into[at] = (Math.min(count, 15) << 4) | Math.min(match, 15);
  return copyBytes(from, start, end, into, count < 15 ? at + 1 : writeVarint(into, at + 1, count - 15));
}

/** Decompresses the records of one file, one at a time. */
export class Decompressor {
  /** The offset of a decompressed record in the output buffer, equal to the dictionary's length. */
  readonly recordStart: number;
  /**
   * All that decompressing reads and writes is in one buffer, because copying within one buffer is fastest:
   *
   *     dictionary │ the last decompressed record │ slack │ a copy of its stored bytes │ slack
   */
  #window: Words;
  /** The buffer for records that do not fit `#window`; null unless it is kept. */
  #largeWindow: Words | null = null;

  /** @param dictionary the file's compression dictionary, which is copied. */
  constructor(dictionary: Uint8Array) {
    this.recordStart = dictionary.length;
    this.#window = new Words(dictionary.length);
    this.#window.bytes.set(dictionary);
  }

  get dictionary(): Uint8Array {
    return this.#window.bytes.subarray(0, this.recordStart);
  }

  /**
   * Decompresses `bytes[start, end)` into a record of `sizeBytes`. The record starts at {@link recordStart} in the
   * returned buffer, which is borrowed until the next call. Returns null if the input is malformed or has a different
   * size. With `neededBytes`, only that many bytes at the record's start are valid.
   */
  decompress(
    bytes: Uint8Array,
    start: number,
    end: number,
    sizeBytes: number,
    neededBytes: number = sizeBytes,
  ): Buffer | null {
    if (sizeBytes > RECORD_BYTES_MAX) return null;
    const { recordStart } = this;
    const recordEnd = recordStart + sizeBytes;
    const storedStart = recordEnd + SLACK_BYTES;
    const storedEnd = storedStart + end - start;
    const window = storedEnd > this.#window.capacity ? this.#largerWindow(storedEnd - recordStart) : this.#window;
    // Apart from its literals, a sequence has at most 13 bytes, and yields at least 4.
    copyBytes(bytes, start, Math.min(end, start + 4 * neededBytes + 32), window.bytes, storedStart);
    return decode(window, recordStart, sizeBytes, neededBytes, end - start) ? window.bytes : null;
  }

  /**
   * Sets whether the buffer of a large record is kept for the next one. By default it is not, because hundreds
   * of files may be open. But a scan that allocates one for each record outruns the garbage collector.
   */
  keepLargeWindow(isKept: boolean): void {
    this.#largeWindow = isKept ? this.#window : null;
  }

  #largerWindow(sizeBytes: number): Words {
    const large = this.#largeWindow;
    if (large !== null && this.recordStart + sizeBytes <= large.capacity) return large;
    const isSmall = sizeBytes <= KEPT_RECORD_BYTES_MAX;
    const window = new Words(this.recordStart + (isSmall ? Math.min(2 * sizeBytes, KEPT_RECORD_BYTES_MAX) : sizeBytes));
    window.bytes.set(this.dictionary);
    if (isSmall) this.#window = window;
    else if (large !== null) this.#largeWindow = window;
    return window;
  }
}

/**
 * Decompresses the record that is stored in a decompressor's window, at least `neededBytes` of it. Returns false if it is
 * malformed. Varints have at most four bytes, which is enough for every number that the compressor writes.
 *
 * All offsets fit in 30 bits. Each `| 0` tells V8 so, which then omits a check for overflow.
 */
function decode(window: Words, start: number, sizeBytes: number, neededBytes: number, storedBytes: number): boolean {
  const { bytes, view } = window;
  const recordStart = start | 0;
  const recordEnd = (recordStart + sizeBytes) | 0;
  const neededEnd = (neededBytes < sizeBytes ? recordStart + neededBytes : recordEnd + 1) | 0;
  const storedEnd = (recordEnd + SLACK_BYTES + storedBytes) | 0;

  let from = (recordEnd + SLACK_BYTES) | 0;
  let at = recordStart;
  let shift = at;
  while (from < storedEnd) {
    const token = view.getUint8(from);
    from = (from + 1) | 0;

    let count = token >> 4;
    if (count === 15) {
      const word = view.getInt32(from, true);
      const width = varintWidth(word);
      count = (count + varintValue(word, width)) | 0;
      from = (from + width) | 0;
    }

    const literalsEnd = (at + count) | 0;
    const storedLiteralsEnd = (from + count) | 0;
    if (storedLiteralsEnd > storedEnd || literalsEnd > recordEnd) return false;
    if (literalsEnd > neededEnd) count = (neededEnd - at) | 0;

    copyWords(bytes, view, from, at, count);
    at = literalsEnd;
    from = storedLiteralsEnd;
    if (at >= neededEnd) return true;
    if (from === storedEnd) break;

    let length = MATCH_BYTES_MIN + (token & 15);
    if ((token & 15) === 15) {
      const word = view.getInt32(from, true);
      const isOneByte = (word & 0x80) === 0;
      if (isOneByte) {
        length = (length + (word & 0x7f)) | 0;
        from = (from + 1) | 0;
      } else {
        const width = varintWidth(word);
        length = (length + varintValue(word, width)) | 0;
        from = (from + width) | 0;
      }
    }

    const word = view.getInt32(from, true);
    const width = varintWidth(word);
    const code = varintValue(word, width);
    from = (from + width) | 0;

    let source = (at - (code >> 1)) | 0;
    if ((code & 1) === 0) {
      shift = (shift - ((code >> 2) ^ ((code << 30) >> 31))) | 0;
      source = (at - shift) | 0;
      if (source < 0 || ((source + length) | 0) > recordStart) return false;
    } else if (source < recordStart || source === at) return false;

    const matchEnd = (at + length) | 0;
    if (matchEnd > recordEnd) return false;
    if (matchEnd > neededEnd) length = (neededEnd - at) | 0;

    if (((source + length) | 0) <= at) copyWords(bytes, view, source, at, length);
    else repeat(bytes, source, at, length);
    at = matchEnd;
    if (at >= neededEnd) return from <= storedEnd;
  }
  return at === recordEnd && from === storedEnd;
}

/** Returns the size of the varint at the start of a little-endian word, without a branch. */
function varintWidth(word: number): number {
  const ends = (~word & 0x80_8080) | 0x4000_0000;
  return (39 - Math.clz32(ends & -ends)) >> 3;
}

function varintValue(word: number, width: number): number {
  const all = (word & 0x7f) | ((word >> 1) & 0x3f80) | ((word >> 2) & 0x1f_c000) | ((word >> 3) & 0xfe0_0000);
  return all & ((1 << (7 * width)) - 1);
}

/** Copies bytes that do not overlap their copy. May overwrite up to SLACK_BYTES after the copy. */
function copyWords(bytes: Buffer, view: DataView, source: number, at: number, length: number): void {
  if (length < NATIVE_BYTES_MIN) {
    for (let i = 0; ; i = (i + 16) | 0) {
      // Floats serve as words of 64 bits, because V8 may allocate a bigint. Every float but a NaN keeps its bits.
      const first = view.getFloat64((source + i) | 0, true);
      const second = view.getFloat64((source + i + 8) | 0, true);
      if (Number.isNaN(first) || Number.isNaN(second)) break;

      view.setFloat64((at + i) | 0, first, true);
      view.setFloat64((at + i + 8) | 0, second, true);
      if (((i + 16) | 0) >= length) return;
    }
  }

  bytes.copyWithin(at, source, source + length);
}

/** Copies a match that overlaps its own output, and so repeats a pattern. */
function repeat(bytes: Buffer, source: number, at: number, length: number): void {
  // Each iteration doubles the length of the repeated pattern.
  for (let to = at; to < at + length; to += to - source) {
    bytes.copyWithin(to, source, source + Math.min(to - source, at + length - to));
  }
}
