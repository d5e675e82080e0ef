/**
 * Carries accepted compactions out in slices, with pauses between them, so that no turn of the loop is long.
 *
 * A compaction must remove old records faster than clients write new ones, or the database grows without end. etcd's slices of
 * 1,000 records with pauses of 10 ms would keep pace with at most some 50,000 writes a second, and with fewer on a busy loop.
 * So the pauses shrink and the slices grow with the load: three records are visited for each one written, where one and a half
 * and a share of the keys would be enough.
 */
import { StorageCorruptError, type Store } from "@quorate/mvcc";
import type { Log, Timers } from "@quorate/platform";
import type { CompactionTimes } from "../counters/member-counters.ts";

export interface CompactionOptions {
  /** Records visited in one slice while little is written. */
  readonly batchLimit: number;
  /** Pause between two such slices, while no other compaction waits. */
  readonly sleepMs: number;
  readonly timers: Timers;
  readonly log: Log;
  readonly times: CompactionTimes;
  /** False while storage still has to take what earlier slices removed, or an entry is applied in part. */
  readonly mayContinue: () => boolean;
  /** A slice is done, and what it removed is to be flushed. */
  readonly stepped: () => void;
  /** The compaction needs records that cannot be read. The next one that is accepted tries again. */
  readonly stuck: (error: StorageCorruptError) => void;
  /** All compactions that were accepted are carried out. */
  readonly finished: () => void;
}

/** Interval at which `mayContinue` is asked again. */
const RETRY_MS = 20;

const RECORDS_PER_WRITE = 3;
/** No slice is larger than this many times the configured limit. */
const LIMITS_MAX = 5;

export class CompactionDriver {
  readonly #store: Store;
  readonly #options: CompactionOptions;
  #isRunning = false;
  #isStopped = false;
  /** The store's count of written records when the last slice began. */
  #lastWritten = 0;

  constructor(store: Store, options: CompactionOptions) {
    this.#store = store;
    this.#options = options;
  }

  /** Call when there may be something to do: a compaction was accepted, or a reader let go of a revision. */
  run(): void {
    if (this.#isRunning || this.#isStopped || this.#store.pendingCompactions === 0 || this.#store.isCompactionStuck)
      return;
    this.#isRunning = true;
    this.#lastWritten = this.#store.writtenRecords;
    this.#options.timers.after(0, this.#step);
  }

  stop(): void {
    this.#isStopped = true;
  }

  readonly #step = (): void => {
    if (this.#isStopped) return;
    if (!this.#options.mayContinue()) {
      this.#options.timers.after(RETRY_MS, this.#step);
      return;
    }
    const { batchLimit, sleepMs, times } = this.#options;
    const { writtenRecords } = this.#store;
    const wanted = (writtenRecords - this.#lastWritten) * RECORDS_PER_WRITE;
    this.#lastWritten = writtenRecords;
    let hasMore: boolean;
    try {
      hasMore = times.step(this.#store, Math.min(Math.max(wanted, batchLimit), batchLimit * LIMITS_MAX));
    } catch (error) {
      if (!(error instanceof StorageCorruptError)) throw error;
      this.#isRunning = false;
      this.#options.stepped();
      this.#options.log.warn("compactions free no space while the database is corrupt", { error });
      this.#options.stuck(error);
      return;
    }
    this.#options.stepped();
    if (hasMore) {
      const hasTime = wanted <= batchLimit && this.#store.pendingCompactions === 1;
      this.#options.timers.after(hasTime ? sleepMs : 0, this.#step);
      return;
    }
    this.#isRunning = false;
    // A reader holds the compaction back; when it lets go, `run` is called again.
    if (this.#store.pendingCompactions > 0) return;
    this.#options.log.info("finished scheduled compaction", { "compact-revision": this.#store.compactRevision });
    this.#options.finished();
  };
}
