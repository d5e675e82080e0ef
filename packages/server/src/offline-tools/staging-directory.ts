/**
 * Makes a member's directories under a temporary name, and renames them when everything in them is durable. So a crash leaves a
 * whole member or none, and never one that cannot start. Used by import, export and restore.
 *
 *   <data-dir>.unfinished/data         ─▶ <data-dir>           if there is no data directory yet
 *   <data-dir>/.unfinished/data/member ─▶ <data-dir>/member    if there is an empty one, which may be a mount point
 *   <wal-dir>.unfinished/log           ─▶ <wal-dir>            first, if it is not in the data directory
 *
 * Invariants:
 *  - each `.unfinished` is locked by the process that works in it: a second process is refused, and removes nothing;
 *  - the next attempt removes whatever a killed process has left in it. It removes a log that was already renamed as well: a note
 *    in the data directory's `.unfinished` says which directory that is, so that no other one is taken for it;
 *  - the log is renamed first. A log without its member does no harm, but a member without its log would be refused at a start.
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
/** The note's name. It holds the path of the renamed log, and the inode number of its directory. */
const WAL_MARKER = "log-in-place";

interface StagingDirectoryOptions {
  /** The data directory: must not exist, or be empty. */
  readonly target: string;
  /** null: member/wal of the data directory. */
  readonly walTarget: string | null;
  /** Whether the log's directory may exist if it is empty. */
  readonly allowsEmptyWal: boolean;
  /** No other process knows of the directory, so it is not locked. Default: false. */
  readonly isPrivate?: boolean;
  readonly disk: Disk;
  /** Makes the error to throw if a directory is not free. */
  readonly refuse: (paths: "data-dir" | "wal-dir", path: string) => Error;
}

interface Move {
  readonly from: string;
  readonly to: string;
}

export class StagingDirectory {
  /** Becomes the data directory; there is an empty `member` in it. */
  readonly directory: string;
  /** Exists and is empty. */
  readonly walDirectory: string;
  readonly #options: StagingDirectoryOptions;
  readonly #target: string;
  /** The `.unfinished` directories: that of the data directory, and that of the log if it goes elsewhere. */
  readonly #tempDirectories: string[];
  /** null: the log goes with the data directory. */
  readonly #walMove: Move | null;
  readonly #move: Move;
  readonly #placed: string[] = [];
  #locks: Pick<DirectoryLock, "release">[] = [];

  /**
   * Removes what a killed process has left, and makes empty directories and those missing above them. Rejects with the error of
   * `refuse`, DirectoryLockError, or the system's error; nothing is left then.
   */
  static async prepare(options: StagingDirectoryOptions): Promise<StagingDirectory> {
    const problem =
      newDirectoryProblem("data-dir", options.target) ?? newDirectoryProblem("wal-dir", options.walTarget ?? "");
    if (problem !== null) throw new RefusedError(problem);
    const staging = new StagingDirectory(options);
    staging.#rejectOccupied();
    try {
      await staging.#lock();
      // The process that held the lock before may have put its member in place.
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

  /** Gives the directories their names. The files in them must be durable; their directories are synced here. */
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

  /** Removes all directories, renamed or not. */
  discard(): void {
    for (const path of this.#placed) rmSync(path, { recursive: true, force: true });
    this.#removeTempDirectories();
  }

  /** Silent: a warning that a parent directory cannot be synced would only confuse here. */
  get #platform(): { disk: Disk; log: Log } {
    return { disk: this.#options.disk, log: silentLog };
  }

  get #walMarkerPath(): string {
    return join(this.#tempDirectories[0]!, WAL_MARKER);
  }

  /** The log that a killed process has renamed, without its member; null if there is none, or the directory there is another. */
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

  /** Removes the directories that this process has locked, and releases the locks last, which keep others out until then. */
  #removeTempDirectories(): void {
    for (const tempDirectory of this.#tempDirectories.slice(0, this.#locks.length)) {
      try {
        rmSync(tempDirectory, { recursive: true, force: true });
      } catch {
        // The next attempt removes the rest. It does not matter for the member.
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

/** Whether the directory is missing, or holds only files that `isOurs`. */
function isFree(directory: string, isOurs: (path: string) => boolean): boolean {
  if (!existsSync(directory)) return true;
  try {
    return readdirSync(directory).every((name) => isOurs(join(directory, name)));
  } catch {
    // Not a directory, or not ours to read.
    return false;
  }
}

function removeIfEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch {
    // Another process works in it.
  }
}

/** A directory keeps its inode number when it is renamed. */
function walMarkerText(directory: string, to: string): string {
  return `${statSync(directory).ino} ${to}\n`;
}

/**
 * What import and export need to open a member outside a server: the machine, a configuration of defaults, and a place for it.
 *
 * `log` gets only warnings and errors: the other lines are about a member that starts, and none does.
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

/** A configuration of defaults, except for the directories. */
export function configOfDirectory(dataDirectory: string, walDirectory?: string): Config {
  const settings = new Map([["data-dir", dataDirectory]]);
  if (walDirectory !== undefined) settings.set("wal-dir", walDirectory);
  return configOf(settings, true);
}

/** Rejects with RefusedError if a directory is not empty, or with an error of {@link UnfinishedMember.prepare}. */
export function stagingDirectory(target: string, walTarget: string | undefined, disk: Disk): Promise<StagingDirectory> {
  return StagingDirectory.prepare({
    target,
    walTarget: walTarget ?? null,
    allowsEmptyWal: true,
    disk,
    refuse: (paths, path) => new RefusedError(`${paths} ${JSON.stringify(path)} not empty or could not be read`),
  });
}
