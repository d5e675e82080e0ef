/** Runs a storage's writer and tasks in threads of their own (storage-worker.ts). */
import { existsSync, rmSync } from "node:fs";
import * as nodeModule from "node:module";
import { dirname } from "node:path";
import { Worker } from "node:worker_threads";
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
import { type Disk, throwIfBroken } from "@quorate/platform";
import { checkThreadSpace, codeRangeLimit, freeAddressBytes } from "../system/address-space.ts";
import { MachineClock } from "../system/clock.ts";
import { descriptorLimit, extraDatabaseFiles } from "../system/process-stats.ts";
import { workerScript } from "../system/worker-scripts.ts";
import { FilePrefetcher } from "./file-prefetcher.ts";
import { storageDisk } from "./storage-disk.ts";
import type { StorageWorkerData } from "./storage-worker.ts";

/** These fit among the descriptors that every member keeps back (http/connection-limiter.ts). */
const OPEN_FILES_MIN = 16;

/** @param disk for the caller's thread. Default: one like those of the other threads. */
export function storageMachine(isSynced = true, disk?: Disk): StoragePlatform {
  const own = storageDisk(isSynced);
  const prefetcher = new FilePrefetcher();
  return {
    openFilesMax: OPEN_FILES_MIN + extraDatabaseFiles(descriptorLimit()),
    clock: new MachineClock(),
    fetch: (path, offset, sizeBytes, done) => prefetcher.add(path, offset, sizeBytes, done),
    disk: disk ?? own.disk,
    freeBytes: own.freeBytes,
    later: (run) => queueMicrotask(run),
    startWriter: (setup) => new Writer(setup, isSynced),
    startTask: (task, done) => startTask(task, isSynced, done),
  };
}

/** It keeps the process alive only while it has a request to answer, or is ending. */
class Writer implements WriterThread {
  readonly #thread: Worker | null;
  #answered: ((answer: WriterResponse) => void) | null = null;
  #ended: (() => void) | null = null;
  /** Why the thread is gone; null while it runs. */
  #exitProblem: SerializedError | null = null;

  constructor(setup: WriterSetup, isSynced: boolean) {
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
    this.#thread?.postMessage(request);
  }

  #answer(answer: WriterResponse): void {
    const answered = this.#answered;
    this.#answered = null;
    this.#thread?.unref();
    answered?.(answer);
  }
}

function startTask(task: Task, isSynced: boolean, done: (outcome: TaskOutcome) => void): SnapshotTask {
  const cancelled = new Int32Array(new SharedArrayBuffer(4));
  const wasThere = existsSync(task.kind === "write" ? task.path : task.directory);
  let outcome: TaskOutcome | null = null;
  const thread = startThread("quorate-snapshot", { work: { kind: "task", task, cancelled }, isSynced }, (problem) => {
    if (outcome === null && !wasThere) removeLeftovers(task, isSynced);
    done(outcome ?? { kind: "failed", problem });
  });
  thread?.on("message", (message: TaskOutcome) => {
    outcome = message;
  });
  return { cancel: () => void Atomics.store(cancelled, 0, 1) };
}

/** Removes what a thread that died has left. If that fails, the next start does. */
function removeLeftovers(task: Task, isSynced: boolean): void {
  try {
    if (task.kind === "write") rmSync(task.path, { force: true });
    else removeDirectory(storageDisk(isSynced).disk, task.directory);
  } catch (error) {
    throwIfBroken(error);
  }
}

/** Calls `ended`, never synchronously, when the thread is gone, or if there can be none: the result is null then. */
export function startThread(
  name: string,
  workerData: StorageWorkerData,
  ended: (problem: SerializedError) => void,
): Worker | null {
  let thread: Worker;
  try {
    const freeBytes = freeAddressBytes();
    checkThreadSpace(freeBytes);
    thread = new Worker(workerScript("storage-worker", import.meta.url), {
      name,
      workerData,
      env: environmentVariables(),
      // These threads make only short-lived views, so a small nursery is enough and saves memory.
      resourceLimits: { maxYoungGenerationSizeMb: 2, ...codeRangeLimit(freeBytes) },
      // A thread would inherit Node's options, and ends at once if --input-type is among them.
      execArgv: [],
    });
  } catch (error) {
    const { message, code = "" } = error as NodeJS.ErrnoException;
    queueMicrotask(() => ended({ detail: message, code }));
    return null;
  }
  let crash = "";
  thread.on("error", (error) => {
    // It comes as a copy, which has lost its class.
    if (error.name === "BrokenInvariant") throw error;
    crash = `the thread crashed: ${error.message}`;
  });
  thread.on("exit", (code) => ended({ detail: crash || `the thread ended with code ${code}`, code: "" }));
  return thread;
}

/**
 * The environment variables of the process, and its compile cache if it has one: a thread does not inherit a cache that was enabled
 * by a call.
 */
function environmentVariables(): NodeJS.ProcessEnv {
  // Node 20 has no compile cache.
  const cache = nodeModule.getCompileCacheDir?.();
  // The directory in use belongs to this version of Node, and lies inside the one that was configured.
  return cache === undefined ? process.env : { NODE_COMPILE_CACHE: dirname(cache), ...process.env };
}
