/**
 * An exclusive file lock, held until it is released or the process exits or is killed. It is an fcntl lock, which
 * nearly every file system supports and which also excludes processes in other containers.
 *
 * Node has no API for such locks, so its built-in SQLite takes them, which works on every system and on Bun. An embedded
 * member makes the system call itself, because the host program might copy the directory, which would drop
 * SQLite's lock. The two kinds exclude each other.
 */
import {
  accessSync,
  type BigIntStats,
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  openSync,
  stat,
  statSync,
} from "node:fs";
import { constants as osConstants } from "node:os";
import { dirname, resolve } from "node:path";
import type { DatabaseSync } from "node:sqlite";
import { pathToFileURL } from "node:url";
import { isMainThread } from "node:worker_threads";
import { nullOnError } from "@quorate/platform";
import { errnoReader, libc } from "./libc.ts";

/**
 * The maximum length of a lock file's path. The limit comes from SQLite, through which the lock is usually taken. The
 * limit is enforced for the system call too, so that the commands can open the directory of an embedded member.
 */
const PATH_BYTES_MAX = 511;
/**
 * The maximum number of attempts to take the lock. Another attempt is needed if the file was removed after this process
 * opened it, but before this process locked it.
 */
const ATTEMPTS_MAX = 20;

export class FileLock {
  readonly path: string;
  /** The status of the file when it was locked. */
  readonly #status: BigIntStats | undefined;
  /** Releases the lock. Null once it has been released. */
  #unlock: (() => void) | null;

  /**
   * Locks the file, creating it if needed. An existing file must be empty. Returns null if this or another process
   * already holds the lock. Rejects with a system error, or with an Error that explains why locking is impossible.
   */
  static async tryAcquire(name: string): Promise<FileLock | null> {
    const path = resolve(name);
    if (Buffer.byteLength(path) > PATH_BYTES_MAX) throw new Error(`its path is longer than ${PATH_BYTES_MAX} bytes`);
    const lockFile = locker();
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      createFile(path);
      const status = statusOf(path);
      const unlock = lockFile(path);
      if (unlock === null) return null;
      const lock = new FileLock(path, unlock, status);
      // The previous holder may have removed the file after this process opened it.
      if (lock.isInPlace()) return lock;
      lock.release();
    }
    throw new Error(`${path} was removed again and again`);
  }

  private constructor(path: string, unlock: () => void, status: BigIntStats | undefined) {
    this.path = path;
    this.#unlock = unlock;
    this.#status = status;
  }

  /**
   * True while the lock is held and its file is still at its path. If the file was removed or replaced, others can lock
   * that path.
   */
  isInPlace(): boolean {
    const [now, then] = [this.#unlock === null ? undefined : statusOf(this.path), this.#status];
    return now !== undefined && now.dev === then?.dev && now.ino === then.ino;
  }

  /**
   * Resolves with true if the file is certainly no longer at its path. Does not block. Some file systems renumber their
   * inodes, so another number counts only together with another ctime.
   */
  isDisplaced(): Promise<boolean> {
    return new Promise((resolve) => {
      stat(this.path, { bigint: true }, (error, now) => {
        if (error !== null) resolve(error.code === "ENOENT");
        else resolve(now.ino !== this.#status?.ino && now.ctimeNs !== this.#status?.ctimeNs);
      });
    });
  }

  /** Releasing twice does nothing. */
  release(): void {
    const unlock = this.#unlock;
    this.#unlock = null;
    unlock?.();
  }
}

function locker(): LockFile {
  // A worker thread means an embedded member.
  const mayUseSqlite = isMainThread && process.getBuiltinModule("node:sqlite") !== undefined;
  return (mayUseSqlite ? null : nullOnError(descriptionLocker)) ?? sqliteLocker();
}

function statusOf(path: string): BigIntStats | undefined {
  return statSync(path, { bigint: true, throwIfNoEntry: false });
}

/**
 * Creates the lock file, accessible to all users who can write to the directory. On a shared volume the next process
 * may run as another user.
 */
function createFile(path: string): void {
  let descriptor: number;
  try {
    descriptor = openSync(path, "wx", 0o600);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    // Check access here, because these errors are more informative than SQLite's.
    accessSync(path, constants.R_OK | constants.W_OK);
    const status = statSync(path);
    if (!status.isFile() || status.size > 0) throw new Error(`${path} is no lock of ours: it is not an empty file`);
    return;
  }
  shareAs(dirname(path), descriptor);
  // Closing a file descriptor drops the process's fcntl locks on that file. That is safe here, because the file is new
  // and not locked yet.
  closeSync(descriptor);
}

/** Grants read and write access to the file to all users who can write to the directory. */
function shareAs(directory: string, descriptor: number): void {
  const { uid, gid, mode } = statSync(directory);
  const ownId = process.getuid?.();
  try {
    fchmodSync(descriptor, 0o600 | ((mode & 0o022) * 3));
    // If root runs a tool on a user's directory, give the lock file to that user, who must be able to lock it
    // afterwards. If others can also write to the directory, root stays the owner, because root may lack permission to
    // open a file that it has given away.
    if (ownId === 0) fchownSync(descriptor, (mode & 0o022) === 0 ? uid : ownId, gid);
  } catch {
    // Ignore the error: some file systems and containers cannot give the file this owner.
  }
}

/** SQLite's SQLITE_BUSY and SQLITE_IOERR, the low byte of its error codes. */
const BUSY = 5;
const IO_ERROR = 10;

/**
 * Keeps the SQLite connections reachable, because garbage collection would close them and release their locks. The set
 * is process-wide, like the locks, which last until exit unless they are released.
 */
const heldConnections = new Set<DatabaseSync>();

/**
 * Locks an existing, empty file. Returns a function that releases the lock, or null if this or another process already
 * holds it. Throws a system error, or an Error that explains why locking is impossible.
 */
type LockFile = (path: string) => (() => void) | null;

/**
 * Returns a locker that uses Node's built-in SQLite. SQLite locks the database file for each write transaction, so an
 * uncommitted transaction on the empty file serves as the lock. Nothing is ever written.
 *
 * Caution: the kernel drops such a lock when the process closes *any* file descriptor of the file. SQLite manages its
 * own descriptors, but no other code in this process may open the file, not even to read or copy it.
 */
export function sqliteLocker(): LockFile {
  const sqlite = process.getBuiltinModule("node:sqlite");
  if (sqlite === undefined) {
    throw new Error("the lock needs node:sqlite, which this Node lacks");
  }

  return (path) => {
    const url = pathToFileURL(path);
    // SQLite must not create the file, because it would set different permissions.
    url.search = "?mode=rw";
    const connection = new sqlite.DatabaseSync(url, { timeout: 0 });
    if (!isLockedBy(connection)) return null;
    heldConnections.add(connection);
    return () => {
      heldConnections.delete(connection);
      connection.close();
    };
  };
}

/**
 * Tries to take the lock through `connection`. Returns true if it took the lock, and false if the lock is already held.
 * Closes the connection unless it took the lock.
 */
function isLockedBy(connection: DatabaseSync): boolean {
  try {
    // Take the lock with BEGIN IMMEDIATE. It needs a single file lock, so one of several concurrent attempts wins; with
    // BEGIN EXCLUSIVE they can all fail. On a read-only file, SQLite would begin the transaction without any lock. The
    // last statement attempts a write, to turn that case into an error.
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

function sqliteCode(error: unknown): number {
  const { errcode } = error as { errcode?: unknown };
  return typeof errcode === "number" ? errcode & 0xff : 0;
}

const { EACCES, EAGAIN } = osConstants.errno;
/** The fcntl command that takes an open file description lock without blocking. */
const F_OFD_SETLK = 37;
const F_WRLCK = 1;
/** An upper bound on the size of `struct flock` on any architecture. */
const FLOCK_BYTES = 64;

/**
 * Returns a locker that makes a system call: fcntl(F_OFD_SETLK) on Linux, and open(O_EXLOCK) on macOS. It locks the whole
 * file, including the bytes that SQLite locks.
 *
 * The lock belongs to the open file description, not to the process as SQLite's does. It therefore survives when other
 * code opens and closes the file. Throws on Linux without FFI, and on other systems.
 */
export function descriptionLocker(): LockFile {
  if (process.platform === "darwin") return lockByOpening;

  const lastError = errnoReader();
  const { fcntl } = libc({ fcntl: { arguments: ["int32", "int32", "pointer"], return: "int32" } });

  return (path) => {
    // The lock type is the first field. Zeros in all other fields select the whole file.
    const request = new Int16Array(FLOCK_BYTES / 2).fill(F_WRLCK, 0, 1);
    const descriptor = openSync(path, constants.O_RDWR);
    if (fcntl(descriptor, F_OFD_SETLK, request) === 0) return () => closeSync(descriptor);

    const error = lastError();
    closeSync(descriptor);
    if (error.errno === EAGAIN || error.errno === EACCES) return null;
    throw new Error("its file system has no file locks (fcntl)", { cause: error });
  };
}

/** The macOS flag that locks a file while opening it. Node has no constant for it. */
const O_EXLOCK = 0x20;

function lockByOpening(path: string): (() => void) | null {
  try {
    const descriptor = openSync(path, constants.O_RDWR | constants.O_NONBLOCK | O_EXLOCK);
    return () => closeSync(descriptor);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return null;
    throw error;
  }
}
