/**
 * Turns the runs of a batch (record-frame.ts) into tombstones. Their keys are in the key index, which only the event loop
 * may read, so the writer thread gets them in parts:
 *
 *     event loop                                    writer
 *     commit ─────────────────────────────────────▶ appends records, up to the first tombstone of a run
 *     TombstoneParts ◀───────────────────────────── needs tombstones
 *     a part, in reused shared memory ────────────▶ appends records, up to the first tombstone beyond the part
 *     …                                             fsyncs them, and commits the batch as a whole
 *
 * Both sides visit the same kept records in the same order, so a part is only the tombstones' bytes.
 */
import { assert, copyBytes, NO_BYTES } from "@quorate/platform";
import { KeptRecords, keptBytesOf } from "./kept-records.ts";
import { FRAME_HEADER_BYTES, FrameView, frameBytes } from "./record-frame.ts";
import type { StorageBatch } from "./storage.ts";

/** A part of this many tombstones takes the event loop a few milliseconds. */
const PART_TOMBSTONES_MAX = 8192;

/** Supplies the tombstones of one commit after another. */
export class TombstoneParts {
  readonly #partBytes: number;
  /** Reused, because V8 may never free discarded shared memory. */
  #memory: Uint8Array = NO_BYTES;

  /** `partBytes` limits the size of a part, unless one tombstone is larger. */
  constructor(partBytes: number) {
    this.#partBytes = partBytes;
  }

  /** Yields the parts of a batch that has runs. Each is in shared memory, and is valid until the next is asked for. */
  *of(batch: StorageBatch): Generator<Uint8Array, undefined> {
    let end = 0;
    let count = 0;
    for (const records = new KeptRecords(batch); records.next();) {
      if (!records.isInRun) continue;

      const isFull = end + records.sizeBytes > this.#memory.length || count === PART_TOMBSTONES_MAX;
      if (isFull && count > 0) {
        yield this.#memory.subarray(0, end);
        end = 0;
        count = 0;
      }

      if (records.sizeBytes > this.#memory.length) {
        this.#memory = Buffer.from(new SharedArrayBuffer(Math.max(this.#partBytes, 2 * records.sizeBytes)));
      }
      end = records.readFromRun(batch.deletedKeys!, this.#memory, end);
      count++;
    }
    yield this.#memory.subarray(0, end);
  }
}

/**
 * Returns a batch with the same effect and no runs, for a reader that cannot ask for parts. It takes as much memory as all
 * its records.
 */
export function withoutRuns(batch: StorageBatch): StorageBatch {
  const { deletedKeys, ...rest } = batch;
  if (deletedKeys === undefined) return batch;

  // A frame has a header, and less than 8 bytes of padding.
  const shared = new SharedArrayBuffer(frameBytes(keptBytesOf(batch, FRAME_HEADER_BYTES + 8)));
  const frames = new FrameView(shared);
  let at = 0;
  let recordCount = 0;
  for (const records = new KeptRecords(batch); records.next();) {
    const { main, sub, isTombstone, sizeBytes, bytes, start } = records;
    const to = at + FRAME_HEADER_BYTES;
    frames.writeHeader(at, main, sub, isTombstone, sizeBytes);

    const end = records.isInRun
      ? records.readFromRun(deletedKeys, frames.bytes, to)
      : copyBytes(bytes, start, start + sizeBytes, frames.bytes, to);
    assert(end === to + sizeBytes, "a record fills its frame");

    at = frames.next(at);
    recordCount++;
  }
  return { ...rest, regions: at === 0 ? [] : [{ shared, start: 0, end: at }], recordCount };
}
