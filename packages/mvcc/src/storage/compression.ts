/**
 * Compresses single records against a dictionary that their file shares, so that any record can be expanded without its
 * neighbours, in a few microseconds (docs/internals/decisions/0012-revision-files.md).
 *
 * It is LZ77 without entropy coding. A compressed record is a row of sequences, of which the last may end after its literals:
 *
 *     token │ more literals │ literals │ more match │ source
 *
 *     token    high half: the number of literals; low half: the length of the match less 4. 15 means that a varint adds more
 *     source   a varint. Odd: the match begins source / 2 bytes back in the record. Even: it lies in the dictionary, at a distance
 *              (source / 2, zigzag) from the expected place: the end of the last match there, plus all bytes since
 *
 * Objects of one kind differ in fields of equal length, such as ids and times, so most matches lie at the expected place.
 *
 * Hot: packages/mvcc/bench/compression.ts.
 */

import { copyBytes } from "@quorate/platform";
import { writeVarint } from "@quorate/protobuf";

export const DICTIONARY_BYTES_MAX: number = 128 * 1024;

/** Records of other sizes are stored as they are. The upper limit bounds the memory of compressor and expander. */
const RECORD_BYTES_MIN = 24;
const RECORD_BYTES_MAX = 2 * 1024 * 1024;
const KEPT_RECORD_BYTES_MAX = 64 * 1024;

/** After this many records that did not compress, as encrypted ones do not, only one in as many is tried. */
const PLAIN_RUN = 16;

const MATCH_BYTES_MIN = 4;
/** A match elsewhere than at the expected place pays for its source from this length on. */
const FOUND_BYTES_MIN = 6;
/** A match at the expected place that is this long is taken without a look at others. */
const GOOD_BYTES = 32;
/** Bytes that a hash covers. */
const HASHED_BYTES = 8;
const DICTIONARY_HASH_BITS = 16;
/** A dictionary of up to a quarter as many bytes has a table of this many bits: small files are many, and short-lived. */
const FIRST_DICTIONARY_HASH_BITS = 12;
const RECORD_HASH_BITS = 13;
/** From this many bytes on, a call into the engine copies faster than a loop over words. */
const NATIVE_BYTES_MIN = 64;
/** Loops over words may read and write this far beyond their end. */
const SLACK_BYTES = 8;

/**
 * The dictionary is a sample of the records that compress badly. It may take {@link FIRST_CREDIT_BYTES} at once and then a
 * sixteenth of what is stored, so each kind of record gets a share of it in proportion to what it costs.
 */
const FIRST_CREDIT_BYTES = 8 * 1024;
const STORED_BYTES_PER_CREDIT = 16;
const SAMPLE_BYTES_MAX = 32 * 1024;
/** A record that shrinks this many times has nothing to teach. */
const KNOWN_RATIO = 16;

/** Bytes with a view that reads and writes them by words. */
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

/** Compresses the records of one file, and lets the file's dictionary grow by them. */
export class Compressor {
  /** Holds the last result in [0, its length). */
  output: Buffer = Buffer.allocUnsafeSlow(0);
  /** The dictionary, and from DICTIONARY_BYTES_MAX on the record at hand. */
  #window: Words;
  #dictionaryBytes = 0;
  #creditBytes = 0;
  /** Records in a row that were left as they are. */
  #plainCount = 0;
  /** By hash, the last place in the window that had it. Entries may be stale: the bytes there are compared. */
  #inDictionary = new Int32Array(1 << FIRST_DICTIONARY_HASH_BITS);
  #dictionaryShift = 32 - FIRST_DICTIONARY_HASH_BITS;
  readonly #inRecord = new Int32Array(1 << RECORD_HASH_BITS);

  /** @param dictionary what the file has of it so far; copied. */
  constructor(dictionary: Uint8Array) {
    this.#window = new Words(dictionary.length);
    this.#window.bytes.set(dictionary);
    this.#extendDictionary(dictionary.length);
    this.#creditBytes = Math.max(0, FIRST_CREDIT_BYTES - dictionary.length);
  }

  /** Borrowed until the next call of {@link compress}. It only ever grows at its end. */
  get dictionary(): Uint8Array {
    return this.#window.bytes.subarray(0, this.#dictionaryBytes);
  }

  /** Compresses `bytes[start, end)` into {@link output} and returns the length there; -1 if that would not save an eighth. */
  compress(bytes: Uint8Array, start: number, end: number): number {
    const sizeBytes = end - start;
    if (sizeBytes < RECORD_BYTES_MIN || sizeBytes > RECORD_BYTES_MAX) return -1;
    if (++this.#plainCount > PLAIN_RUN && this.#plainCount % PLAIN_RUN !== 0) return -1;
    if (DICTIONARY_BYTES_MAX + sizeBytes > this.#window.capacity) this.#ensureCapacity(sizeBytes);
    copyBytes(bytes, start, end, this.#window.bytes, DICTIONARY_BYTES_MAX);
    let length = this.#encode(sizeBytes);
    const isSampled = this.#dictionaryBytes < DICTIONARY_BYTES_MAX && this.#sample(sizeBytes, length);
    if (isSampled) length = this.#encode(sizeBytes);
    if (length > sizeBytes - (sizeBytes >> 3)) return -1;
    if (!isSampled) this.#plainCount = 0;
    return length;
  }

  #ensureCapacity(sizeBytes: number): void {
    const capacityBytes = Math.min(2 * sizeBytes, RECORD_BYTES_MAX);
    const { dictionary } = this;
    this.#window = new Words(DICTIONARY_BYTES_MAX + capacityBytes);
    this.#window.bytes.set(dictionary);
    // A match of 4 bytes takes 3 at most with its token, one of 6 takes 5; only the counts of long literals add to the size.
    this.output = Buffer.allocUnsafeSlow(capacityBytes + (capacityBytes >> 3) + 16);
  }

  /** Adds the record at hand to the dictionary if it is its turn. It then compresses to one match, so it is not stored twice. */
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

  /** Takes at each place the longest of three candidates: the expected place, and the last ones with the same hash. */
  #encode(sizeBytes: number): number {
    const { bytes, view } = this.#window;
    const { output } = this;
    const inDictionary = this.#inDictionary;
    const dictionaryShift = this.#dictionaryShift;
    const inRecord = this.#inRecord;
    const dictionaryEnd = this.#dictionaryBytes;
    const end = DICTIONARY_BYTES_MAX + sizeBytes;
    let written = 0;
    let literalStart = DICTIONARY_BYTES_MAX;
    /** The expected place of a byte in the dictionary lies this far before it in the window. */
    let shift = DICTIONARY_BYTES_MAX;
    let misses = 0;
    for (let at = literalStart; at + HASHED_BYTES <= end; ) {
      let source = at - shift;
      let length = matchLength(view, source, at, Math.min(dictionaryEnd - source, end - at));
      if (length < GOOD_BYTES) {
        const hash = hashAt(view, at);
        const known = inDictionary[hash >>> dictionaryShift]!;
        const knownLength = matchLength(view, known, at, Math.min(dictionaryEnd - known, end - at));
        if (knownLength >= FOUND_BYTES_MIN && knownLength > length + 2) {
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
        // Bytes that do not compress are passed in ever longer steps.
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
    }
    return literalStart < end ? writeLiterals(bytes, literalStart, end, 0, output, written) : written;
  }
}

function hashAt(view: DataView, at: number): number {
  return Math.imul(Math.imul(view.getInt32(at, true), 0x9e37_79b1) ^ view.getInt32(at + 4, true), 0x85eb_ca6b);
}

/** How many bytes are equal from both places on, `limit` at most; 0 if fewer than MATCH_BYTES_MIN. */
function matchLength(view: DataView, source: number, at: number, limit: number): number {
  if (limit < MATCH_BYTES_MIN || view.getInt32(source, true) !== view.getInt32(at, true)) return 0;
  for (let length = 4; length < limit; length += 4) {
    const difference = view.getInt32(source + length, true) ^ view.getInt32(at + length, true);
    // The lowest bit that is set lies in the first byte that differs.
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

/** Expands the records of one file, one at a time. */
export class Decompressor {
  /** Length of the dictionary. An expanded record begins here. */
  readonly recordStart: number;
  /** The dictionary, and behind it the last record: copying within one buffer is fastest. */
  #window: Words;
  /** Where {@link #varint} reads. */
  #at = 0;

  /** @param dictionary copied. */
  constructor(dictionary: Uint8Array) {
    this.recordStart = dictionary.length;
    this.#window = new Words(dictionary.length);
    this.#window.bytes.set(dictionary);
  }

  get dictionary(): Uint8Array {
    return this.#window.bytes.subarray(0, this.recordStart);
  }

  /**
   * Expands `bytes[start, end)` to a record of `sizeBytes`, which lies at {@link recordStart} of the result and is borrowed until the
   * next call. Null if the bytes are no compressed record of that size.
   */
  decompress(bytes: Uint8Array, start: number, end: number, sizeBytes: number): Buffer | null {
    if (sizeBytes > RECORD_BYTES_MAX) return null;
    const { recordStart } = this;
    const recordEnd = recordStart + sizeBytes;
    const window = recordEnd > this.#window.capacity ? this.#largerWindow(sizeBytes) : this.#window;
    let at = recordStart;
    let shift = recordStart;
    this.#at = start;
    while (this.#at < end) {
      const token = bytes[this.#at++]!;
      const count = token >> 4 === 15 ? 15 + this.#varint(bytes) : token >> 4;
      if (count > end - this.#at || count > recordEnd - at) return null;
      at = copyBytes(bytes, this.#at, this.#at + count, window.bytes, at);
      this.#at += count;
      if (this.#at === end) break;
      const length = MATCH_BYTES_MIN + ((token & 15) === 15 ? 15 + this.#varint(bytes) : token & 15);
      const code = this.#varint(bytes);
      const isInRecord = (code & 1) === 1;
      if (!isInRecord) shift -= (code >> 2) ^ -((code >> 1) & 1);
      const source = at - (isInRecord ? code >> 1 : shift);
      const isInBounds = isInRecord
        ? source >= recordStart && source < at
        : source >= 0 && source + length <= recordStart;
      if (!isInBounds || length > recordEnd - at) return null;
      copyMatch(window, source, at, length);
      at += length;
    }
    return at === recordEnd && this.#at === end ? window.bytes : null;
  }

  /** Hundreds of files may be open, so the room for a large record is not kept. */
  #largerWindow(sizeBytes: number): Words {
    const isKept = sizeBytes <= KEPT_RECORD_BYTES_MAX;
    const window = new Words(this.recordStart + (isKept ? Math.min(2 * sizeBytes, KEPT_RECORD_BYTES_MAX) : sizeBytes));
    window.bytes.set(this.dictionary);
    if (isKept) this.#window = window;
    return window;
  }

  /** Reads four bytes at most, which hold every number that a compressor writes. */
  #varint(bytes: Uint8Array): number {
    let value = 0;
    for (let bits = 0; bits < 28; bits += 7) {
      const byte = bytes[this.#at++]!;
      value |= (byte & 0x7f) << bits;
      if (byte < 0x80) break;
    }
    return value;
  }
}

/** Copies forwards, so that a match which overlaps its own beginning repeats it. */
function copyMatch({ bytes, view }: Words, source: number, at: number, length: number): void {
  if (length < NATIVE_BYTES_MIN && at - source >= 4) {
    for (let i = 0; i < length; i += 4) view.setInt32(at + i, view.getInt32(source + i, true), true);
    return;
  }
  // Each round doubles what can be repeated.
  for (let to = at; to < at + length; to += to - source) {
    bytes.copyWithin(to, source, source + Math.min(to - source, at + length - to));
  }
}
