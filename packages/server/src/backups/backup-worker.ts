/**
 * The child process that does a member's backup I/O (started by worker-process.ts). It handles one request at a time,
 * with one response each, and exits when the member disconnects or dies.
 */
import { openSync, readSync, rmSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { constants, getPriority, setPriority } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { catalogOf } from "@quorate/backups/catalog/catalog";
import { abandonedHistory } from "@quorate/backups/catalog/empty-start";
import { isRecorded } from "@quorate/backups/catalog/ownership";
import type { BackupDestination } from "@quorate/host/backups/destinations/destination";
import { checkVolume } from "@quorate/host/backups/destinations/directory/destination-volume";
import { tailOf } from "@quorate/host/backups/destinations/directory/directory-destination";
import { openDestination } from "@quorate/host/backups/destinations/open-destination";
import {
  claim,
  DIGEST_BYTES,
  expire,
  listWithMarkers,
  prepareAndList,
  release,
} from "@quorate/host/backups/owner-markers";
import { listSource } from "@quorate/host/backups/source-listing";
import type { ServerSideEncryption } from "@quorate/host/config/backups";
import { isSharedByAll } from "@quorate/host/config/destination-kinds";
import { NodeDisk } from "@quorate/host/system/disk";
import { GarbageLimit } from "@quorate/host/system/garbage-limit";
import { onMemoryCheck } from "@quorate/host/system/memory-check";
import { pathOfDescriptor } from "@quorate/host/system/unlinked-file";
import { disableV8HelperThreads } from "@quorate/host/system/v8-thread-flags";
import { exitWithParent, SHARED_DESCRIPTOR } from "@quorate/host/system/worker-process";
import { checkWritable, fences, fenceWith } from "@quorate/host/system/write-fence";
import { withFile } from "@quorate/platform";
import type { WorkerCommands, WorkerRequest, WorkerResponse } from "./worker-process.ts";

/** Opens the destination of increments once, so that not every increment needs new credentials and a new connection. */
const keptOpen = (() => {
  let opened: BackupDestination | undefined;
  return async (destination: string, encryption: ServerSideEncryption | null): Promise<BackupDestination> =>
    (opened ??= await openDestination(destination, process.env, encryption));
})();

const GARBAGE_CHECK_MS = 5;
const garbage = new GarbageLimit();

const COMMANDS: WorkerCommands = {
  checkVolume: async (destination, dataDirectory) => {
    // This command precedes all that write. The member kills this process only once it has noticed a loss itself.
    const member = `${dataDirectory}/member`;
    if (fences.size === 0)
      fenceWith({ roots: [dataDirectory], files: new Map([[member, openSync(member, "r")]]), lostPath: null });
    return checkVolume(destination, dataDirectory);
  },
  list: async (destination) => listWithMarkers(await openDestination(destination)),
  prepare: async (destination, clusterId, records) =>
    prepareAndList(await openDestination(destination), clusterId, Date.now(), (backup) => isRecorded(backup, records)),
  findAbandoned: async (destination, clusterId, records) => {
    const source = await listSource(destination, process.env);
    if ("problem" in source) throw new Error(source.problem);

    const cluster = { clusterId, replaces: [], members: [], silent: [], saved: [records], isSharedByAll };
    return abandonedHistory(catalogOf({ sources: [source], cluster }));
  },
  try: async (path, expected, link) => {
    const { appendDigest, verifyByRestore } = await import("./restore-verification.ts");
    lowerPriority();
    await appendDigest(path, link ?? undefined);
    return verifyByRestore(path, expected);
  },
  verify: async (path, expected, link) => {
    const { appendDigest, verifyInPlace } = await import("./restore-verification.ts");
    lowerPriority();
    await appendDigest(path, link ?? undefined);
    return withFile(new NodeDisk().open(path, "read"), (file) => verifyInPlace(file, expected));
  },
  encrypt: async (request) => {
    const { verifyAndEncrypt } = await import("./backup-encryption.ts");
    lowerPriority();
    return verifyAndEncrypt(pathOfDescriptor(SHARED_DESCRIPTOR), request);
  },
  claim: async (destination, path, backup, encryption) => {
    const opened = await openDestination(destination, process.env, encryption);
    if (await claim(opened, backup, await tailOf(path, DIGEST_BYTES))) return true;
    // The backup name is taken. Names contain a timestamp in seconds, so wait for the next second. A random delay is
    // added, so that two writers that collided do not collide again.
    await sleep(Math.min(1000, Math.max(0, backup.timeMs + 1000 - Date.now())) + Math.random() * CLAIM_JITTER_MS);
    return false;
  },
  put: async (destination, path, name, encryption) => {
    const opened = await openDestination(destination, process.env, encryption);
    await opened.put(path, name, progressReporter());
  },
  putIncrement: async (destination, { name, sizeBytes, isRetry, path, recipients }, encryption) => {
    const { packIncrement } = await import("@quorate/host/backups/increment-file");
    let contents: AsyncIterable<Uint8Array> = packIncrement(name, spooledChunks(sizeBytes));
    if (recipients !== null)
      contents = await (await import("@quorate/host/offline-tools/encrypted-snapshot")).encryptChunks(
        contents,
        recipients,
      );

    try {
      await writeFile(path, contents, { mode: 0o600 });
      const opened = await keptOpen(destination, encryption);
      // A directory refuses to replace a file. If a bucket refuses the deletion, the upload replaces the object.
      if (isRetry) await opened.remove(name).catch(() => {});
      await opened.put(path, name, progressReporter());
    } finally {
      rmSync(path, { force: true });
    }
  },
  has: async (destination, name) => (await (await openDestination(destination)).names(name)).includes(name),
  release: async (destination, backup) => release(await openDestination(destination), backup, progressReporter()),
  expire: async (destination, backup) => expire(await openDestination(destination), backup),
};

const CHUNK_BYTES = 1024 * 1024;

function* spooledChunks(sizeBytes: number): Generator<Buffer> {
  for (let position = 0; position < sizeBytes;) {
    const chunk = Buffer.allocUnsafeSlow(Math.min(CHUNK_BYTES, sizeBytes - position));
    const readBytes = readSync(SHARED_DESCRIPTOR, chunk, 0, chunk.length, position);
    if (readBytes === 0) throw new Error("the increment has been discarded");

    position += readBytes;
    yield chunk.subarray(0, readBytes);
  }
}

const CLAIM_JITTER_MS = 500;
const PROGRESS_EVERY_MS = 1000;

/**
 * Returns a callback that sends progress messages, so that the member does not time out a slow but advancing transfer.
 */
function progressReporter(): () => void {
  let reportedAtMs = Number.NEGATIVE_INFINITY;
  return () => {
    if (performance.now() - reportedAtMs < PROGRESS_EVERY_MS) return;
    reportedAtMs = performance.now();
    process.send!({ isProgress: true } satisfies WorkerResponse, () => {});
  };
}

/** Lowers this process's CPU priority below the member's. */
function lowerPriority(): void {
  try {
    setPriority(Math.max(getPriority(), constants.priority.PRIORITY_BELOW_NORMAL));
  } catch {
    // Some systems forbid changing the priority. The backup continues anyway.
  }
}

try {
  // Makes the Linux OOM killer choose this process instead of the member.
  writeFileSync("/proc/self/oom_score_adj", "1000");
} catch {
  // Ignore the error: /proc/self/oom_score_adj exists only on Linux.
}
disableV8HelperThreads();
exitWithParent();
onMemoryCheck(() => garbage.check());
// Ctrl-C and systemd signal the member and its workers together, and the member needs them for its last increment.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {});
process.on("message", async ({ kind, args }: WorkerRequest) => {
  const answer = (message: WorkerResponse): void => void process.send!(message, () => {});
  const checks = setInterval(() => garbage.check(), GARBAGE_CHECK_MS);
  try {
    for (const { roots } of fences) checkWritable(roots[0]!);
    answer({ result: await (COMMANDS[kind] as (...args: readonly unknown[]) => Promise<unknown>)(...args) });
  } catch (error) {
    answer({ problem: (error as Error).message });
  }
  clearInterval(checks);

  // One worker serves a whole chain, and idles between its increments.
  if (kind === "putIncrement") garbage.collect();
});
