import { resolve } from "node:path";
import { readMemory } from "@quorate/host/system/memory-gauge";
import { checkWritableInBackground } from "@quorate/host/system/write-fence";
import { throwIfBroken } from "@quorate/platform";
import { SHORT_TIMEOUT_MS } from "./backup-attempt.ts";
import { type BackupOptions, CAUSE_LENGTH_MAX, monotonicMs } from "./backup-options.ts";
import { MemoryGuard, type MemoryNeed, SMALL_WORK } from "./memory-guard.ts";
import { BackupWorkers, type CallWorker } from "./worker-process.ts";

export class DestinationAccess {
  readonly memory: MemoryGuard;
  isOnOwnDisk = false;
  /** Why the latest check of the destination's volume failed, and since when the checks fail. */
  volumeFailure: { readonly cause: string; readonly atMs: number } | null = null;
  readonly #options: BackupOptions;
  readonly #stopping: AbortSignal;
  readonly #workers: BackupWorkers;

  /** `stopping` aborts all work. */
  constructor(options: BackupOptions, stopping: AbortSignal) {
    const { timers } = options.member.options;
    this.#options = options;
    this.#stopping = stopping;
    this.#workers = new BackupWorkers(timers);
    this.memory = new MemoryGuard(timers, () => readMemory({ isShared: true }));
  }

  stop(): void {
    this.#workers.stop();
  }

  async checkVolume(callWorker: CallWorker): Promise<void> {
    const { config, dataDirectory } = this.#options;
    try {
      // The worker records the volume in the data directory.
      await checkWritableInBackground(dataDirectory);
      this.isOnOwnDisk = await callWorker(SHORT_TIMEOUT_MS, "checkVolume", config.destination, resolve(dataDirectory));
      // From now on the worker writes only while the directory that it has found stays, so that must be the member's.
      await checkWritableInBackground(dataDirectory);
      this.volumeFailure = null;
    } catch (error) {
      const cause = (error as Error).message.slice(0, CAUSE_LENGTH_MAX);
      this.volumeFailure = { cause, atMs: this.volumeFailure?.atMs ?? monotonicMs(this.#options) };
      throw error;
    }
  }

  /** The next backup may be a day away, and status would vouch until then for backups on a volume that is gone. */
  recheckVolume(): void {
    if (this.isOnOwnDisk && this.volumeFailure === null) return;
    this.withWorker(SMALL_WORK, (callWorker) => this.checkVolume(callWorker)).catch(throwIfBroken);
  }

  withWorker<Result>(
    need: MemoryNeed,
    work: (callWorker: CallWorker, signal: AbortSignal) => Promise<Result>,
    sharedDescriptor?: number,
  ): Promise<Result> {
    return this.memory.run(need, this.#stopping, (signal) =>
      this.#workers.with((callWorker) => work(callWorker, signal), signal, sharedDescriptor),
    );
  }
}
