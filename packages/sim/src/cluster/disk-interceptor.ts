/**
 * Intercepts a simulated member's disk calls. An injected fault can fail the calls that read or modify the member's
 * directory, and a registered callback can observe the writes and the failed reads. Both are removed when the process
 * exits.
 */
import { MEMBER_DIRECTORY, type SimulatedMachine } from "@quorate/member/testing";
import type { SimDiskCall } from "@quorate/wal/testing";
import type { SimRun } from "../engine/simulation-run.ts";
import { ProcessEnded } from "./process.ts";

/** A fault that runs before a disk call. If it returns an error, the disk call fails with that error. */
export type CallFault = (call: SimDiskCall, path: string) => Error | null;
/** Observes a disk call. `error` is the error that the call is about to fail with, or null. */
export type CallWatcher = (call: SimDiskCall, path: string, error: Error | null) => void;

/** The calls that a fault gets. An "open" is a write if it creates the file. */
type Access = "reads" | "writes";

export class DiskInterceptor {
  readonly #sim: SimRun;
  readonly #faults = new Map<CallFault, Access>();
  #watchers: CallWatcher[] = [];
  #isAborted = false;
  #isUnwatched = false;

  constructor({ disk }: SimulatedMachine, sim: SimRun) {
    this.#sim = sim;
    disk.onCall = (call, path) => {
      if (this.#isUnwatched) return null;
      if (this.#isAborted) return new ProcessEnded();
      const isRead = call === "read" || call === "readDirectory" || (call === "open" && disk.exists(path));
      if (!`${path}/`.startsWith(`${MEMBER_DIRECTORY}/`)) return null;
      let error: Error | null = null;
      for (const [fault, access] of this.#faults) if (isRead === (access === "reads")) error ??= fault(call, path);
      if (!isRead || error !== null) for (const watcher of this.#watchers) watcher(call, path, error);
      return error;
    };
  }

  /** Installs a fault, and returns a function that removes it. */
  intercept(fault: CallFault, access: Access = "writes"): () => void {
    this.#faults.set(fault, access);
    return () => this.#faults.delete(fault);
  }

  watch(watcher: CallWatcher): void {
    this.#watchers.push(watcher);
  }

  /**
   * Runs `work` without interception, for disk access by anything other than the member. No fault affects these calls.
   */
  unwatched<Result>(work: () => Result): Result {
    this.#isUnwatched = true;
    try {
      return work();
    } finally {
      this.#isUnwatched = false;
    }
  }

  /** Called when the process has exited. */
  ended(): void {
    this.#faults.clear();
    this.#watchers = [];
  }

  /**
   * Simulates a process crash in the middle of a simulated event: all further disk calls in that event fail with
   * ProcessEnded. Returns a ProcessEnded error.
   */
  abortProcess(): ProcessEnded {
    this.#isAborted = true;
    this.#sim.time.after(0, () => {
      this.#isAborted = false;
    });
    return new ProcessEnded();
  }
}
