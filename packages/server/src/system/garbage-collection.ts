/**
 * Gives memory back to the system that Node would keep: {@link releaseMemory} runs the garbage collection that V8 runs before
 * it fails for lack of memory. That also drops code which only the start needed, and saves 9 MB of an idle member. It blocks
 * the event loop for some tens of milliseconds, so a member calls it once when nothing has happened for a while. With a large
 * heap, as of many connected clients, it would take far longer and free little, so then it does nothing.
 */
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

interface CollectOptions {
  readonly type: "major";
  readonly execution: "sync";
  readonly flavor: "last-resort";
}

/** An idle member's heap is a third of this. */
const LARGEST_HEAP_BYTES = 48 * 1024 * 1024;

export function releaseMemory(): void {
  if (getHeapStatistics().used_heap_size > LARGEST_HEAP_BYTES) return;
  // V8 offers this to embedders only under a flag; a context made while the flag is on has the function.
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as (options?: CollectOptions) => void;
  setFlagsFromString("--no-expose-gc");
  // With options, Node 20 collects young objects only.
  if (process.version.startsWith("v20.")) collect();
  else collect({ type: "major", execution: "sync", flavor: "last-resort" });
}

/**
 * Sets the garbage collector for a process through which many bytes flow (bench/pods.ts, bench/node-leases.ts).
 *
 * - The young generation grows to 64 MB twice over, because log entries outlive a collection or two. Collected when a quarter is full,
 *   the rest never becomes resident, and the pauses are shorter.
 * - V8 collects everything after each 64 MB of buffers, which at 200 MB a second takes a quarter of the processor time. With the second
 *   flag buffers count as a part of the heap, whose limit follows its size. Only Node 24 is known to have it.
 */
export function tuneGarbageCollector(): void {
  setFlagsFromString("--minor-gc-task-trigger=25");
  if (process.version.startsWith("v24.")) setFlagsFromString("--external-memory-accounted-in-global-limit");
}
