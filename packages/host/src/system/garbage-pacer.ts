/**
 * Decides when to collect garbage earlier than V8 would. A member's garbage is mostly buffers, which lie outside V8's
 * heap. Left alone, V8 lets 64 MB of dead buffers accumulate, and fills up to 128 MB with young objects. The C library
 * rarely returns such a peak to the operating system.
 *
 * Under load, for a low peak and a low 99th percentile:
 * - A young collection takes about a millisecond, and runs whenever a few megabytes have been allocated. While the event
 *   loop has time to spare, the gaps between live buffers are trimmed too.
 * - A full collection frees the buffers that outlived two young ones. It pauses the loop for several milliseconds, so a
 *   busy loop gets one only at the beginning of a burst, and then every ten seconds.
 * - V8 would run several a second after an idle period. Once the load has outlasted a burst, the heap may triple instead.
 *
 * At rest, so that the memory falls again and stays there:
 * - When a busy period is over, one more full collection frees what it left behind.
 * - Even an idle member leaves old garbage, and its compilers leave free pages for hours. Both go once a minute.
 *
 * Near the memory limit, so that garbage gets no member killed:
 * - A full collection blocks the loop if incremental ones fall behind a burst of large requests.
 * - A nearly full heap loses its garbage and free pages early, and V8's pages once half its objects are gone.
 *
 * The sizes were chosen with bench/control-plane.ts, bench/cluster-memory.ts, bench/pods.ts and bench/node-leases.ts.
 */

import { LoadGauge, QUIET_INTERVAL_MS } from "./load-gauge.ts";

/** The sizes of a heap in bytes, garbage included. */
export interface HeapSizes {
  readonly objectBytes: number;
  readonly bufferBytes: number;
}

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
  /** Lets the heap triple between two of V8's full collections, or leaves its growth to V8, as at the start. */
  allowGrowth(isAllowed: boolean): void;
  /** Starts returning the C library's free pages to the operating system. */
  trim(): void;
  /** Like `trim`, even in a small process, and has the C library return further pages at once until load begins. */
  rest(): void;
  /** Returns the share of time, from 0 to 1, that the event loop was busy since the previous call. */
  busyShare(): number;
}

const MIB = 1024 * 1024;
/** A heap of less than this size, as in a member that starts or has no load, is collected only while it is idle. */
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

/** An idle heap with fewer objects than {@link PACED_BYTES_MIN} gets a full collection in this interval. */
const IDLE_FULL_INTERVAL_MS = 60_000;

export class GarbagePacer {
  /** The memory limit of the process, which may change. */
  limitBytes: number;

  readonly #heap: PacedHeap;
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
  #mayGrow = false;
  /** The number of young collections in a row before which the event loop had time to spare. */
  #spareCollections = 0;
  /** The number of full collections since the event loop last had time to spare. */
  #busyFullCollections = 0;
  /** The time since the last young collection of a busy event loop; null if its garbage has been released. */
  #sinceBusyMs: number | null = null;
  #sinceFullMs: number = FULL_INTERVAL_MS;

  constructor(heap: PacedHeap, limitBytes: number) {
    this.#heap = heap;
    this.limitBytes = limitBytes;
  }

  /** Collects garbage if that is due. Returns the delay in milliseconds until it should be called again. */
  check(): number {
    const { objectBytes, bufferBytes } = this.#heap.sizes();
    this.#oldObjectBytes = Math.min(this.#oldObjectBytes, objectBytes);
    this.#oldBufferBytes = Math.min(this.#oldBufferBytes, bufferBytes);
    this.#liveBufferBytes = Math.min(this.#liveBufferBytes, bufferBytes);
    const totalBytes = objectBytes + bufferBytes;
    this.#liveBytes = Math.min(this.#liveBytes, totalBytes);
    const youngBytes = Math.max(objectBytes - this.#oldObjectBytes, bufferBytes - this.#oldBufferBytes);

    const isUrgent = bufferBytes - this.#liveBufferBytes >= this.limitBytes * URGENT_LIMIT_SHARE;
    const isNearlyFull = objectBytes * OBJECT_WEIGHT + bufferBytes >= this.limitBytes * NEARLY_FULL_LIMIT_SHARE;
    if (isNearlyFull) this.#fullObjectBytes = Math.max(this.#fullObjectBytes, this.#oldObjectBytes);

    if (isUrgent && objectBytes <= URGENT_OBJECT_BYTES_MAX) {
      this.#heap.collectAll();
      this.#liveBufferBytes = Number.POSITIVE_INFINITY;
    } else if (isNearlyFull) {
      this.#collectNearlyFull(youngBytes);
    } else if (totalBytes >= PACED_BYTES_MIN && youngBytes >= (this.#isBusy ? BUSY_YOUNG_BYTES : YOUNG_BYTES)) {
      this.#collect();
    }

    const delayMs = this.#load.observe(totalBytes);
    this.#sinceFullMs += delayMs;

    const mayGrow = this.#load.isSustained && totalBytes < this.limitBytes * LIMIT_SHARE;
    if (mayGrow !== this.#mayGrow) this.#heap.allowGrowth(mayGrow);
    this.#mayGrow = mayGrow;

    const isIdleAndSmall = delayMs === QUIET_INTERVAL_MS && objectBytes < PACED_BYTES_MIN;
    if (isIdleAndSmall && this.#sinceFullMs >= IDLE_FULL_INTERVAL_MS && !this.#isCollecting)
      this.#startFullCollection(() => this.#heap.rest());

    this.#releaseAfterBusyPeriod(delayMs);
    this.#releaseAfterShrinking(objectBytes, delayMs);
    return delayMs;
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
    const garbageBytesMax = this.limitBytes * NEARLY_FULL_GROWTH_SHARE;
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
    return this.#busyFullCollections < BURST_COLLECTIONS || grownBytes >= this.limitBytes * LIMIT_SHARE;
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
