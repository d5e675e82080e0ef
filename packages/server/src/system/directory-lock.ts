/**
 * Prevents two processes from using the same data directory. A process acquires this lock before it touches anything in
 * the directory.
 *
 *   lock       an empty file that is never removed; the process that has locked it (file-lock.ts) holds the directory
 *   lock.*     marker files that exist while the directory is held, to exclude builds older than 0.1.0 (see {@link excludeSocketLock})
 *
 * All are regular files, which every file system and every copying tool supports.
 */
import fs from "node:fs";
import net from "node:net";
import { hostname } from "node:os";
import path from "node:path";
import { FileLock } from "./file-lock.ts";
import { lockedFiles, writerOf } from "./proc-locks.ts";

const FILE = "lock";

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
  return name === FILE || isSocketLockName(name);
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
      // /proc/locks omits processes in other containers, so fall back to the process ID in the marker file.
      const holder =
        file === null
          ? (writerOf(path) ?? holderInMarkerFile(directory) ?? "unknown")
          : await excludeSocketLock(directory);
      if (file !== null && holder === null) return new DirectoryLock(directory, file);
      throw new DirectoryLockError(directory, `it is in use by process ${holder}`);
    } catch (error) {
      file?.release();
      if (error instanceof DirectoryLockError) throw error;
      throw new DirectoryLockError(directory, error instanceof Error ? error.message : String(error), error);
    }
  }

  /**
   * True if any process holds the directory, even in another container. False if that cannot be determined. Modifies no
   * file.
   */
  static async isHeld(directory: string): Promise<boolean> {
    const path = `${directory}/${FILE}`;
    // Only a running or killed holder leaves this marker. Without it, do not try the lock, which could make another
    // process's start fail.
    const mayBeHeld = fs.existsSync(`${directory}/${HIGHEST}`) && fs.existsSync(path);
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
      if (this.#file.isInPlace()) removeMarkerFiles(this.#directory);
    } finally {
      this.#file.release();
    }
  }
}

const HIGHEST = "lock.999999999999999";
const BEYOND = "lock.1000000000000000";
const GENERATION_NAME = /^lock\.[0-9]{1,16}$/;
/** Matches the temporary socket of a pre-0.1.0 build that is starting. */
const OWN_NAME = /^lock\.own\./;
/** The longest Unix socket path that every operating system accepts. */
const SOCKET_PATH_BYTES_MAX = 103;
const RESPONSE_TIMEOUT_MS = 1000;
const { O_WRONLY, O_CREAT, O_TRUNC, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
/**
 * Do not follow links or block: another user with write access could have put a symlink or a FIFO at the marker's path.
 */
const MARKER_FLAGS = O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_NONBLOCK;

/** True for the names of the socket lock's sockets and of the marker files. */
function isSocketLockName(name: string): boolean {
  return GENERATION_NAME.test(name) || OWN_NAME.test(name);
}

/**
 * Returns the ID of the process that holds the directory through a socket lock, "unknown" if it does not send its ID,
 * or null if there is none.
 */
async function findListener(directory: string): Promise<string | null> {
  for (const name of fs.readdirSync(directory)) {
    if (!GENERATION_NAME.test(name) || name === HIGHEST) continue;
    const holder = await ask(directory, name);
    if (holder !== null) return holder;
  }
  return null;
}

/**
 * Excludes builds older than 0.1.0 from a directory whose file lock this process holds. Those builds lock a directory
 * by listening on a Unix socket `lock.N` in it. The socket with the highest number is the lock: the next process
 * connects to it and, if nothing is listening, takes the next number.
 *
 * Sockets break tools that copy directories, so this function creates regular marker files with the highest numbers
 * instead:
 *
 *   lock.999999999999999     refuses connections, so an old build tries the next number,
 *   lock.1000000000000000    which exists but has too many digits to be recognized, so the old build gives up
 *
 * Each side creates its own file before it checks for the other's, so at most one proceeds. Only the holder of the file
 * lock calls {@link excludeSocketLock} and {@link removeMarkerFiles}, so one process at a time uses the markers.
 *
 * A killed process leaves the markers behind. This release ignores them, but an old build starts only after they are
 * deleted, as their text explains.
 *
 * Returns null on success, or the process that holds the directory, like {@link findListener}.
 */
async function excludeSocketLock(directory: string): Promise<string | null> {
  let holder = await findListener(directory);
  if (holder !== null) return holder;
  writeMarkerFile(`${directory}/${HIGHEST}`);
  holder = await findListener(directory);
  if (holder !== null) {
    removeMarkerFiles(directory);
    return holder;
  }
  // The remaining sockets are stale, or their process gives up as soon as it sees the highest number.
  for (const name of fs.readdirSync(directory)) {
    if (isSocketLockName(name) && name !== HIGHEST) fs.rmSync(`${directory}/${name}`, { force: true });
  }
  writeMarkerFile(`${directory}/${BEYOND}`);
  return null;
}

/** Removes the marker files, so that builds older than 0.1.0 can lock the directory again. */
function removeMarkerFiles(directory: string): void {
  for (const name of [HIGHEST, BEYOND]) fs.rmSync(`${directory}/${name}`, { force: true });
}

/**
 * Returns the process named in the marker file, as "5", or as "5 on host-a" if it ran on another host. Returns null if
 * there is no marker.
 */
function holderInMarkerFile(directory: string): string | null {
  try {
    const [, id, host] = /^process ([0-9]+) on (\S+)/.exec(fs.readFileSync(`${directory}/${HIGHEST}`, "utf8")) ?? [];
    if (id === undefined) return null;
    return host === hostname() ? id : `${id} on ${host}`;
  } catch {
    return null;
  }
}

/**
 * Creates a marker file. Only its name matters: the text may be missing if the disk is full or another user owns the
 * file.
 */
function writeMarkerFile(file: string): void {
  const note = `process ${process.pid} on ${hostname()} uses this directory.

This file keeps earlier releases of Quorate out of it, which do not see the lock, and goes when the process stops.
If the process was killed, this release starts all the same. To go back to an earlier one, make sure that the process has ended,
then delete ${HIGHEST} and ${BEYOND}.
`;
  try {
    const descriptor = fs.openSync(file, MARKER_FLAGS, 0o600);
    try {
      fs.writeFileSync(descriptor, note);
    } finally {
      fs.closeSync(descriptor);
    }
  } catch (error) {
    if (!fs.existsSync(file)) throw error;
  }
}

function ask(directory: string, name: string): Promise<string | null> {
  // On Linux, go through /proc/self/fd, which keeps the socket path short however deep the directory is.
  const descriptor = fs.existsSync("/proc/self/fd") ? fs.openSync(directory, fs.constants.O_RDONLY) : -1;
  const socketPath = descriptor >= 0 ? `/proc/self/fd/${descriptor}/${name}` : shortPath(directory, name);
  return new Promise<string | null>((resolve, reject) => {
    const socket = net.connect(socketPath);
    let answer = "";
    let isConnected = false;
    socket.setEncoding("latin1");
    socket.on("connect", () => {
      isConnected = true;
      // Start the timeout only after connecting. On a busy host it could otherwise fire before the connect result is
      // delivered, and destroy the socket without an error, so that the promise would never settle.
      socket.setTimeout(RESPONSE_TIMEOUT_MS, () => socket.destroy());
    });
    socket.on("data", (part: string) => {
      answer += part;
    });
    socket.on("close", () => {
      if (isConnected) resolve(/^[0-9]+/.exec(answer)?.[0] ?? "unknown");
    });
    socket.on("error", (error: NodeJS.ErrnoException) => {
      if (isConnected) return;
      // For a regular file Linux returns ECONNREFUSED, as for a stale socket. Other systems return ENOTSOCK.
      if (error.code === "ECONNREFUSED" || error.code === "ENOENT" || error.code === "ENOTSOCK") resolve(null);
      // A full accept queue means that a process is listening.
      else if (error.code === "EAGAIN") resolve("unknown");
      else reject(error);
    });
  }).finally(() => {
    if (descriptor >= 0) fs.closeSync(descriptor);
  });
}

function shortPath(directory: string, name: string): string {
  const absolute = path.resolve(directory, name);
  const relative = path.relative(process.cwd(), absolute);
  const shorter = relative.length < absolute.length ? relative : absolute;
  if (Buffer.byteLength(shorter) <= SOCKET_PATH_BYTES_MAX) return shorter;
  throw new Error(`the path of ${name} is longer than ${SOCKET_PATH_BYTES_MAX} bytes`);
}
