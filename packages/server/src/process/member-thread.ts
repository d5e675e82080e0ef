/**
 * Runs an embedded member in a worker thread. The thread has its own event loop and heap, so the host program and the
 * member do not block each other, and a failing member exits without terminating the program.
 */
import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { getHeapStatistics } from "node:v8";
import type { Worker } from "node:worker_threads";
import type { Settings } from "@quorate/host/config/settings";
import { memberScript } from "./member-script.ts";

/** The URLs and the data directory of a serving member. */
interface MemberAddresses {
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  readonly localUrl: string;
  readonly dataDir: string;
}

interface MemberThreadListener {
  /** Receives a log line in etcd's JSON format. */
  logged(line: string): void;
  /** Called when the member is ready to serve clients. */
  serving(place: MemberAddresses): void;
  /** Called when the thread has exited and its resources are closed. `failure` is null after a requested stop. */
  ended(failure: Failure | null): void;
}

const MEBIBYTE = 1024 * 1024;

export class MemberThread {
  /**
   * All running member threads. They share one process exit handler, because Node warns about more than ten listeners.
   */
  static readonly #running = new Set<MemberThread>();
  static readonly #onProcessExit = (): void => {
    for (const thread of MemberThread.#running) thread.#cleanUpAtExit();
  };
  readonly #options: MemberThreadOptions;
  readonly #script = memberScript();
  readonly #worker: Worker;
  #isStopRequested = false;
  #failure: Failure | null = null;

  constructor(options: Omit<MemberThreadOptions, "socketDirectory">, listener: MemberThreadListener) {
    this.#options = { ...options, socketDirectory: join(tmpdir(), `quorate-${randomBytes(8).toString("hex")}`) };
    // A bundler that sees `new Worker` of an import tries to bundle the script, which loads further files by their paths.
    const Thread = Reflect.get(process.getBuiltinModule("node:worker_threads"), "Worker");
    this.#worker = new Thread(this.#script.path, {
      name: "quorate-member",
      workerData: this.#options,
      // Do not inherit the host program's Node options, such as module loader hooks.
      execArgv: [],
      // By default a worker has a lower heap limit than the process, however much memory the host has.
      resourceLimits: { maxOldGenerationSizeMb: Math.floor(getHeapStatistics().heap_size_limit / MEBIBYTE) },
    });
    this.#worker.on("message", (report: MemberReport) => {
      if (report.kind === "failed") this.#failure = report;
      else if (report.kind === "logged") listener.logged(report.line);
      else listener.serving(report.addresses);
    });
    // Handles failures that the thread cannot report itself: it ran out of memory, or its code failed to load.
    this.#worker.on("error", (error: Error) => {
      this.#failure ??= failureOf(`the member's thread failed: ${error.message.split("\n")[0]}`, error);
    });
    if (MemberThread.#running.size === 0) process.on("exit", MemberThread.#onProcessExit);
    MemberThread.#running.add(this);
    this.#worker.on("exit", (code) => {
      MemberThread.#running.delete(this);
      removeQuietly(this.#options.socketDirectory);
      if (this.#script.copy !== null) removeQuietly(this.#script.copy);
      if (MemberThread.#running.size === 0) process.off("exit", MemberThread.#onProcessExit);
      if (this.#failure === null && !this.#isStopRequested) {
        const reason = `the member's thread exited with code ${code}`;
        this.#failure = failureOf(reason, new Error(reason));
      }
      listener.ended(this.#failure);
    });
  }

  /** Requests a graceful shutdown, even if the member has not started yet. Idempotent. */
  stop(): void {
    if (!this.#isStopRequested) this.#worker.postMessage(STOP);
    this.#isStopRequested = true;
  }

  /** Removes temporary data when the host program exits without having stopped the member. */
  #cleanUpAtExit(): void {
    removeQuietly(this.#options.socketDirectory);
    if (this.#script.copy !== null) removeQuietly(this.#script.copy);
    if (this.#options.isTemporary) removeQuietly(this.#options.settings.get("data-dir")!);
  }
}

function removeQuietly(directory: string): void {
  try {
    rmSync(directory, { recursive: true, force: true, maxRetries: 2 });
  } catch {
    // The member may still be writing to it.
  }
}

/** The options with which the host program starts the member's thread. */
export interface MemberThreadOptions {
  readonly settings: Settings;
  /** True if the data is deleted after the member stops, so fsync is unnecessary. */
  readonly isTemporary: boolean;
  /** If true, the thread sends its log lines to the host program. */
  readonly forwardsLog: boolean;
  /** The directory that the thread creates if it needs a Unix socket for the host program, which removes it. */
  readonly socketDirectory: string;
}

/** The only message that is sent to the thread: a request to stop the member. */
export const STOP = "stop";

export type MemberReport =
  /** A log line in etcd's JSON format. */
  | { readonly kind: "logged"; readonly line: string }
  /** The member is ready to serve clients. */
  | { readonly kind: "serving"; readonly addresses: MemberAddresses }
  | Failure;

/** Reports that the member failed to start or exited unexpectedly. */
export interface Failure {
  readonly kind: "failed";
  /** A one-sentence explanation, which refers to settings by their flag names. */
  readonly reason: string;
  /** The original error, reduced to strings because not every value can be passed between threads. */
  readonly cause: { readonly message: string; readonly stack: string; readonly code: string | null };
}

export function failureOf(reason: string, error: unknown): Failure {
  const { message = String(error), stack = "", code } = error as { message?: string; stack?: string; code?: unknown };
  return { kind: "failed", reason, cause: { message, stack, code: typeof code === "string" ? code : null } };
}
