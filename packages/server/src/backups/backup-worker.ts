/**
 * The process that does all work on backups for a member (worker-process.ts): one order at a time, each with one answer. It ends when
 * its member lets go of it or dies.
 */
import { writeFileSync } from "node:fs";
import { constants, getPriority, setPriority } from "node:os";
import { workAlone } from "../world/main-thread.ts";
import { openPlace } from "./index.ts";
import type { Backup } from "./names.ts";
import { isRecorded } from "./series.ts";
import type { Answer, Order, Works } from "./worker-process.ts";

const WORKS: Works = {
  list: async (place) => (await openPlace(place)).list(),
  prepare: async (place, clusterId, records) => {
    const opened = await openPlace(place);
    const isOwn = (backup: Backup): boolean =>
      records === undefined ? backup.series === "" : isRecorded(backup, records);
    await opened.prepare(clusterId, Date.now(), isOwn);
    // A member of an earlier release expires every listed backup with its cluster's id.
    return (await opened.list()).filter((backup) => records !== undefined || isOwn(backup));
  },
  try: async (path, expected) => {
    const { appendDigest, tryRestoring } = await import("./trial.ts");
    giveWay();
    await appendDigest(path);
    return tryRestoring(path, expected);
  },
  put: async (place, path, name, wantsProgress) =>
    (await openPlace(place)).put(path, name, wantsProgress ? progressReporter() : undefined),
  remove: async (place, name) => (await openPlace(place)).remove(name),
};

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
workAlone();
// An orderly exit would wait for a thread that hangs in a file server's call.
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
process.on("message", ({ kind, args }: Order) => {
  const answer = (message: Answer): void => void process.send!(message, () => {});
  (WORKS[kind] as (...args: readonly unknown[]) => Promise<unknown>)(...args).then(
    (result) => answer({ result }),
    (error: Error) => answer({ problem: error.message }),
  );
});
