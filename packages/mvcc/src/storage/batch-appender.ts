/**
 * Appends the records of one commit to the revision files, for writable-database.ts. It leaves disk space for the WAL, and
 * pauses where it needs the tombstones of a run (../backend/tombstone-runs.ts).
 */
import { assert, NO_BYTES } from "@quorate/platform";
import { KeptRecords, keptBytesOf } from "../backend/kept-records.ts";
import { FRAME_HEADER_BYTES } from "../backend/record-frame.ts";
import type { Appender } from "./file-writer.ts";
import { OutOfSpace, type StorageDisk, type WriterBatch } from "./thread-protocol.ts";

export interface BatchTarget {
  readonly platform: StorageDisk;
  readonly directory: string;
  readonly appender: Appender;
  /** The size up to which a commit is small. A larger one leaves this much disk space free. */
  readonly smallBytes: number;
}

export class BatchAppender {
  readonly batch: WriterBatch;
  /** The size of the records appended so far, with their frames' headers. */
  appendedBytes = 0;
  readonly #target: BatchTarget;
  readonly #records: KeptRecords;
  #hasRecord: boolean;
  #checkAtBytes: number;

  constructor(batch: WriterBatch, target: BatchTarget) {
    this.batch = batch;
    this.#target = target;
    this.#records = new KeptRecords(batch);
    this.#hasRecord = this.#records.next();
    // A large commit checks before its first record. If it filled the volume even briefly, a WAL write could fail.
    this.#checkAtBytes = keptBytesOf(batch) > target.smallBytes ? 0 : target.smallBytes;
  }

  /**
   * Appends records, taking those of runs from `tombstones`, which is borrowed until return. Returns true once all are
   * fsynced, and false if it needs the next tombstones. Throws OutOfSpace, or a disk error. Hot path: see bench/put.ts.
   */
  append(tombstones: Uint8Array = NO_BYTES): boolean {
    const records = this.#records;
    let used = 0;
    for (; this.#hasRecord; this.#hasRecord = records.next()) {
      if (!records.isInRun) {
        this.#add(records.bytes, records.start);
        continue;
      }
      if (used === tombstones.length) return false;

      assert(used + records.sizeBytes <= tombstones.length, "a part has whole tombstones");
      this.#add(tombstones, used);
      used += records.sizeBytes;
    }

    assert(used === tombstones.length, "every tombstone of a part is appended");
    this.#target.appender.sync();
    return true;
  }

  #add(bytes: Uint8Array, start: number): void {
    const { main, sub, isTombstone, sizeBytes } = this.#records;
    this.appendedBytes += FRAME_HEADER_BYTES + sizeBytes;
    if (this.appendedBytes > this.#checkAtBytes) this.#checkSpace(sizeBytes);

    this.#target.appender.add(main, sub, isTombstone, bytes, start, start + sizeBytes);
    this.#target.platform.worked?.(FRAME_HEADER_BYTES + sizeBytes);
  }

  /** Requires space for a record of `sizeBytes`. The next check is due when half of the spare space is used. */
  #checkSpace(sizeBytes: number): void {
    const { platform, directory, smallBytes } = this.#target;
    const spareBytes = platform.disk.spaceOf(directory).writableBytes - smallBytes - sizeBytes;
    if (spareBytes < 0) throw new OutOfSpace(`no space left in ${directory}`);

    this.#checkAtBytes = this.appendedBytes + Math.max(smallBytes, spareBytes) / 2;
  }
}
