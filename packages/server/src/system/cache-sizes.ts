/** Sizes the member's caches, and limits what clients can make it keep, by its memory limit. */
import { getHeapStatistics } from "node:v8";
import type { MemberOptions, MemoryMeasurement, Platform } from "@quorate/member";
import { readMemory, readMemorySync } from "./memory-gauge.ts";

const MIB = 1024 * 1024;
const SMALL_MEMORY_BYTES = 256 * MIB;
const RECORD_CACHE_SHARE = 1 / 16;
const RECORD_CACHE_MIB_MIN = 4;
const RECORD_CACHE_MIB_MAX = 64;
const WATCHER_BYTES = 600;

/** Returns the size of the cache of recent records: a sixteenth of the memory beyond 256 MiB, from 4 to 64 MiB. */
export function recordMemoryFor(limitBytes: number): NonNullable<Platform["recordMemory"]> {
  const chunks = Math.floor(((limitBytes - SMALL_MEMORY_BYTES) * RECORD_CACHE_SHARE) / MIB);
  return { chunkBytes: MIB, cacheBytes: Math.min(Math.max(chunks, RECORD_CACHE_MIB_MIN), RECORD_CACHE_MIB_MAX) * MIB };
}

/**
 * Returns the limits near which the process would be killed or abort, or could start no thread to write or save its
 * data. They are no lower, because a member must not reject data on which an earlier release runs.
 */
export function memoryLimitsFor(addressBytes: number): Pick<MemberOptions, "stateLimits" | "watchLimits"> {
  const totalBytes = stateBytesIn(addressBytes);
  // A third of what a lease counts is address space for garbage, which does not count against the heap's limit.
  const leaseBytes = Math.floor(1.25 * getHeapStatistics().heap_size_limit);

  const freeBytes = (): number => readMemorySync().freeBytes ?? Number.POSITIVE_INFINITY;

  return {
    stateLimits: { totalBytes, leaseBytes, measure: (done) => void measureMemory().then(done) },
    watchLimits: { maxWatchers: Math.floor(totalBytes / WATCHER_BYTES), freeBytes },
  };
}

async function measureMemory(): Promise<MemoryMeasurement | null> {
  const { limitBytes, freeBytes } = await readMemory();
  return freeBytes === null ? null : { expectedBytes: stateBytesIn(limitBytes), freeBytes };
}

/** A busy member takes 80 MiB beside its state, and the state up to a tenth more than is counted. Both are measured. */
function stateBytesIn(memoryBytes: number): number {
  return Math.floor(0.9 * Math.max(memoryBytes - 80 * MIB, 48 * MIB));
}
