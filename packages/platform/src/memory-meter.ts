/**
 * Keeps a pass of work that allocates fast within the free memory, such as the events of one large revision, or the key
 * index of a snapshot.
 *
 * The free memory is measured while the pass allocates, and not calculated. So it covers garbage, other passes, and
 * whatever else fills the container. Nothing has to be given back.
 */

const MIB = 1024 * 1024;
/** By default, a pass may take this much before the first measurement, and between any two. */
export const UNMEASURED_BYTES: number = 4 * MIB;
/** Stays free in a container or machine, for what is taken between two measurements and for a member's other work. */
export const MEMORY_MARGIN_BYTES: number = 24 * MIB;
/** The next measurement is due after this share of the spare memory, so that ample memory is measured once. */
const MEASURED_SHARE = 1 / 4;

export class MemoryMeter {
  readonly #freeBytes: () => number;
  readonly #unmeasuredBytes: number;
  #bytesUntilMeasurement: number;
  #isExhausted = false;

  /** `freeBytes` measures what the process can still take before it is killed. */
  constructor(freeBytes: () => number, unmeasuredBytes: number = UNMEASURED_BYTES) {
    this.#freeBytes = freeBytes;
    this.#unmeasuredBytes = unmeasuredBytes;
    this.#bytesUntilMeasurement = unmeasuredBytes;
  }

  /** True from the measurement that found too little memory until the end of the pass. */
  get isExhausted(): boolean {
    return this.#isExhausted;
  }

  /** Call after each large allocation. */
  allocated(sizeBytes: number): void {
    this.#bytesUntilMeasurement -= sizeBytes;
    if (this.#bytesUntilMeasurement >= 0 || this.#isExhausted) return;

    const spareBytes = this.#freeBytes() - MEMORY_MARGIN_BYTES;
    this.#isExhausted = spareBytes < 0;
    this.#bytesUntilMeasurement = Math.max(this.#unmeasuredBytes, MEASURED_SHARE * spareBytes);
  }

  passEnded(): void {
    this.#bytesUntilMeasurement = this.#unmeasuredBytes;
    this.#isExhausted = false;
  }
}
