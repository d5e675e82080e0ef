/** Sizes the member's caches, and limits what clients can make it keep, by its memory limit. */
import { getHeapStatistics } from "node:v8";
import type { MemberOptions, Platform } from "@quorate/member";

const MIB = 1024 * 1024;
const RECORD_CACHE_SHARE = 1 / 16;
const RECORD_CACHE_MIB_MIN = 4;
const RECORD_CACHE_MIB_MAX = 64;
const WATCHER_BYTES = 600;
/** Stays free at the limits: what a thread needs to start (address-space.ts), and a margin for garbage and deletes. */
const FREE_BYTES = 128 * MIB;

/** Returns the size of the cache of recent records: a sixteenth of `limitBytes`, from 4 to 64 MiB. */
export function recordMemoryFor(limitBytes: number): NonNullable<Platform["recordMemory"]> {
  const chunks = Math.floor((limitBytes * RECORD_CACHE_SHARE) / MIB);
  return { chunkBytes: MIB, cacheBytes: Math.min(Math.max(chunks, RECORD_CACHE_MIB_MIN), RECORD_CACHE_MIB_MAX) * MIB };
}

/**
 * Returns the limits near which the process would abort, or could start no thread to write or save its data. They are no
 * lower, and ignore a container's limit, because a member must not reject data on which an earlier release runs.
 */
export function memoryLimitsFor(addressBytes: number): Pick<MemberOptions, "stateLimits" | "watchLimits"> {
  // Measured: a busy member takes 80 MiB more than an idle one, and its state about a tenth more than is counted.
  const totalBytes = Math.floor(0.9 * Math.max(addressBytes - 80 * MIB - FREE_BYTES, 48 * MIB));
  return {
    // A third of what a lease counts is address space for garbage, which does not count against the heap's limit.
    stateLimits: { totalBytes, leaseBytes: Math.floor(1.25 * getHeapStatistics().heap_size_limit) },
    watchLimits: { maxWatchers: Math.floor(totalBytes / WATCHER_BYTES) },
  };
}
