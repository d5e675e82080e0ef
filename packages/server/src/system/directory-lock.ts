/**
 * Prevents two processes from using the same data directory. A process acquires this lock before it touches anything in
 * the directory.
 *
 *   lock                   an empty file that is never removed; the process that has locked it (file-lock.ts) holds the directory
 *   lock.999999999999999   the PID file, which names that process. It is not the lock, and a killed process leaves it behind
 *
 * Both are regular files, which every file system and every copying tool supports.
 */
import fs from "node:fs";
import { hostname } from "node:os";
import { FileLock } from "./file-lock.ts";
import { lockedFiles, writerOf } from "./proc-locks.ts";

const FILE = "lock";
/**
 * The name of the PID file, which names the process that holds the directory lock. All releases agree on this name:
 * each reads the lock holder from this file, and leaves the file in place when it moves a directory's contents.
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
  return name === FILE || LEFTOVER.test(name);
}

/** An exclusive lock on a directory, held until {@link release} or until the process exits or is killed. */
export class DirectoryLock {
  readonly #directory: string;
  readonly #file: FileLock;

  /** Locks an existing directory. Rejects with {@link DirectoryLockError} if that fails. */
  static async acquire(directory: string): Promise<DirectoryLock> {
    const path = `${directory}/${FILE}`;
    let file: FileLock | null = null;
    try {
      file = await FileLock.tryAcquire(path);
      if (file === null) {
        // /proc/locks omits processes in other containers, so fall back to the PID file.
        const holder = writerOf(path) ?? holderInPidFile(directory) ?? "unknown";
        throw new DirectoryLockError(directory, `it is in use by process ${holder}`);
      }
      for (const name of fs.readdirSync(directory)) {
        if (LEFTOVER.test(name) && name !== PID_FILE) fs.rmSync(`${directory}/${name}`, { force: true });
      }
      writePidFile(`${directory}/${PID_FILE}`);
      return new DirectoryLock(directory, file);
    } catch (error) {
      file?.release();
      if (error instanceof DirectoryLockError) throw error;
      throw new DirectoryLockError(directory, error instanceof Error ? error.message : String(error), error);
    }
  }

  /**
   * True if any process holds the directory's lock, even a process in another container. False if no process holds the
   * lock, or if the check fails. Modifies no file.
   */
  static async isHeld(directory: string): Promise<boolean> {
    const path = `${directory}/${FILE}`;
    // Testing the lock means taking it briefly, which could make another process's start fail. So test it only if the
    // PID file exists. Without that file, no process holds the lock.
    const mayBeHeld = fs.existsSync(`${directory}/${PID_FILE}`) && fs.existsSync(path);
    try {
      if (lockedFiles([path])?.length) return true;
      if (!mayBeHeld) return false;
      // /proc/locks omits the locks of other containers and other hosts, so try the lock.
      const file = await FileLock.tryAcquire(path);
      file?.release();
      return file === null;
    } catch {
      return false;
    }
  }

  private constructor(directory: string, file: FileLock) {
    this.#directory = directory;
    this.#file = file;
  }

  /** Releases the lock, so that another process can acquire it. */
  release(): void {
    try {
      // If the directory was removed and recreated, the files in it belong to another process.
      if (this.#file.isInPlace()) fs.rmSync(`${this.#directory}/${PID_FILE}`, { force: true });
    } finally {
      this.#file.release();
    }
  }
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
  try {
    const [, id, host] = /^process ([0-9]+) on (\S+)/.exec(fs.readFileSync(`${directory}/${PID_FILE}`, "utf8")) ?? [];
    if (id === undefined) return null;
    return host === hostname() ? id : `${id} on ${host}`;
  } catch {
    return null;
  }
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
