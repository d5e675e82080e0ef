/**
 * Starts the process of backup-worker.ts and talks to it. It is a process and no thread, because a call that hangs on a file server cannot
 * be taken back: it would hold a thread of libuv's pool, where the log's syncs wait, and keep the member from ending.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { BackupSeries } from "@quorate/health";
import { formatDuration, type Timer, type Timers } from "@quorate/platform";
import type { Backup } from "../config/backup-names.ts";
import { nodeProgram } from "../system/node-executable.ts";
import { workerScript } from "../system/worker-scripts.ts";
import type { ExpectedHash, Verdict } from "./restore-verification.ts";

/** What the worker can be asked. `destination` is the text of one; owner-markers.ts and the methods of Place say the rest. */
export interface WorkerCommands {
  list(destination: string): Promise<Backup[]>;
  /** Lists the place afterwards. A member of an earlier release, under which the files were upgraded, sends no `records`. */
  prepare(destination: string, clusterId: string, records?: readonly BackupSeries[]): Promise<Backup[]>;
  /** Makes a snapshot file of the database at `path`, and tries it. */
  try(path: string, expected: ExpectedHash): Promise<Verdict>;
  /** Reserves a name for the snapshot file at `path`. If the name is taken, resolves with false when its second is over. */
  claim(destination: string, path: string, backup: Backup): Promise<boolean>;
  /** A member of an earlier release takes any message for the answer, and sends no `wantsProgress`. */
  put(destination: string, path: string, name: string, wantsProgress?: boolean): Promise<void>;
  expire(destination: string, backup: Backup): Promise<boolean>;
  /** Only a member of an earlier release asks for this. */
  remove(destination: string, name: string): Promise<void>;
}

export interface WorkerRequest {
  readonly kind: keyof WorkerCommands;
  readonly args: readonly unknown[];
}

export interface WorkerResponse {
  readonly result?: unknown;
  readonly problem?: string;
  /** This is not the answer yet: the work still moves. */
  readonly isProgress?: true;
}

/** One order at a time. Rejects with the worker's error, or if it has ended or has for `timeoutMs` neither answered nor reported progress. */
export type CallWorker = <Kind extends keyof WorkerCommands>(
  timeoutMs: number,
  kind: Kind,
  ...args: Parameters<WorkerCommands[Kind]>
) => ReturnType<WorkerCommands[Kind]>;

/** A process that hangs in the kernel does not even end when it is killed. No more than so many pile up. */
const PROCESSES_MAX = 4;

export class BackupWorkers {
  readonly #timers: Timers;
  /** Those that have not ended yet, each with what gives it up. */
  readonly #alive = new Map<ChildProcess, (reason: string) => void>();
  #isStopped = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Runs `work` with a worker of its own, which is killed afterwards, or when `signal` is aborted. */
  async with<Result>(work: (callWorker: CallWorker) => Promise<Result>, signal?: AbortSignal): Promise<Result> {
    if (this.#isStopped) throw new Error("the member is stopping");
    if (this.#alive.size >= PROCESSES_MAX)
      throw new Error(`${PROCESSES_MAX} earlier attempts still hang, and cannot be killed`);
    const child = startWorker();
    const { promise: gone, reject } = rejection();
    const cancel = (reason: string): void => {
      reject(new Error(reason));
      child.kill("SIGKILL");
      child.unref();
      child.channel?.unref();
    };
    this.#alive.set(child, cancel);
    const abort = (): void => cancel("the work was aborted");
    signal?.addEventListener("abort", abort);
    child.on("error", (error) => {
      if (child.pid === undefined) this.#alive.delete(child);
      cancel(`the backup worker process failed: ${error.message}`);
    });
    child.on("exit", (code, killer) => {
      this.#alive.delete(child);
      const how = killer === null ? `with code ${code}` : `by ${killer}`;
      const hint = killer === "SIGKILL" ? ", which Linux sends when memory runs out" : "";
      reject(new Error(`the backup worker process exited ${how}${hint}`));
    });

    const callWorker = async (timeoutMs: number, kind: WorkerRequest["kind"], ...args: unknown[]): Promise<unknown> => {
      const startTimer = (): Timer =>
        this.#timers.after(timeoutMs, () => cancel(`no answer within ${formatDuration(timeoutMs)}`));
      let timer = startTimer();
      try {
        const answered = new Promise<WorkerResponse>((resolve) => {
          child.on("message", (answer: WorkerResponse) => {
            if (answer.isProgress !== true) return resolve(answer);
            timer.cancel();
            timer = startTimer();
          });
        });
        // A worker that cannot be written to has ended, and "exit" says why.
        if (child.connected) child.send({ kind, args } satisfies WorkerRequest, () => {});
        const { result, problem } = await Promise.race([gone, answered]);
        if (problem !== undefined) throw new Error(problem);
        return result;
      } finally {
        timer.cancel();
        child.removeAllListeners("message");
      }
    };
    try {
      return await work(callWorker as CallWorker);
    } finally {
      signal?.removeEventListener("abort", abort);
      cancel("the work is done");
    }
  }

  /** Kills the workers without waiting for their end, and starts no more. */
  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#alive.values()) cancel("the member is stopping");
  }
}

function startWorker(): ChildProcess {
  const program = nodeProgram();
  if (program === null) {
    throw new Error(`${process.execPath} has been removed, and there is no other Node on the PATH: restart the member`);
  }
  return spawn(program, [fileURLToPath(workerScript("backup-worker", import.meta.url))], {
    // It gets none of the member's outputs, whose readers would wait for a worker that hangs.
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    // A program that embeds the member may be Electron, which would start a second time.
    env: { ...process.env, ELECTRON_RUN_AS_NODE: "1" },
  });
}

/** A promise that can only reject, and that nobody has to wait for. */
function rejection(): { promise: Promise<never>; reject: (error: Error) => void } {
  let reject!: (error: Error) => void;
  const promise = new Promise<never>((_, failed) => {
    reject = failed;
  });
  promise.catch(() => {});
  return { promise, reject };
}
