/**
 * What a storage needs of its machine, and what it tells its threads. The server runs writer and tasks in threads
 * (server/src/storage); the simulator runs the same code in its only one (single-thread-platform.ts). Everything here can be sent as a message.
 */
import { type Clock, type Disk, isNoSpace, throwIfBroken } from "@quorate/platform";
import {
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
  /** Bytes that can still be written in this directory; infinite if that is not known. */
  freeBytes(directory: string): number;
}

export interface StoragePlatform extends StorageDisk {
  /** Makes a StorageWriter (storage-writer.ts). */
  startWriter(setup: WriterSetup): WriterThread;
  /** Calls `runTask` (snapshot-tasks.ts). `done` is never called synchronously, and only when the task has closed its files. */
  startTask(task: Task, done: (outcome: TaskOutcome) => void): SnapshotTask;
  /** Files that the reader may keep open, each with its dictionary in memory. */
  readonly openFilesMax: number;
  readonly clock: Pick<Clock, "monotonicMs">;
  /** Reads a part of a file in another thread, only so that the system's cache has it. Calls `done` later, whatever came of it. */
  fetch(path: string, offset: number, sizeBytes: number, done: () => void): void;
  /** Calls `run` soon, but not synchronously. */
  later(run: () => void): void;
}

export interface WriterThread {
  /** One request at a time. Each gets one answer, never synchronously; "failed" if the thread has died. */
  send(request: WriterRequest, onResponse: (response: WriterResponse) => void): void;
  /** Closes the writer while no request is under way. `done` is never called synchronously. */
  end(done: () => void): void;
}

export interface WriterSetup {
  readonly directory: string;
  readonly manifestBytes: number;
  /** The size at which a file is sealed; the limits of tidying follow from it. */
  readonly fileBytes: number;
  /**
   * The caller knows that a commit's report with an obstacle means that nothing was committed. A member of an earlier release does not, and
   * starts this writer if its files were upgraded under it. Without this, a commit that lacks space fails.
   */
  readonly retriesCommits?: boolean;
}

export type WriterRequest =
  | { readonly kind: "commit"; readonly batch: StorageBatch }
  /** One step of giving space back. It may remove files and replace the manifest, so no task may be reading them. */
  | { readonly kind: "tidy" }
  /** The next steps give back even what is not worth it. */
  | { readonly kind: "defragment" };

export type WriterResponse = WriterReport | { readonly kind: "failed"; readonly problem: SerializedError };

export interface WriterReport {
  readonly kind: "done";
  /** What was appended to the manifest (file-catalog.ts). */
  readonly edit: Uint8Array | null;
  /** The tables as a new manifest has them (metadata-tables.ts). */
  readonly section: Uint8Array | null;
  readonly manifestBytes: number;
  /** A step of tidying has something to do. */
  readonly isUntidy: boolean;
  readonly isDefragmenting: boolean;
  /** Why this request gave up: a commit for lack of space, or a step of tidying and a defragmentation with it. The database is as it was. */
  readonly obstacle: SerializedError | null;
}

export type Task =
  | {
      readonly kind: "write";
      /** The snapshot to make. */
      readonly path: string;
      readonly form: SnapshotForm;
      readonly lifetime: SnapshotLifetime;
      readonly rows?: readonly SnapshotRow[];
      readonly directory: string;
      readonly manifestBytes: number;
      /** Bytes to leave free on the snapshot's disk; null: what suits its size. */
      readonly reserveBytes: number | null;
    }
  | {
      readonly kind: "read";
      readonly path: string;
      /** The database to make. */
      readonly directory: string;
      readonly fileBytes: number;
    };

export type TaskOutcome =
  | { readonly kind: "done"; readonly cut: SnapshotInfo | null }
  | { readonly kind: "failed"; readonly problem: SerializedError };

/** An error as it crosses between threads, which keep neither its class nor its fields. */
export interface SerializedError {
  readonly detail: string;
  /** The operating system's name for it, or "ECANCELED"; "" if it has none. */
  readonly code: string;
  /** Set for a StorageDamagedError. */
  readonly damage?: readonly [path: string, offset: number, detail: string, revisions: RevisionRange | null];
  /** Set for a SnapshotDamagedError. */
  readonly snapshotDamage?: readonly [path: string, place: string, detail: string];
}

/** Throws a broken invariant on, which ends the thread and then the process. */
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
 * Throws an Error with the code "ENOSPC" unless `neededBytes` can be written with `reserveBytes` left free. Work that can wait gives up
 * early, because the log and commits need the space more.
 * @param purpose what is to be written, for the message: "a snapshot".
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

/** A write that the volume had no space for. No sync has failed, and the manifest does not have the edit that was under way. */
export class OutOfSpace extends Error {
  readonly code: string;

  constructor(message: string, code = "ENOSPC") {
    super(message);
    this.code = code;
  }
}

/** Runs `write`, and throws {@link OutOfSpace} if creating, writing or renaming a file lacks space. A sync that fails stays the error that it is. */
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
