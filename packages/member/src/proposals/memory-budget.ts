/**
 * Decides how much memory a member's keys, history and leases (its state) may take. The budget is the least that any
 * limit of the process allows.
 *
 * The address space is a fixed number. The memory of a container or machine is measured, because it may be resized, may
 * have swap, and holds more than the state. It runs out only when an estimate and a measurement agree:
 * - the estimate alone would refuse data that fits;
 * - the measurement alone would take a large read or another process for a full store, and would not fall after a
 *   compaction, whose memory the key index keeps for new keys.
 */

import { MEMORY_MARGIN_BYTES } from "@quorate/platform";

/** A measurement of the memory of the container or machine, in bytes. */
export interface MemoryMeasurement {
  /** The size of a state that is expected to fit, whatever is free at the moment. */
  readonly expectedBytes: number;
  /** What the process can still take before it is killed. */
  readonly freeBytes: number;
}

export interface StateLimits {
  /** The size of the state that fits in the address space. Infinity if that has no limit. */
  readonly totalBytes: number;
  /** The size of the leases that fit in the JavaScript heap. */
  readonly leaseBytes: number;
  /** Calls `done` once, with null if the memory cannot be measured. Default: only the limits above apply. */
  readonly measure?: (done: (measurement: MemoryMeasurement | null) => void) => void;
}

const MIB = 1024 * 1024;
/** A smaller state, and its deletion, are within any budget. Its first measurement waits until the start is over. */
const SMALL_STATE_BYTES = 16 * MIB;
const CHECKS_BEFORE_FIRST_MEASUREMENT = 10;
/** From this share of the budget, each check measures. Below it, a few do, to notice that the limit was lowered. */
const WATCHED_SHARE = 1 / 3;
const CHECKS_PER_RARE_MEASUREMENT = 120;

export class MemoryBudget {
  readonly #limits: StateLimits;
  #measuredBytes: number = Number.POSITIVE_INFINITY;
  #isMeasuring = false;
  #checksToSkip: number = CHECKS_BEFORE_FIRST_MEASUREMENT;

  constructor(limits: StateLimits) {
    this.#limits = limits;
  }

  /** The size that the state may reach. Infinity if no limit is known. */
  get bytes(): number {
    return Math.min(this.#limits.totalBytes, this.#measuredBytes);
  }

  /** The size that the container or machine alone would allow. */
  get measuredBytes(): number {
    return this.#measuredBytes;
  }

  /** Starts a measurement if one is due. Call about twice a second, with the size of the state. */
  check(usedBytes: number): void {
    const { measure } = this.#limits;
    if (measure === undefined || this.#isMeasuring) return;

    this.#checksToSkip--;
    const isKnown = Number.isFinite(this.#measuredBytes);
    const isWatched = usedBytes >= (isKnown ? WATCHED_SHARE * this.bytes : SMALL_STATE_BYTES);
    if (!isWatched && this.#checksToSkip > 0) return;

    this.#checksToSkip = CHECKS_PER_RARE_MEASUREMENT;
    this.#isMeasuring = true;
    measure((measurement) => {
      this.#isMeasuring = false;
      if (measurement === null) return;

      // The margin is for the writes between two measurements, and for the small deletes that free a full member.
      const fittingBytes = usedBytes + measurement.freeBytes - MEMORY_MARGIN_BYTES;
      this.#measuredBytes = Math.max(measurement.expectedBytes, fittingBytes);
    });
  }
}
