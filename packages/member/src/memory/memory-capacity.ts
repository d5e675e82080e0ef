/**
 * Decides how much a member's account (memory-account.ts) may hold, from the limits of the process and the gauge's readings.
 *
 *   budget     a fixed part of the limit. Equal members have equal budgets, and a restart fits into it
 *   capacity   the budget, or less if the gauge finds less free than the account expects
 *
 * The account estimates, and the gauge sees the rest: garbage, buffers, memory that the key index keeps for new keys, and
 * other processes. A shortage stops only growth. What is already charged stays admitted, with a quarter of the free memory
 * on top, so that a backup, a lowered limit or an upgrade does not stop a cluster whose data keeps its size.
 */

import { MEMORY_MARGIN_BYTES } from "@quorate/platform";

/** A reading of the gauge, in bytes. */
export interface MemoryReading {
  readonly limitBytes: number;
  /** What the process can still take before it is killed. Null if the gauge could not look. */
  readonly freeBytes: number | null;
}

export interface MemoryLimits {
  /** The limit of the process when it started. */
  readonly limitBytes: number;
  /** The limit of the JavaScript heap, which holds everything but the key index. */
  readonly heapBytes: number;
  /** Reads the gauge, and calls `done` once. */
  readonly measure: (done: (reading: MemoryReading) => void) => void;
  /** What stays free. All other fixed sizes derive from it, so the simulator can shrink them. Default: 24 MiB. */
  readonly marginBytes?: number;
  /** What stays free beside the margin, for the processes of backups. Default: 0. */
  readonly setAsideBytes?: number;
}

/** What the account holds at one moment, in bytes. */
export interface Balance {
  /** Everything that is charged, including `reservedBytes`. */
  readonly chargedBytes: number;
  /** The part that is not allocated yet, but may be at any time. */
  readonly reservedBytes: number;
  /** The part of `reservedBytes` for which the key index has kept memory after a compaction. */
  readonly spareBytes: number;
}

export const UNLIMITED_MEMORY: MemoryLimits = {
  limitBytes: Number.POSITIVE_INFINITY,
  heapBytes: Number.POSITIVE_INFINITY,
  measure: () => {},
};

/** A member's code, threads and young objects take this many margins: 64 MiB. */
const BASE_MARGINS = 8 / 3;
/** Any member may hold this many margins, whatever the gauge says: 16 MiB. */
const LEAST_MARGINS = 2 / 3;
/** The rest of the memory is for queues, caches and garbage. */
const BUDGET_SHARE = 4 / 5;
const GROWTH_SHARE_OF_FREE = 1 / 4;

/** The gauge is read whenever the account has changed by this share of its room, so that no burst outruns it. */
const MEASURED_SHARE_OF_ROOM = 1 / 8;
const MEASURED_MARGINS_MIN = 1 / 24;
/** From this share of the capacity, each check reads the gauge. Below it, a few do, to notice a lowered limit. */
const WATCHED_SHARE = 1 / 3;
const CHECKS_PER_RARE_MEASUREMENT = 120;
/** The start is over by then. */
const CHECKS_BEFORE_FIRST_MEASUREMENT = 10;

export class MemoryCapacity {
  readonly marginBytes: number;
  readonly heapBudgetBytes: number;
  readonly #limits: MemoryLimits;
  #limitBytes: number;
  #capacityBytes: number;
  /** What the account had allocated at the last successful reading, plus what was free. Null before there is one. */
  #measuredBytes: number | null = null;
  #chargedAtReadingBytes: number;
  #isMeasuring = false;
  #checksToSkip: number = CHECKS_BEFORE_FIRST_MEASUREMENT;

  /** `balance` is that of the data with which the member starts. */
  constructor(limits: MemoryLimits, balance: Balance) {
    this.#limits = limits;
    this.#limitBytes = limits.limitBytes;
    this.marginBytes = limits.marginBytes ?? MEMORY_MARGIN_BYTES;
    this.heapBudgetBytes = this.#budgetIn(limits.heapBytes);
    this.#chargedAtReadingBytes = balance.chargedBytes;

    const isOverBudget = balance.chargedBytes > this.budgetBytes;
    this.#capacityBytes = isOverBudget ? this.#withGrowth(balance) : this.budgetBytes;
  }

  get budgetBytes(): number {
    const { setAsideBytes = 0 } = this.#limits;
    const budgetBytes = this.#budgetIn(this.#limitBytes);
    if (setAsideBytes === 0) return budgetBytes;

    // The warning of a nearly full member must come before the backups' memory stops it.
    const leftBytes = this.#limitBytes - (BASE_MARGINS + 1) * this.marginBytes - setAsideBytes;
    return Math.min(budgetBytes, Math.max(leftBytes, LEAST_MARGINS * this.marginBytes));
  }

  /** What the budget leaves for buffers, caches and garbage. */
  get beyondBudgetBytes(): number {
    return (this.budgetBytes * (1 - BUDGET_SHARE)) / BUDGET_SHARE;
  }

  get bytes(): number {
    return this.#capacityBytes;
  }

  /** Estimates the free memory: the last reading, less what the account has allocated since. */
  freeBytes({ chargedBytes, reservedBytes }: Balance): number {
    return Math.max(0, this.#availableBytes - (chargedBytes - reservedBytes));
  }

  /** True if the gauge should be read at once. Hot path: asked after each turn. */
  isOutdated(chargedBytes: number): boolean {
    const roomBytes = this.#capacityBytes - this.#chargedAtReadingBytes;
    const stepBytes = Math.max(MEASURED_MARGINS_MIN * this.marginBytes, MEASURED_SHARE_OF_ROOM * roomBytes);
    return !this.#isMeasuring && Math.abs(chargedBytes - this.#chargedAtReadingBytes) > stepBytes;
  }

  /** Reads the gauge if that is due. Call about twice a second. */
  check(balance: Balance): void {
    this.#checksToSkip--;
    const isWatched = balance.chargedBytes >= WATCHED_SHARE * this.#capacityBytes;
    if (isWatched || this.#checksToSkip <= 0) this.measure(balance);
  }

  /** Starts a reading. What is charged meanwhile may count twice until the next one, which is the safe side. */
  measure(balance: Balance): void {
    if (this.#isMeasuring) return;
    this.#isMeasuring = true;
    this.#checksToSkip = CHECKS_PER_RARE_MEASUREMENT;
    this.#chargedAtReadingBytes = balance.chargedBytes;

    this.#limits.measure((reading) => {
      this.#isMeasuring = false;
      this.#correct(reading, balance);
    });
  }

  #correct({ limitBytes, freeBytes }: MemoryReading, balance: Balance): void {
    // A gauge that could not look may have missed the smallest limit, so the last reading stays in force.
    if (freeBytes === null) return;
    this.#limitBytes = limitBytes;
    this.#measuredBytes = balance.chargedBytes - balance.reservedBytes + freeBytes;

    const keptFreeBytes = this.marginBytes + (this.#limits.setAsideBytes ?? 0);
    const fittingBytes = Math.min(this.budgetBytes, this.#measuredBytes + balance.spareBytes - keptFreeBytes);
    const keptBytes = Math.min(this.#capacityBytes, this.#withGrowth(balance));
    this.#capacityBytes = Math.max(fittingBytes, keptBytes, LEAST_MARGINS * this.marginBytes);
  }

  get #availableBytes(): number {
    return this.#measuredBytes ?? this.#limitBytes - BASE_MARGINS * this.marginBytes;
  }

  #withGrowth(balance: Balance): number {
    return balance.chargedBytes + GROWTH_SHARE_OF_FREE * this.freeBytes(balance);
  }

  #budgetIn(limitBytes: number): number {
    return Math.max(LEAST_MARGINS * this.marginBytes, BUDGET_SHARE * (limitBytes - BASE_MARGINS * this.marginBytes));
  }
}
