/** Selects the records of a batch that have to be written, for a commit and for a snapshot. */
import { NO_BYTES } from "@quorate/platform";
import { CompactedRevisionList } from "./compacted-revision-list.ts";
import { FRAME_HEADER_BYTES, FrameView } from "./record-frame.ts";
import type { DeletedKeys, RecordBatch } from "./storage.ts";

/**
 * A cursor over the new records of a batch. It skips those that a compaction in the same batch drops, so a compaction can
 * shrink a batch that is too large for the free disk space. The fields describe a record after {@link next} returned true.
 */
export class KeptRecords {
  main = 0;
  sub = 0;
  isTombstone = false;
  sizeBytes = 0;
  /** True for a tombstone of a run, whose bytes are not in the batch. Otherwise they are in `bytes`, from `start` on. */
  isInRun = false;
  bytes: Uint8Array = NO_BYTES;
  start = 0;
  readonly #batch: RecordBatch;
  #dropped: CompactedRevisionList | null = null;
  #nextRegion = 0;
  #frames: FrameView | null = null;
  /** The offsets in `#frames` of the current frame, of the next one, and of the region's end. */
  #at = 0;
  #nextAt = 0;
  #regionEnd = 0;

  constructor(batch: RecordBatch) {
    this.#batch = batch;
  }

  /** Moves to the next record. Returns false if there is none. */
  next(): boolean {
    while (this.#nextInRun() || this.#nextFrame()) {
      if (!this.#dropped!.has(this.main, this.sub, this.isTombstone)) return true;
    }
    return false;
  }

  /** Writes the current record, which must be in a run, to `into` at `at`. Returns its end. */
  readFromRun(keys: DeletedKeys, into: Uint8Array, at: number): number {
    const keyId = this.#frames!.keyIdInRun(this.#at, this.sub);
    return keys.readTombstone(keyId, this.main, this.sub, into, at);
  }

  #nextInRun(): boolean {
    if (!this.isInRun || this.sub + 1 === this.#frames!.runEnd(this.#at)) return false;

    this.sub++;
    this.sizeBytes = this.#frames!.sizeBytesInRun(this.#at, this.sub);
    return true;
  }

  #nextFrame(): boolean {
    if (this.#nextAt === this.#regionEnd && !this.#enterRegion()) return false;

    const frames = this.#frames!;
    const at = this.#nextAt;
    this.#at = at;
    this.#nextAt = frames.next(at);

    this.main = frames.main(at);
    this.sub = frames.sub(at);
    this.isTombstone = frames.isTombstone(at);
    this.isInRun = frames.isRun(at);
    this.sizeBytes = this.isInRun ? frames.sizeBytesInRun(at, this.sub) : frames.sizeBytes(at);
    this.start = at + FRAME_HEADER_BYTES;
    return true;
  }

  #enterRegion(): boolean {
    const region = this.#batch.regions[this.#nextRegion];
    if (region === undefined) return false;

    this.#nextRegion++;
    this.#frames = new FrameView(region.shared);
    this.bytes = this.#frames.bytes;
    this.#nextAt = region.start;
    this.#regionEnd = region.end;
    this.#dropped ??= dropsFrom(this.#frames.main(region.start), this.#batch.drops);
    return true;
  }
}

export function dropsFrom(main: number, drops: ArrayLike<number>): CompactedRevisionList {
  const list = new CompactedRevisionList();
  for (let i = 0; i < drops.length; i += 2) {
    if (drops[i]! >= main) list.add(drops[i]!, drops[i + 1]! >>> 1, (drops[i + 1]! & 1) === 1);
  }
  return list;
}

/** Returns the size of a batch's kept records, with `overheadBytes` added for each. */
export function keptBytesOf(batch: RecordBatch, overheadBytes = 0): number {
  let total = 0;
  for (const records = new KeptRecords(batch); records.next();) total += records.sizeBytes + overheadBytes;
  return total;
}
