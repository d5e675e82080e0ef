/**
 * Creates a member's directories under a temporary name, and renames them once their contents are durable. So a crash
 * leaves either a complete member or none. Used by import, export and restore.
 *
 *   <data-dir>.unfinished/data         ─▶ <data-dir>           if the data directory does not exist yet
 *   <data-dir>/.unfinished/data/member ─▶ <data-dir>/member    if it exists and is empty; it may be a mount point
 *   <wal-dir>.unfinished/log           ─▶ <wal-dir>            first, if the WAL is outside of the data directory
 *
 * Invariants:
 * - each `.unfinished` is locked by the process that uses it: a second process is rejected, and removes nothing;
 * - the next attempt removes whatever a killed process has left, including a WAL that was already renamed. A marker
 *   file in the data directory's `.unfinished` identifies that WAL directory, so that no other directory is mistaken
 *   for it;
 * - the WAL is renamed first. A WAL without its member is harmless, but a member without its WAL would refuse to start.
 */
import { existsSync, readdirSync, readFileSync, renameSync, rmdirSync, rmSync, statSync, writeFileSync } from "node:fs";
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
import { MachineRandom } from "../system/random.ts";

const NAME = ".unfinished";
/** The name of the marker file that holds the path and inode number of the renamed WAL directory. */
const WAL_MARKER = "log-in-place";

interface StagingDirectoryOptions {
  /** The data directory: must not exist, or be empty. */
  readonly target: string;
  /** The WAL directory, or null for member/wal in the data directory. */
  readonly walTarget: string | null;
  /** True if the WAL directory may already exist, provided that it is empty. */
  readonly allowsEmptyWal: boolean;
  /** If true, the directory is not locked. Use it for a directory that no other process knows about. Default: false. */
  readonly isPrivate?: boolean;
  readonly disk: Disk;
  /** Creates the error to throw if a target directory is already in use. */
  readonly refuse: (paths: "data-dir" | "wal-dir", path: string) => Error;
}

interface Move {
  readonly from: string;
  readonly to: string;
}

export class StagingDirectory {
  /** The new data directory, under its temporary name. It contains an empty `member` directory. */
  readonly directory: string;
  /** The new WAL directory, under its temporary name. It exists and is empty. */
  readonly walDirectory: string;
  readonly #options: StagingDirectoryOptions;
  readonly #target: string;
  /** The `.unfinished` directories: one for the data directory, and one for the WAL if that is located elsewhere. */
  readonly #tempDirectories: string[];
  /** The rename of the WAL directory, or null if the WAL moves with the data directory. */
  readonly #walMove: Move | null;
  readonly #move: Move;
  readonly #placed: string[] = [];
  #locks: Pick<DirectoryLock, "release">[] = [];

  /**
   * Removes the leftovers of a killed process, and creates empty staging directories and their missing parents. Rejects
   * with the error of `refuse`, DirectoryLockError or a file system error, and leaves nothing behind then.
   */
  static async prepare(options: StagingDirectoryOptions): Promise<StagingDirectory> {
    const problem =
      newDirectoryProblem("data-dir", options.target) ?? newDirectoryProblem("wal-dir", options.walTarget ?? "");
    if (problem !== null) throw new RefusedError(problem);
    const staging = new StagingDirectory(options);
    staging.#rejectOccupied();
    try {
      await staging.#lock();
      // Check again, because the previous lock holder may have created its member meanwhile.
      staging.#rejectOccupied();
    } catch (error) {
      staging.#removeTempDirectories();
      throw error;
    }
    try {
      staging.#clear();
    } catch (error) {
      staging.discard();
      throw error;
    }
    return staging;
  }

  private constructor(options: StagingDirectoryOptions) {
    const { target, walTarget } = options;
    this.#options = options;
    this.#target = resolve(target);
    const isThere = existsSync(this.#target);
    const tempDirectory = isThere ? join(this.#target, NAME) : this.#target + NAME;
    this.directory = join(tempDirectory, "data");
    const wal = resolve(walTarget ?? join(this.#target, "member/wal"));
    if (wal === this.#target) throw options.refuse("wal-dir", wal);
    if (isInside(wal, isThere ? join(this.#target, "member") : this.#target)) {
      this.walDirectory = join(this.directory, relative(this.#target, wal));
      this.#walMove = null;
      this.#tempDirectories = [tempDirectory];
    } else {
      this.walDirectory = join(wal + NAME, "log");
      this.#walMove = { from: this.walDirectory, to: wal };
      this.#tempDirectories = [tempDirectory, wal + NAME];
    }
    this.#move = isThere
      ? { from: join(this.directory, "member"), to: join(this.#target, "member") }
      : { from: this.directory, to: this.#target };
  }

  /**
   * Renames the directories to their final names. The caller must have fsynced the files; the directories are fsynced
   * here.
   */
  commit(): void {
    const { disk } = this.#options;
    const parents = [dirname(this.walDirectory), join(this.directory, "member"), this.directory];
    for (const each of [this.walDirectory, ...parents]) disk.syncDirectory(each);
    if (this.#walMove !== null) {
      const { from, to } = this.#walMove;
      writeFileSync(this.#walMarkerPath, walMarkerText(from, to), { flush: true, mode: 0o600 });
      disk.syncDirectory(this.#tempDirectories[0]!);
      this.#rename(this.#walMove);
    }
    this.#rename(this.#move);
    this.#removeTempDirectories();
  }

  /**
   * Removes all directories that this object has created, including those that were already renamed to their final
   * names.
   */
  discard(): void {
    for (const path of this.#placed) rmSync(path, { recursive: true, force: true });
    this.#removeTempDirectories();
  }

  /**
   * The disk and a silent logger. The logger is silent because a warning that a parent directory cannot be fsynced
   * would only confuse the user of an offline tool.
   */
  get #platform(): { disk: Disk; log: Log } {
    return { disk: this.#options.disk, log: silentLog };
  }

  get #walMarkerPath(): string {
    return join(this.#tempDirectories[0]!, WAL_MARKER);
  }

  /**
   * Returns the WAL directory that a killed process renamed to its final path before it could rename the data
   * directory. Returns null if there is none, or if a different directory is at that path.
   */
  #leftoverWal(): string | null {
    if (this.#walMove === null || !existsSync(this.#walMarkerPath)) return null;
    const { to } = this.#walMove;
    return existsSync(to) && readFileSync(this.#walMarkerPath, "utf8") === walMarkerText(to, to) ? to : null;
  }

  #rejectOccupied(): void {
    const { allowsEmptyWal, refuse } = this.#options;
    const wal = this.#walMove?.to ?? null;
    const leftoverWal = this.#leftoverWal();
    const ours = leftoverWal === null ? this.#tempDirectories : [...this.#tempDirectories, leftoverWal];
    const isOurs = (path: string): boolean => ours.some((each) => isInside(each, path));
    if (!isFree(this.#target, isOurs)) throw refuse("data-dir", this.#target);
    if (wal === null || wal === leftoverWal) return;
    if (!(allowsEmptyWal ? isFree(wal, isOurs) : !existsSync(wal))) throw refuse("wal-dir", wal);
  }

  async #lock(): Promise<void> {
    for (const tempDirectory of this.#tempDirectories) {
      makeDurably(tempDirectory, this.#platform);
      try {
        this.#locks.push(
          this.#options.isPrivate === true ? { release: () => {} } : await DirectoryLock.acquire(tempDirectory),
        );
      } catch (error) {
        removeIfEmpty(tempDirectory);
        throw error;
      }
    }
    const leftoverWal = this.#leftoverWal();
    if (leftoverWal !== null) this.#locks.push(await DirectoryLock.acquire(leftoverWal));
  }

  #clear(): void {
    const leftoverWal = this.#leftoverWal();
    if (leftoverWal !== null) rmSync(leftoverWal, { recursive: true });
    for (const tempDirectory of this.#tempDirectories) {
      for (const name of readdirSync(tempDirectory))
        if (!isLockName(name)) rmSync(join(tempDirectory, name), { recursive: true });
    }
    for (const each of [join(this.directory, "member"), this.walDirectory]) makeDurably(each, this.#platform);
  }

  #rename({ from, to }: Move): void {
    renameSync(from, to);
    this.#placed.push(to);
    this.#options.disk.syncDirectory(dirname(to));
  }

  /**
   * Removes the temporary directories that this process has locked. The locks are released last, to exclude other
   * processes until then.
   */
  #removeTempDirectories(): void {
    for (const tempDirectory of this.#tempDirectories.slice(0, this.#locks.length)) {
      try {
        rmSync(tempDirectory, { recursive: true, force: true });
      } catch {
        // Ignore the error: leftover temporary directories do not affect the member, and the next import, export or
        // restore removes them.
      }
    }
    for (const lock of this.#locks) lock.release();
    this.#locks = [];
  }
}

function isInside(path: string, directory: string): boolean {
  const way = relative(directory, path);
  return way !== ".." && !way.startsWith(`..${sep}`) && !isAbsolute(way);
}

/** True if the directory is missing, or contains only files for which `isOurs` returns true. */
function isFree(directory: string, isOurs: (path: string) => boolean): boolean {
  if (!existsSync(directory)) return true;
  try {
    return readdirSync(directory).every((name) => isOurs(join(directory, name)));
  } catch {
    // The path is not a directory, or is not readable.
    return false;
  }
}

function removeIfEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch {
    // The directory cannot be removed because another process is using it, so leave it in place.
  }
}

/** Returns the contents of the marker file. It includes the inode number, which survives a rename of the directory. */
function walMarkerText(directory: string, to: string): string {
  return `${statSync(directory).ino} ${to}\n`;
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
      isEnabled: (level) => (level === "warn" || level === "error") && log.isEnabled(level),
      debug: () => {},
      info: () => {},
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

/**
 * Prepares the staging directories for an import or export. Rejects with RefusedError if a directory is not empty, or
 * with an error of {@link StagingDirectory.prepare}.
 */
export function stagingDirectory(target: string, walTarget: string | undefined, disk: Disk): Promise<StagingDirectory> {
  return StagingDirectory.prepare({
    target,
    walTarget: walTarget ?? null,
    allowsEmptyWal: true,
    disk,
    refuse: (paths, path) => new RefusedError(`${paths} ${JSON.stringify(path)} not empty or could not be read`),
  });
}
