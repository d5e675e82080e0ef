/**
 * The platform interface of the storage engine, and the messages that it exchanges with its worker threads. The server
 * runs the writer and the snapshot tasks in threads (host/src/storage); the simulator runs the same code on one
 * thread (single-thread-platform.ts).
 */
import { type Clock, type Disk, isNoSpace, throwIfBroken } from "@quorate/platform";
import {
  type DigestRequest,
  type RecordBatch,
  type RevisionRange,
  SnapshotCorruptError,
  type SnapshotForm,
  type SnapshotInfo,
  type SnapshotLifetime,
  type SnapshotRow,
  type SnapshotTask,
  type StorageBatch,
  StorageCorruptError,
} from "../backend/storage.ts";

export interface StorageDisk {
  readonly disk: Disk;
  /** Returns the free space for this directory in bytes, or Infinity if it is unknown. */
  freeBytes(directory: string): number;
  /** Called by the writer after it has processed this many bytes. May block briefly, to let other threads run. */
  worked?(sizeBytes: number): void;
}

export interface StoragePlatform extends StorageDisk {
  /** Starts a StorageWriter (storage-writer.ts). */
  startWriter(setup: WriterSetup): WriterThread;
  /** Runs `runTask` (snapshot-tasks.ts). `done` is called asynchronously, after the task has closed its files. */
  startTask(task: Task, done: (outcome: TaskOutcome) => void): SnapshotTask;
  /** The maximum number of files that the reader keeps open. */
  readonly openFilesMax: number;
  readonly clock: Pick<Clock, "monotonicMs">;
  /**
   * Reads part of a file on another thread, only to load it into the OS page cache. Calls `done` later, even on
   * failure.
   */
  fetch(path: string, offset: number, sizeBytes: number, done: () => void): void;
  /** Calls `run` soon, but not synchronously. */
  later(run: () => void): void;
  /**
   * Receives the names of a database's files when it is opened, and before each change takes effect on this thread. A
   * file is deleted or replaced only after a call that omits it. Returns false if files are gone, which fails the change.
   */
  filesChanged?(directory: string, names: readonly string[]): boolean;
}

export interface WriterThread {
  /**
   * Sends a request; only one may be outstanding. `onResponse` is called once, asynchronously, with "failed" if the
   * thread has died.
   */
  send(request: WriterRequest, onResponse: (response: WriterResponse) => void): void;
  /** Closes the writer. No request may be outstanding. `done` is never called synchronously. */
  end(done: () => void): void;
}

export interface WriterSetup {
  readonly directory: string;
  readonly manifestBytes: number;
  /**
   * The size at which a revision file is full and the next file is started. The thresholds for space reclamation are
   * derived from this size.
   */
  readonly fileBytes: number;
}

/** A batch as the writer gets it. It has no `deletedKeys`, which cannot be sent to a thread. */
export interface WriterBatch extends RecordBatch {
  /** The table changes as one section (metadata-tables.ts), because cloning an object for each row takes far more memory. */
  readonly changes: Uint8Array;
}

export type WriterRequest =
  | { readonly kind: "commit"; readonly batch: WriterBatch }
  /** Continues a commit that needs tombstones (../backend/tombstone-runs.ts). */
  | { readonly kind: "tombstones"; readonly bytes: Uint8Array }
  /**
   * Runs one step of disk space reclamation. The step may delete files and replace the manifest (the database's
   * journal), so no snapshot may be in progress.
   */
  | { readonly kind: "tidy" }
  /**
   * Starts a defragmentation. The space reclamation ("tidy") requests that follow then free the space of all compacted
   * records, even in files that normal reclamation would skip.
   */
  | { readonly kind: "defragment" }
  /** Implements Storage.digestRecords. Changes nothing. */
  | { readonly kind: "digest"; readonly range: DigestRequest };

export type WriterResponse = WriterReport | { readonly kind: "failed"; readonly problem: SerializedError };

export interface WriterReport {
  readonly kind: "done";
  /**
   * The encoded changes that this request appended to the manifest (the database's journal), or null if there were
   * none. file-catalog.ts defines the format.
   */
  readonly edit: Uint8Array | null;
  /**
   * All metadata tables in encoded form (metadata-tables.ts) if this request replaced the manifest (the database's
   * journal); otherwise null.
   */
  readonly section: Uint8Array | null;
  readonly manifestBytes: number;
  /** The names of the revision files after this request. */
  readonly fileNames: readonly string[];
  /** True if space reclamation has work to do. */
  readonly isUntidy: boolean;
  readonly isDefragmenting: boolean;
  /**
   * The error that aborted this request; null on success. An aborted request leaves the database unchanged. Either a
   * commit ran out of space, or a space reclamation step failed. A failed reclamation step also aborts any
   * defragmentation in progress.
   */
  readonly obstacle: SerializedError | null;
  /** If true, the commit is not done, nothing else in this report counts, and the next request must be "tombstones". */
  readonly needsTombstones?: boolean;
  /** The result of a "digest" request. */
  readonly digests?: Float64Array;
}

export type Task =
  | {
      readonly kind: "write";
      /** The path of the snapshot file to create. */
      readonly path: string;
      readonly form: SnapshotForm;
      readonly lifetime: SnapshotLifetime;
      readonly rows?: readonly SnapshotRow[];
      readonly hasRevisionMetadata?: boolean;
      /** See `SnapshotOptions.existingFileIn`. */
      readonly existingFileIn?: string | undefined;
      /** The catalog as one edit, which is used instead of the manifest, and any changes that follow it. */
      readonly fromMemory?: { readonly edit: Uint8Array; readonly batch: StorageBatch | undefined } | undefined;
      readonly directory: string;
      readonly manifestBytes: number;
      /** The bytes to leave free on the snapshot's volume; null picks a default from the volume's size. */
      readonly reserveBytes: number | null;
    }
  | {
      readonly kind: "read";
      readonly path: string;
      /** The directory of the database to create. */
      readonly directory: string;
      readonly fileBytes: number;
    };

export type TaskOutcome =
  | { readonly kind: "done"; readonly cut: SnapshotInfo | null }
  | { readonly kind: "failed"; readonly problem: SerializedError };

/** An error in a form that can be sent between threads, since structured cloning drops an error's class and fields. */
export interface SerializedError {
  readonly detail: string;
  /** The OS error code, or "ECANCELED"; "" if there is none. */
  readonly code: string;
  /** For a commit that did not fit on the volume, an estimate of the free disk space with which it would succeed. */
  readonly neededBytes?: number;
  /** The constructor arguments of a StorageCorruptError, if the error was one. */
  readonly damage?: readonly [path: string, offset: number, detail: string, revisions: RevisionRange | null];
  /** The constructor arguments of a SnapshotCorruptError, if the error was one. */
  readonly snapshotDamage?: readonly [path: string, place: string, detail: string];
}

/**
 * Converts an error for sending to another thread. Rethrows a failed assertion, which terminates the thread and then
 * the process.
 */
export function serializeError(error: unknown): SerializedError {
  throwIfBroken(error);
  if (!(error instanceof Error)) return { detail: String(error), code: "" };
  const problem = { detail: error.message, code: "code" in error && typeof error.code === "string" ? error.code : "" };
  if (error instanceof StorageCorruptError) {
    return { ...problem, damage: [error.path, error.offset, error.detail, error.revisions] };
  }
  if (!(error instanceof SnapshotCorruptError)) return problem;
  return { ...problem, snapshotDamage: [error.path, error.location, error.detail] };
}

/**
 * Throws an Error with the code "ENOSPC" unless `neededBytes` can be written with `reserveBytes` left free. Background
 * work aborts early, to leave the space to the WAL and to commits.
 * @param purpose what is being written, for the error message, such as "a snapshot".
 */
export function checkSpace(
  { freeBytes }: StorageDisk,
  directory: string,
  { purpose, neededBytes, reserveBytes }: { purpose: string; neededBytes: number; reserveBytes: number },
): void {
  const free = freeBytes(directory);
  if (free >= neededBytes + reserveBytes) return;
  const need = `${purpose} needs ${mebibytes(neededBytes)} and leaves ${mebibytes(reserveBytes)} free`;
  const message = `no space left in ${directory}: ${need}, ${mebibytes(free)} are free`;
  throw Object.assign(new Error(message), { code: "ENOSPC" });
}

/**
 * A write failed because the volume is full. The error is recoverable: no fsync has failed, and the change being
 * written has not been committed.
 */
export class OutOfSpace extends Error {
  readonly code: string;

  constructor(message: string, code = "ENOSPC") {
    super(message);
    this.code = code;
  }
}

/**
 * Runs `write`, converting an out-of-space error from open, write or rename into {@link OutOfSpace}. A failed fsync is
 * rethrown unchanged.
 */
export function unlessFull<Result>(write: () => Result): Result {
  try {
    return write();
  } catch (error) {
    if (!isNoSpace(error)) throw error;
    const { message, code, syscall } = error as Error & { code: string; syscall?: string };
    throw syscall === "write" || syscall === "open" || syscall === "rename" ? new OutOfSpace(message, code) : error;
  }
}

function mebibytes(bytes: number): string {
  return `${Math.ceil(bytes / 1024 ** 2)} MiB`;
}
