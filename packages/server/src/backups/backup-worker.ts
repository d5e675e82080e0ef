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
import { openPlace } from "./index.ts";
import { claim, DIGEST_BYTES, expire, listWithSeries, prepareAndList } from "./owner-markers.ts";
import type { Answer, Order, Works } from "./worker-process.ts";

const WORKS: Works = {
  list: async (place) => listWithSeries(await openPlace(place)),
  prepare: async (place, clusterId, records) =>
    prepareAndList(await openPlace(place), clusterId, Date.now(), (backup) =>
      records === undefined ? backup.series === "" : isRecorded(backup, records),
    ),
  try: async (path, expected) => {
    const { appendDigest, tryRestoring } = await import("./restore-verification.ts");
    giveWay();
    await appendDigest(path);
    return tryRestoring(path, expected);
  },
  claim: async (place, path, backup) => {
    if (await claim(await openPlace(place), backup, await tailOf(path, DIGEST_BYTES))) return true;
    // The next name has the next second. The jitter separates two writers that have both given way.
    await sleep(Math.min(1000, Math.max(0, backup.timeMs + 1000 - Date.now())) + Math.random() * CLAIM_JITTER_MS);
    return false;
  },
  put: async (place, path, name, wantsProgress) =>
    (await openPlace(place)).put(path, name, wantsProgress ? progressReporter() : undefined),
  expire: async (place, backup) => expire(await openPlace(place), backup),
  remove: async (place, name) => (await openPlace(place)).remove(name),
};

const CLAIM_JITTER_MS = 500;
const PROGRESS_EVERY_MS = 1000;

/** Keeps the member from giving up a transfer that is slow and moves. */
function progressReporter(): () => void {
  let reportedAtMs = Number.NEGATIVE_INFINITY;
  return () => {
    if (performance.now() - reportedAtMs < PROGRESS_EVERY_MS) return;
    reportedAtMs = performance.now();
    process.send!({ isProgress: true } satisfies Answer, () => {});
  };
}

/** Lets the member have the processor first. */
function giveWay(): void {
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
process.on("message", ({ kind, args }: Order) => {
  const answer = (message: Answer): void => void process.send!(message, () => {});
  (WORKS[kind] as (...args: readonly unknown[]) => Promise<unknown>)(...args).then(
    (result) => answer({ result }),
    (error: Error) => answer({ problem: error.message }),
  );
});
