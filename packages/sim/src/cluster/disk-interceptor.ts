/**
 * Stands between a member's process and its disk. Faults answer the calls that change something in the member's directory, and
 * watchers see them. Both last as long as the process.
 */
import { MEMBER_DIRECTORY, type SimulatedMachine } from "@quorate/member/testing";
import type { SimDiskCall } from "@quorate/wal/testing";
import type { SimRun } from "../engine/simulation-run.ts";
import { ProcessEnded } from "./process.ts";

/** Sees a call before it happens, and may return an error for it to fail with. An "open" creates its file. */
export type CallFault = (call: SimDiskCall, path: string) => Error | null;
/** `error` is what the call is about to fail with. */
export type CallWatcher = (call: SimDiskCall, path: string, error: Error | null) => void;

export class DiskInterceptor {
  readonly #sim: SimRun;
  readonly #faults = new Set<CallFault>();
  #watchers: CallWatcher[] = [];
  #isAborted = false;
  #isUnwatched = false;

  constructor({ disk }: SimulatedMachine, sim: SimRun) {
    this.#sim = sim;
    disk.onCall = (call, path) => {
      if (this.#isUnwatched) return null;
      if (this.#isAborted) return new ProcessEnded();
      const isRead = call === "read" || call === "readDirectory" || (call === "open" && disk.exists(path));
      if (isRead || !`${path}/`.startsWith(`${MEMBER_DIRECTORY}/`)) return null;
      let error: Error | null = null;
      for (const fault of this.#faults) error ??= fault(call, path);
      for (const watcher of this.#watchers) watcher(call, path, error);
      return error;
    };
  }

  /** Returns the function that takes the fault away. */
  intercept(fault: CallFault): () => void {
    this.#faults.add(fault);
    return () => this.#faults.delete(fault);
  }

  watch(watcher: CallWatcher): void {
    this.#watchers.push(watcher);
  }

  /** Lets somebody other than the member use the disk. No fault strikes these calls. */
  unwatched<Result>(work: () => Result): Result {
    this.#isUnwatched = true;
    try {
      return work();
    } finally {
      this.#isUnwatched = false;
    }
  }

  /** Called when the process has ended. */
  ended(): void {
    this.#faults.clear();
    this.#watchers = [];
  }

  /** The process ends in the midst of its work. Whatever its code still asks of the disk in this event fails with the returned error. */
  abortProcess(): ProcessEnded {
    this.#isAborted = true;
    this.#sim.time.after(0, () => {
      this.#isAborted = false;
    });
    return new ProcessEnded();
  }
}
