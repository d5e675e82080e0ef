/** Runs the storage engine's writer and background tasks in worker threads (storage-worker.ts). */

import { rmSync } from "node:fs";
import type { Worker } from "node:worker_threads";
import {
  removeDirectory,
  type SerializedError,
  type SnapshotTask,
  type StoragePlatform,
  type Task,
  type TaskOutcome,
  type WriterRequest,
  type WriterResponse,
  type WriterSetup,
  type WriterThread,
} from "@quorate/mvcc";
import { type Disk, nullOnError, throwIfBroken } from "@quorate/platform";
import { MachineClock } from "../system/clock.ts";
import { exists } from "../system/file-lookup.ts";
import { databaseFilesMax, descriptorLimit } from "../system/process-stats.ts";
import { workerScript } from "../system/worker-scripts.ts";
import { startHelperThread } from "../system/worker-threads.ts";
import type { Holdings } from "../system/write-fence.ts";
import { FilePrefetcher } from "./file-prefetcher.ts";
import { storageDisk } from "./storage-disk.ts";
import type { StorageWorkerData, WriterCall } from "./storage-worker.ts";

/** Holds the files of open databases (data-directory/held-files.ts). */
export interface DatabaseHolder {
  /** Returns what a thread needs to work on a database. Its descriptors stay open until the database drops a file. */
  holdingsFor(directory: string): Holdings;
  /** Implements `StoragePlatform.filesChanged`. */
  databaseChanged(directory: string, names: readonly string[]): boolean;
}

/**
 * Returns the platform on which the storage engine runs, with the real disk and worker threads.
 * @param disk The disk for the calling thread. Default: the same kind as the worker threads use.
 * @param holder Is told which files the databases consist of. Default: nobody is.
 */
export function storageMachine(isSynced = true, disk?: Disk, holder?: DatabaseHolder): StoragePlatform {
  const own = storageDisk(isSynced);
  const prefetcher = new FilePrefetcher();
  return {
    openFilesMax: databaseFilesMax(descriptorLimit()),
    clock: new MachineClock(),
    fetch: (path, offset, sizeBytes, done) => prefetcher.add(path, offset, sizeBytes, done),
    disk: disk ?? own.disk,
    freeBytes: own.freeBytes,
    later: (run) => queueMicrotask(run),
    startWriter: (setup) => new Writer(setup, isSynced, () => holder?.holdingsFor(setup.directory)),
    filesChanged: (...change) => holder?.databaseChanged(...change) ?? true,
    startTask: (task, done) => startTask(task, isSynced, holder?.holdingsFor(task.directory), done),
  };
}

/** The storage writer's thread. It keeps the process alive only while a request is pending or it is shutting down. */
class Writer implements WriterThread {
  readonly #thread: Worker | null;
  readonly #holdings: () => Holdings | undefined;
  #answered: ((answer: WriterResponse) => void) | null = null;
  #ended: (() => void) | null = null;
  /** The reason why the thread exited, or null while it is running. */
  #exitProblem: SerializedError | null = null;

  constructor(setup: WriterSetup, isSynced: boolean, holdings: () => Holdings | undefined) {
    this.#holdings = holdings;
    this.#thread = startThread("quorate-storage", { work: { kind: "writer", setup }, isSynced }, (problem) => {
      this.#exitProblem = problem;
      this.#answer({ kind: "failed", problem });
      this.#ended?.();
    });
    this.#thread?.on("message", (answer: WriterResponse) => this.#answer(answer));
  }

  send(request: WriterRequest, answered: (answer: WriterResponse) => void): void {
    const problem = this.#exitProblem;
    if (problem !== null) return queueMicrotask(() => answered({ kind: "failed", problem }));
    this.#answered = answered;
    this.#send(request);
  }

  end(done: () => void): void {
    if (this.#exitProblem !== null) return queueMicrotask(done);
    this.#ended = done;
    this.#send(null);
  }

  #send(request: WriterRequest | null): void {
    this.#thread?.ref();
    this.#thread?.postMessage({ request, holdings: this.#holdings() } satisfies WriterCall);
  }

  #answer(answer: WriterResponse): void {
    const answered = this.#answered;
    this.#answered = null;
    this.#thread?.unref();
    answered?.(answer);
  }
}

function startTask(
  task: Task,
  isSynced: boolean,
  holdings: Holdings | undefined,
  done: (outcome: TaskOutcome) => void,
): SnapshotTask {
  const cancelled = new Int32Array(new SharedArrayBuffer(4));
  // What may have been there before is never removed. The task itself reports an unusable path.
  const wasThere = nullOnError(() => exists(task.kind === "write" ? task.path : task.directory)) ?? true;
  let outcome: TaskOutcome | null = null;
  const thread = startThread(
    "quorate-snapshot",
    { work: { kind: "task", task, cancelled }, isSynced, holdings },
    (problem) => {
      if (outcome === null && !wasThere) removeLeftovers(task, isSynced);
      done(outcome ?? { kind: "failed", problem });
    },
  );
  thread?.on("message", (message: TaskOutcome) => {
    outcome = message;
  });
  return { cancel: () => void Atomics.store(cancelled, 0, 1) };
}

/** Removes the partial output of a crashed thread. If that fails, the next start removes it. */
function removeLeftovers(task: Task, isSynced: boolean): void {
  try {
    if (task.kind === "write") rmSync(task.path, { force: true });
    else removeDirectory(storageDisk(isSynced).disk, task.directory);
  } catch (error) {
    throwIfBroken(error);
  }
}

/**
 * Starts a storage worker, or returns null if it cannot be started. `ended` is called asynchronously when the thread
 * exits or has failed to start.
 */
export function startThread(
  name: string,
  workerData: StorageWorkerData,
  ended: (problem: SerializedError) => void,
): Worker | null {
  let thread: Worker;
  try {
    thread = startHelperThread(name, workerScript("storage-worker", import.meta.url), workerData);
  } catch (error) {
    const { message, code = "" } = error as NodeJS.ErrnoException;
    queueMicrotask(() => ended({ detail: message, code }));
    return null;
  }
  let crash = "";
  thread.on("error", (error: Error) => {
    // An error from a worker thread is a clone without its class, so compare the name.
    if (error.name === "BrokenInvariant") throw error;
    crash = `the thread crashed: ${error.message}`;
  });
  thread.on("exit", (code) => ended({ detail: crash || `the thread exited with code ${code}`, code: "" }));
  return thread;
}
