/**
 * Creates a member's directories under a temporary name, and renames them once their contents are durable. So a crash
 * leaves either a complete member or none. Used by import, export and restore.
 *
 *   <data-dir>.unfinished/data         ─▶ <data-dir>           if the data directory does not exist yet
 *   <data-dir>/.unfinished/data/member ─▶ <data-dir>/member    if it exists and is empty; it may be a mount point
 *   <wal-dir>.unfinished/log           ─▶ <wal-dir>            first, if the WAL is outside of the data directory
 *
 * Guarantees, which staging-directory.test.ts checks:
 * - each `.unfinished` is locked by the process that uses it: a second process is rejected, and removes nothing;
 * - the next attempt removes whatever a killed process has left, including a WAL that was already renamed. A marker
 *   file in the data directory's `.unfinished` identifies that WAL directory, so that no other directory is mistaken
 *   for it;
 * - the WAL is renamed first. A WAL without its member is harmless, but a member without its WAL would refuse to start.
 */

import { readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { rm, rmdir } from "node:fs/promises";
import { dirname, isAbsolute, join, relative, resolve, sep } from "node:path";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import type { Platform } from "@quorate/member";
import { type Disk, type Log, silentLog } from "@quorate/platform";
import { type Config, configOf } from "../config/config.ts";
import { newDirectoryProblem } from "../config/unexpanded-paths.ts";
import { makeDurably } from "../data-directory/open-data-directory.ts";
import { MachineClock, MachineTimers } from "../system/clock.ts";
import { DirectoryLock, isLockName } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { exists } from "../system/file-lookup.ts";
import { MachineRandom } from "../system/random.ts";

const NAME = ".unfinished";
const OCCUPIED = "not empty or could not be read";
/** The name of the marker file that holds the path and inode number of the renamed WAL directory. */
const WAL_MARKER = "log-in-place";

export interface NewDirectory {
  /** The data directory: must not exist, or be empty. */
  readonly dataDirectory: string;
  /** Default: member/wal in the data directory. */
  readonly walDirectory?: string | null | undefined;
  /** If true, a separate WAL directory must not exist, as for etcdutl. Default: false, so it may be empty. */
  readonly needsNewWal?: boolean;
  /** If true, the directory is not locked. Use it for a directory that no other process knows about. Default: false. */
  readonly isPrivate?: boolean;
}

/**
 * Creates a data directory whose files `build` writes durably into two empty directories, which are fsynced here. First
 * removes the leftovers of a killed process. Rejects with RefusedError if a directory is occupied, or with the error of
 * `build`, DirectoryLockError or a file system error, and leaves nothing behind then.
 */
export async function createDataDirectory<Result>(
  options: NewDirectory,
  disk: Disk,
  build: (memberDirectory: string, walDirectory: string) => Promise<Result>,
): Promise<Result> {
  const { dataDirectory, walDirectory, needsNewWal = false, isPrivate = false } = options;
  const problem = newDirectoryProblem("data-dir", dataDirectory) ?? newDirectoryProblem("wal-dir", walDirectory ?? "");
  if (problem !== null) throw new RefusedError(problem);
  const target = resolve(dataDirectory);
  const wal = resolve(walDirectory ?? join(target, "member/wal"));
  const isThere = exists(target);
  const temporary = isThere ? join(target, NAME) : target + NAME;
  const built = join(temporary, "data");
  const [from, to] = isThere ? [join(built, "member"), join(target, "member")] : [built, target];
  const isWalApart = !isInside(wal, to);
  const builtWal = isWalApart ? join(wal + NAME, "log") : join(built, relative(target, wal));
  const temporaries = isWalApart ? [temporary, wal + NAME] : [temporary];
  const marker = join(temporary, WAL_MARKER);
  // The inode number survives the rename of the directory.
  const markerTextOf = (directory: string): string => `${statSync(directory).ino} ${wal}\n`;
  /** Returns the WAL directory, if a killed process has renamed it but not the data directory. */
  const leftoverWals = (): string[] =>
    isWalApart && exists(marker) && exists(wal) && readFileSync(marker, "utf8") === markerTextOf(wal) ? [wal] : [];
  const rejectOccupied = (): void => {
    const ours = [...temporaries, ...leftoverWals()];
    if (wal !== target && !isFree(target, ours))
      throw new RefusedError(`data-dir ${JSON.stringify(needsNewWal ? dataDirectory : target)} ${OCCUPIED}`);
    const isWalFree = !isWalApart || ours.includes(wal) || (needsNewWal ? !exists(wal) : isFree(wal, ours));
    if (isWalFree && wal !== target) return;
    const [path, why] = needsNewWal ? [walDirectory, "exists"] : [wal, OCCUPIED];
    throw new RefusedError(`wal-dir ${JSON.stringify(path)} ${why}`);
  };
  // A warning that a parent directory cannot be fsynced would only confuse the user of an offline tool.
  const make = (directory: string): void => makeDurably(directory, { disk, log: silentLog });
  const locks: DirectoryLock[] = [];
  /** The directories that this process must remove: its temporary ones, and those that it has renamed until it is done. */
  const removed: string[] = [];
  rejectOccupied();
  try {
    for (const directory of temporaries) {
      make(directory);
      if (!isPrivate) locks.push(await DirectoryLock.acquire(directory));
      removed.push(directory);
    }
    for (const directory of leftoverWals()) locks.push(await DirectoryLock.acquire(directory));
    // Check again, because the previous lock holder may have created its member meanwhile.
    rejectOccupied();
    const stale = temporaries.flatMap((each) =>
      readdirSync(each).flatMap((name) => (isLockName(name) ? [] : join(each, name))),
    );
    for (const path of [...leftoverWals(), ...stale]) rmSync(path, { recursive: true });
    for (const directory of [join(built, "member"), builtWal]) make(directory);
    const result = await build(join(built, "member"), builtWal);
    for (const directory of [builtWal, dirname(builtWal), join(built, "member"), built]) disk.syncDirectory(directory);
    if (isWalApart) {
      writeFileSync(marker, markerTextOf(builtWal), { flush: true, mode: 0o600 });
      disk.syncDirectory(temporary);
    }
    for (const [source, place] of [...(isWalApart ? [[builtWal, wal] as const] : []), [from, to] as const]) {
      renameSync(source, place);
      removed.unshift(place);
      disk.syncDirectory(dirname(place));
    }
    removed.splice(0, removed.length - temporaries.length);
    return result;
  } finally {
    // Errors are ignored: what is left does not affect a member, and the next import, export or restore removes it.
    for (const directory of removed) await rm(directory, { recursive: true, force: true }).catch(() => {});
    // A directory that could not be locked is empty, unless another process is using it.
    for (const directory of temporaries.slice(removed.length, removed.length + 1))
      await rmdir(directory).catch(() => {});
    for (const lock of locks) lock.release();
  }
}

function isInside(path: string, directory: string): boolean {
  const way = relative(directory, path);
  return way !== ".." && !way.startsWith(`..${sep}`) && !isAbsolute(way);
}

/** True if the directory is missing, or has only entries that are or contain one of `ours`. */
function isFree(directory: string, ours: readonly string[]): boolean {
  try {
    if (!exists(directory)) return true;
    return readdirSync(directory).every((name) => ours.some((each) => isInside(each, join(directory, name))));
  } catch {
    // The path is not a directory, or is not readable.
    return false;
  }
}

/**
 * Returns the platform with which import and export open a member outside of a server.
 *
 * Only warnings and errors are passed to `log`. The other log lines describe a starting member, and would be misleading
 * here.
 */
export function machinePlatform(log: Log): Platform {
  return {
    disk: new NodeDisk(),
    clock: new MachineClock(),
    timers: new MachineTimers(),
    random: new MachineRandom(),
    log: {
      ...silentLog,
      isEnabled: (level) => (level === "warn" || level === "error") && log.isEnabled(level),
      warn: (message, fields) => log.warn(message, fields),
      error: (message, fields) => log.error(message, fields),
    },
    raftLog: silentLog,
  };
}

/** Returns the default configuration with the given directories. */
export function configOfDirectory(dataDirectory: string, walDirectory?: string): Config {
  const settings = new Map([["data-dir", dataDirectory]]);
  if (walDirectory !== undefined) settings.set("wal-dir", walDirectory);
  return configOf(settings, true);
}
