/**
 * The socket-based directory lock of builds older than 0.1.0. Tests use it to check that the current lock excludes
 * those builds (`directory-lock.test.ts`, `lock-holder.ts`).
 *
 * The socket `lock.N` with the highest generation N is the lock. A starting process connects to it. If nothing is
 * listening, the process links its own socket to the next generation, and holds the lock if that generation is still
 * the highest.
 */
import fs from "node:fs";
import net from "node:net";
import path from "node:path";

const PREFIX = "lock.";
const GENERATION_NAME = /^lock\.([0-9]{1,15})$/;
const OWN_NAME = /^lock\.own\./;
/** The number of races that a process may lose before it gives up. */
const ATTEMPTS_MAX = 20;
/** The longest Unix socket path that every operating system accepts. */
const SOCKET_PATH_BYTES_MAX = 103;

/** Another process holds the directory, or the lock cannot be created in it. */
export class EarlierLockError extends Error {
  readonly kind = "DirectoryLock";
  readonly directory: string;

  constructor(directory: string, reason: string, cause?: unknown) {
    super(`cannot lock directory ${directory}: ${reason}`, { cause });
    this.name = "EarlierLockError";
    this.directory = directory;
  }
}

/** A socket lock on a directory, held until {@link release} or until the process exits or is killed. */
export class EarlierLock {
  readonly #listener: Listener;

  /** Locks an existing directory. Rejects with EarlierLockError if that fails. */
  static async acquire(directory: string): Promise<EarlierLock> {
    let listener: Listener;
    try {
      listener = await Listener.open(directory);
    } catch (error) {
      throw new EarlierLockError(directory, `cannot listen in it: ${text(error)}`, error);
    }
    try {
      for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        const generation = await claim(directory, listener);
        if (generation > 0) {
          removeBelow(directory, generation, listener.name);
          return new EarlierLock(listener);
        }
      }
      throw new EarlierLockError(directory, `gave way to ${ATTEMPTS_MAX} other processes`);
    } catch (error) {
      listener.close();
      if (error instanceof EarlierLockError) throw error;
      throw new EarlierLockError(directory, text(error), error);
    }
  }

  private constructor(listener: Listener) {
    this.#listener = listener;
  }

  /** Releases the lock, so that another process can acquire it. */
  release(): void {
    this.#listener.close();
  }
}

/**
 * Makes one attempt to take the next generation. Returns the generation now held, or 0 if another process was faster.
 */
async function claim(directory: string, listener: Listener): Promise<number> {
  const highest = highestGeneration(directory);
  if (highest > 0) {
    const holder = await ask(listener.pathOf(PREFIX + highest));
    if (holder !== null) throw new EarlierLockError(directory, `it is in use by process ${holder}`);
  }
  const generation = highest + 1;
  try {
    fs.linkSync(`${directory}/${listener.name}`, `${directory}/${PREFIX}${generation}`);
  } catch (error) {
    // ENOENT means that a new holder has removed this process's temporary socket.
    if (codeOf(error) === "EEXIST" || codeOf(error) === "ENOENT") return 0;
    throw error;
  }
  return highestGeneration(directory) === generation ? generation : 0;
}

function highestGeneration(directory: string): number {
  let highest = 0;
  for (const name of fs.readdirSync(directory)) {
    const match = GENERATION_NAME.exec(name);
    if (match !== null) highest = Math.max(highest, Number(match[1]));
  }
  return highest;
}

/**
 * Removes stale generations, this process's temporary socket name, and those of processes that were killed while
 * starting.
 */
function removeBelow(directory: string, generation: number, ownName: string): void {
  for (const name of fs.readdirSync(directory)) {
    const match = GENERATION_NAME.exec(name);
    const isBelow = match !== null && Number(match[1]) < generation;
    // Removing a live process's temporary socket only makes its link fail, and the lock is taken anyway.
    if (isBelow || name === ownName || OWN_NAME.test(name)) fs.rmSync(`${directory}/${name}`, { force: true });
  }
}

/**
 * Returns the ID of the process that listens on the socket, "unknown" if it does not send its ID, or null if nothing is
 * listening.
 */
function ask(socketPath: string): Promise<string | null> {
  return new Promise((resolve, reject) => {
    const socket = net.connect(socketPath);
    let answer = "";
    let isConnected = false;
    socket.setEncoding("latin1");
    socket.setTimeout(1000, () => socket.destroy());
    socket.on("connect", () => {
      isConnected = true;
    });
    socket.on("data", (part: string) => {
      answer += part;
    });
    socket.on("close", () => {
      if (isConnected) resolve(/^[0-9]+/.exec(answer)?.[0] ?? "unknown");
    });
    socket.on("error", (error) => {
      const code = codeOf(error);
      if (isConnected) return;
      if (code === "ECONNREFUSED" || code === "ENOENT") resolve(null);
      // A full accept queue means that a process is listening.
      else if (code === "EAGAIN") resolve("unknown");
      else reject(error);
    });
  });
}

/** A listening socket with a unique temporary name, which sends the process ID to every connection. */
class Listener {
  readonly name: string;
  readonly #server: net.Server;
  readonly #directory: string;
  /**
   * A file descriptor of the directory. On Linux, its /proc path keeps socket paths short however deep the directory
   * is.
   */
  readonly #descriptor: number;

  static async open(directory: string): Promise<Listener> {
    const descriptor = process.platform === "linux" ? fs.openSync(directory, fs.constants.O_RDONLY) : -1;
    const server = net.createServer((socket) => {
      socket.on("error", () => {});
      socket.end(`${process.pid}\n`);
    });
    const name = `${PREFIX}own.${process.pid}.${process.hrtime.bigint()}`;
    const listener = new Listener(name, server, directory, descriptor);
    try {
      await new Promise<void>((resolve, reject) => {
        server.once("error", reject);
        server.listen(listener.pathOf(name), resolve);
      });
    } catch (error) {
      listener.close();
      throw error;
    }
    // The lock alone must not keep the process alive.
    server.unref();
    return listener;
  }

  private constructor(name: string, server: net.Server, directory: string, descriptor: number) {
    this.name = name;
    this.#server = server;
    this.#directory = directory;
    this.#descriptor = descriptor;
  }

  /** Returns a path that is short enough to bind or connect to the socket `name` in the directory. */
  pathOf(name: string): string {
    if (this.#descriptor >= 0) return `/proc/self/fd/${this.#descriptor}/${name}`;
    const absolute = path.resolve(this.#directory, name);
    const relative = path.relative(process.cwd(), absolute);
    const shorter = relative.length < absolute.length ? relative : absolute;
    if (Buffer.byteLength(shorter) <= SOCKET_PATH_BYTES_MAX) return shorter;
    throw new Error(`its path is longer than ${SOCKET_PATH_BYTES_MAX} bytes`);
  }

  close(): void {
    if (this.#server.listening) {
      this.#server.close();
      // Closing unlinks the socket through the file descriptor's path, so close the descriptor only afterwards.
      this.#server.once("close", () => this.#closeDescriptor());
    } else {
      this.#closeDescriptor();
    }
    fs.rmSync(`${this.#directory}/${this.name}`, { force: true });
  }

  #closeDescriptor(): void {
    if (this.#descriptor >= 0) fs.closeSync(this.#descriptor);
  }
}

function codeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : undefined;
}

function text(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
