/** Reads statistics about this process: file descriptors, memory and network traffic. */

import { readdirSync, statSync } from "node:fs";
import { getHeapStatistics } from "node:v8";
import { type Intervals, type Log, nullOnError } from "@quorate/platform";
import { textOrEmpty } from "./best-effort.ts";

const OWN = "/proc/self/fd";

/** Returns the limit on open files, or Infinity if there is none or it is unknown. */
export function descriptorLimit(): number {
  const limit = /Max open files\s+(\S+)/.exec(textOrEmpty("/proc/self/limits"))?.[1] ?? ulimit("-n");
  return Number(limit) || Number.POSITIVE_INFINITY;
}

/** Caches {@link ulimit} by option. Only Linux lets others change the limits of a running process. */
const ulimits = new Map<string, string>();

/**
 * Returns what `ulimit` prints in a child process, or "" if there is no shell. Node's diagnostic report has the limits
 * too, but blocks on a reverse DNS lookup for every open socket.
 */
function ulimit(option: string): string {
  if (!ulimits.has(option)) {
    const { spawnSync } = process.getBuiltinModule("node:child_process");
    ulimits.set(option, nullOnError(() => String(spawnSync("/bin/sh", ["-c", `ulimit ${option}`]).stdout)) ?? "");
  }
  return ulimits.get(option)!;
}

/** Returns the number of open file descriptors, or NaN if it is unknown. */
export function descriptorsUsed(): number {
  // Since Linux 6.2 the size of /proc/self/fd is the number of open file descriptors. Prefer that, because listing
  // tens of thousands of entries would block the event loop.
  return nullOnError(() => statSync(OWN).size || readdirSync(OWN).length) ?? Number.NaN;
}

/** The interval between checks of file descriptor usage, the same as in etcd. */
const WATCH_EVERY_MS = 600_000;

/** Logs a warning every ten minutes while at least 80% of the file descriptors are in use. */
export function watchDescriptors(intervals: Intervals, log: Log): void {
  intervals.every(WATCH_EVERY_MS, () => {
    const used = descriptorsUsed();
    const limit = descriptorLimit();
    if (used >= 0.8 * limit) log.warn("80% of file descriptors are used", { used, limit });
  });
}

/** The process's memory usage. All values are in bytes. */
export interface MemoryUse {
  /** Objects and buffers, including garbage that is not collected yet. */
  readonly alloc: number;
  /** The address space obtained from the operating system for objects and buffers. */
  readonly heapSys: number;
  /** The part of `heapSys` that is not backed by physical memory, because it was released or not used yet. */
  readonly heapIdle: number;
  /** `heapSys` minus `heapIdle`. */
  readonly heapInuse: number;
  /** Memory that V8 needs for itself. */
  readonly otherSys: number;
  readonly sys: number;
  /** The size limit of V8's heap. */
  readonly limit: number;
}

/**
 * Returns this process's memory usage under the names of Go's runtime. V8's heap and external buffers count as one
 * heap, as in Go.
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

/**
 * Returns the number of OS threads. This function and the following ones read Linux's /proc, and return NaN on other
 * systems.
 */
export function threadCount(): number {
  return numberIn("/proc/self/status", /^Threads:\s+(\d+)$/m);
}

/** Returns the resident memory that the kernel cannot drop, unlike the pages of Node's executable. */
export function anonymousBytes(): number {
  return 1024 * numberIn("/proc/self/status", /^RssAnon:\s+(\d+) kB$/m);
}

export function virtualMemoryBytes(): number {
  return 1024 * numberIn("/proc/self/status", /^VmSize:\s+(\d+) kB$/m);
}

/** Returns the limit on virtual memory, or Infinity if there is none. */
export function virtualMemoryLimitBytes(): number {
  const line = /^Max address space\s+(\S+)/m.exec(textOrEmpty("/proc/self/limits"));
  return line === null ? Number.NaN : line[1] === "unlimited" ? Number.POSITIVE_INFINITY : Number(line[1]);
}

/** Bytes received and sent by all processes of this network namespace; in a container that is usually this process alone. */
export function networkBytes(): { readonly received: number; readonly sent: number } {
  const lines = textOrEmpty("/proc/self/net/netstat").split("\n");
  const at = lines.findIndex((line) => line.startsWith("IpExt:"));
  const names = lines[at]?.split(" ") ?? [];
  const values = lines[at + 1]?.split(" ") ?? [];
  const count = (name: string): number => Number(values[names.indexOf(name)] ?? Number.NaN);
  return { received: count("InOctets"), sent: count("OutOctets") };
}

function numberIn(path: string, pattern: RegExp): number {
  return Number(pattern.exec(textOrEmpty(path))?.[1] ?? Number.NaN);
}

/**
 * Returns how many extra files the database may keep open under this file descriptor limit, beyond its fixed minimum. A
 * file holds up to 128 MiB of records, and keeping it open avoids reopening it for each read.
 */
export function extraDatabaseFiles(limit: number): number {
  return limit < 2048 ? 0 : Math.min(Math.floor(limit / 16), 1024);
}

/** This many database files fit within the file descriptors that every member reserves (http/connection-limiter.ts). */
const DATABASE_FILES_MIN = 16;

/** Returns how many files the database's reader may keep open, and data-directory/held-files.ts likewise. */
export function databaseFilesMax(limit: number): number {
  return DATABASE_FILES_MIN + Math.floor(extraDatabaseFiles(limit) / 2);
}
