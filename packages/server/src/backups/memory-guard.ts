/**
 * Prevents a backup from using memory that its member needs. The OOM killer would choose the backup's worker process
 * (backup-worker.ts), but on Kubernetes it kills every process in the container. So the backup must fail before the
 * kernel intervenes.
 *
 *   before the work   the estimated need plus a reserve must be free
 *   during the work   the work is aborted when less than the reserve is free
 *   after a kill      a member that was killed during a backup while its memory was low pauses its backups;
 *                     peers that are low on memory pause their backups too
 */
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { Backoff, type Timer, type Timers, throwIfBroken } from "@quorate/platform";
import type { MemoryReading } from "../system/memory-gauge.ts";
import { checkWritableInBackground } from "../system/write-fence.ts";

const MIB = 1024 * 1024;
/** The estimated memory of a worker that only lists or deletes backups. */
export const WORKER_BYTES: number = 24 * MIB;
/**
 * The base memory that one backup attempt needs: the worker process with its threads, and the member's thread that
 * writes the snapshot.
 */
const ATTEMPT_BYTES = 56 * MIB;
/**
 * The upper bound on the estimated memory of buffers that await garbage collection. Up to this bound, the estimate
 * grows with the database size.
 */
const BUFFERS_BYTES_MAX = 64 * MIB;
/** The memory that a backup must leave free is 5% of the memory limit, clamped to these bounds. */
const RESERVE_BYTES_MIN = 24 * MIB;
const RESERVE_BYTES_MAX = 128 * MIB;
/** The assumed worst-case allocation rate. Free memory is rechecked before it could run out at this rate. */
const GROWTH_BYTES_PER_MS = 2 * MIB;
const CHECK_MS_MIN = 10;
const CHECK_MS_MAX = 1000;
/**
 * Free memory counts as ample if it is at least this multiple of a backup's estimated need. If the member is killed
 * during a backup that had ample memory, the backup is not assumed to be the cause.
 */
const AMPLE_FACTOR = 4;
const KILL_BACKOFF = new Backoff({ minMs: 5 * 60_000, maxMs: 6 * 3_600_000, factor: 4 });

/** Estimates the memory that one backup attempt needs. The test restore builds a second key index. */
export function attemptBytes(indexBytes: number, databaseBytes: number): number {
  return ATTEMPT_BYTES + indexBytes + Math.min(BUFFERS_BYTES_MAX, databaseBytes / 2);
}

/** Returns how long backups pause after a member was killed during `killCount` consecutive backups. */
export function pauseMsAfterKills(killCount: number): number {
  return KILL_BACKOFF.delayMs(killCount);
}

type FreeMemory = MemoryReading & { readonly freeBytes: number };

export class MemoryGuard {
  readonly #timers: Timers;
  readonly #freeMemory: () => Promise<FreeMemory | null>;

  constructor(timers: Timers, readMemory: () => Promise<MemoryReading>) {
    this.#timers = timers;
    this.#freeMemory = async () => {
      const { freeBytes, ...limit } = await readMemory();
      return freeBytes === null ? null : { freeBytes, ...limit };
    };
  }

  /** True if free memory is so low that work estimated at `neededBytes` could exhaust it if the estimate is too low. */
  async isTight(neededBytes: number): Promise<boolean> {
    const free = await this.#freeMemory();
    return free !== null && free.freeBytes < AMPLE_FACTOR * neededBytes;
  }

  /**
   * Runs `work`, which must stop promptly when its signal is aborted. The signal is aborted when memory runs low or
   * `stopping` is aborted. Rejects with a user-facing Error that begins with "not enough memory", or with the error of
   * `work`. After a shortage, that Error is also the signal's reason.
   */
  async run<Result>(
    neededBytes: number,
    stopping: AbortSignal,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const before = await this.#freeMemory();
    stopping.throwIfAborted();
    if (before === null) return work(stopping);
    if (spareBytes(before) < neededBytes) {
      const needs = `it needs about ${mibText(neededBytes)} and leaves ${mibText(reserveBytes(before))} for the member`;
      throw new Error(`not enough memory: ${needs}, and ${freeText(before)}`);
    }
    const aborting = new AbortController();
    const stop = (): void => aborting.abort();
    let shortage: Error | undefined;
    let timer: Timer | undefined;
    const watch = (free: FreeMemory | null): void => {
      if (aborting.signal.aborted) return;
      if (free !== null && spareBytes(free) < 0) {
        shortage = new Error(`not enough memory: it was stopped to spare the member, because only ${freeText(free)}`);
        return aborting.abort(shortage);
      }
      const safeMs = spareBytes(free ?? before) / GROWTH_BYTES_PER_MS;
      const delayMs = Math.min(Math.max(safeMs, CHECK_MS_MIN), CHECK_MS_MAX);
      timer = this.#timers.after(delayMs, () => void this.#freeMemory().then(watch));
    };
    stopping.addEventListener("abort", stop);
    watch(before);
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

/**
 * Runs `work` while a marker file exists at `path`, so that the marker remains only if the process is killed meanwhile.
 * The marker is not fsynced, because the page cache survives a kill.
 */
export async function withKillMarker<Result>(
  path: string,
  earlierKillCount: number,
  work: () => Promise<Result>,
): Promise<Result> {
  await checkWritableInBackground(path);
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await writeFile(path, String(earlierKillCount + 1));
  try {
    return await work();
  } finally {
    await rm(path, { force: true }).catch(() => {});
  }
}

/**
 * Returns the number of consecutive times that the process was killed inside {@link withKillMarker}, or 0 if the last
 * run finished. Never rejects.
 */
export async function killCountAt(path: string): Promise<number> {
  const text = await readFile(path, "utf8").catch(() => "");
  return /^\d{1,6}$/.test(text) ? Number(text) : 0;
}

function reserveBytes({ limitBytes }: FreeMemory): number {
  return Math.min(Math.max(limitBytes / 20, RESERVE_BYTES_MIN), RESERVE_BYTES_MAX);
}

function spareBytes(free: FreeMemory): number {
  return free.freeBytes - reserveBytes(free);
}

function freeText({ freeBytes, limitBytes, limitedBy }: FreeMemory): string {
  return `${mibText(freeBytes)} of the ${limitedBy}'s ${mibText(limitBytes)} are free`;
}

function mibText(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`;
}
