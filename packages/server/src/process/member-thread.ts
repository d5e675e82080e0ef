/**
 * Runs a member in a thread of another program's process. The thread has an event loop, an exit and a heap of its own: neither the
 * program nor the member has to wait for the other's work, and a member that cannot go on ends without taking the program along.
 */
import { rmSync } from "node:fs";
import { getHeapStatistics } from "node:v8";
import { Worker } from "node:worker_threads";
import type { Settings } from "../config/settings.ts";

/** Where a member that serves is found. */
interface MemberAddresses {
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  readonly localUrl: string;
  readonly dataDir: string;
}

interface MemberThreadListener {
  /** A line of the log, in etcd's JSON. */
  logged(line: string): void;
  /** Clients may come. */
  serving(place: MemberAddresses): void;
  /** The thread is gone, with everything that it had open. null: the member has stopped because it was told to. */
  ended(failure: Failure | null): void;
}

const MEBIBYTE = 1024 * 1024;

export class MemberThread {
  /** Those of this process, with one handler of its end for all, because Node warns of more than ten. */
  static readonly #running = new Set<MemberThread>();
  static readonly #onProcessExit = (): void => {
    for (const thread of MemberThread.#running) thread.#cleanUpAtExit();
  };
  readonly #options: MemberThreadOptions;
  readonly #worker: Worker;
  #isStopRequested = false;
  #failure: Failure | null = null;

  constructor(options: MemberThreadOptions, listener: MemberThreadListener) {
    this.#options = options;
    // Compiled code has a compiled worker beside it.
    const extension = import.meta.url.endsWith(".ts") ? "ts" : "js";
    this.#worker = new Worker(new URL(`./member-worker.${extension}`, import.meta.url), {
      name: "quorate-member",
      workerData: options,
      // The program's hooks for loading modules, and what else it was started with, are not for our code.
      execArgv: [],
      // A thread would get less than the process, whatever the machine has.
      resourceLimits: { maxOldGenerationSizeMb: Math.floor(getHeapStatistics().heap_size_limit / MEBIBYTE) },
    });
    this.#worker.on("message", (report: MemberReport) => {
      if (report.kind === "failed") this.#failure = report;
      else if (report.kind === "logged") listener.logged(report.line);
      else listener.serving(report.addresses);
    });
    // What the thread itself could not report: it has no memory left, or its code cannot be loaded.
    this.#worker.on("error", (error) => {
      this.#failure ??= failureOf(`the member's thread failed: ${error.message.split("\n")[0]}`, error);
    });
    if (MemberThread.#running.size === 0) process.on("exit", MemberThread.#onProcessExit);
    MemberThread.#running.add(this);
    this.#worker.on("exit", (code) => {
      MemberThread.#running.delete(this);
      if (MemberThread.#running.size === 0) process.off("exit", MemberThread.#onProcessExit);
      if (this.#failure === null && !this.#isStopRequested) {
        const reason = `the member's thread ended with code ${code}`;
        this.#failure = failureOf(reason, new Error(reason));
      }
      listener.ended(this.#failure);
    });
  }

  /** Tells the member to stop in order, even if it has yet to start. Further calls change nothing. */
  stop(): void {
    if (!this.#isStopRequested) this.#worker.postMessage(STOP);
    this.#isStopRequested = true;
  }

  /** The program ends and has not closed its member. */
  #cleanUpAtExit(): void {
    if (!this.#options.isTemporary) return;
    try {
      rmSync(this.#options.settings.get("data-dir")!, { recursive: true, force: true, maxRetries: 2 });
    } catch {
      // The member may be writing into it at this moment.
    }
  }
}

/**
 * The messages between a program and the thread that a member of it runs in.
 *
 * What the thread is started with.
 */
export interface MemberThreadOptions {
  readonly settings: Settings;
  /** The data is removed after the member's end, so nothing needs to be forced to the disk. */
  readonly isTemporary: boolean;
  /** Lines of the log are reported. */
  readonly forwardsLog: boolean;
}

/** The only message to the thread: the member is to stop. */
export const STOP = "stop";

export type MemberReport =
  /** A line of the log, in etcd's JSON. */
  | { readonly kind: "logged"; readonly line: string }
  /** Clients may come. */
  | { readonly kind: "serving"; readonly addresses: MemberAddresses }
  | Failure;

/** The start is refused, or the member has ended by itself. */
export interface Failure {
  readonly kind: "failed";
  /** One sentence, which names flags as on a command line. */
  readonly reason: string;
  /** The error as it was thrown. Only its texts, because not everything that an error may hold can pass between threads. */
  readonly cause: { readonly message: string; readonly stack: string; readonly code: string | null };
}

export function failureOf(reason: string, error: unknown): Failure {
  const { message = String(error), stack = "", code } = error as { message?: string; stack?: string; code?: unknown };
  return { kind: "failed", reason, cause: { message, stack, code: typeof code === "string" ? code : null } };
}
