/**
 * Prevents two processes from using the same data directory. A process acquires this lock before it touches anything in
 * the directory.
 *
 *   .in-use, lock          empty files that are never removed; the process that has locked both (file-lock.ts) holds the directory
 *   lock.999999999999999   the PID file, which names that process. It is not the lock, and a killed process leaves it behind
 *
 * A file lock is lost with its file, and people delete a file named `lock` when they take it for stale. `.in-use` still
 * excludes others then, and no `rm *` or search for lock files finds it. In case both are deleted, a
 * running member restores whichever file is missing ({@link DirectoryLock.renew}), and a process that finds `lock`
 * missing looks for a holder of the deleted file.
 *
 * All are regular files, which every file system and every copying tool supports.
 */

import fs from "node:fs";
import { hostname } from "node:os";
import { dirname } from "node:path";
import { textOrEmpty } from "./best-effort.ts";
import { FileLock } from "./file-lock.ts";
import { exists } from "./file-lookup.ts";
import { hasOpen, holderOfDeleted, lockedFiles, writerOf } from "./proc-locks.ts";

const FILE = "lock";
const FILES: readonly string[] = [".in-use", FILE];
/**
 * The name of the PID file, which names the process that holds the directory lock. Release 1.3.0 has this name too:
 * it reads the lock holder from this file, and leaves the file in place when it moves a directory's contents.
 */
const PID_FILE = "lock.999999999999999";
/** Matches the PID file, and the other lock files and sockets that a killed process of an earlier release leaves behind. */
const LEFTOVER = /^lock\.([0-9]{1,16}$|own\.)/;

/** Another process holds the directory, or the lock cannot be created in it. */
export class DirectoryLockError extends Error {
  readonly kind = "DirectoryLock";
  readonly directory: string;

  constructor(directory: string, reason: string, cause?: unknown) {
    super(`cannot lock directory ${directory}: ${reason}`, { cause });
    this.name = "DirectoryLockError";
    this.directory = directory;
  }
}

/** True for the names of the lock's own files. */
export function isLockName(name: string): boolean {
  return FILES.includes(name) || LEFTOVER.test(name);
}

/** Returns the paths of the files that the holder of the directory has locked, in the order in which it locks them. */
export function lockPathsIn(directory: string): string[] {
  return FILES.map((name) => `${directory}/${name}`);
}

/** An exclusive lock on a directory, held until {@link release} or until the process exits or is killed. */
export class DirectoryLock {
  readonly directory: string;
  /** In the order of {@link FILES}; empty once released. */
  readonly #files: FileLock[] = [];

  /** Locks an existing directory. Rejects with {@link DirectoryLockError} if that fails. */
  static async acquire(directory: string): Promise<DirectoryLock> {
    const lock = new DirectoryLock(directory);
    try {
      if (!exists(`${directory}/${FILE}`)) {
        const holder = holderOfDeleted(`${directory}/${FILE}`, Number(holderInPidFile(directory)));
        if (holder !== null)
          throw new DirectoryLockError(directory, `it is in use by process ${holder}, whose lock file was deleted`);
      }
      for (const path of lockPathsIn(directory)) {
        const file = await FileLock.tryAcquire(path);
        if (file === null) throw new DirectoryLockError(directory, `it is in use by process ${holderOf(path)}`);
        lock.#files.push(file);
      }

      // SQLite's lock is dropped when its process copies the directory, as the host of a member without FFI may.
      const named = Number(holderInPidFile(directory));
      if (hasOpen(named, `${directory}/${FILE}`))
        throw new DirectoryLockError(directory, `it is in use by process ${named}`);

      for (const name of fs.readdirSync(directory)) {
        if (LEFTOVER.test(name) && name !== PID_FILE) fs.rmSync(`${directory}/${name}`, { force: true });
      }
      writePidFile(`${directory}/${PID_FILE}`);
      return lock;
    } catch (error) {
      lock.#unlock();
      if (error instanceof DirectoryLockError) throw error;
      throw new DirectoryLockError(directory, error instanceof Error ? error.message : String(error), error);
    }
  }

  /**
   * True if any process holds the directory's lock, even a process in another container. False if no process holds the
   * lock, or if the check fails, as on a read-only copy. So a caller that will write must acquire the lock. Modifies no file.
   */
  static async isHeld(directory: string): Promise<boolean> {
    const paths = lockPathsIn(directory).filter((path) => fs.existsSync(path));
    // Testing the lock means taking it briefly, which could make another process's start fail. So do not test it if the
    // files are as a holder leaves them when it releases the lock: all there, except the PID file.
    const mayBeHeld = fs.existsSync(`${directory}/${PID_FILE}`) || !paths.includes(`${directory}/${FILE}`);
    try {
      if (lockedFiles(paths)?.length || hasOpen(Number(holderInPidFile(directory)), `${directory}/${FILE}`))
        return true;
      // /proc/locks omits the locks of other containers and other hosts, so try the lock.
      for (const path of mayBeHeld ? paths : []) {
        const file = await FileLock.tryAcquire(path);
        if (file === null) return true;
        file.release();
      }
      return false;
    } catch {
      return false;
    }
  }

  private constructor(directory: string) {
    this.directory = directory;
  }

  /**
   * Creates and locks again each of the lock's files that was deleted or replaced, and resolves with their paths. It
   * blocks the event loop only in that case. One call at a time. A file that cannot be locked now, as on a full volume,
   * is left to the next call.
   *
   * Rejects with {@link DirectoryLockError} if another process has taken the directory in the meantime.
   */
  async renew(): Promise<string[]> {
    const renewed: string[] = [];
    for (const [at, held] of this.#files.entries()) {
      if (!(await held.isDisplaced()) || this.#files.length === 0) continue;
      const file = await FileLock.tryAcquire(held.path).catch(() => undefined);
      if (this.#files.length === 0) file?.release();
      else if (file) {
        this.#files[at] = file;
        held.release();
        renewed.push(held.path);
      } else if (file === null && FILES[at] === FILE) {
        // A process that has only the first file is about to be refused at this one.
        throw new DirectoryLockError(
          this.directory,
          `${held.path} was deleted, and process ${holderOf(held.path)} took it`,
        );
      }
    }
    if (renewed.length > 0 && this.#files.length > 0) writePidFile(`${this.directory}/${PID_FILE}`);
    return renewed;
  }

  /** Releases the lock, so that another process can acquire it. */
  release(): void {
    try {
      // If the directory was removed and recreated, the files in it belong to another process.
      if (this.#files.at(-1)?.isInPlace()) fs.rmSync(`${this.directory}/${PID_FILE}`, { force: true });
    } finally {
      this.#unlock();
    }
  }

  #unlock(): void {
    for (const file of this.#files.splice(0).reverse()) file.release();
  }
}

/** Names the process that has locked the file. /proc/locks omits other containers, so the PID file is the fallback. */
function holderOf(path: string): string | number {
  return writerOf(path) ?? holderInPidFile(dirname(path)) ?? "unknown";
}

const { O_WRONLY, O_CREAT, O_TRUNC, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
/**
 * The flags for opening the PID file. They neither follow links nor block, because another user with write access could
 * have put a symlink or a FIFO at that path.
 */
const PID_FILE_FLAGS = O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_NONBLOCK;

/**
 * Returns the process named in the PID file, as "5", or as "5 on host-a" if it ran on another host. Returns null if
 * there is no PID file.
 */
function holderInPidFile(directory: string): string | null {
  const [, id, host] = /^process ([0-9]+) on (\S+)/.exec(textOrEmpty(`${directory}/${PID_FILE}`)) ?? [];
  if (id === undefined) return null;
  return host === hostname() ? id : `${id} on ${host}`;
}

/**
 * Creates the PID file. Failing to write the text is not an error as long as the file exists. That can happen if the
 * disk is full or another user owns the file.
 */
function writePidFile(file: string): void {
  const note = `process ${process.pid} on ${hostname()} uses this directory.\n`;
  try {
    const descriptor = fs.openSync(file, PID_FILE_FLAGS, 0o600);
    try {
      fs.writeFileSync(descriptor, note);
    } finally {
      fs.closeSync(descriptor);
    }
  } catch (error) {
    if (!fs.existsSync(file)) throw error;
  }
}
