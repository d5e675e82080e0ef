/**
 * Transfers a file between members as the body of a request or response. The file is the leader's snapshot, another
 * member's database, or a saved copy of its key index. The trailer X-Quorate-Crc32 holds the CRC-32 of the entire body,
 * as eight hex digits. etcd neither sends nor reads this trailer, and a body with a Content-Length has no trailers.
 *
 * Guarantees, which file-transfer.test.ts and peers/transport.test.ts check:
 * - each side holds two buffers: one is being written while the other fills;
 * - if the file does not have the expected size, the body gets no trailer and is not terminated, so the receiver cannot
 *   mistake it for complete;
 * - a stalled transfer fails on both sides.
 */
import type { FileHandle } from "node:fs/promises";
import type { IncomingMessage, OutgoingMessage } from "node:http";
import { crc32 } from "node:zlib";
import type { Timer, Timers } from "@quorate/platform";
import { checkWritableInBackground } from "../system/write-fence.ts";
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
export async function sendFile(out: OutgoingMessage, outgoing: OutgoingFile): Promise<void> {
  const { file, sizeBytes, prefix, timers, stallMs } = outgoing;
  const written = (write: (done: (error?: Error | null) => void) => void): Promise<void> =>
    new Promise((resolve, reject) => {
      const end = (problem: string | null): void => {
        stall.cancel();
        out.off("close", closed);
        if (problem === null) resolve();
        else reject(new Error(problem));
      };
      const closed = (): void => end("connection closed");
      const stall = timers.after(stallMs, () => end("i/o timeout"));
      if (out.on("close", closed).destroyed) closed();
      else write((error) => (error ? closed() : end(null)));
    });
  // A static import of this module would load node:readline at every startup.
  const handle = typeof file === "string" ? await process.getBuiltinModule("node:fs/promises").open(file) : file;
  try {
    // Reusing the buffers spares a large member several full garbage collections (bench/cluster-catch-up.ts).
    const buffers = [Buffer.allocUnsafeSlow(SNAPSHOT_CHUNK_BYTES), Buffer.allocUnsafeSlow(SNAPSHOT_CHUNK_BYTES)];
    let checksum = prefix === undefined ? 0 : crc32(prefix);
    let sentBytes = 0;
    for (let chunk = prefix; ; buffers.reverse()) {
      const reading = handle.read(buffers[0]!, 0, SNAPSHOT_CHUNK_BYTES, sentBytes);
      const [{ buffer, bytesRead }] = await Promise.all([reading, chunk && written((done) => out.write(chunk, done))]);
      if (bytesRead === 0) break;
      chunk = buffer.subarray(0, bytesRead);
      checksum = crc32(chunk, checksum);
      sentBytes += bytesRead;
    }
    if (sentBytes !== sizeBytes) throw new Error(`snapshot file has ${sentBytes} bytes, not ${sizeBytes}`);
    out.addTrailers({ [CHECKSUM_TRAILER]: checksumText(checksum) });
    await written((done) => out.end(done));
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
    await checkWritableInBackground(path);
    // A static import of this module would load node:readline at every startup.
    const file = await process.getBuiltinModule("node:fs/promises").open(path, "wx", 0o600);
    let sizeBytes = 0;
    try {
      let piece = first;
      do {
        const [next, writtenBytes] = await Promise.all([this.#nextPiece(), writeAll(file, piece)]);
        sizeBytes += writtenBytes;
        piece = next;
      } while (piece.length > 0);
    } finally {
      await file.close();
    }
    const expected = this.#message.trailers[CHECKSUM_TRAILER.toLowerCase()];
    const actual = checksumText(this.#checksum);
    if (expected !== actual && (expected !== undefined || checksum === "required"))
      throw new Error(`checksum is ${actual}, sender's is ${expected}`);
    return sizeBytes;
  }

  /** Reads the chunks of one write. Their number is limited too, because each has a memory overhead, however small it is. */
  async #nextPiece(): Promise<Buffer[]> {
    const piece: Buffer[] = [];
    for (let sizeBytes = 0; sizeBytes < SNAPSHOT_PIECE_BYTES && piece.length < SNAPSHOT_PIECE_CHUNKS;) {
      const chunk = await this.next();
      if (chunk === null) break;
      piece.push(chunk);
      sizeBytes += chunk.length;
    }
    return piece;
  }

  done(): void {
    this.#timer.cancel();
  }
}

function checksumText(checksum: number): string {
  return checksum.toString(16).padStart(8, "0");
}

/** Resolves with the size of the chunks. */
async function writeAll(file: FileHandle, chunks: readonly Buffer[]): Promise<number> {
  const sizeBytes = chunks.reduce((sum, { length }) => sum + length, 0);
  const { bytesWritten } = await file.writev(chunks);
  // writev may write fewer bytes than requested, as on a full disk. writeFile continues at the file's position.
  if (bytesWritten < sizeBytes) await file.writeFile(Buffer.concat(chunks).subarray(bytesWritten));
  return sizeBytes;
}
