/**
 * How much address space is left for threads. V8 ends the process if it finds no room for one. Most machines have plenty; a limit
 * (`ulimit -v`), or a small board whose processes have 39 bits of addresses, leaves less.
 */
import { readFileSync } from "node:fs";

/**
 * With less free address space than this, {@link codeRangeLimit} limits what a thread reserves for compiled code to
 * CODE_RANGE_MB, which is enough for ours.
 */
const SHORT_BYTES = 16 * 1024 ** 3;
const CODE_RANGE_MB = 32;
/** Address space that a thread then needs in all. */
const THREAD_LEAST_BYTES = 256 * 1024 ** 2;
/** Addresses from here on are the kernel's, and too large to be exact as numbers. */
const USER_SPACE_END = 2 ** 52;

/** What Linux states about the process's address space: the texts of files in /proc/self. */
interface AddressSpaceFacts {
  readonly maps: string;
  readonly limits: string;
  readonly status: string;
}

/** The largest new mapping that the process could make; infinite where the system does not state it. */
export function freeAddressBytes(): number {
  try {
    const read = (name: string): string => readFileSync(`/proc/self/${name}`, "latin1");
    return freeAddressBytesOf({ maps: read("maps"), limits: read("limits"), status: read("status") });
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

export function freeAddressBytesOf({ maps, limits, status }: AddressSpaceFacts): number {
  const limitBytes = Number(/^Max address space +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
  const takenBytes = 1024 * Number(/^VmSize:\s+(\d+) kB/m.exec(status)?.[1] ?? 0);
  return Math.max(0, Math.min(largestGap(maps), limitBytes - takenBytes));
}

/**
 * The largest gap between two mappings, which are listed in ascending order. The stack is the last one of the process
 * itself.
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
 * Limits what a new thread reserves for compiled code where address space is short: V8's own choice is half a gigabyte,
 * and the process ends if there is no room for it. With the limit, code runs up to a fifth slower.
 */
export function codeRangeLimit(freeBytes: number = freeAddressBytes()): { readonly codeRangeSizeMb?: number } {
  return freeBytes < SHORT_BYTES ? { codeRangeSizeMb: CODE_RANGE_MB } : {};
}

/** Throws an Error with the code "ENOMEM" if there is no room for a thread: V8 would end the process. */
export function checkThreadSpace(freeBytes: number = freeAddressBytes()): void {
  if (freeBytes >= THREAD_LEAST_BYTES) return;
  const need = `a thread needs ${THREAD_LEAST_BYTES / 1024 ** 2} MiB, free are ${Math.ceil(freeBytes / 1024 ** 2)} MiB`;
  throw Object.assign(new Error(`no address space left: ${need}; see "ulimit -v"`), { code: "ENOMEM" });
}
