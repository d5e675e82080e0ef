/**
 * The entry point of the writer thread. It passes each request to the database (writable-database.ts), and recovers from a
 * full volume.
 *
 * A full volume is recoverable if a write reports it, but not if an fsync does. To recover, the writer removes what the
 * request wrote and reloads its catalog from the manifest, as after a crash. A retried commit therefore writes its whole
 * batch again.
 */
import { keptBytesOf } from "../backend/kept-records.ts";
import { FRAME_HEADER_BYTES } from "../backend/record-frame.ts";
import {
  OutOfSpace,
  type SerializedError,
  type StorageDisk,
  serializeError,
  type WriterBatch,
  type WriterReport,
  type WriterRequest,
  type WriterResponse,
  type WriterSetup,
} from "./thread-protocol.ts";
import { SMALL_COMMIT_SHARE, WritableDatabase } from "./writable-database.ts";

/**
 * The number of commit requests after which a commit that was rejected for lack of disk space is attempted again
 * regardless. Normally it is retried only when its batch has shrunk or space was freed. But a change in a disk quota
 * does not show in the free space.
 */
const BLIND_RETRY_REQUESTS = 30;

/** Handles the write requests of one storage. Opens the database on the first request. */
export class StorageWriter {
  readonly #platform: StorageDisk;
  readonly #setup: WriterSetup;
  #database: WritableDatabase | null = null;
  /** Describes the rejection if the last commit was rejected for lack of disk space; otherwise null. */
  #rejected: Rejection | null = null;

  constructor(platform: StorageDisk, setup: WriterSetup) {
    this.#platform = platform;
    this.#setup = setup;
  }

  /** Handles one request. Errors are returned in the response; only failed assertions throw. */
  handle(request: WriterRequest): WriterResponse {
    try {
      this.#database ??= new WritableDatabase(this.#platform, this.#setup);
      return this.#handle(this.#database, request);
    } catch (error) {
      return { kind: "failed", problem: serializeError(error) };
    }
  }

  #handle(database: WritableDatabase, request: WriterRequest): WriterReport {
    const rejected = this.#rejected;
    if (request.kind === "commit" && rejected !== null && this.#shouldSkipRetry(request.batch, rejected)) {
      return database.report({ obstacle: rejected.problem });
    }

    if (request.kind === "commit") this.#rejected = null;
    const batch = request.kind === "commit" ? request.batch : database.unfinishedBatch;
    try {
      return database.handle(request);
    } catch (error) {
      if (!(error instanceof OutOfSpace)) throw error;

      this.#database = null;
      this.#database = database.rollBack(batch !== null);
      const obstacle = batch === null ? serializeError(error) : this.#reject(batch, error);
      return this.#database.report({ obstacle });
    }
  }

  #reject(batch: WriterBatch, error: OutOfSpace): SerializedError {
    // One share stays free for the WAL. The other is an allowance for dictionaries and the manifest's new entry.
    const neededBytes = keptBytesOf(batch, FRAME_HEADER_BYTES) + 2 * this.#setup.fileBytes * SMALL_COMMIT_SHARE;
    const problem = { ...serializeError(error), neededBytes };
    this.#rejected = { problem, sizeBytes: keptBytesOf(batch), freeBytes: this.#freeBytes(), count: 0 };
    return problem;
  }

  /**
   * True if a commit that was rejected for lack of disk space should not be attempted again yet, because it would still
   * not fit. Each attempt to write a large batch nearly fills the volume, which should not happen every second.
   */
  #shouldSkipRetry(batch: WriterBatch, rejected: Rejection): boolean {
    const smallBytes = this.#setup.fileBytes * SMALL_COMMIT_SHARE;
    if (rejected.sizeBytes <= smallBytes || ++rejected.count >= BLIND_RETRY_REQUESTS) return false;
    return this.#freeBytes() <= rejected.freeBytes && keptBytesOf(batch) >= rejected.sizeBytes;
  }

  #freeBytes(): number {
    return this.#platform.disk.spaceOf(this.#setup.directory).writableBytes;
  }

  /**
   * Closes the database and ignores I/O errors: all commits are already durable, and the next startup removes
   * leftovers.
   */
  close(): void {
    try {
      this.#database?.close();
      this.#database?.saveCrcCache();
    } catch (error) {
      serializeError(error);
    }
  }
}

interface Rejection {
  readonly problem: SerializedError;
  /**
   * `sizeBytes` is the size of the rejected batch's records. `freeBytes` is the volume's free space at the time of the
   * rejection.
   */
  readonly sizeBytes: number;
  readonly freeBytes: number;
  /** The number of commit requests that were rejected without a write attempt since the volume was last found full. */
  count: number;
}
