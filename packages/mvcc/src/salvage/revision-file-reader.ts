/**
 * Reads the readable parts of a possibly corrupt revision file (storage/revision-file.ts) without modifying it. A block
 * is accepted if it passes its checksum, if necessary after correcting a single bit. A compressed record also needs the
 * dictionary bytes that it references to be intact.
 */
import { crc32 } from "node:zlib";
import {
  type Corruption,
  type Disk,
  type DiskFile,
  findFlippedBit,
  flipBit,
  flippedBitText,
  readOrZeroes,
} from "@quorate/platform";
import { BLOCK_RECORDS_MAX, BlockCursor, CHECKSUM_BYTES, correctFlippedBit, isIntact } from "../storage/block.ts";
import { Decompressor, DICTIONARY_BYTES_MAX } from "../storage/compression.ts";
import { RecordCorruptError, RecordView } from "../store/key-value.ts";
import type { CommittedFile } from "./manifest-reader.ts";
import type { StoredRecord } from "./record-streams.ts";

export type Report = (corruption: Corruption) => void;

/**
 * A record from a block that has passed its checksum. `bytes` is null if decompressing the record needs a corrupt part
 * of the file's compression dictionary.
 */
export interface BlockRecord extends Omit<StoredRecord, "bytes"> {
  readonly bytes: Uint8Array | null;
  /**
   * The key as decompressed with the corrupt dictionary, possibly wrong. Null if `bytes` is set or no key can be
   * parsed.
   */
  readonly likelyKey: Uint8Array | null;
}

/** The protobuf tag of the key field, which is the first byte of every non-empty record. */
const KEY_TAG = 0x0a;

export class RevisionFileReader {
  readonly path: string;
  readonly sizeBytes: number;
  readonly #id: number;
  readonly #file: DiskFile;
  readonly #report: Report;
  readonly #asStored: Decompressor;
  /**
   * Two decompressors that detect which records are still safe to read when the end of the compression dictionary is
   * corrupt. Null if the whole dictionary is trusted. Both use the dictionary's intact prefix, but one has the rest
   * filled with 0x00 and the other with 0xff. If both produce the same bytes for a record, the record does not depend
   * on the corrupt part.
   */
  readonly #verified: readonly [Decompressor, Decompressor] | null = null;

  /**
   * Opens the data file. Call {@link close} after use.
   *
   * `states` has the file's metadata after each commit that changed the file, oldest first. It includes the size and
   * checksum of the file's compression dictionary. If commits were lost, the dictionary may have grown beyond the last
   * size in `states`, and the extra part is used unverified.
   */
  constructor(disk: Disk, path: string, id: number, states: readonly CommittedFile[], report: Report) {
    this.path = path;
    this.#id = id;
    this.#report = report;
    this.#file = disk.open(path, "read");
    this.sizeBytes = this.#file.sizeBytes();
    const dictionary = readOrZeroes(this.#file, 0, DICTIONARY_BYTES_MAX);
    const verifiedBytes = this.#verify(dictionary, states);
    this.#asStored = new Decompressor(dictionary);
    if (verifiedBytes === (states.at(-1)?.dictionaryBytes ?? 0)) return;
    this.#verified = [
      new Decompressor(dictionary.fill(0, verifiedBytes)),
      new Decompressor(dictionary.fill(0xff, verifiedBytes)),
    ];
  }

  /** Returns the records of the block `[offset, end)`, or null if it is unreadable. */
  blockAt(offset: number, end: number): BlockRecord[] | null {
    const bytes = readOrZeroes(this.#file, offset, end - offset);
    if (isIntact(bytes, this.#id, offset)) return this.#recordsIn(bytes);
    if (!correctFlippedBit(bytes, this.#id, offset)) return null;
    this.#report({ path: this.path, offset, detail: flippedBitText("a block", bytes.length), severity: "recoverable" });
    return this.#recordsIn(bytes);
  }

  /**
   * Parses keys from an unreadable block on a best-effort basis. The result may contain wrong keys and may be
   * incomplete.
   */
  likelyKeysAt(offset: number, end: number): (Uint8Array | null)[] {
    const cursor = new BlockCursor();
    const bytes = readOrZeroes(this.#file, offset, end - offset);
    cursor.open(bytes, 0, bytes.length, 0);
    const keys: (Uint8Array | null)[] = [];
    while (keys.length < BLOCK_RECORDS_MAX && cursor.next()) keys.push(this.#likelyKey(cursor));
    return keys;
  }

  /**
   * Finds the file's blocks from offset `start` on when their locations are unknown, by looking for records followed by
   * their valid checksum. Returns the start and end offset of each block.
   */
  findBlocks(start: number): [offset: number, end: number][] {
    const bytes = readOrZeroes(this.#file, 0, this.sizeBytes);
    const blocks: [number, number][] = [];
    const cursor = new BlockCursor();
    const endOfBlockAt = (offset: number): number => {
      cursor.open(bytes, offset, bytes.length, 0);
      for (let count = 0; count < BLOCK_RECORDS_MAX && cursor.next() && this.#isPlausible(cursor); count++) {
        const end = cursor.end + CHECKSUM_BYTES;
        if (isIntact(bytes.subarray(offset, end), this.#id, offset)) return end;
      }
      return -1;
    };
    for (let offset = start; offset < bytes.length;) {
      const end = bytes[offset] === 0 ? -1 : endOfBlockAt(offset);
      if (end >= 0) blocks.push([offset, end]);
      offset = end >= 0 ? end : offset + 1;
    }
    return blocks;
  }

  close(): void {
    this.#file.close();
  }

  /** Returns the length of the dictionary prefix that passes its checksum. Corrects a single flipped bit in place. */
  #verify(dictionary: Buffer, states: readonly CommittedFile[]): number {
    const differenceOf = (state: CommittedFile): number =>
      crc32(dictionary.subarray(0, state.dictionaryBytes)) ^ state.dictionaryChecksum;
    const last = states.at(-1);
    if (last === undefined || differenceOf(last) === 0) return last?.dictionaryBytes ?? 0;
    const { path } = this;
    const bit = findFlippedBit(differenceOf(last), last.dictionaryBytes);
    if (bit >= 0 && bit < last.dictionaryBytes * 8) {
      flipBit(dictionary, bit);
      const detail = flippedBitText("the dictionary", last.dictionaryBytes);
      this.#report({ path, offset: bit >>> 3, detail, severity: "recoverable" });
      return last.dictionaryBytes;
    }
    const offset = states.findLast((state) => differenceOf(state) === 0)?.dictionaryBytes ?? 0;
    this.#report({ path, offset, detail: "the dictionary fails its checksum", severity: "unreadable" });
    return offset;
  }

  #recordsIn(block: Buffer): BlockRecord[] {
    const cursor = new BlockCursor();
    cursor.open(block, 0, block.length, 0);
    const records: BlockRecord[] = [];
    while (cursor.next()) {
      const { main, sub, isTombstone } = cursor;
      const bytes = cursor.isCompressed ? this.#decompressed(cursor) : block.subarray(cursor.start, cursor.end);
      records.push({ main, sub, isTombstone, bytes, likelyKey: bytes === null ? this.#likelyKey(cursor) : null });
    }
    return records;
  }

  #decompressed(cursor: BlockCursor): Uint8Array | null {
    const one = decompress(this.#verified?.[0] ?? this.#asStored, cursor);
    const other = this.#verified === null ? one : decompress(this.#verified[1], cursor);
    return one !== null && other !== null && one.equals(other) ? Buffer.from(one) : null;
  }

  #likelyKey(cursor: BlockCursor): Uint8Array | null {
    const bytes = cursor.isCompressed
      ? decompress(this.#asStored, cursor)
      : cursor.bytes.subarray(cursor.start, cursor.end);
    if (bytes === null) return null;
    const view = new RecordView();
    try {
      view.parse(bytes, 0, bytes.length, cursor.main, cursor.sub);
    } catch (error) {
      if (error instanceof RecordCorruptError) return null;
      throw error;
    }
    return cursor.isTombstone || view.modRevision === cursor.main ? view.copyKey() : null;
  }

  /**
   * True if the bytes at the cursor could be a real record. This cheap check saves {@link findBlocks} from checksumming
   * megabytes at every offset of a corrupt region.
   */
  #isPlausible(cursor: BlockCursor): boolean {
    if (cursor.main === 0 || !Number.isSafeInteger(cursor.main) || cursor.end < cursor.start) return false;
    if (cursor.isCompressed) return decompress(this.#asStored, cursor) !== null;
    return cursor.sizeBytes === 0 || cursor.bytes[cursor.start] === KEY_TAG;
  }
}

/** Decompresses the cursor's record. The result is borrowed until the decompressor's next use. */
function decompress(decompressor: Decompressor, { bytes, start, end, sizeBytes }: BlockCursor): Buffer | null {
  const { recordStart } = decompressor;
  return decompressor.decompress(bytes, start, end, sizeBytes)?.subarray(recordStart, recordStart + sizeBytes) ?? null;
}
