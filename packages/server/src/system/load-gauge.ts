/**
 * Judges a process's load for the garbage pacer (garbage-pacer.ts), and says how soon to check the heap again. It goes by
 * how much the heap grows between two checks, how late they run, and how many young collections the load causes.
 */

const KIB = 1024;

/** The heap is checked often while more than {@link QUIET_BYTES} are allocated between two checks. */
const ACTIVE_INTERVAL_MS = 20;
/** A multiple of the default heartbeat interval, at which a member wakes up anyway. */
export const QUIET_INTERVAL_MS = 200;
const QUIET_BYTES = 128 * KIB;
/** The number of consecutive quiet checks after which the heap is checked less often. */
const QUIET_CHECKS = 10;

/** A light load ends when it runs this long without a quiet moment. */
const LIGHT_ACTIVE_MS_MAX = 1000;
/**
 * A rare check is one after {@link QUIET_INTERVAL_MS}. Under a light load, it allows about the same allocation rate as a
 * check after {@link ACTIVE_INTERVAL_MS}.
 */
const LIGHT_QUIET_BYTES = QUIET_BYTES * (QUIET_INTERVAL_MS / ACTIVE_INTERVAL_MS);
/**
 * After this many rare checks, {@link QUIET_BYTES} applies again. V8 empties a small young generation between two of them,
 * so they can miss a heavy load.
 */
const LIGHT_RARE_CHECKS_MAX = 5;

/**
 * Load has outlasted a burst after this many young collections, or this long, without a quiet period. Under a modest
 * load, V8's own full collections can be so frequent that no young one becomes due.
 */
const SUSTAINED_COLLECTIONS = 16;
const SUSTAINED_MS = 2000;

/**
 * A process counts as starved of CPU time after a check that ran this late, and for this long. The slack of a rare check
 * hides a delay of up to 100 ms, so a nearly idle process seldom notices a CPU limit.
 */
const STARVED_LATE_MS = 40;
const STARVED_MS = 5000;

export class LoadGauge {
  /** Whether the load is light. The pacer sets this from the old garbage. A heavier load or a larger heap clears it. */
  isLight = false;
  #lastTotalBytes = 0;
  #quietChecks = 0;
  /** The number of young collections, and the time, since the heap was last quiet. */
  #activeCollections = 0;
  #activeMs = 0;
  #sinceLateMs: number = STARVED_MS;

  /** Whether the heap has grown noticeably at one of the last checks. */
  get isActive(): boolean {
    return this.#quietChecks < QUIET_CHECKS;
  }

  /** Whether the load has outlasted a burst. */
  get isSustained(): boolean {
    return this.#activeCollections >= SUSTAINED_COLLECTIONS || this.#activeMs >= SUSTAINED_MS;
  }

  /** Whether a recent check ran so late that the process may lack CPU time. */
  get isStarved(): boolean {
    return this.#sinceLateMs < STARVED_MS;
  }

  countYoungCollection(): void {
    this.#activeCollections++;
  }

  /**
   * Takes the readings of one check.
   *
   * @param totalBytes The size of the heap's objects and buffers, garbage included.
   * @param lateMs How much later than planned the check ran.
   */
  observe(totalBytes: number, lateMs: number): void {
    if (lateMs >= STARVED_LATE_MS) this.#sinceLateMs = 0;

    const hasGrown = totalBytes - this.#lastTotalBytes > this.#quietBytes();
    this.#quietChecks = hasGrown ? 0 : this.#quietChecks + 1;
    this.#lastTotalBytes = totalBytes;

    if (this.isActive) {
      this.#activeMs += ACTIVE_INTERVAL_MS;
    } else {
      this.#activeMs = 0;
      this.#activeCollections = 0;
    }

    if (this.#activeMs >= LIGHT_ACTIVE_MS_MAX) this.isLight = false;
  }

  /** Returns the delay in milliseconds until the next check, and counts it as elapsed. */
  planNextCheck(): number {
    const delayMs = this.isActive ? ACTIVE_INTERVAL_MS : QUIET_INTERVAL_MS;
    this.#sinceLateMs += delayMs;
    return delayMs;
  }

  /** Returns the most that the heap may have grown since the previous check to count as quiet. */
  #quietBytes(): number {
    const rareChecks = this.#quietChecks - QUIET_CHECKS;
    const isLenient = this.isLight && rareChecks >= 0 && rareChecks < LIGHT_RARE_CHECKS_MAX;
    return isLenient ? LIGHT_QUIET_BYTES : QUIET_BYTES;
  }
}
