/**
 * Tunes V8's garbage collector, and returns unused memory to the operating system.
 *
 * {@link releaseMemory} runs V8's last-resort collection. That also drops code that only startup needed, and saves 9 MB
 * in an idle member. It blocks the event loop for tens of milliseconds, so a member calls it once, after being idle for
 * a while. It does nothing with a large heap, such as with many clients, where it would take far longer and free
 * little.
 */
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

interface CollectOptions {
  readonly type: "major";
  readonly execution: "sync";
  readonly flavor: "last-resort";
}

/** The largest heap that {@link releaseMemory} collects. An idle member's heap is a third of this. */
const LARGEST_HEAP_BYTES = 48 * 1024 * 1024;

export function releaseMemory(): void {
  if (getHeapStatistics().used_heap_size > LARGEST_HEAP_BYTES) return;
  // V8 exposes `gc` only under a flag. A context that is created while the flag is set keeps the function.
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as (options?: CollectOptions) => void;
  setFlagsFromString("--no-expose-gc");
  // If options are passed, Node 20 collects only the young generation.
  if (process.version.startsWith("v20.")) collect();
  else collect({ type: "major", execution: "sync", flavor: "last-resort" });
}

/**
 * Tunes V8's garbage collector for high throughput (measured with bench/pods.ts and bench/node-leases.ts).
 *
 * - The young generation may grow to two semispaces of 64 MB, because Raft entries survive a collection or two. It is
 *   collected when it is 25% full. That shortens the pauses, and the other 75% never becomes resident memory.
 * - By default, V8 runs a full collection after every 64 MB of allocated buffers. At 200 MB a second, that uses a
 *   quarter of the CPU time. A flag makes buffers count toward the heap limit instead, which grows with the heap. Only
 *   Node 24 is known to have that flag.
 */
export function tuneGarbageCollector(): void {
  setFlagsFromString("--minor-gc-task-trigger=25");
  if (process.version.startsWith("v24.")) setFlagsFromString("--external-memory-accounted-in-global-limit");
}
