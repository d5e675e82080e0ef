/**
 * Starts rebuilding the key index from a received snapshot file, while a thread builds the database from that file
 * (bench/cluster-catch-up.ts). When the database is complete, its store continues after the last record indexed here.
 *
 * This only saves time, so it ends early when memory is short. After any error, the work is dropped, and building the
 * database reports a corrupt file.
 */
import { IndexRestore, type SnapshotRecords } from "@quorate/mvcc";
import { type MemoryMeter, type Timers, throwIfBroken } from "@quorate/platform";
import type { Databases } from "../state-machine/databases.ts";

export class EarlyIndex {
  /** Null once the scan has ended. */
  #records: SnapshotRecords | null = null;
  #restore: IndexRestore | undefined;

  /** Indexes `sliceRecords` records of the file at `path` per event-loop turn, from the next turn on. */
  constructor(
    databases: Pick<Databases, "openRecords">,
    path: string,
    { timers, sliceRecords, meter }: { timers: Timers; sliceRecords: number; meter: MemoryMeter },
  ) {
    const step = (): void => {
      if (this.#restore === undefined) return;
      try {
        this.#records ??= databases.openRecords(path);
        if (this.#records === null) return void this.finish();

        const { index } = this.#restore;
        const beforeBytes = index.memoryBytes();
        const hasMore = this.#restore.step(this.#records, sliceRecords);
        meter.allocated(index.memoryBytes() - beforeBytes);

        if (hasMore && !meter.isExhausted) timers.nextTurn(step);
        else this.#close();
      } catch (error) {
        throwIfBroken(error);
        this.finish();
      }
    };
    this.#restore = new IndexRestore();
    timers.nextTurn(step);
  }

  /** Ends the scan, and hands over what has been indexed. Returns undefined after an error or an earlier call. */
  finish(): IndexRestore | undefined {
    const restore = this.#restore;
    this.#restore = undefined;
    this.#close();
    return restore;
  }

  #close(): void {
    this.#records?.close();
    this.#records = null;
  }
}
