/**
 * Keeps backups and their member within one memory limit. The OOM killer would choose the backup's worker process
 * (backup-worker.ts), but on Kubernetes it kills every process in the container.
 *
 *   always            the member's account sets aside what a full backup needs at least, so that one fits beside a full member
 *   before the work   a full backup is test-restored only if a second key index fits, and otherwise verified in place
 *   during the work   the work is aborted if the memory runs out all the same, as when another process takes it
 *
 * Increments need little, and lost changes cannot be made up for. So they are never refused, and are aborted last.
 */

import type { MemoryReading } from "@quorate/host/system/memory-gauge";
import { MEMORY_MARGIN_BYTES, type Timer, type Timers, throwIfBroken } from "@quorate/platform";

const MIB = 1024 * 1024;

/** The memory of some work, in bytes. */
export interface MemoryNeed {
  /** The work is not started unless this much is free beside the reserve. Null: it is always started. */
  readonly neededBytes: number | null;
  /** The work is aborted when less is free. */
  readonly reserveBytes: number;
}

/** The worker, and the member's thread that writes the snapshot. */
const FULL_BACKUP_BYTES = 48 * MIB;
/** The restore's own code and buffers. */
const TEST_RESTORE_BYTES = 32 * MIB;

/** What a member with backups keeps free beside its own margin: a new chain begins with two workers at once. */
export const SET_ASIDE_BYTES: number = FULL_BACKUP_BYTES + 16 * MIB;
/** Work on increments, and the listings and checks of the destination on which a chain depends. */
export const SMALL_WORK: MemoryNeed = { neededBytes: null, reserveBytes: 8 * MIB };
export const FULL_BACKUP: MemoryNeed = { neededBytes: FULL_BACKUP_BYTES, reserveBytes: MEMORY_MARGIN_BYTES / 2 };

/** The assumed worst-case allocation rate. Free memory is rechecked before it could run out at this rate. */
const GROWTH_BYTES_PER_MS = 2 * MIB;
const CHECK_MS_MIN = 10;
const CHECK_MS_MAX = 1000;

export class MemoryGuard {
  readonly #timers: Timers;
  readonly #readMemory: () => Promise<MemoryReading>;

  constructor(timers: Timers, readMemory: () => Promise<MemoryReading>) {
    this.#timers = timers;
    this.#readMemory = readMemory;
  }

  /** True if a full backup has room to load this much state once more, or if nothing is known about the memory. */
  async fitsTestRestore(stateBytes: number): Promise<boolean> {
    const { freeBytes } = await this.#readMemory();
    const neededBytes = FULL_BACKUP_BYTES + TEST_RESTORE_BYTES + stateBytes;
    return freeBytes === null || freeBytes >= neededBytes + MEMORY_MARGIN_BYTES;
  }

  /**
   * Runs `work`, which must stop promptly when its signal is aborted. The signal is aborted when memory runs low or
   * `stopping` is aborted. Rejects with a user-facing Error that begins with "not enough memory", or with the error of
   * `work`. After a shortage, that Error is also the signal's reason.
   */
  async run<Result>(
    { neededBytes, reserveBytes }: MemoryNeed,
    stopping: AbortSignal,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const before = await this.#readMemory();
    stopping.throwIfAborted();
    if (neededBytes !== null && before.freeBytes !== null && before.freeBytes < neededBytes + reserveBytes) {
      const needs = `it needs about ${mibText(neededBytes)} and leaves ${mibText(reserveBytes)} for the member`;
      throw new Error(`not enough memory: ${needs}, and ${freeText(before)}`);
    }

    const aborting = new AbortController();
    const stop = (): void => aborting.abort();
    let shortage: Error | undefined;
    let timer: Timer | undefined;

    const checkLater = ({ freeBytes }: MemoryReading): void => {
      const safeMs = freeBytes === null ? CHECK_MS_MAX : (freeBytes - reserveBytes) / GROWTH_BYTES_PER_MS;
      const delayMs = Math.min(Math.max(safeMs, CHECK_MS_MIN), CHECK_MS_MAX);
      timer = this.#timers.after(delayMs, () => void this.#readMemory().then(check));
    };
    const check = (reading: MemoryReading): void => {
      if (aborting.signal.aborted) return;
      if (reading.freeBytes === null || reading.freeBytes >= reserveBytes) return checkLater(reading);

      shortage = new Error(`not enough memory: it was stopped to spare the member, because only ${freeText(reading)}`);
      aborting.abort(shortage);
    };

    stopping.addEventListener("abort", stop);
    checkLater(before);
    try {
      return await work(aborting.signal);
    } catch (error) {
      throwIfBroken(error);
      throw shortage ?? error;
    } finally {
      stopping.removeEventListener("abort", stop);
      timer?.cancel();
      stop();
    }
  }
}

function freeText({ freeBytes, limitBytes, limitedBy }: MemoryReading): string {
  return `${mibText(freeBytes ?? 0)} of the ${limitedBy}'s ${mibText(limitBytes)} are free`;
}

function mibText(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`;
}
