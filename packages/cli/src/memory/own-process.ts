/** The memory watch of this process. Every command loads this file, so Node's modules are loaded on first use. */
import { ownHeap } from "@quorate/host/system/garbage-limit";
import { onMemoryCheck, onThreadStart } from "@quorate/host/system/memory-check";
import { readMemorySync } from "@quorate/host/system/memory-gauge";
import { exitCommand } from "@quorate/host/system/process-exit";
import { KernelLimits } from "./kernel-limits.ts";
import { MemoryWatch } from "./memory-watch.ts";
import { isBesideMember, procFile, residentBytes } from "./proc-files.ts";

const kernel = new KernelLimits();

/** It does nothing until {@link watchOwnMemory} is called. */
export const ownMemory: MemoryWatch = new MemoryWatch({
  isBesideMember,
  readMemory: () => readMemorySync({ isShared: true }),
  residentBytes,
  ...ownHeap(),
  limitGrowth: (sizeBytes) => kernel.limitGrowth(sizeBytes),
  volunteerForKill: () => kernel.volunteerForKill(),
  monotonicMs: () => performance.now(),
  after: (delayMs, run) => void setTimeout(run, delayMs).unref(),
  printError(text) {
    try {
      process.getBuiltinModule("node:fs").writeSync(2, text);
    } catch {
      // The exit code says that the command has failed.
    }
  },
  exitWithError: () => exitCommand(1),
});

/** Returns the watch, which is started if there is a Linux /proc. */
export function watchOwnMemory(): MemoryWatch {
  if (procFile("self", "status") === "") return ownMemory;

  onMemoryCheck(() => ownMemory.check());
  onThreadStart(() => kernel.liftForThread());
  process.getBuiltinModule("node:diagnostics_channel").subscribe("child_process", () => kernel.liftForChild());
  ownMemory.start();
  return ownMemory;
}
