/** Measures and frees the memory of the process at once, for work that is about to take a lot of it. */
import { getHeapStatistics } from "node:v8";
import type { MemberOptions } from "@quorate/member";
import { freeAddressBytes } from "./address-space.ts";
import { freeMemorySync } from "./free-memory.ts";
import { V8Heap } from "./garbage-collection.ts";

/** Stays free at the limits: what a thread needs to start (address-space.ts), and a margin for garbage and deletes. */
export const FREE_ADDRESS_BYTES: number = 128 * 1024 * 1024;

export function processMemoryOf(heap: V8Heap = new V8Heap()): MemberOptions["processMemory"] {
  return { freeBytes: allocatableBytes, collectGarbage: () => heap.releaseNow() };
}

/** Measures what the container or machine has free, in bytes. Infinity if that is unknown. */
export function measureFreeBytes(): number {
  return freeMemorySync("/", { withCgroupSwap: true })?.freeBytes ?? Number.POSITIVE_INFINITY;
}

/** Measures what the process can still take under all its limits, in bytes. V8's heap limits the leases. */
export function allocatableBytes(): number {
  const addressBytes = freeAddressBytes() - FREE_ADDRESS_BYTES;
  return Math.min(measureFreeBytes(), addressBytes, getHeapStatistics().total_available_size);
}
