/**
 * Decides from read latency whether to prefetch records on another thread. The OS does not reveal what is in its page
 * cache, and an off-thread read costs ten times as much as a cache hit, so prefetching pays off only when cache misses
 * are frequent.
 *
 * Two slow reads close together enable a burst of prefetches. After the burst, reads are synchronous again; if one is
 * soon slow, the next burst is twice as long. An isolated slow read, such as one preempted by the scheduler, triggers
 * nothing.
 */

/**
 * The latency above which a read counts as slow. Prefetching would not help a faster read, because a prefetch itself
 * blocks the event loop for at least as long.
 */
const SLOW_MS = 0.15;
const COPIED_BYTES_PER_MS = 500_000;
const FETCHES_MIN = 4;
const FETCHES_MAX = 1024;
/**
 * If a slow read occurs within this many reads after a burst of prefetched reads, the next burst of prefetching is
 * longer.
 */
const RECENT_READS = 32;

export class SlowReadDetector {
  #burstLength = 0;
  #fetchesLeft = 0;
  #quickReads = 0;

  /** Implements Storage.shouldFetch. */
  shouldFetch(): boolean {
    if (this.#fetchesLeft === 0) return false;
    this.#fetchesLeft--;
    return true;
  }

  /** Records the latency of a read. Call it for each read from a file. */
  read(sizeBytes: number, tookMs: number): void {
    if (tookMs < SLOW_MS + sizeBytes / COPIED_BYTES_PER_MS) {
      this.#quickReads++;
      return;
    }
    // Decide whether this slow read came soon after the previous slow read. The prefetched reads in between do not
    // count, because prefetching made them fast.
    const isRecent = this.#quickReads <= this.#burstLength + RECENT_READS;
    this.#burstLength = isRecent ? Math.min(Math.max(2 * this.#burstLength, FETCHES_MIN), FETCHES_MAX) : 0;
    this.#fetchesLeft = this.#burstLength;
    this.#quickReads = 0;
  }
}
