/**
 * Measures the virtual address space that is left for new threads. V8 aborts the process if it cannot reserve a
 * thread's memory. Space is short only under `ulimit -v`, or on small boards with 39-bit addresses.
 */

import { nullOnError } from "@quorate/platform";
import { textOrEmpty } from "./best-effort.ts";
import { makeMallocFrugal } from "./malloc.ts";
import { virtualMemoryLimitBytes } from "./process-stats.ts";

/** The address space that V8 reserves for each thread's tables and code, beyond its heap and stack. */
const THREAD_EXTRA_BYTES = 288 * 1024 ** 2;

/**
 * Below this much free address space, {@link codeRangeLimit} caps a thread's reservation for compiled code at
 * CODE_RANGE_MB, which is enough for Quorate's code.
 */
const SHORT_BYTES = 16 * 1024 ** 3;
const CODE_RANGE_MB = 32;
/**
 * The address space that a thread needs with that cap. Measured, without THREAD_EXTRA_BYTES: 46 MiB once it has started,
 * and 57 in a snapshot.
 */
const THREAD_LEAST_BYTES = 96 * 1024 ** 2 + THREAD_EXTRA_BYTES;
/** Below this `ulimit -v`, {@link conserveAddressSpace} takes effect. */
const FRUGAL_BYTES = 6 * 1024 ** 3;
/** Addresses at or above this one belong to the kernel, and are too large to be exact as numbers. */
const USER_SPACE_END = 2 ** 52;

/** The contents of the files in /proc/self that describe the process's address space. */
interface AddressSpaceFacts {
  readonly maps: string;
  readonly limits: string;
  readonly status: string;
}

/** Returns the size of the largest mapping that the process could create, or Infinity if that is unknown. */
export function freeAddressBytes(): number {
  const read = (name: string): string => textOrEmpty(`/proc/self/${name}`, "latin1");
  return freeAddressBytesOf({ maps: read("maps"), limits: read("limits"), status: read("status") });
}

export function freeAddressBytesOf({ maps, limits, status }: AddressSpaceFacts): number {
  const limitBytes = Number(/^Max address space +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
  const takenBytes = 1024 * Number(/^VmSize:\s+(\d+) kB/m.exec(status)?.[1] ?? 0);
  return Math.max(0, Math.min(largestGap(maps), limitBytes - takenBytes));
}

/**
 * Returns the size of the largest gap between two user-space mappings. `maps` lists the mappings in ascending order. No
 * gap follows the stack, because the stack is the last user-space mapping. Returns Infinity if `maps` lists no mapping.
 */
function largestGap(maps: string): number {
  let end = 0;
  let largest = 0;
  for (const [, from, to] of maps.matchAll(/^([0-9a-f]+)-([0-9a-f]+) /gm)) {
    const start = Number.parseInt(from!, 16);
    if (start >= USER_SPACE_END) break;
    largest = Math.max(largest, start - end);
    end = Number.parseInt(to!, 16);
  }
  return end === 0 ? Number.POSITIVE_INFINITY : largest;
}

/**
 * Returns a worker resource limit that caps the reservation for compiled code if address space is short. V8 reserves
 * half a gigabyte by default, and aborts the process if that fails. With the cap, code runs up to 20% slower.
 */
export function codeRangeLimit(freeBytes: number = freeAddressBytes()): { readonly codeRangeSizeMb?: number } {
  return freeBytes < SHORT_BYTES ? { codeRangeSizeMb: CODE_RANGE_MB } : {};
}

/**
 * Throws an Error with the code "ENOMEM" if there is too little address space for a new thread. V8 would abort the
 * process if the thread were started anyway.
 */
export function checkThreadSpace(freeBytes: number = freeAddressBytes()): void {
  if (freeBytes >= THREAD_LEAST_BYTES) return;
  const need = `a thread needs ${THREAD_LEAST_BYTES / 1024 ** 2} MiB, free are ${Math.ceil(freeBytes / 1024 ** 2)} MiB`;
  throw Object.assign(new Error(`no address space left: ${need}; see "ulimit -v"`), { code: "ENOMEM" });
}

/**
 * Under a low `ulimit -v`, keeps the C library from reserving address space that it does not use, which would leave too
 * little for requests. Call it before the member starts its threads. Does nothing without FFI or glibc.
 */
export function conserveAddressSpace(): void {
  if (isAddressSpaceLow()) nullOnError(makeMallocFrugal);
}

export function isAddressSpaceLow(): boolean {
  return virtualMemoryLimitBytes() < FRUGAL_BYTES;
}
