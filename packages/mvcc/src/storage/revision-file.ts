/**
 * Describes one file of consecutive revisions without reading it: where its blocks lie, and which of its records are
 * dropped. The manifest keeps this; the file itself has only bytes, and grows at two places:
 *
 *     0                          DICTIONARY_BYTES_MAX
 *     │ dictionary ──▶   (hole)  │ block │ block │ block ──▶
 *
 * Bytes beyond the ends that the manifest states belong to a commit that did not complete, and mean nothing.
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
  /** Unique among the files of a database, and no hint of their order: a rewritten file gets a new one. */
  readonly id: number;
  dictionaryBytes = 0;
  dictionaryChecksum = 0;
  blockCount = 0;
  lastMain = 0;
  lastSub = 0;
  /** Size of all records, expanded and with their overhead, and of the dropped ones among them. */
  sizeBytes = 0;
  droppedBytes = 0;
  /** The revision of each block's first record. */
  #mains = new Float64Array(FIRST_CAPACITY);
  #subs = new Uint32Array(FIRST_CAPACITY);
  /** Each block's offset in the file, and the number of records before it. One more entry stands for the next block. */
  #offsets = new Uint32Array(FIRST_CAPACITY + 1).fill(DICTIONARY_BYTES_MAX, 0, 1);
  #ordinals = new Uint32Array(FIRST_CAPACITY + 1);
  /** A bit for each record, by its ordinal; set if it is dropped. Missing bytes are zero. */
  #dropped = new Uint8Array(0);
  /** The manifest has this many blocks, and all of `#dropped` outside these bytes. */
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

  /** Bytes that the file takes on a disk which leaves its hole empty. */
  get diskBytes(): number {
    return this.dictionaryBytes + this.endOffset - DICTIONARY_BYTES_MAX;
  }

  /** Whether the manifest lacks a change. */
  get isChanged(): boolean {
    return this.#persistedBlocks < this.blockCount || this.#dirtyEnd > 0;
  }

  /** Where a block begins; `blockCount` gives the end of the last one. */
  offsetOf(block: number): number {
    return this.#offsets[block]!;
  }

  firstOrdinalOf(block: number): number {
    return this.#ordinals[block]!;
  }

  /** Whether the block's first record comes after this revision. */
  beginsAfter(block: number, main: number, sub: number): boolean {
    const first = this.#mains[block]!;
    return first > main || (first === main && this.#subs[block]! > sub);
  }

  endsBefore(main: number, sub: number): boolean {
    return this.lastMain < main || (this.lastMain === main && this.lastSub < sub);
  }

  /** Whether all records of this file come after those of the other. Neither is empty. */
  follows(other: RevisionFile): boolean {
    return this.beginsAfter(0, other.lastMain, other.lastSub);
  }

  /** The last block that does not begin after this revision; the first if all do. */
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

  /** Whether all records of a block are dropped. Such a block is never read, so it may rot without harm. */
  isDead(block: number): boolean {
    for (let ordinal = this.#ordinals[block]!; ordinal < this.#ordinals[block + 1]!; ordinal++) {
      if (!this.isDropped(ordinal)) return false;
    }
    return true;
  }

  /** The error for a block that cannot be read; without `block` for the whole file. */
  corruptionError(directory: string, detail: string, block?: number): StorageCorruptError {
    const records = this.rangeOf(block);
    const offset = block === undefined ? 0 : this.offsetOf(block);
    const error = new StorageCorruptError(`${directory}/${this.name}`, offset, detail, revisionsOf(records));
    error.records = records;
    return error;
  }

  /** The records of a block; without `block` those of the whole file. */
  rangeOf(block?: number): RecordRange {
    const next = block === undefined ? this.blockCount : block + 1;
    const startOf = (each: number): RecordPosition => ({ main: this.#mains[each]!, sub: this.#subs[each]! });
    const until = next === this.blockCount ? { main: this.lastMain, sub: this.lastSub + 1 } : startOf(next);
    return { from: startOf(block ?? 0), until };
  }

  /** Counts a record of the block that {@link addBlock} will add. */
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

  /** Drops a record that is not dropped yet. */
  drop(ordinal: number, sizeBytes: number): void {
    const at = ordinal >>> 3;
    this.#reserveDropped(at + 1);
    this.#dropped[at]! |= 1 << (ordinal & 7);
    this.droppedBytes += RECORD_OVERHEAD_BYTES + sizeBytes;
    this.#dirtyStart = Math.min(this.#dirtyStart, at);
    this.#dirtyEnd = Math.max(this.#dirtyEnd, at + 1);
  }

  /**
   * Drops all records of the blocks that begin in the range. Their sizes cannot be read, so only their overhead counts as dropped
   * until the file is rewritten.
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

  /** Writes what the manifest lacks, and takes it as noted. */
  writeChange(writer: Writer): void {
    this.#write(writer, this.#persistedBlocks, Math.min(this.#dirtyStart, this.#dirtyEnd), this.#dirtyEnd);
    this.#persistedBlocks = this.blockCount;
    this.#dirtyStart = Number.POSITIVE_INFINITY;
    this.#dirtyEnd = 0;
  }

  /** Writes everything, as a change of an empty file. */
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

  /** Takes over what {@link writeChange} or {@link writeFull} wrote. Throws the reader's errors. */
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
      // The bits for dropped records are allocated by this count.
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

  /** The size of a bit for each record. */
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
