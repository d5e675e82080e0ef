/**
 * Keeps the events of one delivery pass, live or replayed, within the free memory. A revision cannot be split, and with
 * prev_kv it may be as large as the database.
 *
 * The free memory is measured while the events grow, and not calculated. So it covers all ranges and variants, the
 * responses that wait for a client, and whatever else fills the container. Nothing has to be given back.
 */

const MIB = 1024 * 1024;
/** A pass may take this much before the first measurement, and between any two. An ordinary pass needs none. */
export const UNMEASURED_BYTES: number = 4 * MIB;
/**
 * Stays free for what is taken between two measurements, and for the member's other work. It equals `MARGIN_BYTES` of
 * the member's memory-budget.ts, so a member with a memory alarm allows only passes that need no measurement.
 */
export const RESERVE_BYTES: number = 24 * MIB;
/** The next measurement is due after this share of the spare memory, so that ample memory is measured once. */
const MEASURED_SHARE = 1 / 4;

export class EventMemory {
  readonly #freeBytes: () => number;
  #bytesUntilMeasurement: number = UNMEASURED_BYTES;
  #isExhausted = false;

  /** `freeBytes` measures what the process can still take before it is killed. */
  constructor(freeBytes: () => number) {
    this.#freeBytes = freeBytes;
  }

  /** True from the measurement that found too little memory until the end of the pass. */
  get isExhausted(): boolean {
    return this.#isExhausted;
  }

  /** Call after each large allocation. */
  allocated(sizeBytes: number): void {
    this.#bytesUntilMeasurement -= sizeBytes;
    if (this.#bytesUntilMeasurement >= 0 || this.#isExhausted) return;

    const spareBytes = this.#freeBytes() - RESERVE_BYTES;
    this.#isExhausted = spareBytes < 0;
    this.#bytesUntilMeasurement = Math.max(UNMEASURED_BYTES, MEASURED_SHARE * spareBytes);
  }

  passEnded(): void {
    this.#bytesUntilMeasurement = UNMEASURED_BYTES;
    this.#isExhausted = false;
  }
}
