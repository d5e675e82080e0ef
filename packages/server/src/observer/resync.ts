/**
 * Moves the files of an observer into quarantine on the real disk, so that it downloads the cluster's data again from
 * scratch. lifecycle/src/observer/resync.ts decides which older quarantined files are deleted.
 */

import { readdirSync, rmSync, statSync } from "node:fs";
import { hasDatabase } from "@quorate/host/data-directory/database-directories";
import {
  bytesOf,
  filesBelow,
  quarantine,
  quarantineDirectoryOf,
} from "@quorate/host/data-directory/staging-and-quarantine";
import { exists } from "@quorate/host/system/file-lookup";
import type { Resync } from "@quorate/lifecycle";
import { hasWalElsewhere, type MemberPaths } from "@quorate/lifecycle";
import { displacedBy, resyncPauseMs } from "@quorate/lifecycle/observer/resync";
import { DataDirectoryError, MemberIdFile, type Platform } from "@quorate/member";
import { sleep } from "@quorate/platform";
import { Wal } from "@quorate/wal";

/** Matches the directories that may be deleted. Those from before a recovery may hold writes that are still to be merged. */
const SUFFIX = /-observer-(?!superseded)[a-z]+$/;

/**
 * Moves the files of an observer into quarantine, which leaves the data directory without a member. Rejects with
 * DataDirectoryError, DirectoryLockError or a file system error.
 */
export async function quarantineForResync(
  paths: MemberPaths,
  { cause, why }: Resync,
  platform: Pick<Platform, "clock" | "disk" | "log" | "timers">,
): Promise<void> {
  const { clock, timers, log } = platform;
  rejectUnknownWal(paths, platform);
  log.warn("this observer resyncs, and fetches its data from the members", { why });
  const quarantineDirectory = quarantineDirectoryOf(paths.dataDirectory);
  const names = (exists(quarantineDirectory) ? readdirSync(quarantineDirectory) : []).filter((name) =>
    SUFFIX.test(name),
  );
  const earlier = names.sort().map((name) => `${quarantineDirectory}/${name}`);
  const lastMs = Math.max(0, ...earlier.map((path) => statSync(path).mtimeMs));
  const hasData = hasDatabase(`${paths.dataDirectory}/member`);
  await quarantine(paths, `observer-${cause}`, platform);
  const quarantined = earlier.map((path) => ({
    path,
    isCorrupt: path.endsWith("-damaged"),
    // The WAL does not count, because its segments are preallocated.
    sizeBytes: () => bytesOf(filesBelow(`${path}/member`, /^db(\.|$)/)),
  }));
  for (const { path } of hasData ? displacedBy(cause, quarantined) : []) rmSync(path, { recursive: true, force: true });
  const pauseMs = resyncPauseMs(cause, clock.wallMs() - lastMs);
  if (pauseMs !== null) await sleep(timers, pauseMs);
}

/**
 * Throws {@link DataDirectoryError} if --wal-dir holds a WAL that this observer has never opened, because that WAL may
 * belong to a cluster member.
 */
function rejectUnknownWal(paths: MemberPaths, { disk, log }: Pick<Platform, "disk" | "log">): void {
  const { dataDirectory, walDirectory } = paths;
  if (!hasWalElsewhere(paths) || !Wal.exists({ disk, directory: walDirectory })) return;
  if (new MemberIdFile({ disk, directory: `${dataDirectory}/member`, log }).read() !== null) return;
  throw new DataDirectoryError(
    `${walDirectory} has a WAL that the observer in ${dataDirectory} has never opened, and which may be a member's: give the observer an empty --wal-dir`,
  );
}
