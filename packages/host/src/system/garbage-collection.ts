/**
 * Drives V8's garbage collector: paces it while the member works (garbage-pacer.ts), and returns unused memory to the
 * operating system when the member is idle.
 */
import { performance } from "node:perf_hooks";
import { cachedDataVersionTag, getHeapStatistics, setFlagsFromString } from "node:v8";
import { nullOnError, type Timer, type Timers } from "@quorate/platform";
import { isAddressSpaceLow } from "./address-space.ts";
import { collectInBackground } from "./background-collection.ts";
import { type Collect, exposeCollector } from "./garbage-limit.ts";
import { GarbagePacer, type HeapSizes, type PacedHeap } from "./garbage-pacer.ts";
import { QUIET_INTERVAL_MS } from "./load-gauge.ts";
import { Malloc } from "./malloc.ts";
import { type MemoryReading, readMemory, readMemorySync } from "./memory-gauge.ts";

/** The largest heap that {@link V8Heap.releaseMemory} collects in one pause. An idle member's is a third of this. */
const SMALL_HEAP_BYTES = 48 * 1024 * 1024;
/** A process with less resident memory has too few free pages to be worth a trim, unless it rests. */
const TRIMMED_BYTES_MIN = 128 * 1024 * 1024;
const MALLOC_VARIABLES = ["MALLOC_MMAP_THRESHOLD_", "MALLOC_TRIM_THRESHOLD_", "GLIBC_TUNABLES"];

/**
 * By default, V8 compares the growth of buffers with the limit of its own small heap, and so runs a full collection
 * after as little as 8 MB. With 200 MB of writes a second, that uses a quarter of the CPU time (bench/pods.ts). This
 * flag gives buffers a limit that grows with them.
 *
 * Like most V8 flags, it makes V8 reject compiled code that was cached without it, including the code of Node's own
 * modules. That would double the CPU time of a start, so the flag is set only when the member comes under load.
 */
const BUFFER_LIMIT_FLAG = "external-memory-accounted-in-global-limit";
/** The flags for buffers are transitional, and a V8 without them would complain on stderr. */
const HAS_BUFFER_FLAGS = process.version.startsWith("v26.");

function setBufferLimit(isSet: boolean): void {
  if (HAS_BUFFER_FLAGS) setFlagsFromString(`--${isSet ? "" : "no-"}${BUFFER_LIMIT_FLAG}`);
}

/** Lets the heap triple between two full collections, or leaves its growth to V8. */
function setFixedGrowth(isSet: boolean): void {
  setFlagsFromString(`--heap-growing-percent=${isSet ? 200 : 0}`);

  // V8 would still let the buffers grow by only 30 %, which doubles its full collections (bench/pods.ts).
  if (HAS_BUFFER_FLAGS) setFlagsFromString(`--external-memory-max-growing-factor=${isSet ? 3 : 1.3}`);
}

const FLAG_SETTERS = [setBufferLimit, setFixedGrowth];

/** Calls `run` under the V8 flags that the process started with, so that the next start accepts code that it caches. */
export function withStartupFlags(run: () => void): void {
  const settersInUse: typeof FLAG_SETTERS = [];
  for (const setFlag of FLAG_SETTERS) {
    // V8's flags cannot be read back, but the tag changes with them.
    const tag = cachedDataVersionTag();
    setFlag(false);
    if (cachedDataVersionTag() !== tag) settersInUse.push(setFlag);
  }

  try {
    run();
  } finally {
    for (const setFlag of settersInUse) setFlag(true);
  }
}

/** The main thread's heap. */
export class V8Heap implements PacedHeap {
  #collect: Collect | undefined;
  /** Null without FFI or glibc, where the free pages stay in the process for later use. Undefined until it is needed. */
  #malloc: Malloc | null | undefined;
  /** True if `conserveAddressSpace` or the operator has set malloc's thresholds, which must stay. */
  readonly #isTuned = isAddressSpaceLow() || MALLOC_VARIABLES.some((name) => name in process.env);
  #isPaced = false;
  #utilization = performance.eventLoopUtilization();

  sizes(): HeapSizes {
    const { used_heap_size, external_memory } = getHeapStatistics();
    return { objectBytes: used_heap_size, bufferBytes: external_memory };
  }

  expectLoad(): void {
    if (!this.#isPaced) setBufferLimit(true);
    this.#isPaced = true;
    this.#malloc?.keepFreePages(true);
  }

  collectYoung(): void {
    this.#collector()({ type: "minor", execution: "sync" });
  }

  startFullCollection(done: () => void): void {
    void collectInBackground().then(done);
  }

  collectAll(): void {
    this.#collector()();
  }

  allowGrowth(isAllowed: boolean): void {
    setFixedGrowth(isAllowed);
    if (isAllowed) this.#malloc?.keepFreePages(true);
  }

  busyShare(): number {
    const before = this.#utilization;
    this.#utilization = performance.eventLoopUtilization();
    return performance.eventLoopUtilization(this.#utilization, before).utilization;
  }

  /**
   * Collects all garbage, and returns the freed memory to the operating system. A member calls it after being
   * idle for a while. Never rejects.
   *
   * A small heap gets V8's last-resort collection, which blocks the event loop for tens of milliseconds. That also drops
   * code that only startup needed, and saves 9 MB in an idle member. A large heap, such as with many clients or leases,
   * would block far longer, so it is collected incrementally.
   */
  async releaseMemory(): Promise<void> {
    if (this.sizes().objectBytes > SMALL_HEAP_BYTES) await collectInBackground();
    if (this.sizes().objectBytes <= SMALL_HEAP_BYTES) this.#collectEverything();
    this.trim();
  }

  /**
   * Collects all garbage in one pause, and returns the pages of freed buffers to the operating system, so that V8 can get
   * them for objects.
   */
  releaseNow(): void {
    this.collectAll();

    // Another thread frees the buffers, and the next collection waits for it.
    this.collectYoung();
    this.#allocator()?.trimNow();
  }

  trim(): void {
    if (process.memoryUsage.rss() >= TRIMMED_BYTES_MIN) this.#allocator()?.trim();
  }

  rest(): void {
    if (!this.#isTuned) this.#allocator()?.keepFreePages(false);
    this.#allocator()?.trim();
  }

  #allocator(): Malloc | null {
    if (this.#malloc === undefined) this.#malloc = nullOnError(() => new Malloc());
    return this.#malloc;
  }

  #collectEverything(): void {
    this.#collector()({ type: "major", execution: "sync", flavor: "last-resort" });
  }

  #collector(): Collect {
    this.#collect ??= exposeCollector();
    return this.#collect;
  }
}

/** The limit is read again this often, to follow a resized pod. */
const LIMIT_READING_MS = 60_000;

/** Paces the collections of `heap`, and keeps the process alive, until the returned timer is cancelled. */
export function paceGarbageCollection(heap: PacedHeap, timers: Timers): Timer {
  const pacer = new GarbagePacer(heap, readMemorySync().limitBytes);
  const followLimit = ({ limitBytes, freeBytes }: MemoryReading): void => {
    if (freeBytes !== null) pacer.limitBytes = limitBytes;
  };

  let next: Timer;
  let sinceReadingMs = 0;
  const check = (): void => {
    const delayMs = pacer.check();

    sinceReadingMs += delayMs;
    if (sinceReadingMs >= LIMIT_READING_MS) {
      sinceReadingMs = 0;
      void readMemory().then(followLimit);
    }

    // An idle member is not woken just for this.
    const slackMs = delayMs >= QUIET_INTERVAL_MS ? delayMs / 2 : undefined;
    next = timers.after(delayMs, check, slackMs);
  };

  check();
  return { cancel: () => next.cancel() };
}
