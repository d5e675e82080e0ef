/**
 * An observer has only what the members have given it. So when its files are damaged, or of another history than its cluster's, it
 * moves them aside and begins again with a new id, and no operator is needed.
 *
 * Files of another history may have writes that the cluster lacks, or be the only copy of a cluster whose voters have begun again
 * empty. So the last few are kept, and the largest, which no number of empty starts displaces. Of damaged files only the last are kept,
 * and an observer that is damaged again and again waits longer each time: neither its disk nor the members are worn out.
 */
import { existsSync, readdirSync, rmSync, statSync } from "node:fs";
import type { Resync, ResyncCause } from "@quorate/lifecycle";
import { hasWalElsewhere, type MemberPaths } from "@quorate/lifecycle";
import { DataDirectoryError, databasesIn, OwnerFile, type World } from "@quorate/member";
import { Wal } from "@quorate/wal";
import { sleep } from "@quorate/world";
import { holdDatabase } from "../opening/database-directories.ts";
import { asideDirectoryOf, setAside } from "../opening/directories.ts";

const SUFFIX = /-observer-[a-z]+$/;
/** Damage so soon after the last is a sign of a bad disk. */
const AGAIN_MS = 5 * 60_000;
const PAUSE_MS_MAX = 60_000;
/** So many sets of whole files are kept for being the last. */
const WHOLE_KEPT = 3;

/** Leaves the directory without a member. Rejects with DataDirectoryError, DirectoryLockError or the system's error. */
export async function beginAnew(
  place: MemberPaths,
  { cause, why }: Resync,
  world: Pick<World, "clock" | "disk" | "log" | "timers">,
): Promise<void> {
  const { clock, timers, log } = world;
  refuseUnknownLog(place, world);
  log.warn("this observer begins anew, and gets its data from the members", { why });
  const aside = asideDirectoryOf(place.dataDirectory);
  const names = (existsSync(aside) ? readdirSync(aside) : []).filter((name) => SUFFIX.test(name));
  const earlier = names.sort().map((name) => `${aside}/${name}`);
  const lastMs = Math.max(0, ...earlier.map((path) => statSync(path).mtimeMs));
  const hasData = holdDatabase(`${place.dataDirectory}/member`);
  await setAside(place, `observer-${cause}`, world);
  for (const path of hasData ? displaced(earlier, cause, world.disk) : [])
    rmSync(path, { recursive: true, force: true });
  const sinceMs = clock.wallMs() - lastMs;
  if (cause === "damaged" && sinceMs < AGAIN_MS) await sleep(timers, Math.min(Math.max(0, 2 * sinceMs), PAUSE_MS_MAX));
}

/** A directory that has never opened the log at --wal-dir cannot tell it from a member's. Throws {@link DataDirectoryError}. */
function refuseUnknownLog(place: MemberPaths, { disk, log }: Pick<World, "disk" | "log">): void {
  const { dataDirectory, walDirectory } = place;
  if (!hasWalElsewhere(place) || !Wal.exists({ disk, directory: walDirectory })) return;
  if (new OwnerFile({ disk, directory: `${dataDirectory}/member`, log }).read() !== null) return;
  throw new DataDirectoryError(
    `${walDirectory} has a log of which the observer in ${dataDirectory} knows nothing, and which may be a member's: give the observer an empty --wal-dir`,
  );
}

/** Which of the `earlier` directories, oldest first, make room for one that is put aside for this reason. */
function displaced(earlier: readonly string[], cause: ResyncCause, disk: World["disk"]): string[] {
  const isDamaged = (path: string): boolean => path.endsWith("-damaged");
  if (cause === "damaged") return earlier.filter(isDamaged);
  const whole = earlier.filter((path) => !isDamaged(path));
  const sizes = whole.map((path) => databaseBytes(`${path}/member`, disk));
  const largest = whole[sizes.indexOf(Math.max(...sizes))];
  return whole.slice(0, 1 - WHOLE_KEPT).filter((path) => path !== largest);
}

/** The log does not count, because its segments are filled before they are used. */
function databaseBytes(memberDirectory: string, disk: World["disk"]): number {
  // A crash may have left a directory half made, or half removed.
  const databases = existsSync(memberDirectory) ? databasesIn(disk, memberDirectory) : [];
  const files = databases.flatMap((each) => readdirSync(each).map((name) => `${each}/${name}`));
  return files.reduce((sum, file) => sum + statSync(file).size, 0);
}
