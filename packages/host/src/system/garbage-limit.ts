/**
 * Keeps the garbage of a process small that shares its memory with a member: a command, or a backup's worker. V8 would
 * let 64 MB of dead buffers pile up, and more of objects. Every command loads this file, so it loads Node's modules late.
 */

const GARBAGE_BYTES_MIN = 6 * 1024 * 1024;

export interface CollectedHeap {
  /** The size of all objects and buffers, including garbage. */
  heapBytes(): number;
  collectGarbage(): void;
}

export class GarbageLimit {
  readonly #heap: CollectedHeap;
  #liveBytes = Number.POSITIVE_INFINITY;

  constructor(heap: CollectedHeap = ownHeap()) {
    this.#heap = heap;
  }

  /** Collects garbage if much has piled up. */
  check(): void {
    const heapBytes = this.#heap.heapBytes();
    this.#liveBytes = Math.min(this.#liveBytes, heapBytes);

    // A collection takes time in proportion to what is live.
    const allowedBytes = Math.max(GARBAGE_BYTES_MIN, this.#liveBytes / 4);
    if (heapBytes - this.#liveBytes >= allowedBytes) this.collect();
  }

  collect(): void {
    this.#heap.collectGarbage();
    this.#liveBytes = this.#heap.heapBytes();
  }
}

export function ownHeap(): CollectedHeap {
  let collect: Collect | undefined;

  return {
    heapBytes() {
      const { used_heap_size, external_memory } = process.getBuiltinModule("node:v8").getHeapStatistics();
      return used_heap_size + external_memory;
    },
    collectGarbage() {
      collect ??= exposeCollector();
      collect();
    },
  };
}

export type Collect = (options?: {
  readonly type: "major" | "minor";
  readonly execution: "sync";
  readonly flavor?: "last-resort";
}) => void;

/** Returns V8's `gc`, which it exposes only under a flag. A context that is created while the flag is set keeps it. */
export function exposeCollector(): Collect {
  const { setFlagsFromString } = process.getBuiltinModule("node:v8");
  setFlagsFromString("--expose-gc");
  const collect = process.getBuiltinModule("node:vm").runInNewContext("gc") as Collect;
  setFlagsFromString("--no-expose-gc");
  return collect;
}
