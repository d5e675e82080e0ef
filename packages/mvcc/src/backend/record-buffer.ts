/**
 * An append-only memory buffer of the newest records: all unflushed records, preceded by as many flushed records as fit
 * in the cache. The backend appends and reads. The commit worker reads the same chunks, which are in shared memory.
 *
 *     evicted            flushed: a cache            not flushed            free
 *   ┄┄┄┄┄┄┄┄┄┄┄┄┬──────────────────────────┬───────────────────────────┬┄┄┄┄┄┄┄┄
 *               first                      flushed                     end        positions, always increasing
 *   chunks:     [──────────][──────────][──────────][──────────][────────┄┄]
 *
 * A position is an offset in an unbounded virtual byte sequence of frames (record-frame.ts). The sequence is divided
 * into slots of `chunkBytes`. A chunk covers one slot, or as many as one large record needs. A frame that does not fit
 * in the rest of a chunk starts the next chunk.
 *
 * Invariants:
 * - Revisions increase strictly with position.
 * - Positions are never reused, so a position below `first` is known to be stale.
 * - Only chunks entirely below `flushed` are evicted, oldest first, and their memory is reused for new chunks.
 */
import { assert, NO_BYTES } from "@quorate/platform";
import { FRAME_HEADER_BYTES, FrameView, frameBytes, RUN_ENTRY_BYTES, SUB_MAX } from "./record-frame.ts";
import type { DeletedKeys, RecordRegion, RecordSpan, RecordVisitor } from "./storage.ts";

/**
 * A piece of one large shared-memory allocation (an arena). The piece consists of `slots` consecutive fixed-size units:
 * `arena.shared[origin, origin + slots × slotBytes)`.
 */
interface MemoryRange {
  readonly arena: Arena;
  readonly origin: number;
  readonly slots: number;
}

/**
 * Allocates the record buffer's shared memory. Memory is obtained in large SharedArrayBuffers (arenas) and handed out
 * in reusable fixed-size units (slots). V8 ignores shared memory when it decides whether to collect garbage, so a
 * discarded SharedArrayBuffer may never be freed. Arenas are therefore kept and reused, and their total size equals the
 * peak usage.
 *
 *     arena of 16 slots   [■■■■■■■■■□□□■■□□]   allocated and free
 *     arena of 16 slots   [■□□□□□□□□□□□□□□□]
 *     arena of 40 slots   [■■■■■■■■■■■■■■■■ …]  created for one large record
 *
 * The OS commits an arena's pages only when they are first written.
 */
class ChunkMemory {
  readonly #slotBytes: number;
  readonly #arenas: Arena[] = [];

  /** @param slotBytes a multiple of 8. */
  constructor(slotBytes: number) {
    assert(slotBytes > 0 && slotBytes % 8 === 0, "slots are multiples of 8 bytes");
    this.#slotBytes = slotBytes;
  }

  /** The total size of all shared-memory allocations (arenas), including their unused parts, in bytes. */
  get reservedBytes(): number {
    let slots = 0;
    for (const arena of this.#arenas) slots += arena.isTaken.length;
    return slots * this.#slotBytes;
  }

  take(slots: number): MemoryRange {
    for (const arena of this.#arenas) {
      const first = arena.findFree(slots);
      if (first >= 0) return this.#takeFrom(arena, first, slots);
    }
    const arena = new Arena(Math.max(slots, ARENA_SLOTS), this.#slotBytes);
    this.#arenas.push(arena);
    return this.#takeFrom(arena, 0, slots);
  }

  release(range: MemoryRange): void {
    const first = range.origin / this.#slotBytes;
    range.arena.isTaken.fill(0, first, first + range.slots);
  }

  #takeFrom(arena: Arena, first: number, slots: number): MemoryRange {
    arena.isTaken.fill(1, first, first + slots);
    return { arena, origin: first * this.#slotBytes, slots };
  }
}

const ARENA_SLOTS = 16;

class Arena {
  readonly shared: SharedArrayBuffer;
  readonly frames: FrameView;
  /**
   * One entry for each fixed-size unit (slot) of this shared-memory allocation: 1 if the slot is in use, 0 if it is
   * free.
   */
  readonly isTaken: Uint8Array;

  constructor(slots: number, slotBytes: number) {
    this.shared = new SharedArrayBuffer(slots * slotBytes);
    this.frames = new FrameView(this.shared);
    this.isTaken = new Uint8Array(slots);
  }

  /** Returns the index of the first run of `slots` consecutive free slots, or -1 if there is none. */
  findFree(slots: number): number {
    let free = 0;
    for (let slot = 0; slot < this.isTaken.length; slot++) {
      free = this.isTaken[slot] === 0 ? free + 1 : 0;
      if (free === slots) return slot - slots + 1;
    }
    return -1;
  }
}

/** The maximum record size: the maximum Raft entry size of 512 MiB, plus space for the record's revision fields. */
export const RECORD_BYTES_MAX: number = 512 * 1024 * 1024 + 4096;

/**
 * The cache grows beyond this share of its size only while its records average at most {@link SMALL_RECORD_BYTES}. A
 * read from storage costs a system call and a checksum however small the record is, so a cached byte of small records
 * saves several times more CPU time than a cached byte of large ones (bench/range.ts and bench/cluster-memory.ts).
 */
const LARGE_RECORDS_SHARE = 1 / 8;
const SMALL_RECORD_BYTES = 2048;
/**
 * Reads mostly want live records, and a cache that is much larger than those holds only history. So it grows beyond
 * this share of its size only up to {@link LIVE_BYTES_FACTOR} times the live records (bench/steady-memory.ts).
 */
const SMALL_STORE_SHARE = 1 / 16;
const LIVE_BYTES_FACTOR = 2;

/** Visits the unflushed records. */
export interface BufferVisitor extends Pick<RecordVisitor, "visit"> {
  /** True if a compaction has dropped this tombstone, whose key may then be gone. It is not visited. Default: false. */
  isTombstoneDropped?(main: number, sub: number): boolean;
}

export class RecordBuffer {
  readonly #chunkBytes: number;
  readonly #cacheBytes: number;
  readonly #memory: ChunkMemory;
  /**
   * Maps buffer positions to memory chunks. Positions are divided into fixed-size ranges (slots), and entry i is the
   * chunk that holds slot #firstSlot + i. A large chunk appears once for each slot that it covers.
   */
  #slots: Chunk[] = [];
  #firstSlot = 0;
  /** The chunk being filled; null before the first record. */
  #active: Chunk | null = null;
  #end = 0;
  #flushed = 0;
  #memoryBytes = 0;
  /** The number of records in the chunks in use. */
  #recordCount = 0;
  #liveBytes: number = Number.POSITIVE_INFINITY;
  #lastMain = -1;
  #lastSub = 0;
  /** The position of the newest run of tombstones, and the source of all runs' keys. -1 and null before the first. */
  #runPosition = -1;
  #deletedKeys: DeletedKeys | null = null;
  /** Holds the tombstone that was last read from a run; grows as needed. */
  #tombstone: Uint8Array = NO_BYTES;

  /**
   * @param chunkBytes a multiple of 8.
   * @param cacheBytes the memory limit for chunks once everything is flushed. Unflushed records are kept regardless.
   */
  constructor(chunkBytes: number, cacheBytes: number) {
    this.#chunkBytes = chunkBytes;
    this.#cacheBytes = cacheBytes;
    this.#memory = new ChunkMemory(chunkBytes);
  }

  /** The buffer position at which the next record will be written, if the record fits in the current chunk. */
  get endPosition(): number {
    return this.#end;
  }

  /** All records before this position are in storage. */
  get flushedPosition(): number {
    return this.#flushed;
  }

  /** Records before this position have been evicted. */
  get firstPosition(): number {
    return this.#firstSlot * this.#chunkBytes;
  }

  /** The total capacity of the chunks in use, in bytes. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** The memory allocated from the OS, in bytes. It never shrinks. */
  get reservedBytes(): number {
    return this.#memory.reservedBytes;
  }

  /**
   * Allocates buffer space for a record and sets `span` to that space. The caller then writes the record's bytes there,
   * as described for `Backend.reserve`.
   */
  reserve(main: number, sub: number, isTombstone: boolean, sizeBytes: number, span: RecordSpan): void {
    assert(sizeBytes <= RECORD_BYTES_MAX, "a record is no longer than a Raft entry");
    const frame = frameBytes(sizeBytes);
    const chunk = this.#chunkFor(frame, main, sub);
    const at = chunk.origin + chunk.used;
    chunk.frames.writeHeader(at, main, sub, isTombstone, sizeBytes);
    span.buffer = chunk.frames.bytes;
    span.start = at + FRAME_HEADER_BYTES;
    span.end = span.start + sizeBytes;
    span.position = chunk.base + chunk.used;
    this.#added(chunk, frame, main, sub);
  }

  /**
   * Adds a tombstone of `sizeBytes` to a run, without its bytes, and returns its position. `keys` supplies the bytes
   * whenever they are needed, and must be the same object in every call.
   */
  addToRun(main: number, sub: number, sizeBytes: number, keyId: number, keys: DeletedKeys): number {
    assert(this.#deletedKeys === null || this.#deletedKeys === keys, "the runs have one source of keys");
    this.#deletedKeys = keys;

    if (!this.#continuesRun(main, sub)) {
      const chunk = this.#chunkFor(FRAME_HEADER_BYTES + RUN_ENTRY_BYTES, main, sub);
      chunk.frames.beginRun(chunk.origin + chunk.used, main, sub);
      this.#runPosition = chunk.base + chunk.used;
      chunk.used += FRAME_HEADER_BYTES;
    }

    const chunk = this.#active!;
    chunk.frames.extendRun(chunk.offsetOf(this.#runPosition), keyId, sizeBytes);
    this.#added(chunk, RUN_ENTRY_BYTES, main, sub);
    return this.#runPosition;
  }

  /** True if the last frame is an unflushed run that ends just before (main, sub), and its chunk is not full. */
  #continuesRun(main: number, sub: number): boolean {
    const chunk = this.#active!;
    if (this.#runPosition < this.#flushed || this.#runPosition < chunk.base) return false;

    const { frames } = chunk;
    const at = chunk.offsetOf(this.#runPosition);
    const isLastFrame = frames.next(at) === chunk.origin + chunk.used;
    const hasRoom = chunk.used + RUN_ENTRY_BYTES <= chunk.capacity;
    return isLastFrame && hasRoom && frames.main(at) === main && frames.runEnd(at) === sub;
  }

  #chunkFor(frame: number, main: number, sub: number): Chunk {
    const chunk = this.#active;
    return chunk === null || chunk.used + frame > chunk.capacity ? this.#startChunk(frame, main, sub) : chunk;
  }

  /** Counts a record that takes the next `sizeBytes` of the active chunk. */
  #added(chunk: Chunk, sizeBytes: number, main: number, sub: number): void {
    assert(main > this.#lastMain || (main === this.#lastMain && sub > this.#lastSub), "revisions ascend");
    assert(sub >= 0 && sub <= SUB_MAX, "a sub revision is below 2^31");
    chunk.used += sizeBytes;
    chunk.recordCount += 1;
    this.#recordCount += 1;
    this.#end = chunk.base + chunk.used;
    this.#lastMain = main;
    this.#lastSub = sub;
  }

  /** The source of the keys in runs if some run is not flushed yet; otherwise undefined. */
  get unflushedKeys(): DeletedKeys | undefined {
    return this.#runPosition >= this.#flushed ? this.#deletedKeys! : undefined;
  }

  /**
   * Points `span` at the record, or returns false if it has been evicted. `position` must come from `reserve` or
   * `addToRun`. The bytes are valid until the next call.
   */
  read(position: number, main: number, sub: number, isTombstone: boolean, span: RecordSpan): boolean {
    const slot = Math.floor(position / this.#chunkBytes) - this.#firstSlot;
    if (slot < 0) return false;
    const chunk = this.#slots[slot];
    assert(chunk !== undefined, "a position is before the end of the record buffer");
    const at = chunk.offsetOf(position);
    span.position = position;
    if (isTombstone && chunk.frames.isRun(at)) {
      span.start = 0;
      span.end = this.#readFromRun(chunk.frames, at, main, sub);
      span.buffer = this.#tombstone;
      return true;
    }

    assert(chunk.frames.is(at, main, sub, isTombstone), "the frame at a position has the requested revision");
    span.buffer = chunk.frames.bytes;
    span.start = at + FRAME_HEADER_BYTES;
    span.end = span.start + chunk.frames.sizeBytes(at);
    return true;
  }

  /** Writes a tombstone of the run at `at` to `#tombstone`, and returns its size. */
  #readFromRun(frames: FrameView, at: number, main: number, sub: number): number {
    const isInRun = frames.main(at) === main && sub >= frames.sub(at) && sub < frames.runEnd(at);
    assert(isInRun, "the run at a position has the requested revision");

    const sizeBytes = frames.sizeBytesInRun(at, sub);
    if (sizeBytes > this.#tombstone.length) this.#tombstone = Buffer.allocUnsafeSlow(2 * sizeBytes);
    return this.#deletedKeys!.readTombstone(frames.keyIdInRun(at, sub), main, sub, this.#tombstone, 0);
  }

  /**
   * Returns the memory regions that hold the unflushed records before position `to`, for a storage batch. The regions
   * are borrowed until {@link flushedTo} is called.
   */
  regionsBefore(to: number): RecordRegion[] {
    const regions: RecordRegion[] = [];
    let position = this.#flushed;
    while (position < to) {
      const chunk = this.#chunkAt(position);
      const start = position - chunk.base;
      const end = Math.min(chunk.used, to - chunk.base);
      if (start < end) {
        regions.push({ shared: chunk.range.arena.shared, start: chunk.origin + start, end: chunk.origin + end });
      }
      position = chunk.base + chunk.capacity;
    }
    return regions;
  }

  /**
   * Marks all records before `position` as readable from storage, then evicts the chunks that exceed the cache size.
   * `liveBytes` is the size of all records that were live at `position`, in memory or not. Default: unknown, which
   * allows the whole cache.
   */
  flushedTo(position: number, liveBytes: number = Number.POSITIVE_INFINITY): void {
    assert(position <= this.#end, "the flushed position is at most the end");
    if (position > this.#flushed) this.#flushed = position;
    this.#liveBytes = liveBytes;
    this.#evictFor(0);
  }

  /** Writes the revision of the first unflushed record to `into`. Returns false if there is none. */
  firstUnflushed(into: { main: number; sub: number }): boolean {
    const frame = this.#firstFrameFrom(this.#flushed);
    if (frame === null) return false;
    const { chunk, at } = frame;
    into.main = chunk.frames.main(at);
    into.sub = chunk.frames.sub(at);
    return true;
  }

  /** Visits the unflushed records from (main, sub) on. Returns false if the visitor stopped the scan. */
  scanUnflushed(main: number, sub: number, visitor: BufferVisitor): boolean {
    const frame = this.#firstFrameFrom(this.#flushed);
    if (frame === null) return true;
    let { chunk, at } = frame;
    // Skip a whole chunk if the next chunk starts at or before the requested revision.
    for (let next = this.#chunkAfter(chunk); next !== null; next = this.#chunkAfter(chunk)) {
      if (next.firstMain > main || (next.firstMain === main && next.firstSub > sub)) break;
      chunk = next;
      at = next.origin;
    }
    for (;;) {
      const frames = chunk.frames;
      for (const end = chunk.origin + chunk.used; at < end; at = frames.next(at)) {
        const frameMain = frames.main(at);
        const frameSub = frames.sub(at);
        if (frameMain < main) continue;

        const firstSub = frameMain === main ? sub : 0;
        if (frames.isRun(at)) {
          if (!this.#scanRun(frames, at, Math.max(frameSub, firstSub), visitor)) return false;
          continue;
        }
        if (frameSub < firstSub) continue;

        const start = at + FRAME_HEADER_BYTES;
        const stop = start + frames.sizeBytes(at);
        if (!visitor.visit(frameMain, frameSub, frames.isTombstone(at), frames.bytes, start, stop)) return false;
      }
      const next = this.#chunkAfter(chunk);
      if (next === null) return true;
      chunk = next;
      at = next.origin;
    }
  }

  #scanRun(frames: FrameView, at: number, firstSub: number, visitor: BufferVisitor): boolean {
    const main = frames.main(at);
    for (let sub = firstSub; sub < frames.runEnd(at); sub++) {
      if (visitor.isTombstoneDropped?.(main, sub)) continue;

      const end = this.#readFromRun(frames, at, main, sub);
      if (!visitor.visit(main, sub, true, this.#tombstone, 0, end)) return false;
    }
    return true;
  }

  #startChunk(frame: number, main: number, sub: number): Chunk {
    const slots = Math.ceil(frame / this.#chunkBytes);
    this.#active = null;
    this.#evictFor(slots * this.#chunkBytes);
    const base = (this.#firstSlot + this.#slots.length) * this.#chunkBytes;
    const chunk = new Chunk(this.#memory.take(slots), slots * this.#chunkBytes, base, main, sub);
    for (let i = 0; i < slots; i++) this.#slots.push(chunk);
    this.#memoryBytes += chunk.capacity;
    this.#active = chunk;
    return chunk;
  }

  /** Evicts flushed chunks until the cache has space for `addedBytes`. */
  #evictFor(addedBytes: number): void {
    // The live records were counted at the flushed position, and all later ones may be live too.
    const liveBytesMax = this.#liveBytes + (this.#end - this.#flushed);

    const byRecordSize = Math.max(this.#cacheBytes * LARGE_RECORDS_SHARE, this.#recordCount * SMALL_RECORD_BYTES);
    const byLiveData = Math.max(this.#cacheBytes * SMALL_STORE_SHARE, liveBytesMax * LIVE_BYTES_FACTOR);
    const limitBytes = Math.min(this.#cacheBytes, byRecordSize, byLiveData);
    while (this.#memoryBytes + addedBytes > limitBytes && this.#evictFirst());
  }

  /** Evicts the oldest chunk if it is fully flushed and not being filled. Returns false otherwise. */
  #evictFirst(): boolean {
    const chunk = this.#slots[0];
    if (chunk === undefined || chunk === this.#active || chunk.base + chunk.used > this.#flushed) return false;
    this.#slots.splice(0, chunk.range.slots);
    this.#firstSlot += chunk.range.slots;
    this.#memoryBytes -= chunk.capacity;
    this.#recordCount -= chunk.recordCount;
    this.#memory.release(chunk.range);
    // The unused space at the end of the evicted chunk holds no records, so the flushed position can skip that space.
    if (this.#flushed < this.firstPosition) this.#flushed = this.firstPosition;
    return true;
  }

  #chunkAt(position: number): Chunk {
    const chunk = this.#slots[Math.floor(position / this.#chunkBytes) - this.#firstSlot];
    assert(chunk !== undefined, "the position is held");
    return chunk;
  }

  #chunkAfter(chunk: Chunk): Chunk | null {
    if (chunk === this.#active) return null;
    return this.#chunkAt(chunk.base + chunk.capacity);
  }

  /**
   * Returns the location of the first frame (a record with its header) at or after `position`, or null at the end of
   * the buffer. `position` must be a frame boundary.
   */
  #firstFrameFrom(position: number): { chunk: Chunk; at: number } | null {
    if (position === this.#end) return null;
    const chunk = this.#chunkAt(position);
    const offset = position - chunk.base;
    if (offset < chunk.used) return { chunk, at: chunk.origin + offset };
    const next = this.#chunkAfter(chunk);
    assert(next !== null, "a chunk follows while the end is not reached");
    return { chunk: next, at: next.origin };
  }
}

/**
 * One chunk of the record buffer: a memory range that is filled from its start with frames (records with their
 * headers). `base` is the buffer position of the first frame.
 */
class Chunk {
  readonly range: MemoryRange;
  readonly frames: FrameView;
  readonly origin: number;
  readonly capacity: number;
  readonly base: number;
  readonly firstMain: number;
  readonly firstSub: number;
  used = 0;
  recordCount = 0;

  constructor(range: MemoryRange, capacity: number, base: number, firstMain: number, firstSub: number) {
    this.range = range;
    this.frames = range.arena.frames;
    this.origin = range.origin;
    this.capacity = capacity;
    this.base = base;
    this.firstMain = firstMain;
    this.firstSub = firstSub;
  }

  /** Returns the offset in `frames` of a buffer position in this chunk. */
  offsetOf(position: number): number {
    return this.origin + (position - this.base);
  }
}
