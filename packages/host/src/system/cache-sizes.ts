/** Sizes the member's caches, and limits what clients can make it keep, by its memory limit. */
import { getHeapStatistics } from "node:v8";
import type { MemberOptions, Platform } from "@quorate/member";
import { readMemory, readMemorySync } from "./memory-gauge.ts";

const MIB = 1024 * 1024;
const SMALL_MEMORY_BYTES = 256 * MIB;
const RECORD_CACHE_SHARE = 1 / 16;
const RECORD_CACHE_MIB_MIN = 4;
const RECORD_CACHE_MIB_MAX = 64;

/** Returns the size of the cache of recent records: a sixteenth of the memory beyond 256 MiB, from 4 to 64 MiB. */
export function recordMemoryFor(limitBytes: number): NonNullable<Platform["recordMemory"]> {
  const chunks = Math.floor(((limitBytes - SMALL_MEMORY_BYTES) * RECORD_CACHE_SHARE) / MIB);
  return { chunkBytes: MIB, cacheBytes: Math.min(Math.max(chunks, RECORD_CACHE_MIB_MIN), RECORD_CACHE_MIB_MAX) * MIB };
}

/** Connects the member's account of memory to the gauge. `limitBytes` is the limit at the start. */
export function memoryLimitsFor(
  limitBytes: number,
  { setAsideBytes = 0 }: { readonly setAsideBytes?: number } = {},
): Pick<MemberOptions, "memoryLimits" | "watchLimits"> {
  return {
    memoryLimits: {
      limitBytes,
      setAsideBytes,
      heapBytes: getHeapStatistics().heap_size_limit,
      measure: (done) => void readMemory().then(done),
    },
    watchLimits: { freeBytes: () => readMemorySync().freeBytes ?? Number.POSITIVE_INFINITY },
  };
}
