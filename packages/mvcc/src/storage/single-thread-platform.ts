/**
 * A StoragePlatform without worker threads, for the simulator and tests. Commits and snapshot tasks run on the caller's
 * thread, at times that the caller's scheduler chooses.
 */
import type { Disk } from "@quorate/platform";
import { runTask } from "./snapshot-tasks.ts";
import { StorageWriter } from "./storage-writer.ts";
import type { StoragePlatform } from "./thread-protocol.ts";

export interface SingleThreadOptions {
  readonly disk: Disk;
  /** Calls `run` later, or never if the simulated process exits first. */
  readonly schedule: (run: () => void) => void;
  /** Returns the free disk space. Default: unlimited. */
  readonly freeBytes?: () => number;
  /** The clock for timing reads. Default: reads take no time. */
  readonly clock?: StoragePlatform["clock"];
}

/**
 * Creates the platform. Each operation and its callback are scheduled separately, so that a crash can occur between
 * them.
 */
export function singleThreadPlatform({ disk, schedule, freeBytes, clock }: SingleThreadOptions): StoragePlatform {
  const platform: StoragePlatform = {
    disk,
    freeBytes: freeBytes ?? (() => Number.POSITIVE_INFINITY),
    clock: clock ?? { monotonicMs: () => 0 },
    fetch: (_path, _offset, _sizeBytes, done) => schedule(done),
    openFilesMax: 3,
    later: schedule,
    startWriter: (setup) => {
      const writer = new StorageWriter(platform, setup);
      return {
        send: (request, onResponse) => inSteps(() => writer.handle(request), onResponse),
        end: (done) => inSteps(() => writer.close(), done),
      };
    },
    startTask: (task, done) => {
      let isCancelled = false;
      inSteps(() => runTask(platform, task, () => isCancelled), done);
      return {
        cancel: () => {
          isCancelled = true;
        },
      };
    },
  };
  function inSteps<Result>(work: () => Result, done: (result: Result) => void): void {
    schedule(() => {
      const result = work();
      schedule(() => done(result));
    });
  }
  return platform;
}
