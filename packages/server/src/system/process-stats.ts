/** Figures about this process: file descriptors, memory and traffic. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import type { Intervals, Log } from "@quorate/platform";

const OWN = "/proc/self/fd";

/** Infinite if there is no limit, or the system does not tell it. */
export function descriptorLimit(): number {
  const [, limit] = /Max open files\s+(\d+)/.exec(processLimits()) ?? [];
  return limit === undefined ? Number.POSITIVE_INFINITY : Number(limit);
}

function processLimits(): string {
  try {
    return readFileSync("/proc/self/limits", "utf8");
  } catch {
    // Not Linux.
    const { userLimits } = process.report.getReport() as { userLimits?: { open_files?: { soft: number | string } } };
    return `Max open files ${userLimits?.open_files?.soft}`;
  }
}

/** NaN if the system does not tell it. */
export function descriptorsUsed(): number {
  try {
    // Since Linux 6.2 the directory's size is the count; listing tens of thousands would hold the loop.
    return statSync(OWN).size || readdirSync(OWN).length;
  } catch {
    return Number.NaN;
  }
}

/** As often as etcd looks. */
const WATCH_EVERY_MS = 600_000;

/** Logs a warning, every ten minutes, while four fifths of the descriptors are in use. */
export function watchDescriptors(intervals: Intervals, log: Log): void {
  intervals.every(WATCH_EVERY_MS, () => {
    const used = descriptorsUsed();
    const limit = descriptorLimit();
    if (used >= 0.8 * limit) log.warn("80% of file descriptors are used", { used, limit });
  });
}

/** The bytes that this process can have at most: those of its control group, or else of the machine. */
export function memoryLimit(): { readonly limit: number; readonly limitedBy: "machine" | "container" } {
  // Without a limit this is 0, or more than any machine has.
  const constrained = process.constrainedMemory();
  const total = totalmem();
  return constrained > 0 && constrained < total
    ? { limit: constrained, limitedBy: "container" }
    : { limit: total, limitedBy: "machine" };
}

/** In bytes. */
export interface MemoryUse {
  /** Objects and buffers, including garbage that is not collected yet. */
  readonly alloc: number;
  /** Address space taken from the system for objects and buffers. */
  readonly heapSys: number;
  /** The part of `heapSys` without memory behind it, because it was given back or not used yet. */
  readonly heapIdle: number;
  /** The rest of `heapSys`. */
  readonly heapInuse: number;
  /** Memory that V8 needs for itself. */
  readonly otherSys: number;
  readonly sys: number;
  /** How large V8's heap may become. */
  readonly limit: number;
}

/**
 * This process's memory under the names of Go's runtime. V8's heap and the buffers beside it count as one heap, as in Go.
 */
export function memoryUse(): MemoryUse {
  const heap = getHeapStatistics();
  const heapSys = heap.total_heap_size + heap.external_memory;
  const heapIdle = Math.max(0, heap.total_heap_size - heap.total_physical_size);
  return {
    alloc: heap.used_heap_size + heap.external_memory,
    heapSys,
    heapIdle,
    heapInuse: heapSys - heapIdle,
    otherSys: heap.malloced_memory,
    sys: heapSys + heap.malloced_memory,
    limit: heap.heap_size_limit,
  };
}

/** Figures about this process from Linux's /proc. On other systems all of them are NaN. */
export function threadCount(): number {
  return numberIn("/proc/self/status", /^Threads:\s+(\d+)$/m);
}

export function virtualMemoryBytes(): number {
  return 1024 * numberIn("/proc/self/status", /^VmSize:\s+(\d+) kB$/m);
}

/** Infinite if there is no limit. */
export function virtualMemoryLimitBytes(): number {
  const line = /^Max address space\s+(\S+)/m.exec(textOf("/proc/self/limits"));
  return line === null ? Number.NaN : line[1] === "unlimited" ? Number.POSITIVE_INFINITY : Number(line[1]);
}

/** Bytes received and sent by all processes of this network namespace; in a container that is usually this process alone. */
export function networkBytes(): { readonly received: number; readonly sent: number } {
  const lines = textOf("/proc/self/net/netstat").split("\n");
  const at = lines.findIndex((line) => line.startsWith("IpExt:"));
  const names = lines[at]?.split(" ") ?? [];
  const values = lines[at + 1]?.split(" ") ?? [];
  const count = (name: string): number => Number(values[names.indexOf(name)] ?? Number.NaN);
  return { received: count("InOctets"), sent: count("OutOctets") };
}

function numberIn(path: string, pattern: RegExp): number {
  return Number(pattern.exec(textOf(path))?.[1] ?? Number.NaN);
}

function textOf(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

/**
 * How many files a database may keep open under this limit of descriptors, beyond the few that it always may. Each spares reads in
 * up to 128 MiB of records the opening of their file.
 */
export function extraDatabaseFiles(limit: number): number {
  return limit < 2048 ? 0 : Math.min(Math.floor(limit / 16), 1024);
}
