/**
 * The process that does all work on backups for a member (worker-process.ts): one order at a time, each with one answer. It ends when
 * its member lets go of it or dies.
 */
import { writeFileSync } from "node:fs";
import { constants, getPriority, setPriority } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { disableV8HelperThreads } from "../system/v8-thread-flags.ts";
import { isRecorded } from "./backup-ownership.ts";
import { tailOf } from "./directory-destination.ts";
import { openDestination } from "./index.ts";
import { claim, DIGEST_BYTES, expire, listWithSeries, prepareAndList } from "./owner-markers.ts";
import type { WorkerCommands, WorkerRequest, WorkerResponse } from "./worker-process.ts";

const COMMANDS: WorkerCommands = {
  list: async (destination) => listWithSeries(await openDestination(destination)),
  prepare: async (destination, clusterId, records) =>
    prepareAndList(await openDestination(destination), clusterId, Date.now(), (backup) =>
      records === undefined ? backup.series === "" : isRecorded(backup, records),
    ),
  try: async (path, expected) => {
    const { appendDigest, verifyByRestore } = await import("./restore-verification.ts");
    lowerPriority();
    await appendDigest(path);
    return verifyByRestore(path, expected);
  },
  claim: async (destination, path, backup) => {
    if (await claim(await openDestination(destination), backup, await tailOf(path, DIGEST_BYTES))) return true;
    // The next name has the next second. The jitter separates two writers that have both given way.
    await sleep(Math.min(1000, Math.max(0, backup.timeMs + 1000 - Date.now())) + Math.random() * CLAIM_JITTER_MS);
    return false;
  },
  put: async (destination, path, name, wantsProgress) =>
    (await openDestination(destination)).put(path, name, wantsProgress ? progressReporter() : undefined),
  expire: async (destination, backup) => expire(await openDestination(destination), backup),
  remove: async (destination, name) => (await openDestination(destination)).remove(name),
};

const CLAIM_JITTER_MS = 500;
const PROGRESS_EVERY_MS = 1000;

/** Keeps the member from giving up a transfer that is slow and moves. */
function progressReporter(): () => void {
  let reportedAtMs = Number.NEGATIVE_INFINITY;
  return () => {
    if (performance.now() - reportedAtMs < PROGRESS_EVERY_MS) return;
    reportedAtMs = performance.now();
    process.send!({ isProgress: true } satisfies WorkerResponse, () => {});
  };
}

/** Lets the member have the processor first. */
function lowerPriority(): void {
  try {
    setPriority(Math.max(getPriority(), constants.priority.PRIORITY_BELOW_NORMAL));
  } catch {
    // Not every system allows it, and a backup is worth more.
  }
}

try {
  // Has Linux kill this process instead of the member when memory runs out.
  writeFileSync("/proc/self/oom_score_adj", "1000");
} catch {
  // Other systems have no such file.
}
disableV8HelperThreads();
// An orderly exit would wait for a thread that hangs in a file server's call.
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
process.on("message", ({ kind, args }: WorkerRequest) => {
  const answer = (message: WorkerResponse): void => void process.send!(message, () => {});
  (COMMANDS[kind] as (...args: readonly unknown[]) => Promise<unknown>)(...args).then(
    (result) => answer({ result }),
    (error: Error) => answer({ problem: error.message }),
  );
});
