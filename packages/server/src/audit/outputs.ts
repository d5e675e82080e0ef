/** The outputs of the audit log: a file, a FIFO or standard output. No write blocks the event loop. */
import { constants, fstatSync, open as openDescriptor, type Stats, write, writeSync } from "node:fs";
import { type FileHandle, open, stat } from "node:fs/promises";
import { Socket } from "node:net";
import { promisify } from "node:util";
import { isMainThread } from "node:worker_threads";
import { checkWritableInBackground } from "@quorate/host/system/write-fence";

export interface AuditOutput {
  /**
   * Writes some of the whole lines in `bytes[start, end)`, and resolves with the number of bytes written. Rejects with
   * the system error.
   */
  write(bytes: Buffer, start: number, end: number): Promise<number>;
  /** Says whether the path still names this output, nothing, or another file. A deleted file counts as replaced. */
  placement(): Promise<"in place" | "renamed" | "replaced">;
  /** Removes the last `sizeBytes`, a partial line that a failed write has left, if that is possible. */
  retract(sizeBytes: number): Promise<void>;
  /** Writes synchronously as the process exits. Only a regular file does that, because other outputs could block. */
  writeAtExit(bytes: Buffer, start: number, end: number): void;
  close(): Promise<void>;
}

const { O_APPEND, O_CREAT, O_NONBLOCK, O_RDONLY, O_WRONLY } = constants;
const PRIVATE = 0o600;
const STDOUT = 1;
const LINE_FEED = 0x0a;
/** A write of up to PIPE_BUF bytes is atomic, so it cannot be interleaved with the lines of other writers. */
const PIPE_BUF = 4096;

/** Returns the function that opens `path`, or standard output for "stdout", at the start and after each failure. */
export function openerOf(path: string): () => Promise<AuditOutput> {
  if (path !== "stdout") return () => openPath(path);
  const stats = fstatSync(STDOUT);
  if (stats.isFIFO() || stats.isSocket()) {
    // An event loop can have only one handle for a descriptor. Node creates process.stdout as soon as the main thread
    // starts a worker, and that start would fail with EEXIST. In a worker, process.stdout is no handle of its own loop.
    const socket = isMainThread ? process.stdout : socketOn(STDOUT);
    const output = new PipeOutput(socket, null);
    return async () => output;
  }
  const output = new StandardOutput(stats.isFile());
  return async () => output;
}

/**
 * Opens a path for appending. A new file gets the mode 0600. If a file ends in the middle of a line, as
 * after a crash, that line is terminated. Rejects with the system error, which is ENXIO for a FIFO without a reader.
 */
async function openPath(path: string): Promise<AuditOutput> {
  // Opening the path reports why it cannot be examined.
  if ((await stat(path).catch(() => null))?.isFIFO() === true) {
    const descriptor = await promisify(openDescriptor)(path, O_WRONLY | O_NONBLOCK);
    return new PipeOutput(socketOn(descriptor), { path, stats: fstatSync(descriptor) });
  }
  await checkWritableInBackground(path);
  const file = await open(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK, PRIVATE);
  try {
    const stats = await file.stat();
    if (stats.isFile() && (await endsInsideLine(path, stats.size))) await file.write("\n");
    return new FileOutput(path, file, stats);
  } catch (error) {
    await file.close();
    throw error;
  }
}

/** A file that cannot be read is assumed to end inside a line, because an empty line does less harm than a joined one. */
async function endsInsideLine(path: string, sizeBytes: number): Promise<boolean> {
  if (sizeBytes === 0) return false;
  await using file = await open(path, O_RDONLY).catch(() => null);
  if (file === null) return true;

  const { buffer, bytesRead } = await file.read(Buffer.alloc(1), 0, 1, sizeBytes - 1);
  return bytesRead === 1 && buffer[0] !== LINE_FEED;
}

async function placementOf(path: string, { dev, ino }: Stats): ReturnType<AuditOutput["placement"]> {
  // A path that cannot be examined is opened again, which reports the error.
  const found = await stat(path).catch(() => null);
  if (found === null) return "renamed";
  return found.dev === dev && found.ino === ino ? "in place" : "replaced";
}

class FileOutput implements AuditOutput {
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #stats: Stats;

  constructor(path: string, file: FileHandle, stats: Stats) {
    this.#path = path;
    this.#file = file;
    this.#stats = stats;
  }

  async write(bytes: Buffer, start: number, end: number): Promise<number> {
    return (await this.#file.write(bytes, start, end - start)).bytesWritten;
  }

  async placement(): ReturnType<AuditOutput["placement"]> {
    const placement = await placementOf(this.#path, this.#stats);
    return placement === "renamed" && (await this.#file.stat()).nlink === 0 ? "replaced" : placement;
  }

  async retract(sizeBytes: number): Promise<void> {
    const { size } = await this.#file.stat();
    const lineStart = size - sizeBytes;
    if (lineStart >= 0 && (await endsInsideLine(this.#path, size))) await this.#file.truncate(lineStart);
  }

  writeAtExit(bytes: Buffer, start: number, end: number): void {
    if (this.#stats.isFile()) writeSync(this.#file.fd, bytes, start, end - start);
  }

  async close(): Promise<void> {
    await this.#file.close();
  }
}

const writeDescriptor = promisify(write);

/** Standard output that is a file, a terminal or a device. */
class StandardOutput implements AuditOutput {
  readonly #isFile: boolean;
  /** True if the output ends inside a line. */
  #isCut = false;

  constructor(isFile: boolean) {
    this.#isFile = isFile;
  }

  async write(bytes: Buffer, start: number, end: number): Promise<number> {
    if (this.#isCut) await writeDescriptor(STDOUT, "\n");
    this.#isCut = false;
    return (await writeDescriptor(STDOUT, bytes, start, end - start)).bytesWritten;
  }

  async placement(): Promise<"in place"> {
    return "in place";
  }

  /**
   * The file belongs to the process that redirected standard output, so the partial line stays, and the next write terminates
   * it.
   */
  async retract(): Promise<void> {
    this.#isCut = true;
  }

  writeAtExit(bytes: Buffer, start: number, end: number): void {
    if (this.#isFile) writeSync(STDOUT, bytes, start, end - start);
  }

  async close(): Promise<void> {}
}

function socketOn(descriptor: number): Socket {
  return new Socket({ fd: descriptor, readable: false, writable: true }).unref();
}

/** A pipe or socket. The event loop waits for its reader, so a reader that hangs occupies no thread. */
class PipeOutput implements AuditOutput {
  readonly #socket: Socket;
  readonly #fifo: { readonly path: string; readonly stats: Stats } | null;

  /** The socket of a FIFO is closed with this output. Standard output stays open. */
  constructor(socket: Socket, fifo: { readonly path: string; readonly stats: Stats } | null) {
    this.#socket = socket;
    // The callback of each write gets the error too.
    this.#socket.on("error", () => {});
    this.#fifo = fifo;
  }

  write(bytes: Buffer, start: number, end: number): Promise<number> {
    const lastEnd = bytes.lastIndexOf(LINE_FEED, Math.min(start + PIPE_BUF, end) - 1) + 1;
    const pieceEnd = lastEnd > start ? lastEnd : bytes.indexOf(LINE_FEED, start) + 1;
    return new Promise((resolve, reject) => {
      this.#socket.write(bytes.subarray(start, pieceEnd), (error) =>
        error ? reject(error) : resolve(pieceEnd - start),
      );
    });
  }

  async placement(): ReturnType<AuditOutput["placement"]> {
    return this.#fifo === null ? "in place" : placementOf(this.#fifo.path, this.#fifo.stats);
  }

  async retract(): Promise<void> {}

  writeAtExit(): void {}

  async close(): Promise<void> {
    if (this.#fifo !== null) this.#socket.destroy();
  }
}
