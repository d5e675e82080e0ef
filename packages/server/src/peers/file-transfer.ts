/**
 * Transfers a file between members as the body of a request or response. The file is the leader's snapshot, another
 * member's database, or a saved copy of its key index. The trailer X-Quorate-Crc32 holds the CRC-32 of the entire body,
 * as eight hex digits. etcd neither sends nor reads this trailer, and a body with a Content-Length has no trailers.
 *
 * Invariants:
 * - each side holds two buffers: one is being written while the other fills;
 * - if the file does not have the expected size, the body gets no trailer and is not terminated, so the receiver cannot
 *   mistake it for complete;
 * - a stalled transfer fails on both sides.
 */
import type { FileHandle } from "node:fs/promises";
import type { IncomingMessage, OutgoingMessage } from "node:http";
import { crc32 } from "node:zlib";
import type { Timer, Timers } from "@quorate/platform";
import { SNAPSHOT_CHUNK_BYTES, SNAPSHOT_PIECE_BYTES, SNAPSHOT_PIECE_CHUNKS } from "./limits.ts";

export const CHECKSUM_TRAILER = "X-Quorate-Crc32";

export interface OutgoingFile {
  /** The file's path, or an open file that the caller closes. */
  readonly file: string | FileHandle;
  readonly sizeBytes: number;
  /** Bytes to send before the file. Default: none. */
  readonly prefix?: Buffer;
  readonly timers: Timers;
  /** The transfer fails if the connection accepts no bytes for this long. */
  readonly stallMs: number;
}

/**
 * Sends the file, and resolves when the entire body has been handed to the operating system. If it rejects, the caller
 * must destroy `out`.
 */
export function sendFile(out: OutgoingMessage, outgoing: OutgoingFile): Promise<void> {
  const { timers, stallMs } = outgoing;
  let stall: Timer | null = null;
  let hasEnded = false;
  let abandonWrite = (): void => {};
  const sent = new Promise<void>((resolve, reject) => {
    if (out.destroyed) return reject(new Error("connection closed"));
    out.on("close", () => reject(new Error("connection closed"))).on("finish", resolve);
    const moved = (): void => {
      stall?.cancel();
      stall = timers.after(stallMs, () => reject(new Error("i/o timeout")));
    };
    const write = (chunk: Buffer): Promise<boolean> =>
      new Promise((done) => {
        if (hasEnded) return done(false);
        moved();
        abandonWrite = () => done(false);
        out.write(chunk, (error) => done(!error));
      });
    moved();
    writeBody(outgoing, write).then((checksum) => {
      if (checksum === null || hasEnded) return reject(new Error("connection closed"));
      out.addTrailers({ [CHECKSUM_TRAILER]: checksumText(checksum) });
      out.end();
    }, reject);
  });
  return sent.finally(() => {
    hasEnded = true;
    stall?.cancel();
    abandonWrite();
  });
}

/**
 * Passes the prefix and the file to `write`, one chunk at a time, and resolves with their checksum. `write` resolves
 * when its chunk may be overwritten; if it resolves with false, this function stops and resolves with null. Reusing the
 * buffers spares a large member several full garbage collections (bench/cluster-catch-up.ts).
 */
async function writeBody(
  { file, sizeBytes, prefix }: OutgoingFile,
  write: (chunk: Buffer) => Promise<boolean>,
): Promise<number | null> {
  // A static import of this module would load node:readline at every startup.
  const handle = typeof file === "string" ? await process.getBuiltinModule("node:fs/promises").open(file) : file;
  try {
    const buffers = [Buffer.allocUnsafeSlow(SNAPSHOT_CHUNK_BYTES), Buffer.allocUnsafeSlow(SNAPSHOT_CHUNK_BYTES)];
    let checksum = prefix === undefined ? 0 : crc32(prefix);
    let writing = prefix === undefined ? Promise.resolve(true) : write(prefix);
    let sentBytes = 0;
    for (; ; buffers.reverse()) {
      const { buffer, bytesRead } = await handle.read(buffers[0]!, 0, SNAPSHOT_CHUNK_BYTES, sentBytes);
      if (!(await writing)) return null;
      if (bytesRead === 0) break;
      const chunk = buffer.subarray(0, bytesRead);
      checksum = crc32(chunk, checksum);
      sentBytes += bytesRead;
      writing = write(chunk);
    }
    if (sentBytes !== sizeBytes) throw new Error(`snapshot file has ${sentBytes} bytes, not ${sizeBytes}`);
    return checksum;
  } finally {
    if (handle !== file) await handle.close();
  }
}

/** The connection broke or stalled before the body ended. */
export class BrokenBody extends Error {
  readonly kind = "BrokenBody";
}

/** The idle timeout is measured in this many timer ticks, so that no timer has to be reset for each chunk. */
const IDLE_TIMEOUT_STEPS = 5;

/** Reads a body chunk by chunk and computes its checksum. Call {@link done} after use. */
export class IncomingBody {
  readonly #message: IncomingMessage;
  readonly #chunks: AsyncIterator<Buffer>;
  #timer: Timer;
  /** The number of timer ticks spent waiting for the next chunk of the body, or null while no read is pending. */
  #idleSteps: number | null = null;
  #checksum = 0;

  /** Destroys the connection if no data arrives for `idleTimeoutMs`. */
  constructor(message: IncomingMessage, timers: Timers, idleTimeoutMs: number) {
    this.#message = message;
    this.#chunks = message.iterator({ destroyOnReturn: false });
    const watch = (): void => {
      this.#timer = timers.after(idleTimeoutMs / IDLE_TIMEOUT_STEPS, watch);
      if (this.#idleSteps !== null && ++this.#idleSteps > IDLE_TIMEOUT_STEPS) message.destroy(new Error("i/o timeout"));
    };
    this.#timer = timers.after(idleTimeoutMs / IDLE_TIMEOUT_STEPS, watch);
  }

  /** Resolves with the next chunk, or with null at the end of the body. Rejects with {@link BrokenBody}. */
  async next(): Promise<Buffer | null> {
    this.#idleSteps = 0;
    let next: IteratorResult<Buffer>;
    try {
      next = await this.#chunks.next();
    } catch (error) {
      throw new BrokenBody((error as Error).message, { cause: error });
    }
    this.#idleSteps = null;
    if (next.done === true) return null;
    this.#checksum = crc32(next.value, this.#checksum);
    return next.value;
  }

  /**
   * Writes the already read chunks `first` and the rest of the body to a new file, without an fsync, and resolves with
   * the file's size. Rejects with {@link BrokenBody}, a file system error or a checksum mismatch; the caller must then
   * remove the file.
   */
  async saveTo(path: string, checksum: "required" | "optional", first: readonly Buffer[] = []): Promise<number> {
    // A static import of this module would load node:readline at every startup.
    const file = await process.getBuiltinModule("node:fs/promises").open(path, "wx", 0o600);
    const pieces = new BufferedFileWriter(file);
    try {
      for (const chunk of first) await pieces.add(chunk);
      for (let chunk = await this.next(); chunk !== null; chunk = await this.next()) await pieces.add(chunk);
      await pieces.end();
    } finally {
      await pieces.settled();
      await file.close();
    }
    const expected = this.#message.trailers[CHECKSUM_TRAILER.toLowerCase()];
    const actual = checksumText(this.#checksum);
    if (expected !== actual && (expected !== undefined || checksum === "required"))
      throw new Error(`checksum is ${actual}, sender's is ${expected}`);
    return pieces.sizeBytes;
  }

  done(): void {
    this.#timer.cancel();
  }
}

function checksumText(checksum: number): string {
  return checksum.toString(16).padStart(8, "0");
}

/**
 * Writes chunks to a file with double buffering: one batch fills while the other is being written. A write error is
 * thrown by a later call.
 */
class BufferedFileWriter {
  readonly #file: FileHandle;
  #buffered: Buffer[] = [];
  #bufferedBytes = 0;
  #writing: Promise<void> = Promise.resolve();
  /** The total size of all chunks added so far. */
  sizeBytes = 0;

  constructor(file: FileHandle) {
    this.#file = file;
  }

  /** Takes ownership of the chunk. Waits while both buffers are full. */
  async add(chunk: Buffer): Promise<void> {
    this.sizeBytes += chunk.length;
    this.#buffered.push(chunk);
    this.#bufferedBytes += chunk.length;
    // The number of chunks is limited too, because each chunk has a memory overhead, however small it is.
    const isFull = this.#bufferedBytes >= SNAPSHOT_PIECE_BYTES || this.#buffered.length >= SNAPSHOT_PIECE_CHUNKS;
    if (isFull) await this.#writeBuffered();
  }

  /** Waits until everything is written. */
  async end(): Promise<void> {
    await this.#writeBuffered();
    await this.#writing;
  }

  /** Waits until the pending write has finished or failed. */
  async settled(): Promise<void> {
    await this.#writing.catch(() => {});
  }

  async #writeBuffered(): Promise<void> {
    await this.#writing;
    const piece = this.#buffered;
    this.#buffered = [];
    this.#bufferedBytes = 0;
    this.#writing = writeAll(this.#file, piece);
    // Prevents an unhandled rejection. The error is thrown where the write is awaited.
    this.#writing.catch(() => {});
  }
}

async function writeAll(file: FileHandle, piece: readonly Buffer[]): Promise<void> {
  let rest = piece;
  while (rest.length > 0) {
    let { bytesWritten } = await file.writev(rest);
    // writev may write fewer bytes than requested.
    let whole = 0;
    while (whole < rest.length && bytesWritten >= rest[whole]!.length) bytesWritten -= rest[whole++]!.length;
    rest = rest.slice(whole);
    if (bytesWritten > 0) rest = [rest[0]!.subarray(bytesWritten), ...rest.slice(1)];
  }
}
