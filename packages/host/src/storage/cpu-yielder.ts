/**
 * Makes the storage writer's thread give up its core at short intervals, so that it does not delay client requests.
 *
 * The kernel often queues a waking thread on a busy core, even while another core is idle, and lets the running thread
 * continue until the next scheduler tick. A WAL write wakes its thread several times, and each wake-up behind a database
 * commit then takes up to 4 ms (`perf sched` during bench/node-leases.ts). A higher nice value gains less than half
 * as much, and on a busy host it would starve the commits that the event loop waits for.
 */

/** How long the thread runs before it yields. */
const RUN_MS = 0.3;
/** The clock is read once for this many bytes of work, which take about a tenth of a millisecond. */
const CHECK_BYTES = 16 * 1024;
/**
 * On a busy host, a thread that yields gets its core back late. So the pauses of one request may add up to only this
 * share of its running time, plus `ALLOWANCE_MS`. Otherwise commits would fall behind the writes.
 */
const PAUSED_SHARE_MAX = 0.5;
const ALLOWANCE_MS = 10;

export interface YieldingThread {
  monotonicMs(): number;
  /** Sleeps as briefly as possible, which lets the kernel run the threads that wait for this core. */
  yield(): void;
}

export class CpuYielder {
  readonly #thread: YieldingThread;
  #uncheckedBytes = 0;
  #resumedMs = 0;
  /** How much longer the current request may pause. */
  #creditMs = 0;

  constructor(thread: YieldingThread) {
    this.#thread = thread;
  }

  /** Call at the start of each request. */
  begin(): void {
    this.#resumedMs = this.#thread.monotonicMs();
    this.#creditMs = ALLOWANCE_MS;
  }

  /** Call after processing this many bytes. Yields if the thread has run long enough. Called for every record. */
  worked(sizeBytes: number): void {
    this.#uncheckedBytes += sizeBytes;
    if (this.#uncheckedBytes < CHECK_BYTES) return;
    this.#uncheckedBytes = 0;
    const nowMs = this.#thread.monotonicMs();
    const ranMs = nowMs - this.#resumedMs;
    const creditMs = this.#creditMs + ranMs * PAUSED_SHARE_MAX;
    if (ranMs < RUN_MS || creditMs <= 0) return;
    this.#thread.yield();
    this.#resumedMs = this.#thread.monotonicMs();
    this.#creditMs = creditMs - (this.#resumedMs - nowMs);
  }
}
