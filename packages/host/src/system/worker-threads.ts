/** Starts the threads that help a member: those of the storage engine, and the one that hashes passwords. */

import { realpathSync } from "node:fs";
import { getCompileCacheDir } from "node:module";
import { dirname } from "node:path";
import { isMainThread, Worker } from "node:worker_threads";
import { nullOnError } from "@quorate/platform";
import { checkThreadSpace, codeRangeLimit, freeAddressBytes } from "./address-space.ts";
import { announceThread } from "./memory-check.ts";

/** Throws if Node cannot start the thread, with the code "ENOMEM" if there is too little address space. */
export function startHelperThread(name: string, script: URL, workerData?: unknown): Worker {
  const freeBytes = freeAddressBytes();
  checkThreadSpace(freeBytes);
  // Node starts no thread in a deleted working directory. In the new one, relative paths go on leading nowhere.
  if (isMainThread && nullOnError(() => realpathSync.native(".")) === null)
    process.chdir(process.platform === "linux" ? "/proc" : "/");
  const cache = getCompileCacheDir();
  announceThread();
  return new Worker(script, {
    name,
    workerData,
    // A thread does not inherit a compile cache that was enabled through the API. The active cache directory is a
    // version-specific subdirectory of the configured one.
    env: cache === undefined ? process.env : { NODE_COMPILE_CACHE: dirname(cache), ...process.env },
    // These threads allocate only short-lived objects, so a small young generation is enough and saves memory.
    resourceLimits: { maxYoungGenerationSizeMb: 2, ...codeRangeLimit(freeBytes) },
    // Do not inherit Node's options: a thread exits immediately if --input-type is among them.
    execArgv: [],
  });
}
