/**
 * Tells from the time that reads take whether they wait for the disk. The system does not say what its cache has, and a read in another
 * thread costs ten times as much as one from that cache, so it is worth it only where the cache lacks much.
 *
 * A slow read soon after another earns some fetches in another thread. When they are used up, reads try by themselves again: if one is slow
 * soon, the next stretch is twice as long. A single read that the scheduler has interrupted costs nothing.
 */

/** A disk that answers sooner holds the loop no longer than a fetch does. */
const SLOW_MS = 0.15;
const COPIED_BYTES_PER_MS = 500_000;
const FETCHES_MIN = 4;
const FETCHES_MAX = 1024;
/** A slow read within this many after a stretch has come soon. */
const RECENT_READS = 32;

export class SlowReadDetector {
  #burstLength = 0;
  #fetchesLeft = 0;
  #quickReads = 0;

  /** As Storage.shouldFetch. */
  shouldFetch(): boolean {
    if (this.#fetchesLeft === 0) return false;
    this.#fetchesLeft--;
    return true;
  }

  /** Call for each read from a file. */
  read(sizeBytes: number, tookMs: number): void {
    if (tookMs < SLOW_MS + sizeBytes / COPIED_BYTES_PER_MS) {
      this.#quickReads++;
      return;
    }
    // The read that follows a fetch is quick.
    const isRecent = this.#quickReads <= this.#burstLength + RECENT_READS;
    this.#burstLength = isRecent ? Math.min(Math.max(2 * this.#burstLength, FETCHES_MIN), FETCHES_MAX) : 0;
    this.#fetchesLeft = this.#burstLength;
    this.#quickReads = 0;
  }
}
