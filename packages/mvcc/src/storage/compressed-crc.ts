/**
 * Computes the CRC-32C of a record from its compressed form (compression.ts), without decompressing it. The work grows
 * with the compressed size, so a compaction hashes a Kubernetes object several times faster (bench/pods.ts).
 *
 * A CRC is linear. If a text's prefixes that end at s and at s + n have the checksums P(s) and P(s + n), then appending
 * those n bytes to anything with the checksum c yields
 *
 *     shift(c ^ P(s), n) ^ P(s + n)
 *
 * So a match costs the same whatever its length. The checksums of all prefixes of the dictionary are computed once. The
 * checksum of a prefix of the record is derived from the sequence in which that prefix ends.
 */
import { crc32cPrefixes, crc32cShift } from "@quorate/crc32c";
import { DICTIONARY_BYTES_MAX, MATCH_BYTES_MIN } from "./compression.ts";

/** Longer input is not handled, which bounds the memory for its sequences. */
const STORED_BYTES_MAX = 16 * 1024;
/** A record that is compressed by less than this factor is decompressed and checksummed faster. */
const RATIO_MIN = 10;
/** A match may repeat an earlier match, which may repeat another. Longer chains are not followed. */
const CHAIN_MAX = 32;

/**
 * The fields of a sequence (literals, then a match) that has been processed:
 * - MATCH_AT: the offset in the record at which the match starts;
 * - LITERAL_END: the index in `#literalCrcs` of the checksum of the record up to MATCH_AT;
 * - SOURCE: the offset of the match's source in the dictionary, or the bitwise complement of its offset in the record;
 * - DIFFERENCE: the term c ^ P(s) of the formula above.
 */
const MATCH_AT = 0;
const LITERAL_END = 1;
const SOURCE = 2;
const DIFFERENCE = 3;
const FIELDS = 4;

export class CompressedCrc {
  /** The checksum of each prefix of the dictionary, by the prefix's length. */
  readonly #dictionaryCrcs = new Int32Array(DICTIONARY_BYTES_MAX + 1);
  #dictionaryBytes = 0;
  /** The checksums of the record's prefixes that end in literals, or just before them, in ascending order. */
  readonly #literalCrcs = new Int32Array(STORED_BYTES_MAX + 1);
  /** The record's sequences so far, and the offset in the record at which each starts. A sequence has 2 bytes or more. */
  readonly #sequences = new Int32Array((STORED_BYTES_MAX / 2 + 1) * FIELDS);
  readonly #starts = new Int32Array(STORED_BYTES_MAX / 2 + 1);
  #isChainTooLong = false;
  /** The read offset in the compressed input. */
  #at = 0;

  /** True if {@link crcOf} is likely to be faster than decompressing a record of these sizes. */
  static isWorthwhile(storedBytes: number, sizeBytes: number): boolean {
    return storedBytes <= STORED_BYTES_MAX && storedBytes * RATIO_MIN <= sizeBytes;
  }

  /** Prepares for the records of a file with this dictionary, which is borrowed until return. */
  useDictionary(dictionary: Uint8Array): void {
    this.#dictionaryBytes = dictionary.length;
    crc32cPrefixes(dictionary, 0, 0, dictionary.length, this.#dictionaryCrcs, 1);
  }

  /**
   * Returns the CRC-32C of the record of `sizeBytes` that is compressed in `bytes[start, end)`. Returns -1 if the caller
   * has to decompress the record, because it is malformed, too long, or made of long chains of matches.
   */
  crcOf(bytes: Uint8Array, start: number, end: number, sizeBytes: number): number {
    if (end - start > STORED_BYTES_MAX) return -1;
    const dictionaryCrcs = this.#dictionaryCrcs;
    const literalCrcs = this.#literalCrcs;
    const sequences = this.#sequences;
    let crc = 0;
    let at = 0;
    let literalAt = 0;
    /** The distance from `at` to the dictionary offset at which the next match is predicted. */
    let shift = 0;
    this.#at = start;
    this.#isChainTooLong = false;
    for (let sequence = 0; this.#at < end; sequence++) {
      const token = bytes[this.#at++]!;
      const count = token >> 4 === 15 ? 15 + this.#varint(bytes) : token >> 4;
      if (count > end - this.#at || count > sizeBytes - at) return -1;
      this.#starts[sequence] = at;
      literalCrcs[literalAt] = crc;
      crc = crc32cPrefixes(bytes, crc, this.#at, this.#at + count, literalCrcs, literalAt + 1);
      this.#at += count;
      at += count;
      if (this.#at === end) break;
      const fields = sequence * FIELDS;
      sequences[fields + MATCH_AT] = at;
      sequences[fields + LITERAL_END] = literalAt + count;
      literalAt += count + 1;
      const length = MATCH_BYTES_MIN + ((token & 15) === 15 ? 15 + this.#varint(bytes) : token & 15);
      const code = this.#varint(bytes);
      if (length > sizeBytes - at) return -1;
      if ((code & 1) === 0) {
        shift += (code >> 2) ^ -((code >> 1) & 1);
        const source = at + shift;
        if (source < 0 || source + length > this.#dictionaryBytes) return -1;
        const difference = crc ^ dictionaryCrcs[source]!;
        sequences[fields + SOURCE] = source;
        sequences[fields + DIFFERENCE] = difference;
        crc = crc32cShift(difference, length) ^ dictionaryCrcs[source + length]!;
      } else {
        const source = at - (code >> 1);
        if (source < 0 || source >= at) return -1;
        const difference = crc ^ this.#prefixCrc(source, sequence);
        sequences[fields + SOURCE] = ~source;
        sequences[fields + DIFFERENCE] = difference;
        crc = crc32cShift(difference, length) ^ this.#prefixCrc(source + length, sequence);
        if (this.#isChainTooLong) return -1;
      }
      at += length;
    }
    return at === sizeBytes && this.#at === end ? crc >>> 0 : -1;
  }

  /** Returns the checksum of the record's first `lengthBytes`, which end in the sequence `last` or an earlier one. */
  #prefixCrc(lengthBytes: number, last: number): number {
    const sequences = this.#sequences;
    const starts = this.#starts;
    let crc = 0;
    let end = lengthBytes;
    for (let left = CHAIN_MAX; left > 0; left--) {
      // A binary search without branches, which would be unpredictable.
      let sequence = 0;
      for (let count = last + 1; count > 1; count -= count >> 1) {
        sequence += (count >> 1) & ~((end - starts[sequence + (count >> 1)]!) >> 31);
      }
      const fields = sequence * FIELDS;
      const matchedBytes = end - sequences[fields + MATCH_AT]!;
      if (matchedBytes <= 0) return crc ^ this.#literalCrcs[sequences[fields + LITERAL_END]! + matchedBytes]!;
      crc ^= crc32cShift(sequences[fields + DIFFERENCE]!, matchedBytes);
      const source = sequences[fields + SOURCE]!;
      if (source >= 0) return crc ^ this.#dictionaryCrcs[source + matchedBytes]!;
      end = ~source + matchedBytes;
    }
    this.#isChainTooLong = true;
    return 0;
  }

  /** Reads a varint of at most four bytes, as the decompressor does. */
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
