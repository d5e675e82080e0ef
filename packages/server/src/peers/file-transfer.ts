/**
 * Moves a file between members as the body of a request or a response: the leader's snapshot, and the database or checkpoint that a
 * member or an observer fetches. The trailer X-Quorate-Crc32 has the CRC-32 of the whole body, as eight hex digits. etcd neither sends
 * nor reads it, and a body with a Content-Length has no trailers.
 *
 * Invariants:
 *  - the sender holds one chunk in memory. The receiver holds two pieces: one that is being written, and one that gathers meanwhile;
 *  - a file whose size is not the expected one gets no trailer and no end, so the receiver cannot take it for whole;
 *  - a transfer that stalls fails, on both sides.
 */
import type { FileHandle } from "node:fs/promises";
import type { IncomingMessage, OutgoingMessage } from "node:http";
import type { Readable } from "node:stream";
import { crc32 } from "node:zlib";
import type { Timer, Timers } from "@quorate/platform";
import { SNAPSHOT_PIECE_BYTES, SNAPSHOT_PIECE_CHUNKS } from "./limits.ts";

export const CHECKSUM_TRAILER = "X-Quorate-Crc32";

export interface OutgoingFile {
  /** Is destroyed when the transfer ends. */
  readonly file: Readable;
  readonly sizeBytes: number;
  /** Is sent before the file. Default: nothing. */
  readonly prefix?: Buffer;
  readonly timers: Timers;
  /** The longest time in which the connection takes no bytes. */
  readonly stallMs: number;
}

/** Resolves when the system has taken the whole body. Rejects with what went wrong, and the caller destroys `out` then. */
export function sendFile(
  out: OutgoingMessage,
  { file, sizeBytes, prefix, timers, stallMs }: OutgoingFile,
): Promise<void> {
  let stall: Timer | null = null;
  const sent = new Promise<void>((resolve, reject) => {
    let checksum = prefix === undefined ? 0 : crc32(prefix);
    let sentBytes = 0;
    const moved = (): void => {
      stall?.cancel();
      stall = timers.after(stallMs, () => reject(new Error("i/o timeout")));
    };
    file.on("error", reject);
    if (out.destroyed) return reject(new Error("connection closed"));
    out.on("close", () => reject(new Error("connection closed"))).on("finish", resolve);
    out.on("drain", () => file.resume());
    moved();
    if (prefix !== undefined) out.write(prefix);
    file.on("data", (chunk: Buffer) => {
      moved();
      checksum = crc32(chunk, checksum);
      sentBytes += chunk.length;
      if (!out.write(chunk)) file.pause();
    });
    file.on("end", () => {
      if (sentBytes !== sizeBytes) return reject(new Error(`snapshot file has ${sentBytes} bytes, not ${sizeBytes}`));
      out.addTrailers({ [CHECKSUM_TRAILER]: checksumText(checksum) });
      out.end();
    });
  });
  return sent.finally(() => {
    stall?.cancel();
    file.destroy();
  });
}

/** The connection broke or stalled before the body ended. */
export class BrokenBody extends Error {
  readonly kind = "BrokenBody";
}

/** A silence is measured in this many steps, so that no chunk costs a timer. */
const IDLE_TIMEOUT_STEPS = 5;

/** Reads a body chunk by chunk and computes its checksum. Call {@link done} after use. */
export class IncomingBody {
  readonly #message: IncomingMessage;
  readonly #chunks: AsyncIterator<Buffer>;
  #timer: Timer;
  /** How many steps we have waited for the next bytes; null while we are not reading. */
  #idleSteps: number | null = null;
  #checksum = 0;

  /** A pause longer than `idleTimeoutMs` breaks the connection. */
  constructor(message: IncomingMessage, timers: Timers, idleTimeoutMs: number) {
    this.#message = message;
    this.#chunks = message.iterator({ destroyOnReturn: false });
    const watch = (): void => {
      this.#timer = timers.after(idleTimeoutMs / IDLE_TIMEOUT_STEPS, watch);
      if (this.#idleSteps !== null && ++this.#idleSteps > IDLE_TIMEOUT_STEPS) message.destroy(new Error("i/o timeout"));
    };
    this.#timer = timers.after(idleTimeoutMs / IDLE_TIMEOUT_STEPS, watch);
  }

  /** null: the end. Rejects with {@link BrokenBody}. */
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
   * Writes `first`, which was read already, and the rest of the body to a new file, not synced, and resolves with its size. Rejects with
   * {@link BrokenBody}, with the system's error, or if the checksum differs; the caller removes the file then.
   */
  async saveTo(path: string, checksum: "required" | "optional", first: readonly Buffer[] = []): Promise<number> {
    // Importing it would load node:readline with every start.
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

/** Writes chunks to a file in pieces: while one is being written the next gathers. A failure is thrown by a later call. */
class BufferedFileWriter {
  readonly #file: FileHandle;
  #buffered: Buffer[] = [];
  #bufferedBytes = 0;
  #writing: Promise<void> = Promise.resolve();
  /** The size of all chunks so far. */
  sizeBytes = 0;

  constructor(file: FileHandle) {
    this.#file = file;
  }

  /** Takes over the chunk; waits while both pieces are full. */
  async add(chunk: Buffer): Promise<void> {
    this.sizeBytes += chunk.length;
    this.#buffered.push(chunk);
    this.#bufferedBytes += chunk.length;
    // A chunk costs memory beside its bytes, however few they are.
    const isFull = this.#bufferedBytes >= SNAPSHOT_PIECE_BYTES || this.#buffered.length >= SNAPSHOT_PIECE_CHUNKS;
    if (isFull) await this.#writeBuffered();
  }

  /** Waits until everything is written. */
  async end(): Promise<void> {
    await this.#writeBuffered();
    await this.#writing;
  }

  /** Waits until nothing is being written, whatever became of it. */
  async settled(): Promise<void> {
    await this.#writing.catch(() => {});
  }

  async #writeBuffered(): Promise<void> {
    await this.#writing;
    const piece = this.#buffered;
    this.#buffered = [];
    this.#bufferedBytes = 0;
    this.#writing = writeAll(this.#file, piece);
    // A failure is thrown where the write is waited for.
    this.#writing.catch(() => {});
  }
}

async function writeAll(file: FileHandle, piece: readonly Buffer[]): Promise<void> {
  let rest = piece;
  while (rest.length > 0) {
    let { bytesWritten } = await file.writev(rest);
    // The system may take less than it was given.
    let whole = 0;
    while (whole < rest.length && bytesWritten >= rest[whole]!.length) bytesWritten -= rest[whole++]!.length;
    rest = rest.slice(whole);
    if (bytesWritten > 0) rest = [rest[0]!.subarray(bytesWritten), ...rest.slice(1)];
  }
}
