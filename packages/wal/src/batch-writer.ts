/**
 * Encodes one batch (the records of one durable WAL write) into a reused buffer, for `Wal` to write. The methods are
 * called in this order, where `?` marks an optional call:
 *
 *   begin → head? → entries? → mark? → hardState? → finish → write ── next? ─▶ write …
 *
 * `head` adds the segment header, and `mark` a snapshot marker. The writer owns the buffer, and the disk borrows it
 * from `finish` until the write completes. The next batch starts only after that, so one buffer is enough. Nothing is
 * allocated per entry. A batch with one large entry is written in chunks ({@link ChunkedBatch}).
 */
import { crc32 } from "node:zlib";
import type { Entry, HardState } from "@quorate/raft";
import {
  BATCH_HEADER_BYTES,
  ENTRY_FIXED_BYTES,
  LABEL,
  mix,
  PAGE_BYTES,
  PAYLOAD_BYTES,
  RecordKind,
  SECTOR_BYTES,
  sectorsFor,
  sectorsToPageEnd,
  spread,
} from "./format.ts";
import type { Head, SnapshotMark } from "./records.ts";

/**
 * The contents of a WAL write that holds one large entry and is written in chunks: the bytes before the entry's data,
 * the data, and the bytes after it. `data` is borrowed until the last chunk is durable.
 */
interface ChunkedBatchParts {
  /**
   * The batch's bytes before the large entry's data. The batch header in these bytes is complete, except for the
   * checksum at offset `checksumAt`.
   */
  readonly before: Buffer;
  readonly checksumAt: number;
  readonly data: Uint8Array;
  readonly after: Buffer;
}

interface BatchLocation {
  readonly salt: number;
  readonly sequence: number;
  readonly startSector: number;
  /** The seed for this batch's checksum, which chains the batch to the previous batch. */
  readonly chain: number;
}

/**
 * Encodes a batch (one checksummed unit of the WAL) in chunks, because its single entry is too large to encode and
 * write in one step. On disk it is an ordinary batch, plus a record that flags it as chunked.
 *
 *   batch    ┌ first ┬─ chunk ─┬─ chunk ─┬─ … ─┐        write order:  chunk, chunk, …, first
 *            └───────┴─────────┴─────────┴─────┘
 *
 * Each chunk is encoded after the previous one is durable, so the event loop is never blocked for long and only one
 * chunk is in memory. The batch's first sectors are written last, for two reasons: they hold the checksum, and recovery
 * treats the batch as a torn write while they are missing. Once they are written, the entry may have been acknowledged.
 * From then on, any other missing sector is corruption, and the batch is not discarded.
 */
class ChunkedBatch {
  readonly sectorCount: number;
  /** The chunk to write: `buffer[0, endByte)`, at `sector` of the segment. `next` overwrites the buffer. */
  buffer: Buffer;
  endByte = 0;
  sector = 0;
  /** The batch's checksum. Final once the last chunk is encoded. */
  chain: number;
  readonly #parts: ChunkedBatchParts;
  readonly #location: BatchLocation;
  readonly #length: number;
  readonly #chunkSectors: number;
  /**
   * The batch's first sectors, up to the first page boundary. They are held back and written last, once the rest of the
   * batch is durable.
   */
  readonly #first: Buffer;
  readonly #firstSectors: number;
  /** The number of the batch's sectors that have been encoded so far. */
  #encoded = 0;

  /** `chunkBytes` must be a multiple of the page size. The first chunk is ready on return. */
  constructor(parts: ChunkedBatchParts, location: BatchLocation, chunkBytes: number) {
    this.#parts = parts;
    this.#location = location;
    this.#length = parts.before.length + parts.data.length + parts.after.length;
    this.sectorCount = sectorsFor(this.#length);
    this.#chunkSectors = chunkBytes / SECTOR_BYTES;
    this.chain = location.chain;
    this.#firstSectors = Math.min(this.sectorCount, sectorsToPageEnd(location.startSector));
    this.#first = Buffer.allocUnsafeSlow(PAGE_BYTES);
    this.buffer = this.#first;
    this.#encode(this.#firstSectors);
    this.buffer = Buffer.allocUnsafeSlow(chunkBytes);
    this.next();
  }

  /**
   * Encodes the batch's next chunk into the buffer. Call it when the current chunk is durable. Returns false if no
   * chunk is left.
   */
  next(): boolean {
    if (this.sector === this.#location.startSector && this.buffer === this.#first) return false;
    if (this.#encoded < this.sectorCount) {
      this.#encode(Math.min(this.#chunkSectors, this.sectorCount - this.#encoded));
      return true;
    }
    this.buffer = this.#first;
    this.buffer.writeUInt32LE(this.chain, this.#parts.checksumAt);
    this.sector = this.#location.startSector;
    this.endByte = this.#paddedEnd(this.#firstSectors);
    return true;
  }

  /** Encodes the batch's next sectors into the buffer. `sectors` is their number. */
  #encode(sectors: number): void {
    const { salt, sequence, startSector } = this.#location;
    const from = this.#encoded * PAYLOAD_BYTES;
    const length = Math.min(this.#length - from, sectors * PAYLOAD_BYTES);
    this.#gather(from, from + length);
    const unsummed = from === 0 ? this.#parts.checksumAt + 4 : 0;
    this.chain = crc32(this.buffer.subarray(unsummed, length), this.chain);
    this.sector = startSector + this.#encoded;
    spread(this.buffer, length, sectors, salt, sequence, startSector, this.sector);
    this.#encoded += sectors;
    this.endByte = this.#paddedEnd(sectors);
  }

  /** Pads the chunk with zeroes to a page boundary, and returns the padded end offset in the buffer. */
  #paddedEnd(sectors: number): number {
    const end = sectors * SECTOR_BYTES;
    const overhang = (this.sector * SECTOR_BYTES + end) % PAGE_BYTES;
    const padded = overhang === 0 ? end : end + PAGE_BYTES - overhang;
    this.buffer.fill(0, end, padded);
    return padded;
  }

  /**
   * Copies the byte range `[from, until)` of the batch, whose parts are in separate arrays, to the start of the buffer.
   */
  #gather(from: number, until: number): void {
    const { before, data, after } = this.#parts;
    let start = 0;
    for (const part of [before, data, after]) {
      const first = Math.max(from, start);
      const end = Math.min(until, start + part.length);
      if (first < end) this.buffer.set(part.subarray(first - start, end - start), first - from);
      start += part.length;
    }
  }
}

/**
 * If a large batch has grown the write buffer beyond this size, the buffer is replaced by a smaller buffer when the
 * next small batch begins.
 */
const KEEP_BYTES = 4_194_304;
const INITIAL_BYTES = 262_144;
const HIGH = 4_294_967_296;

export class BatchWriter {
  /**
   * After `finish`, `buffer[0, endByte)` holds the bytes to write at sector number `sector` of the segment. The disk
   * borrows the buffer until the write completes.
   */
  buffer: Buffer = Buffer.allocUnsafeSlow(INITIAL_BYTES);
  endByte = 0;
  sector = 0;
  sectorCount = 0;
  /** After `finish`, the batch's checksum, which is the seed for the next batch's checksum. */
  chain = 0;

  #at = 0;
  #headerAt = 0;
  /**
   * The data of a large entry that is written in chunks. The data belongs at offset `#largeAt` of the batch, but is not
   * copied into the buffer.
   */
  #large: Uint8Array | null = null;
  #largeAt = 0;
  #chunked: ChunkedBatch | null = null;
  /**
   * The normal write buffer. It is kept here for reuse while `buffer` points to the separate buffer of a large entry
   * that is written in chunks.
   */
  #reusedBuffer: Buffer = this.buffer;

  /** Begins a batch whose records take at most `logicalBytes`, headers included. */
  begin(startsSegment: boolean, logicalBytes: number): void {
    this.#large = null;
    this.#chunked = null;
    this.buffer = this.#reusedBuffer;
    const needed = sectorsFor(logicalBytes) * SECTOR_BYTES + 2 * PAGE_BYTES;
    if (needed > this.buffer.length || (this.buffer.length > KEEP_BYTES && needed <= KEEP_BYTES)) {
      let capacity = INITIAL_BYTES;
      while (capacity < needed) capacity *= 2;
      this.buffer = Buffer.allocUnsafeSlow(capacity);
      this.#reusedBuffer = this.buffer;
    }
    this.#headerAt = 0;
    if (startsSegment) {
      LABEL.copy(this.buffer, 0);
      this.#headerAt = LABEL.length;
    }
    this.#at = this.#headerAt + BATCH_HEADER_BYTES;
  }

  head(head: Head): void {
    this.#u32(RecordKind.Head);
    this.#u32(head.previousChain);
    this.#bigint(head.identity);
    this.#u32(head.sequence);
    this.#u32(head.sectorCount);
    this.#u32(head.previousEndSector);
    this.#u64(head.lastIndex);
    this.#u32(head.metadata.length);
    this.#u32(head.hardState === null ? 0 : 1);
    this.#u64(head.hardState?.term ?? 0);
    this.#bigint(head.hardState?.vote ?? 0n);
    this.#u64(head.hardState?.commit ?? 0);
    this.#u32(head.mark === null ? 0 : 1);
    this.#u64(head.mark?.index ?? 0);
    this.#u64(head.mark?.term ?? 0);
    this.#u32(head.mark?.confState.length ?? 0);
    this.#bytes(head.metadata);
    if (head.mark !== null) this.#bytes(head.mark.confState);
  }

  /**
   * Adds `entries[from, until)` to the batch, copying their data. There must be at least one entry, and the indexes
   * must be consecutive.
   */
  entries(entries: readonly Entry[], from: number, until: number): void {
    this.#u32(RecordKind.Entries);
    this.#u32(until - from);
    this.#u64(entries[from]!.index);
    const buffer = this.buffer;
    let at = this.#at;
    for (let i = from; i < until; i++) {
      const entry = entries[i]!;
      const data = entry.data;
      buffer.writeUInt32LE(entry.term >>> 0, at);
      buffer.writeUInt32LE((entry.term / HIGH) >>> 0, at + 4);
      buffer.writeUInt32LE(data.length, at + 8);
      buffer.writeUInt32LE(entry.type, at + 12);
      buffer.set(data, at + ENTRY_FIXED_BYTES);
      at += ENTRY_FIXED_BYTES + data.length;
    }
    this.#at = at;
  }

  /**
   * Adds an entry that is so large that it is written in chunks. It must be the batch's only entry. Its data is
   * borrowed until the last chunk is durable.
   */
  largeEntry({ index, term, type, data }: Entry): void {
    // Write an "entries" record with a count of 0, which tells recovery that this batch was written in chunks.
    this.#u32(RecordKind.Entries);
    this.#u32(0);
    this.#u64(index);
    this.#u32(RecordKind.Entries);
    this.#u32(1);
    this.#u64(index);
    this.#u64(term);
    this.#u32(data.length);
    this.#u32(type);
    this.#large = data;
    this.#largeAt = this.#at;
  }

  /**
   * Adds a hard state to the batch, with `commit` as its commit index. If one save is split into several batches,
   * `commit` must not cover entries that are only written in a later batch.
   */
  hardState(state: HardState, commit: number): void {
    this.#u32(RecordKind.HardState);
    this.#u64(state.term);
    this.#bigint(state.vote);
    this.#u64(commit);
  }

  mark(mark: SnapshotMark, replacesLog: boolean): void {
    this.#u32(RecordKind.Mark);
    this.#u32(replacesLog ? 1 : 0);
    this.#u64(mark.index);
    this.#u64(mark.term);
    this.#u32(mark.confState.length);
    this.#bytes(mark.confState);
  }

  /**
   * Completes the batch: adds the checksum, ends each sector with a trailer that identifies the batch, and pads with
   * zeroes to a page boundary.
   */
  finish(salt: number, sequence: number, startSector: number, chain: number, chunkBytes: number): void {
    const buffer = this.buffer;
    const length = this.#at;
    const header = this.#headerAt;
    const byteLength = length - header + (this.#large?.length ?? 0);
    buffer.writeUInt32LE(byteLength, header + 4);
    buffer.writeUInt32LE(mix(salt, sequence, startSector, byteLength), header + 8);
    this.sector = startSector;
    if (this.#large !== null) {
      const before = buffer.subarray(0, this.#largeAt);
      const after = buffer.subarray(this.#largeAt, length);
      const parts = { before, checksumAt: header, data: this.#large, after };
      this.#chunked = new ChunkedBatch(parts, { salt, sequence, startSector, chain }, chunkBytes);
      this.sectorCount = this.#chunked.sectorCount;
      this.#take(this.#chunked);
      return;
    }
    this.chain = crc32(buffer.subarray(header + 4, length), chain);
    buffer.writeUInt32LE(this.chain, header);
    this.sectorCount = sectorsFor(length);
    spread(buffer, length, this.sectorCount, salt, sequence, startSector);
    const end = this.sectorCount * SECTOR_BYTES;
    const overhang = (startSector * SECTOR_BYTES + end) % PAGE_BYTES;
    this.endByte = overhang === 0 ? end : end + PAGE_BYTES - overhang;
    if (this.endByte > end) buffer.fill(0, end, this.endByte);
  }

  /** Call when the buffer's bytes are durable. Returns true if the buffer now holds the batch's next chunk. */
  next(): boolean {
    if (this.#chunked === null) return false;
    if (this.#chunked.next()) {
      this.#take(this.#chunked);
      return true;
    }
    this.#chunked = null;
    this.#large = null;
    this.buffer = this.#reusedBuffer;
    return false;
  }

  #take({ buffer, endByte, sector, chain }: ChunkedBatch): void {
    this.buffer = buffer;
    this.endByte = endByte;
    this.sector = sector;
    this.chain = chain;
  }

  #u32(value: number): void {
    this.#at = this.buffer.writeUInt32LE(value, this.#at);
  }

  #u64(value: number): void {
    this.buffer.writeUInt32LE(value >>> 0, this.#at);
    this.#at = this.buffer.writeUInt32LE((value / HIGH) >>> 0, this.#at + 4);
  }

  #bigint(value: bigint): void {
    this.#at = this.buffer.writeBigUInt64LE(value, this.#at);
  }

  #bytes(value: Uint8Array): void {
    this.buffer.set(value, this.#at);
    this.#at += value.length;
  }
}
