/**
 * Keeps two processes from sharing a data directory. A process takes this lock before it touches anything in the directory.
 *
 *   lock       an empty file that is never removed; the process that has locked it (file-lock.ts) holds the directory
 *   lock.*     exist while the directory is held, to keep out earlier releases, which use another lock (see {@link excludeSocketLock})
 *
 * Both are plain files, which every file system takes, and every tool that copies the directory.
 */
import fs from "node:fs";
import net from "node:net";
import { hostname } from "node:os";
import path from "node:path";
import { FileLock } from "./file-lock.ts";
import { lockedFiles, writerOf } from "./proc-locks.ts";

const FILE = "lock";

/** Another process holds the directory, or the lock cannot be made in it. */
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

/** Held until {@link release}, or until the process ends, however it does. */
export class DirectoryLock {
  readonly #directory: string;
  readonly #file: FileLock;

  /** The directory must exist. Rejects with {@link DirectoryLockError}. */
  static async acquire(directory: string): Promise<DirectoryLock> {
    const path = `${directory}/${FILE}`;
    let file: FileLock | null = null;
    try {
      file = await FileLock.tryAcquire(path);
      // The system does not list processes of other containers; those have written their id into a file.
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

  /** Whether any process holds the directory, also one in another container. False if that cannot be found out. Changes no file. */
  static async isHeld(directory: string): Promise<boolean> {
    const path = `${directory}/${FILE}`;
    // Only a holder that runs, or was killed, leaves this file. Without it the lock is not tried, which could fail another process's start.
    const mayBeHeld = fs.existsSync(`${directory}/${HIGHEST}`) && fs.existsSync(path);
    try {
      if (lockedFiles([path])?.length) return true;
      if (!mayBeHeld) return false;
      // The system lists neither the locks of other containers nor those of other machines.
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

  /** Another process may take the lock from now on. */
  release(): void {
    try {
      // If the directory was removed and made anew, the files in it belong to another process.
      if (this.#file.isInPlace()) removeMarkerFiles(this.#directory);
    } finally {
      this.#file.release();
    }
  }
}

const HIGHEST = "lock.999999999999999";
const BEYOND = "lock.1000000000000000";
const GENERATION_NAME = /^lock\.[0-9]{1,16}$/;
/** Sockets of an earlier release that is just starting. */
const OWN_NAME = /^lock\.own\./;
/** The longest path of a socket that every system takes. */
const SOCKET_PATH_BYTES_MAX = 103;
const RESPONSE_TIMEOUT_MS = 1000;
const { O_WRONLY, O_CREAT, O_TRUNC, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
/** If other users may write to the directory, they could have left a link or a pipe under our file's name. */
const MARKER_FLAGS = O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_NONBLOCK;

/** True for names of files and sockets that this lock has in a directory, in this or an earlier release. */
function isSocketLockName(name: string): boolean {
  return GENERATION_NAME.test(name) || OWN_NAME.test(name);
}

/** The id of the process that holds the directory by a socket; "unknown" if it does not say, null if there is none. */
async function findListener(directory: string): Promise<string | null> {
  for (const name of fs.readdirSync(directory)) {
    if (!GENERATION_NAME.test(name) || name === HIGHEST) continue;
    const holder = await ask(directory, name);
    if (holder !== null) return holder;
  }
  return null;
}

/**
 * Keeps earlier releases out of a directory that this release has locked, and notices if one of them holds it. They lock a
 * directory by listening on a socket in it, `lock.N`. The socket with the highest number is the lock: the next process
 * connects to it and, if nobody answers, takes the next number.
 *
 * We leave no socket, because tools that copy directories stumble over those, but plain files with the highest numbers:
 *
 *   lock.999999999999999     does not answer, so an earlier release tries the next number,
 *   lock.1000000000000000    which exists, and whose name is too long for it to count: it gives up
 *
 * Each side first leaves its file and then looks for the other's, so at most one of them goes on. {@link excludeSocketLock} and
 * {@link removeMarkerFiles} are for the process that holds the directory's file lock, so only one process at a time uses the files.
 *
 * A killed process leaves the files behind. This release ignores them, but an earlier one starts only after they are deleted;
 * their text says so.
 *
 * Keeps earlier releases out, and returns null; or returns the process that holds the directory, as {@link findListener}.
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
  // The remaining sockets are dead, or their process gives up as soon as it sees the highest number.
  for (const name of fs.readdirSync(directory)) {
    if (isSocketLockName(name) && name !== HIGHEST) fs.rmSync(`${directory}/${name}`, { force: true });
  }
  writeMarkerFile(`${directory}/${BEYOND}`);
  return null;
}

/** Lets earlier releases in again. */
function removeMarkerFiles(directory: string): void {
  for (const name of [HIGHEST, BEYOND]) fs.rmSync(`${directory}/${name}`, { force: true });
}

/** The process that has left the files, as "5", or "5 on host-a" if it ran on another host; null if there are none. */
function holderInMarkerFile(directory: string): string | null {
  try {
    const [, id, host] = /^process ([0-9]+) on (\S+)/.exec(fs.readFileSync(`${directory}/${HIGHEST}`, "utf8")) ?? [];
    if (id === undefined) return null;
    return host === hostname() ? id : `${id} on ${host}`;
  } catch {
    return null;
  }
}

/** Only the file's name matters. Its text may be missing, if the disk is full or another user owns the file. */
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
  // On Linux the directory is also reachable by a descriptor, whose path is short however deep the directory is.
  const descriptor = fs.existsSync("/proc/self/fd") ? fs.openSync(directory, fs.constants.O_RDONLY) : -1;
  const socketPath = descriptor >= 0 ? `/proc/self/fd/${descriptor}/${name}` : shortPath(directory, name);
  return new Promise<string | null>((resolve, reject) => {
    const socket = net.connect(socketPath);
    let answer = "";
    let isConnected = false;
    socket.setEncoding("latin1");
    socket.on("connect", () => {
      isConnected = true;
      // Not before: connecting ends at once, but on a busy machine the time could be up before this process hears how. The socket
      // would be destroyed without an error, and nobody would be told.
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
      // Linux refuses connections to plain files like those to dead sockets; other systems say that the file is no socket.
      if (error.code === "ECONNREFUSED" || error.code === "ENOENT" || error.code === "ENOTSOCK") resolve(null);
      // A full queue of connections means that a process is listening.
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
