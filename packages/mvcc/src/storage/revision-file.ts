/**
 * The in-memory metadata of one revision file: the offsets of its blocks, and which records compaction has dropped. The
 * manifest (the database's journal) persists this metadata. The file itself holds only a compression dictionary and
 * blocks of records, and grows at two offsets:
 *
 *     0                          DICTIONARY_BYTES_MAX
 *     │ dictionary ──▶   (hole)  │ block │ block │ block ──▶
 *
 * Bytes beyond the ends recorded in the manifest are from an incomplete commit and are ignored.
 */
import { MalformedMessage, type Reader, type Writer } from "@quorate/protobuf";
import {
  isInRange,
  RECORD_OVERHEAD_BYTES,
  type RecordPosition,
  type RecordRange,
  revisionsOf,
  StorageCorruptError,
} from "../backend/storage.ts";
import { BLOCK_RECORDS_MAX } from "./block.ts";
import { DICTIONARY_BYTES_MAX } from "./compression.ts";

const FIRST_CAPACITY = 8;
const NAME = /^[0-9a-f]{16}\.rev$/;

export function isRevisionFileName(name: string): boolean {
  return NAME.test(name);
}

export class RevisionFile {
  /** Unique within a database. IDs do not reflect revision order, because a rewritten file gets a new ID. */
  readonly id: number;
  dictionaryBytes = 0;
  dictionaryChecksum = 0;
  blockCount = 0;
  lastMain = 0;
  lastSub = 0;
  /**
   * `sizeBytes` is the uncompressed size of all the file's records, including per-record overhead. `droppedBytes` is
   * the part of that size that belongs to records dropped by compaction.
   */
  sizeBytes = 0;
  droppedBytes = 0;
  /** The revision of each block's first record. */
  #mains = new Float64Array(FIRST_CAPACITY);
  #subs = new Uint32Array(FIRST_CAPACITY);
  /**
   * For each block, its file offset and the number of records before it. One extra entry describes the next block to be
   * written.
   */
  #offsets = new Uint32Array(FIRST_CAPACITY + 1).fill(DICTIONARY_BYTES_MAX, 0, 1);
  #ordinals = new Uint32Array(FIRST_CAPACITY + 1);
  /**
   * A bitmap of the records that compaction has dropped, indexed by each record's position in the file. Records beyond
   * the end of the bitmap are not dropped.
   */
  #dropped = new Uint8Array(0);
  /**
   * `#persistedBlocks` is the number of blocks already persisted in the manifest (the database's journal).
   * [#dirtyStart, #dirtyEnd) is the byte range of the `#dropped` bitmap that has changed since the bitmap was
   * persisted.
   */
  #persistedBlocks = 0;
  #dirtyStart: number = Number.POSITIVE_INFINITY;
  #dirtyEnd = 0;

  constructor(id: number) {
    this.id = id;
  }

  get name(): string {
    return `${this.id.toString(16).padStart(16, "0")}.rev`;
  }

  get liveBytes(): number {
    return this.sizeBytes - this.droppedBytes;
  }

  get endOffset(): number {
    return this.#offsets[this.blockCount]!;
  }

  /**
   * The file's size on disk. Assumes that the unwritten gap between the compression dictionary and the first block
   * takes no space, as in a sparse file.
   */
  get diskBytes(): number {
    return this.dictionaryBytes + this.endOffset - DICTIONARY_BYTES_MAX;
  }

  /** True if the file's metadata has changes that are not yet persisted in the manifest (the database's journal). */
  get isChanged(): boolean {
    return this.#persistedBlocks < this.blockCount || this.#dirtyEnd > 0;
  }

  /** Returns a block's file offset. Passing `blockCount` returns the end of the last block. */
  offsetOf(block: number): number {
    return this.#offsets[block]!;
  }

  firstOrdinalOf(block: number): number {
    return this.#ordinals[block]!;
  }

  /** True if the block's first record is newer than revision (main, sub). */
  beginsAfter(block: number, main: number, sub: number): boolean {
    const first = this.#mains[block]!;
    return first > main || (first === main && this.#subs[block]! > sub);
  }

  endsBefore(main: number, sub: number): boolean {
    return this.lastMain < main || (this.lastMain === main && this.lastSub < sub);
  }

  /** True if all records of this file are newer than those of `other`. Neither file may be empty. */
  follows(other: RevisionFile): boolean {
    return this.beginsAfter(0, other.lastMain, other.lastSub);
  }

  /** Returns the last block that starts at or before this revision, or the first block if there is none. */
  blockOf(main: number, sub: number): number {
    let low = 0;
    let high = this.blockCount - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.beginsAfter(middle, main, sub)) high = middle - 1;
      else low = middle;
    }
    return low;
  }

  isDropped(ordinal: number): boolean {
    return ordinal >>> 3 < this.#dropped.length && (this.#dropped[ordinal >>> 3]! & (1 << (ordinal & 7))) !== 0;
  }

  /**
   * True if compaction has dropped all records in the block. Such a block is never read, so corruption in it is
   * harmless.
   */
  isDead(block: number): boolean {
    for (let ordinal = this.#ordinals[block]!; ordinal < this.#ordinals[block + 1]!; ordinal++) {
      if (!this.isDropped(ordinal)) return false;
    }
    return true;
  }

  /** Returns the error for an unreadable block, or for the whole file if `block` is omitted. */
  corruptionError(directory: string, detail: string, block?: number): StorageCorruptError {
    const records = this.rangeOf(block);
    const offset = block === undefined ? 0 : this.offsetOf(block);
    const error = new StorageCorruptError(`${directory}/${this.name}`, offset, detail, revisionsOf(records));
    error.records = records;
    return error;
  }

  /** Returns the record range of a block, or of the whole file if `block` is omitted. */
  rangeOf(block?: number): RecordRange {
    const next = block === undefined ? this.blockCount : block + 1;
    const startOf = (each: number): RecordPosition => ({ main: this.#mains[each]!, sub: this.#subs[each]! });
    const until = next === this.blockCount ? { main: this.lastMain, sub: this.lastSub + 1 } : startOf(next);
    return { from: startOf(block ?? 0), until };
  }

  /**
   * Updates the file's metadata for one appended record. The record belongs to the block that the next {@link addBlock}
   * call registers.
   */
  addRecord(main: number, sub: number, sizeBytes: number): void {
    this.lastMain = main;
    this.lastSub = sub;
    this.sizeBytes += RECORD_OVERHEAD_BYTES + sizeBytes;
  }

  addBlock(firstMain: number, firstSub: number, storedBytes: number, recordCount: number): void {
    const block = this.blockCount++;
    if (block === this.#mains.length) this.#reserveBlocks(2 * block);
    this.#mains[block] = firstMain;
    this.#subs[block] = firstSub;
    this.#offsets[block + 1] = this.#offsets[block]! + storedBytes;
    this.#ordinals[block + 1] = this.#ordinals[block]! + recordCount;
  }

  /** Marks a live record as dropped. */
  drop(ordinal: number, sizeBytes: number): void {
    const at = ordinal >>> 3;
    this.#reserveDropped(at + 1);
    this.#dropped[at]! |= 1 << (ordinal & 7);
    this.droppedBytes += RECORD_OVERHEAD_BYTES + sizeBytes;
    this.#dirtyStart = Math.min(this.#dirtyStart, at);
    this.#dirtyEnd = Math.max(this.#dirtyEnd, at + 1);
  }

  /**
   * Drops all records in the corrupt blocks that start in the range `records`. The sizes of those records cannot be
   * read, so only the fixed per-record overhead counts as reclaimable space until the file is rewritten.
   */
  dropBlocksIn(records: RecordRange): void {
    let isAnyLeft = false;
    for (let block = 0; block < this.blockCount; block++) {
      if (!isInRange(this.rangeOf(block).from, records)) {
        isAnyLeft ||= !this.isDead(block);
        continue;
      }
      for (let ordinal = this.#ordinals[block]!; ordinal < this.#ordinals[block + 1]!; ordinal++) {
        if (!this.isDropped(ordinal)) this.drop(ordinal, 0);
      }
    }
    if (!isAnyLeft) this.droppedBytes = this.sizeBytes;
  }

  /**
   * Encodes the metadata changes that are not yet in the manifest (the database's journal), and marks them as
   * persisted.
   */
  writeChange(writer: Writer): void {
    this.#write(writer, this.#persistedBlocks, Math.min(this.#dirtyStart, this.#dirtyEnd), this.#dirtyEnd);
    this.#persistedBlocks = this.blockCount;
    this.#dirtyStart = Number.POSITIVE_INFINITY;
    this.#dirtyEnd = 0;
  }

  /** Encodes the file's full metadata, as a change to an empty file. */
  writeFull(writer: Writer): void {
    this.#write(writer, 0, 0, this.#dropped.length);
  }

  #write(writer: Writer, firstBlock: number, droppedStart: number, droppedEnd: number): void {
    writer.varint(this.dictionaryBytes);
    writer.varint(this.dictionaryChecksum);
    writer.varint(this.lastMain);
    writer.varint(this.lastSub);
    writer.varint(this.sizeBytes);
    writer.varint(this.droppedBytes);
    writer.varint(this.blockCount - firstBlock);
    for (let block = firstBlock; block < this.blockCount; block++) {
      writer.varint(this.#mains[block]! - (block === 0 ? 0 : this.#mains[block - 1]!));
      writer.varint(this.#subs[block]!);
      writer.varint(this.#offsets[block + 1]! - this.#offsets[block]!);
      writer.varint(this.#ordinals[block + 1]! - this.#ordinals[block]!);
    }
    writer.varint(droppedStart);
    writer.varint(droppedEnd - droppedStart);
    writer.raw(this.#dropped, droppedStart, droppedEnd);
  }

  /** Applies a change encoded by {@link writeChange} or {@link writeFull}. Throws if the input is malformed. */
  readChange(reader: Reader): void {
    this.dictionaryBytes = reader.uint64();
    this.dictionaryChecksum = reader.uint64();
    this.lastMain = reader.uint64();
    this.lastSub = reader.uint64();
    this.sizeBytes = reader.uint64();
    this.droppedBytes = reader.uint64();
    for (let left = reader.uint64(); left > 0; left--) {
      const main = reader.uint64() + (this.blockCount === 0 ? 0 : this.#mains[this.blockCount - 1]!);
      const sub = reader.uint64();
      const storedBytes = reader.uint64();
      const recordCount = reader.uint64();
      // Validate the count, because it determines the size of the dropped-record bitmap.
      if (recordCount > BLOCK_RECORDS_MAX) throw new MalformedMessage("a block of too many records", reader.position);
      this.addBlock(main, sub, storedBytes, recordCount);
    }
    this.#persistedBlocks = this.blockCount;
    const droppedStart = reader.uint64();
    const dropped = reader.bytes();
    if (droppedStart + dropped.length > this.#allDroppedBytes) {
      throw new MalformedMessage("dropped records beyond the last", reader.position);
    }
    this.#reserveDropped(droppedStart + dropped.length);
    this.#dropped.set(dropped, droppedStart);
  }

  #reserveBlocks(count: number): void {
    this.#mains = withStart(new Float64Array(count), this.#mains);
    this.#subs = withStart(new Uint32Array(count), this.#subs);
    this.#offsets = withStart(new Uint32Array(count + 1), this.#offsets);
    this.#ordinals = withStart(new Uint32Array(count + 1), this.#ordinals);
  }

  /** The size of a bitmap with one bit per record, in bytes. */
  get #allDroppedBytes(): number {
    return (this.#ordinals[this.blockCount]! + 7) >>> 3;
  }

  #reserveDropped(length: number): void {
    if (length <= this.#dropped.length) return;
    this.#dropped = withStart(new Uint8Array(Math.max(length, this.#allDroppedBytes)), this.#dropped);
  }
}

function withStart<Numbers extends Float64Array | Uint32Array | Uint8Array>(larger: Numbers, start: Numbers): Numbers {
  larger.set(start);
  return larger;
}
