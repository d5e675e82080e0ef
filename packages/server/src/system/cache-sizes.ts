/** Sizes the member's caches by its memory limit, so that a small container keeps its memory for keys and requests. */
import type { Platform } from "@quorate/member";

const MIB = 1024 * 1024;
const RECORD_CACHE_SHARE = 1 / 16;
const RECORD_CACHE_MIB_MIN = 4;
const RECORD_CACHE_MIB_MAX = 64;

/** Returns the size of the cache of recent records: a sixteenth of `limitBytes`, from 4 to 64 MiB. */
export function recordMemoryFor(limitBytes: number): NonNullable<Platform["recordMemory"]> {
  const chunks = Math.floor((limitBytes * RECORD_CACHE_SHARE) / MIB);
  return { chunkBytes: MIB, cacheBytes: Math.min(Math.max(chunks, RECORD_CACHE_MIB_MIN), RECORD_CACHE_MIB_MAX) * MIB };
}
