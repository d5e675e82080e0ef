/**
 * The newest records, in memory: all that storage does not have yet, and before them as many flushed records as the
 * cache has room for. The backend appends and reads; the commit worker reads the same memory, because chunks are
 * shared.
 *
 *     evicted            flushed: a cache            not flushed            free
 *   ┄┄┄┄┄┄┄┄┄┄┄┄┬──────────────────────────┬───────────────────────────┬┄┄┄┄┄┄┄┄
 *               first                      flushed                     end        positions, growing for ever
 *   chunks:     [──────────][──────────][──────────][──────────][────────┄┄]
 *
 * A position is a place in an endless sequence of bytes, which holds the frames of record-frame.ts. The sequence is cut
 * into slots of `chunkBytes`; a chunk covers one slot, or as many as one large record needs. A frame that does not fit
 * into the rest of a chunk starts the next one.
 *
 * Invariants:
 *  - revisions ascend strictly with positions;
 *  - a position is never used twice, so a stale one is recognised by being before `first`;
 *  - only chunks that lie wholly before `flushed` are evicted, oldest first, and their memory is reused for new ones.
 */
import { assert } from "@quorate/platform";
import { FRAME_HEADER_BYTES, FrameView, frameBytes, SUB_MAX } from "./record-frame.ts";
import type { RecordRegion, RecordSpan, RecordVisitor } from "./storage.ts";

/** A run of slots: `arena.shared[origin, origin + slots × slotBytes)`. */
interface MemoryRange {
  readonly arena: Arena;
  readonly origin: number;
  readonly slots: number;
}

/**
 * Shared memory for the record log, cut into slots and reused. The runtime does not count shared memory when it decides
 * whether to collect garbage, so memory that is released may never be freed. Therefore none is released: what the log
 * gives back is given out again, and the total is the most that was ever in use at once.
 *
 *     arena of 16 slots   [■■■■■■■■■□□□■■□□]   taken and free
 *     arena of 16 slots   [■□□□□□□□□□□□□□□□]
 *     arena of 40 slots   [■■■■■■■■■■■■■■■■ …]  made for one large record
 *
 * The system provides an arena's memory only when it is written.
 */
class ChunkMemory {
  readonly #slotBytes: number;
  readonly #arenas: Arena[] = [];

  /** @param slotBytes a multiple of 8. */
  constructor(slotBytes: number) {
    assert(slotBytes > 0 && slotBytes % 8 === 0, "slots are multiples of 8 bytes");
    this.#slotBytes = slotBytes;
  }

  /** Size of all arenas, taken or free. */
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
  /** 1 for each slot that is taken. */
  readonly isTaken: Uint8Array;

  constructor(slots: number, slotBytes: number) {
    this.shared = new SharedArrayBuffer(slots * slotBytes);
    this.frames = new FrameView(this.shared);
    this.isTaken = new Uint8Array(slots);
  }

  /** Index of the first of `slots` free slots in a row; -1 if there are none. */
  findFree(slots: number): number {
    let free = 0;
    for (let slot = 0; slot < this.isTaken.length; slot++) {
      free = this.isTaken[slot] === 0 ? free + 1 : 0;
      if (free === slots) return slot - slots + 1;
    }
    return -1;
  }
}

/** The largest record: as long as a log entry may be, 512 MiB, and the revisions that a record states besides. */
export const RECORD_BYTES_MAX: number = 512 * 1024 * 1024 + 4096;

export class RecordBuffer {
  readonly #chunkBytes: number;
  readonly #cacheBytes: number;
  readonly #memory: ChunkMemory;
  /** The chunk of each slot from #firstSlot on; a large chunk is in several entries. */
  #slots: Chunk[] = [];
  #firstSlot = 0;
  /** The chunk being filled; null before the first record. */
  #active: Chunk | null = null;
  #end = 0;
  #flushed = 0;
  #memoryBytes = 0;
  #lastMain = -1;
  #lastSub = 0;

  /**
   * @param chunkBytes a multiple of 8.
   * @param cacheBytes memory to keep in chunks when all is flushed; what is not flushed is kept whatever it takes.
   */
  constructor(chunkBytes: number, cacheBytes: number) {
    this.#chunkBytes = chunkBytes;
    this.#cacheBytes = cacheBytes;
    this.#memory = new ChunkMemory(chunkBytes);
  }

  /** The position at which the next frame starts if it fits into the chunk. */
  get endPosition(): number {
    return this.#end;
  }

  /** Storage has everything before this position. */
  get flushedPosition(): number {
    return this.#flushed;
  }

  /** Records before this position are no longer held. */
  get firstPosition(): number {
    return this.#firstSlot * this.#chunkBytes;
  }

  /** Memory in chunks, whether filled or not. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** Memory taken from the system: the most that was ever held. */
  get reservedBytes(): number {
    return this.#memory.reservedBytes;
  }

  /** Makes room for a record and points `span` at it. The caller fills it as `Backend.reserve` says. */
  reserve(main: number, sub: number, isTombstone: boolean, sizeBytes: number, span: RecordSpan): void {
    assert(main > this.#lastMain || (main === this.#lastMain && sub > this.#lastSub), "revisions ascend");
    assert(sub >= 0 && sub <= SUB_MAX, "a sub revision is below 2^31");
    assert(sizeBytes <= RECORD_BYTES_MAX, "a record is no longer than a Raft entry");
    const frame = frameBytes(sizeBytes);
    let chunk = this.#active;
    if (chunk === null || chunk.used + frame > chunk.capacity) chunk = this.#startChunk(frame, main, sub);
    const at = chunk.origin + chunk.used;
    chunk.frames.writeHeader(at, main, sub, isTombstone, sizeBytes);
    span.buffer = chunk.frames.bytes;
    span.start = at + FRAME_HEADER_BYTES;
    span.end = span.start + sizeBytes;
    span.position = chunk.base + chunk.used;
    chunk.used += frame;
    this.#end = chunk.base + chunk.used;
    this.#lastMain = main;
    this.#lastSub = sub;
  }

  /** Points `span` at the record; false if it has been evicted. The position must be one that `reserve` gave. */
  read(position: number, main: number, sub: number, isTombstone: boolean, span: RecordSpan): boolean {
    const slot = Math.floor(position / this.#chunkBytes) - this.#firstSlot;
    if (slot < 0) return false;
    const chunk = this.#slots[slot];
    assert(chunk !== undefined, "a position is before the end of the record buffer");
    const at = chunk.origin + (position - chunk.base);
    assert(chunk.frames.is(at, main, sub, isTombstone), "the frame at a position has the requested revision");
    span.buffer = chunk.frames.bytes;
    span.start = at + FRAME_HEADER_BYTES;
    span.end = span.start + chunk.frames.sizeBytes(at);
    span.position = position;
    return true;
  }

  /** The records not yet flushed before position `to`, as regions for a batch; borrowed until {@link flushedTo}. */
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
   * Tells the log that storage has everything before `position`, and that readers see it there. Evicts what the cache
   * has no room for.
   */
  flushedTo(position: number): void {
    assert(position <= this.#end, "the flushed position is at most the end");
    if (position > this.#flushed) this.#flushed = position;
    while (this.#memoryBytes > this.#cacheBytes && this.#evictFirst());
  }

  /** Writes the revision of the first record that is not flushed to `into`; false if there is none. */
  firstUnflushed(into: { main: number; sub: number }): boolean {
    const frame = this.#firstFrameFrom(this.#flushed);
    if (frame === null) return false;
    const { chunk, at } = frame;
    into.main = chunk.frames.main(at);
    into.sub = chunk.frames.sub(at);
    return true;
  }

  /** Shows the visitor the records that are not flushed, from (main, sub) on; false if it ended the scan. */
  scanUnflushed(main: number, sub: number, visitor: RecordVisitor): boolean {
    const frame = this.#firstFrameFrom(this.#flushed);
    if (frame === null) return true;
    let { chunk, at } = frame;
    // A chunk is skipped as a whole if the next one still begins at or before the wanted revision.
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
        if (frameMain < main || (frameMain === main && frameSub < sub)) continue;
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

  #startChunk(frame: number, main: number, sub: number): Chunk {
    const slots = Math.ceil(frame / this.#chunkBytes);
    this.#active = null;
    while (this.#memoryBytes + slots * this.#chunkBytes > this.#cacheBytes && this.#evictFirst());
    const base = (this.#firstSlot + this.#slots.length) * this.#chunkBytes;
    const chunk = new Chunk(this.#memory.take(slots), slots * this.#chunkBytes, base, main, sub);
    for (let i = 0; i < slots; i++) this.#slots.push(chunk);
    this.#memoryBytes += chunk.capacity;
    this.#active = chunk;
    return chunk;
  }

  /** Evicts the oldest chunk if it is wholly flushed and not the one being filled; false if it cannot. */
  #evictFirst(): boolean {
    const chunk = this.#slots[0];
    if (chunk === undefined || chunk === this.#active || chunk.base + chunk.used > this.#flushed) return false;
    this.#slots.splice(0, chunk.range.slots);
    this.#firstSlot += chunk.range.slots;
    this.#memoryBytes -= chunk.capacity;
    this.#memory.release(chunk.range);
    // The end of a chunk's frames and the start of the next slot are the same place, between two frames.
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

  /** The first frame at or after a position that lies between frames; null at the end of the log. */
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

/** Frames in `range`, from its origin on; `base` is the position of the first. */
class Chunk {
  readonly range: MemoryRange;
  readonly frames: FrameView;
  readonly origin: number;
  readonly capacity: number;
  readonly base: number;
  readonly firstMain: number;
  readonly firstSub: number;
  used = 0;

  constructor(range: MemoryRange, capacity: number, base: number, firstMain: number, firstSub: number) {
    this.range = range;
    this.frames = range.arena.frames;
    this.origin = range.origin;
    this.capacity = capacity;
    this.base = base;
    this.firstMain = firstMain;
    this.firstSub = firstSub;
  }
}
