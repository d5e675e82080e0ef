/**
 * An exclusive lock on a file, held until it is released or the process ends, however it does. The kernel keeps the lock with
 * the file, so that it excludes processes in other containers, too. It is one of fcntl's, which nearly every
 * file system has.
 *
 * Node cannot take such a lock, but the SQLite in it can, and where Node has none, the system's own calls do.
 * The two kinds exclude each other. In another program's process the second kind comes first: that program
 * may copy the directory, which would end SQLite's lock.
 */
import { accessSync, closeSync, constants, fchmodSync, fchownSync, openSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { DatabaseSync } from "node:sqlite";
import { pathToFileURL } from "node:url";
import { isMainThread } from "node:worker_threads";

/** SQLite's longest path. Without SQLite it is the limit, too, so that a directory does not depend on the version of Node. */
const PATH_BYTES_MAX = 511;
/** How often the file may be removed between opening and locking it before we give up. */
const ATTEMPTS_MAX = 20;

export class FileLock {
  readonly #path: string;
  readonly #identity: string | null;
  /** Null after the release. */
  #unlock: (() => void) | null;

  /**
   * Makes the file if it is missing; an existing one must be empty. Returns null if the lock is taken, by another process or by
   * this one. Rejects with the system's error, or with an Error that says why there can be no lock.
   */
  static async tryAcquire(name: string): Promise<FileLock | null> {
    const path = resolve(name);
    if (Buffer.byteLength(path) > PATH_BYTES_MAX) throw new Error(`its path is longer than ${PATH_BYTES_MAX} bytes`);
    const lockFile = await locker();
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      createFile(path);
      const identity = identityOf(path);
      const unlock = lockFile(path);
      if (unlock === null) return null;
      const lock = new FileLock(path, unlock, identity);
      // The process that held the lock before may have removed the file after we opened it.
      if (lock.isInPlace()) return lock;
      lock.release();
    }
    throw new Error(`${path} was removed again and again`);
  }

  private constructor(path: string, unlock: () => void, identity: string | null) {
    this.#path = path;
    this.#unlock = unlock;
    this.#identity = identity;
  }

  /** False if it was released, or if the file was removed or replaced, so that others can lock what is at its path. */
  isInPlace(): boolean {
    if (this.#unlock === null) return false;
    const identity = identityOf(this.#path);
    return identity !== null && identity === this.#identity;
  }

  /** Releasing twice does nothing. */
  release(): void {
    const unlock = this.#unlock;
    this.#unlock = null;
    unlock?.();
  }
}

async function locker(): Promise<LockFile> {
  const sqlite = sqliteLocker();
  if (sqlite === null) return descriptionLocker();
  // Only members in other programs run in a thread. Without koffi they have to do with SQLite's lock.
  return isMainThread ? sqlite : descriptionLocker().catch(() => sqlite);
}

/** Identifies the file as long as it is open; null if there is no file. */
function identityOf(path: string): string | null {
  const status = statSync(path, { bigint: true, throwIfNoEntry: false });
  return status === undefined ? null : `${status.dev}:${status.ino}`;
}

/** Makes the file for all who may write to the directory: on a shared volume the next process may run as another user. */
function createFile(path: string): void {
  let descriptor: number;
  try {
    descriptor = openSync(path, "wx", 0o600);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    // Checked here because the system's errors, and ours, say more than SQLite's.
    accessSync(path, constants.R_OK | constants.W_OK);
    const status = statSync(path);
    if (!status.isFile() || status.size > 0) throw new Error(`${path} is no lock of ours: it is not an empty file`);
    return;
  }
  shareAs(dirname(path), descriptor);
  // Closing a descriptor cannot drop a lock here, because the file is new.
  closeSync(descriptor);
}

/** Lets those who may write to the directory read and write the file. */
function shareAs(directory: string, descriptor: number): void {
  const { uid, gid, mode } = statSync(directory);
  const ownId = process.getuid?.();
  try {
    fchmodSync(descriptor, 0o600 | ((mode & 0o022) * 3));
    // If root runs a tool on a user's directory, that user must be able to lock the file afterwards. If others may write to the
    // directory, too, root keeps the file: it may lack the right to open one that it has given away.
    if (ownId === 0) fchownSync(descriptor, (mode & 0o022) === 0 ? uid : ownId, gid);
  } catch {
    // Some file systems and containers do not have such an owner.
  }
}

/** SQLite's SQLITE_BUSY and SQLITE_IOERR, the low byte of its error codes. */
const BUSY = 5;
const IO_ERROR = 10;

/**
 * Keeps connections from being closed by the garbage collector, which would release their locks. They belong to the process: so do
 * the locks, which last until it ends if nobody releases them.
 */
const heldConnections = new Set<DatabaseSync>();

/**
 * Locks an existing, empty file. Returns the function that releases the lock, or null if the lock is taken, by another process or
 * by this one. Throws the system's error, or an Error that says why there can be no lock.
 */
type LockFile = (path: string) => (() => void) | null;

/**
 * Takes the lock with the SQLite that is built into Node. SQLite locks a database's file for each writing
 * transaction, so a transaction that is begun on the empty file and never committed is the lock. Nothing is ever written.
 *
 * These locks have a trap: the kernel drops them when their process closes *any* descriptor of the file. SQLite takes care of its
 * own descriptors; no other code in this process may open the file, not even to read or to copy it.
 *
 * Null where Node has no SQLite (before 22.13), or an early one that opens no URL (before 22.16, which brought `location`).
 */
export function sqliteLocker(): LockFile | null {
  const Database = loadSqlite()?.DatabaseSync;
  if (Database?.prototype.location === undefined) return null;
  return (path) => {
    const url = pathToFileURL(path);
    // SQLite must not create the file, because it would give it other rights.
    url.search = "?mode=rw";
    const connection = new Database(url, { timeout: 0 });
    if (!isLockedBy(connection)) return null;
    heldConnections.add(connection);
    return () => {
      heldConnections.delete(connection);
      connection.close();
    };
  };
}

/** Closes the connection if the lock is taken, or cannot be had. */
function isLockedBy(connection: DatabaseSync): boolean {
  try {
    // IMMEDIATE is decided by one lock; for EXCLUSIVE, several that try at once can all be refused. On a file that may only
    // be read SQLite would begin without any, and fail at the last of these.
    connection.exec("PRAGMA journal_mode=MEMORY; BEGIN IMMEDIATE; PRAGMA user_version=1");
    return true;
  } catch (error) {
    connection.close();
    const code = sqliteCode(error);
    if (code === BUSY) return false;
    if (code === IO_ERROR) throw new Error("its file system has no file locks (fcntl)", { cause: error });
    throw error;
  }
}

function loadSqlite(): typeof import("node:sqlite") | undefined {
  // Node 22 and early releases of Node 24 warn that the module is experimental. Operators need not see that.
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return process.getBuiltinModule("node:sqlite");
  } finally {
    process.emitWarning = emitWarning;
  }
}

function sqliteCode(error: unknown): number {
  const { errcode } = error as { errcode?: unknown };
  return typeof errcode === "number" ? errcode & 0xff : 0;
}

const { O_NONBLOCK, O_RDWR } = constants;
/** macOS locks a file while it opens it with this flag, for which Node has no name. */
const O_EXLOCK = 0x20;

/**
 * Takes the lock where Node has no SQLite for it. The whole file is locked, and with it the bytes that SQLite
 * locks, so that processes on old and new versions of Node exclude each other.
 *
 * The lock belongs to the open file (its "description"), not to the process as SQLite's does. So a second member in the same
 * process is refused, too, and the lock stays when other code opens and closes the file.
 *
 *   Linux    fcntl(F_OFD_SETLK), which Node cannot call, but the package koffi can
 *   macOS    open(O_EXLOCK), whose locks exclude fcntl's there
 *
 * Rejects with an Error that says what is missing.
 */
export async function descriptionLocker(): Promise<LockFile> {
  if (process.platform === "darwin") return lockByOpening;
  const problem = `Node ${process.versions.node} cannot lock files`;
  const advice = "use Node 22.16 or newer";
  if (process.platform !== "linux") throw new Error(`${problem} on this system; ${advice}`);
  const { lockDescriptor } = await import("./libc.ts").catch((cause: unknown) => {
    const reason = "which is not installed here, or not made for this machine";
    throw new Error(`${problem} without the package koffi, ${reason}; install it, or ${advice}`, { cause });
  });
  return (path) => {
    const descriptor = openSync(path, O_RDWR);
    let isLocked = false;
    try {
      isLocked = lockDescriptor(descriptor);
    } finally {
      if (!isLocked) closeSync(descriptor);
    }
    return isLocked ? () => closeSync(descriptor) : null;
  };
}

function lockByOpening(path: string): (() => void) | null {
  try {
    const descriptor = openSync(path, O_RDWR | O_NONBLOCK | O_EXLOCK);
    return () => closeSync(descriptor);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return null;
    throw error;
  }
}
