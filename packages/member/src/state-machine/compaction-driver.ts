/**
 * Runs scheduled compactions in short steps with pauses between them, so that they never block the event loop for long.
 *
 * Compaction must remove old records faster than clients write new ones, or the database grows without bound. etcd's
 * batches of 1,000 records with 10 ms pauses would keep up with about 50,000 writes per second at most, and fewer on a
 * busy event loop. So under load the pauses shrink and the steps grow, until compaction visits three records for each
 * record written. Three leaves a margin: to keep up, it would be enough to visit one and a half records per record
 * written, plus a share of the keys.
 */
import { StorageCorruptError, type Store } from "@quorate/mvcc";
import type { Log, Timers } from "@quorate/platform";
import type { CompactionTimes } from "../counters/member-counters.ts";

export interface CompactionOptions {
  /** The number of records that a compaction visits in one step under light write load. */
  readonly batchLimit: number;
  /** The pause between two steps of a compaction under light write load, if no other compaction is queued. */
  readonly sleepMs: number;
  readonly timers: Timers;
  readonly log: Log;
  readonly times: CompactionTimes;
  /**
   * Returns false if compaction must pause: while the records that its earlier steps removed are not yet flushed to
   * storage, or while an entry is partially applied.
   */
  readonly mayContinue: () => boolean;
  /** Called after each step of a compaction, so that the removal of its records gets flushed to storage. */
  readonly stepped: () => void;
  /** Called when the compaction needs records that are unreadable. The next scheduled compaction retries. */
  readonly stuck: (error: StorageCorruptError) => void;
  /** Called when all scheduled compactions have completed. */
  readonly finished: () => void;
}

/** The interval at which a compaction that must pause, or waits for storage, is polled. */
const RETRY_MS = 20;

const RECORDS_PER_WRITE = 3;
/** Under heavy write load, one step of a compaction may grow to this many times the normal `batchLimit`. */
const LIMITS_MAX = 5;

export class CompactionDriver {
  readonly #store: Store;
  readonly #options: CompactionOptions;
  #isRunning = false;
  #isStopped = false;
  /** The store's count of written records when the last time slice of compaction began. */
  #lastWritten = 0;

  constructor(store: Store, options: CompactionOptions) {
    this.#store = store;
    this.#options = options;
  }

  /** Call when compaction may have work: a compaction was scheduled, or a reader no longer needs an old revision. */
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
    if (this.#store.isCompactionWaiting || !this.#options.mayContinue()) {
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
    // A reader still needs a revision that the compaction would remove. `run` is called again when the reader releases
    // that revision.
    if (this.#store.pendingCompactions > 0) return;
    this.#options.log.info("finished scheduled compaction", { "compact-revision": this.#store.compactRevision });
    this.#options.finished();
  };
}
