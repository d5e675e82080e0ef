/** How a command learns that it should stop. A command that does not ask is terminated by the signal. */
import type { MemoryWatch } from "../memory/memory-watch.ts";
import { ignoresHangup } from "./launcher-environment.ts";

/** Calls `handle` for each of these signals, until the result is disposed. Under `nohup`, SIGHUP stays ignored. */
export function onSignals(names: readonly NodeJS.Signals[], handle: (name: NodeJS.Signals) => void): Disposable {
  const heeded = names.filter((name) => name !== "SIGHUP" || !ignoresHangup);
  for (const name of heeded) process.on(name, handle);

  return {
    [Symbol.dispose]() {
      for (const name of heeded) process.off(name, handle);
    },
  };
}

interface StopOptions {
  /** If true, later signals are ignored, because the command has something to release. Default: they terminate it. */
  readonly ignoresRepeats?: boolean;
  /** If given, a lack of memory also asks the command to stop between two writes, instead of ending it at once. */
  readonly memory?: MemoryWatch | undefined;
}

/** Returns a signal that aborts at the first SIGINT or SIGTERM. Disposing it lets those terminate the process again. */
export function stopSignal({ ignoresRepeats = false, memory }: StopOptions = {}): AbortSignal & Disposable {
  const controller = new AbortController();
  const listener = onSignals(["SIGINT", "SIGTERM"], (name) => {
    if (!ignoresRepeats) listener[Symbol.dispose]();
    controller.abort(name);
  });
  memory?.beginWrites(() => controller.abort("memory"));

  return Object.assign(controller.signal, listener);
}
