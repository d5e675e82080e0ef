/**
 * Decides when to collect garbage earlier than V8 would. A member's garbage is mostly buffers, which lie outside V8's
 * heap. Left alone, V8 lets 64 MB of dead buffers accumulate, and fills up to 128 MB with young objects. The C library
 * rarely returns such a peak to the operating system.
 *
 * - A young collection takes about a millisecond. It runs whenever a few megabytes have been allocated, so that the
 *   same pages are used again and again.
 * - A full collection also frees the buffers that outlived two young collections. It pauses the event loop for several
 *   milliseconds, so a busy loop gets one only every ten seconds, at the beginning of a burst of load, or when memory
 *   is short. A load with quiet moments gets one as soon as that is worthwhile.
 * - An incremental collection can fall behind a burst of large requests. Before that exhausts a small memory limit, a
 *   full collection blocks the event loop.
 * - A heap that fills most of the memory limit has no room for old garbage or free pages, so both go early.
 * - V8 keeps the pages of dead objects. They are released when a nearly full heap has lost half its objects, at most
 *   every ten seconds.
 * - After an idle period, V8 keeps the heap small, and runs several full collections a second under load. So once the
 *   load has outlasted a burst, the heap may triple between two of them, unless memory is short.
 * - When a busy period is over, one more full collection frees what it left behind, even if a few writes continue.
 * - Even an idle member leaves old garbage, and its compilers leave free pages for hours. Both go once a minute.
 * - A light load leaves old garbage between quiet moments. The young generation then stops growing, and each megabyte of
 *   young garbage is collected and trimmed (bench/steady-memory.ts).
 * - Under a light load, V8 shrinks the heap only while many of its pages are unused. Most of the time, the pacer checks
 *   such a heap as rarely as an idle one. It notices a heavier load within a few seconds.
 * - A process whose checks run late may lack CPU time, for example under a CPU limit. A full collection could stall it for
 *   a second, so it puts off shrinking, trimming and early full collections (`limited-leader` in bench/gray-failures.ts).
 *   A nearly full heap is still trimmed.
 * - The gaps between live buffers stay resident. While the loop has time to spare, they are trimmed now and then.
 *
 * The sizes were chosen with bench/control-plane.ts, bench/cluster-memory.ts, bench/pods.ts and bench/node-leases.ts.
 */

import { LoadGauge } from "./load-gauge.ts";

/** The sizes of a heap in bytes, garbage included. */
export interface HeapSizes {
  readonly objectBytes: number;
  readonly bufferBytes: number;
  /** The room in V8's pages that holds no object: gaps in the old generation, and the rest of the young one. */
  readonly unusedBytes: number;
}

/**
 * How V8 sizes the heap:
 * - "shrinking": it compacts the heap and shrinks the young generation, at the price of more full collections;
 * - "small": the young generation does not grow;
 * - "default": by its own heuristics;
 * - "large": the heap may triple between two of its full collections.
 */
export type HeapPolicy = "shrinking" | "small" | "default" | "large";

export interface PacedHeap {
  sizes(): HeapSizes;
  /** Tunes V8 and the C library for speed rather than size. */
  expectLoad(): void;
  /** Collects the young generation. Its buffers may be freed a moment later, by another thread. */
  collectYoung(): void;
  /** Starts an incremental collection of the whole heap, and calls `done` when it has finished. */
  startFullCollection(done: () => void): void;
  /** Collects the whole heap in one pause. */
  collectAll(): void;
  /** Collects the whole heap, and has V8 return the pages that it keeps for new objects. Never rejects. */
  releaseMemory(): Promise<void>;
  /** A heap begins with the policy "default". */
  setPolicy(policy: HeapPolicy): void;
  /** Starts returning the C library's free pages to the operating system. */
  trim(): void;
  /** Like `trim`, even in a small process, and has the C library return further pages at once until load begins. */
  rest(): void;
  /** Returns the share of time, from 0 to 1, that the event loop was busy since the previous call. */
  busyShare(): number;
}

const MIB = 1024 * 1024;
/** A heap of less than this size, as in a member that starts or has no load, is collected only while it is quiet. */
const PACED_BYTES_MIN = 40 * MIB;
/**
 * A young collection runs when this many bytes of objects, or of buffers, have been allocated. A busy event loop waits
 * longer, so that fewer requests are in progress at two collections in a row and reach the old generation.
 */
const YOUNG_BYTES = 4 * MIB;
const BUSY_YOUNG_BYTES = 12 * MIB;
/** The least growth of old buffers for which a full collection is started. */
const OLD_BYTES_MIN = 12 * MIB;
/** A large key index consists of live buffers. It may grow by this share between two full collections. */
const OLD_GROWTH_SHARE = 1 / 8;
/** A full collection slows requests for about 25 ms. One in this interval stays out of the 99th percentile. */
const FULL_INTERVAL_MS = 10_000;
/** The event loop has time to spare while it is busy for less than this share of the time. */
const BUSY_SHARE_MAX = 0.5;
/** The number of full collections at the beginning of a busy period. They keep a short burst from raising the peak. */
const BURST_COLLECTIONS = 3;
/** Free pages are trimmed after this many young collections in a row with time to spare. */
const TRIM_EVERY_COLLECTIONS = 3;
/** Memory is short when old buffers have grown by this share of the memory limit. A heap of that size may not triple. */
const LIMIT_SHARE = 1 / 8;
/**
 * A blocking collection runs when buffers have grown by this share of the memory limit, unless the heap has so many
 * objects that the pause would be long.
 */
const URGENT_LIMIT_SHARE = 1 / 7;
const URGENT_OBJECT_BYTES_MAX = 128 * MIB;
/**
 * A heap of this share of the memory limit is nearly full. It gets a full collection whenever its old generation has grown
 * by the second share, or by a quarter of its objects if that is more.
 */
const NEARLY_FULL_LIMIT_SHARE = 0.6;
const NEARLY_FULL_GROWTH_SHARE = 1 / 64;
/** Objects count this many times toward a nearly full heap, because V8 keeps gaps between them, and freed pages. */
const OBJECT_WEIGHT = 2;

/** A busy period is over when the event loop has had time to spare for this long. */
const BUSY_PERIOD_END_MS = 10_000;

/** A quiet heap with fewer objects than {@link PACED_BYTES_MIN} gets a full collection in this interval. */
const QUIET_FULL_INTERVAL_MS = 60_000;
/** Such a heap gets a young collection after this much allocation, and an early full one for this much old garbage. */
const QUIET_YOUNG_BYTES = MIB;
const QUIET_OLD_BYTES = 4 * MIB;
/** A load counts as light once it has left this much old garbage. */
const LIGHT_OLD_BYTES = 1.5 * MIB;
/** Under a light load, a heap shrinks while this much of it is unused. */
const SHRINK_UNUSED_BYTES = 8 * MIB;

export class GarbagePacer {
  readonly #heap: PacedHeap;
  readonly #limitBytes: number;
  readonly #load = new LoadGauge();
  /** The smallest sizes since the last young collection, which approximate the old generation. */
  #oldObjectBytes = Number.POSITIVE_INFINITY;
  #oldBufferBytes = Number.POSITIVE_INFINITY;
  /** The smallest size of the buffers since the last full collection, which approximates the live buffers. */
  #liveBufferBytes = Number.POSITIVE_INFINITY;
  /** The same for objects and buffers together. */
  #liveBytes = Number.POSITIVE_INFINITY;
  /** The largest old generation of a nearly full heap since its pages were last released. */
  #fullObjectBytes = 0;
  #sinceReleaseMs: number = FULL_INTERVAL_MS;
  #isCollecting = false;
  #isBusy = false;
  #policy: HeapPolicy = "default";
  /** The number of young collections in a row before which the event loop had time to spare. */
  #spareCollections = 0;
  /** The number of full collections since the event loop last had time to spare. */
  #busyFullCollections = 0;
  /** The time since the last young collection of a busy event loop; null if its garbage has been released. */
  #sinceBusyMs: number | null = null;
  #sinceFullMs: number = FULL_INTERVAL_MS;

  /** @param limitBytes The memory limit of the process. */
  constructor(heap: PacedHeap, limitBytes: number) {
    this.#heap = heap;
    this.#limitBytes = limitBytes;
  }

  /**
   * Collects garbage if that is due. Returns the delay in milliseconds until it should be called again.
   *
   * @param lateMs How much later than planned this call is.
   */
  check(lateMs: number = 0): number {
    const { objectBytes, bufferBytes, unusedBytes } = this.#heap.sizes();
    this.#oldObjectBytes = Math.min(this.#oldObjectBytes, objectBytes);
    this.#oldBufferBytes = Math.min(this.#oldBufferBytes, bufferBytes);
    this.#liveBufferBytes = Math.min(this.#liveBufferBytes, bufferBytes);
    const totalBytes = objectBytes + bufferBytes;
    this.#liveBytes = Math.min(this.#liveBytes, totalBytes);
    const youngBytes = Math.max(objectBytes - this.#oldObjectBytes, bufferBytes - this.#oldBufferBytes);
    // This precedes the collections below, because dead buffers are still counted right after a young collection.
    const oldGarbageBytes = this.#oldBufferBytes - this.#liveBufferBytes;

    const isUrgent = bufferBytes - this.#liveBufferBytes >= this.#limitBytes * URGENT_LIMIT_SHARE;
    const isNearlyFull = objectBytes * OBJECT_WEIGHT + bufferBytes >= this.#limitBytes * NEARLY_FULL_LIMIT_SHARE;
    if (isNearlyFull) this.#fullObjectBytes = Math.max(this.#fullObjectBytes, this.#oldObjectBytes);

    if (isUrgent && objectBytes <= URGENT_OBJECT_BYTES_MAX) {
      this.#heap.collectAll();
      this.#liveBufferBytes = Number.POSITIVE_INFINITY;
    } else if (isNearlyFull) {
      this.#collectNearlyFull(youngBytes);
    } else if (totalBytes >= PACED_BYTES_MIN && youngBytes >= (this.#isBusy ? BUSY_YOUNG_BYTES : YOUNG_BYTES)) {
      this.#collect();
    }

    const hasFewObjects = objectBytes < PACED_BYTES_MIN;
    const isBetweenBursts = this.#sinceBusyMs !== null;
    this.#load.observe(totalBytes, lateMs);
    if (isBetweenBursts || !hasFewObjects) this.#load.isLight = false;
    this.#updatePolicy(totalBytes, unusedBytes);

    const delayMs = this.#load.planNextCheck();
    this.#sinceFullMs += delayMs;

    const isQuiet = !this.#load.isActive || this.#load.isLight;
    if (isQuiet && hasFewObjects && !this.#isCollecting) this.#collectQuiet(youngBytes, oldGarbageBytes, isNearlyFull);

    this.#releaseAfterBusyPeriod(delayMs);
    this.#releaseAfterShrinking(objectBytes, delayMs);
    return delayMs;
  }

  #updatePolicy(totalBytes: number, unusedBytes: number): void {
    const mayShrink = !this.#load.isActive && !this.#load.isStarved && unusedBytes >= SHRINK_UNUSED_BYTES;
    const hasRoomToGrow = totalBytes < this.#limitBytes * LIMIT_SHARE;

    let policy: HeapPolicy = "default";
    if (this.#load.isLight) policy = mayShrink ? "shrinking" : "small";
    else if (this.#load.isSustained && hasRoomToGrow) policy = "large";

    if (policy !== this.#policy) this.#heap.setPolicy(policy);
    this.#policy = policy;
  }

  #collectQuiet(youngBytes: number, oldGarbageBytes: number, isNearlyFull: boolean): void {
    const mayCollectEarly = !this.#load.isStarved && oldGarbageBytes >= QUIET_OLD_BYTES;
    const intervalMs = mayCollectEarly ? FULL_INTERVAL_MS : QUIET_FULL_INTERVAL_MS;
    const hasMuchOldGarbage = oldGarbageBytes >= this.#worthwhileGarbageBytes();
    const isBetweenBursts = this.#sinceBusyMs !== null;
    if (oldGarbageBytes >= LIGHT_OLD_BYTES && !isBetweenBursts) this.#load.isLight = true;

    if (this.#sinceFullMs >= intervalMs || hasMuchOldGarbage) {
      this.#startFullCollection(() => this.#heap.rest());
    } else if (youngBytes >= QUIET_YOUNG_BYTES && !isBetweenBursts) {
      // A starved process needs this collection too, because it reveals the size of the old garbage.
      this.#collectYoungEarly();
      if (this.#load.isStarved && !isNearlyFull) return;

      if (this.#load.isLight) this.#heap.rest();
      else this.#heap.trim();
    }
  }

  /** The next check finds the size of the old generation, when the buffers have been freed. */
  #collectYoungEarly(): void {
    this.#heap.collectYoung();
    this.#oldObjectBytes = Number.POSITIVE_INFINITY;
    this.#oldBufferBytes = Number.POSITIVE_INFINITY;
  }

  #releaseAfterShrinking(objectBytes: number, elapsedMs: number): void {
    this.#sinceReleaseMs += elapsedMs;
    const hasShrunk = this.#fullObjectBytes >= PACED_BYTES_MIN && objectBytes <= this.#fullObjectBytes / 2;
    if (!hasShrunk || this.#sinceReleaseMs < FULL_INTERVAL_MS) return;

    this.#sinceReleaseMs = 0;
    this.#fullObjectBytes = 0;
    void this.#heap.releaseMemory();
  }

  #releaseAfterBusyPeriod(elapsedMs: number): void {
    if (this.#sinceBusyMs === null) return;
    this.#sinceBusyMs += elapsedMs;
    if (this.#sinceBusyMs < BUSY_PERIOD_END_MS || this.#isCollecting) return;
    this.#sinceBusyMs = null;
    this.#startFullCollection(() => this.#heap.trim());
  }

  #collect(): void {
    this.#heap.expectLoad();
    this.#heap.collectYoung();
    this.#isBusy = this.#heap.busyShare() >= BUSY_SHARE_MAX;
    this.#load.countYoungCollection();
    if (this.#isBusy) {
      this.#spareCollections = 0;
      this.#sinceBusyMs = 0;
    } else {
      this.#busyFullCollections = 0;
      if (++this.#spareCollections % TRIM_EVERY_COLLECTIONS === 0) this.#heap.trim();
    }
    if (this.#isFullCollectionDue()) this.#startFullCollection();
    ({ objectBytes: this.#oldObjectBytes, bufferBytes: this.#oldBufferBytes } = this.#heap.sizes());
  }

  #collectNearlyFull(youngBytes: number): void {
    const garbageBytesMax = this.#limitBytes * NEARLY_FULL_GROWTH_SHARE;
    const grownBytes = this.#oldObjectBytes + this.#oldBufferBytes - this.#liveBytes;
    const isFullCollectionDue = grownBytes >= Math.max(garbageBytesMax, this.#oldObjectBytes / 4);
    if (isFullCollectionDue && !this.#isCollecting) {
      this.#startFullCollection(() => this.#heap.rest());
    } else if (youngBytes >= Math.min(garbageBytesMax / 2, BUSY_YOUNG_BYTES)) {
      this.#collectYoungEarly();
      this.#heap.rest();
    }
  }

  #isFullCollectionDue(): boolean {
    if (this.#isCollecting) return false;
    const grownBytes = this.#oldBufferBytes - this.#liveBufferBytes;
    if (grownBytes < this.#worthwhileGarbageBytes()) return false;
    if (this.#sinceFullMs >= FULL_INTERVAL_MS) return true;
    return this.#busyFullCollections < BURST_COLLECTIONS || grownBytes >= this.#limitBytes * LIMIT_SHARE;
  }

  /** The cost of a full collection grows with the objects, so a larger heap must promise to free more. */
  #worthwhileGarbageBytes(): number {
    return Math.max(OLD_BYTES_MIN, this.#oldObjectBytes / 2, this.#liveBufferBytes * OLD_GROWTH_SHARE);
  }

  #startFullCollection(done?: () => void): void {
    this.#isCollecting = true;
    this.#sinceFullMs = 0;
    this.#busyFullCollections++;
    this.#heap.startFullCollection(() => {
      this.#isCollecting = false;
      this.#liveBufferBytes = Number.POSITIVE_INFINITY;
      this.#liveBytes = Number.POSITIVE_INFINITY;
      done?.();
    });
  }
}
