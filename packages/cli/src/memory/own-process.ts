/** The real process for memory-watch.ts. Modules are loaded on first use, because most commands never need them. */
import { exitCommand } from "@quorate/server/process-exit";
import { writeAll } from "../command-line/blocking-io.ts";
import { EXIT } from "../command-line/command-tree.ts";
import { residentBytes, sharesLimitWithMember } from "./container.ts";
import { MemoryWatch, type WatchedProcess } from "./memory-watch.ts";

/** Returns a watch of this process, which is not started yet. `advice` is as for {@link MemoryWatch}. */
export function ownMemoryWatch(advice?: string): MemoryWatch {
  return new MemoryWatch(ownProcess(), advice);
}

function ownProcess(): WatchedProcess {
  let collect: (() => void) | undefined;

  return {
    sharesLimitWithMember,
    async readMemory() {
      // Reading the files over several turns would give a figure that is stale while a large response arrives.
      const { readMemorySync } = await import("@quorate/server/memory-gauge");
      return readMemorySync();
    },
    residentBytes,
    heapBytes() {
      const { used_heap_size, external_memory } = process.getBuiltinModule("node:v8").getHeapStatistics();
      return used_heap_size + external_memory;
    },
    collectGarbage() {
      collect ??= exposeCollector();
      collect();
    },
    monotonicMs: () => performance.now(),
    sleep: (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs).unref()),
    printError: (text) => writeAll(2, Buffer.from(text)),
    exitWithError: () => exitCommand(EXIT.error),
  };
}

/** V8 exposes `gc` only under a flag. A context that is created while the flag is set keeps the function. */
function exposeCollector(): () => void {
  const { setFlagsFromString } = process.getBuiltinModule("node:v8");
  setFlagsFromString("--expose-gc");
  const collect: () => void = process.getBuiltinModule("node:vm").runInNewContext("gc");
  setFlagsFromString("--no-expose-gc");
  return collect;
}
