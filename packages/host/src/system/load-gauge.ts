/**
 * Judges a process's load for the garbage pacer (garbage-pacer.ts), and says how soon to check the heap again. It goes by
 * how much the heap grows between two checks, and how many young collections the load causes.
 */

const KIB = 1024;

/** The heap is checked often while more than {@link QUIET_BYTES} are allocated between two checks. */
const ACTIVE_INTERVAL_MS = 20;
/** A multiple of the default heartbeat interval, at which a member wakes up anyway. */
export const QUIET_INTERVAL_MS = 200;
const QUIET_BYTES = 128 * KIB;
/** The number of consecutive quiet checks after which the heap is checked less often. */
const QUIET_CHECKS = 10;

/**
 * Load has outlasted a burst after this many young collections, or this long, without a quiet period. Under a modest
 * load, V8's own full collections can be so frequent that no young one becomes due.
 */
const SUSTAINED_COLLECTIONS = 16;
const SUSTAINED_MS = 2000;

export class LoadGauge {
  #lastTotalBytes = 0;
  #quietChecks = 0;
  /** The number of young collections, and the time, since the heap was last quiet. */
  #activeCollections = 0;
  #activeMs = 0;

  /** Whether the load has outlasted a burst. */
  get isSustained(): boolean {
    return this.#activeCollections >= SUSTAINED_COLLECTIONS || this.#activeMs >= SUSTAINED_MS;
  }

  countYoungCollection(): void {
    this.#activeCollections++;
  }

  /** Takes the size of the heap's objects and buffers, garbage included. Returns the delay until the next check, in ms. */
  observe(totalBytes: number): number {
    const hasGrown = totalBytes - this.#lastTotalBytes > QUIET_BYTES;
    this.#quietChecks = hasGrown ? 0 : this.#quietChecks + 1;
    this.#lastTotalBytes = totalBytes;

    if (this.#quietChecks < QUIET_CHECKS) {
      this.#activeMs += ACTIVE_INTERVAL_MS;
      return ACTIVE_INTERVAL_MS;
    }

    this.#activeMs = 0;
    this.#activeCollections = 0;
    return QUIET_INTERVAL_MS;
  }
}
