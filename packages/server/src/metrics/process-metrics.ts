/**
 * Metrics about the process: those that every Prometheus client exposes on Linux, connections, and Node's runtime.
 */

import { availableParallelism } from "node:os";
import {
  descriptorLimit,
  descriptorsUsed,
  memoryUse,
  networkBytes,
  threadCount,
  virtualMemoryBytes,
  virtualMemoryLimitBytes,
} from "@quorate/host/system/process-stats";
import type { ConnectionLimiter } from "../http/connection-limiter.ts";
import type { LabeledValues, MetricTable, Summary } from "./exposition.ts";

/** `startSeconds` is the Unix time at which the process has started. */
export function processMetrics(startSeconds: number): MetricTable {
  const { user, system } = process.cpuUsage();
  const { received, sent } = networkBytes();
  const [used, limit] = [descriptorsUsed(), descriptorLimit()];
  return {
    counter: {
      process_cpu_seconds_total: ["Total user and system CPU time spent in seconds.", (user + system) / 1e6],
      process_network_receive_bytes_total: ["Number of bytes received by the process over the network.", received],
      process_network_transmit_bytes_total: ["Number of bytes sent by the process over the network.", sent],
    },
    gauge: {
      process_resident_memory_bytes: ["Resident memory size in bytes.", process.memoryUsage.rss()],
      process_start_time_seconds: ["Start time of the process since unix epoch in seconds.", startSeconds],
      process_virtual_memory_bytes: ["Virtual memory size in bytes.", virtualMemoryBytes()],
      // Like other Prometheus clients, report 2^64 if there is no limit.
      process_virtual_memory_max_bytes: [
        "Maximum amount of virtual memory available in bytes.",
        Math.min(2 ** 64, virtualMemoryLimitBytes()),
      ],
      process_open_fds: ["Number of open file descriptors.", used],
      process_max_fds: ["Maximum number of open file descriptors.", limit],
      os_fd_used: ["The number of used file descriptors.", used],
      os_fd_limit: ["The file descriptor limit.", limit],
    },
  };
}

/** The connection metrics of each kind of port: open connections, their limit, and rejected connections. */
export function connectionMetrics(limiters: readonly ConnectionLimiter[]): MetricTable {
  const byPort = (figure: "count" | "slots" | "rejectedCount"): LabeledValues =>
    limiters.map((limiter) => [{ endpoint: limiter.endpoint }, limiter[figure]]);
  return {
    gauge: {
      quorate_connections: ["Open connections.", byPort("count")],
      quorate_connections_limit: ["Maximum number of concurrent connections.", byPort("slots")],
    },
    counter: {
      quorate_connections_turned_away_total: [
        "Connections closed because the limit was reached.",
        byPort("rejectedCount"),
      ],
    },
  };
}

/** The runtime's version, shown where etcd shows "go1.26.8". */
export const RUNTIME: string = `node${process.versions.node}`;

/**
 * Metrics about Node's runtime under the names of their Go equivalents. Those that V8 cannot report (object counts,
 * spans, stacks) are omitted.
 */
export function runtimeMetrics(collections: Collections): MetricTable {
  const memory = memoryUse();
  return {
    gauge: {
      go_gc_gomemlimit_bytes: [
        "Go runtime memory limit configured by the user, otherwise math.MaxInt64. This value is set by the GOMEMLIMIT " +
          "environment variable, and the runtime/debug.SetMemoryLimit function. Sourced from /gc/gomemlimit:bytes.",
        memory.limit,
      ],
      go_memstats_alloc_bytes: [
        "Number of bytes allocated in heap and currently in use. Equals to /memory/classes/heap/objects:bytes.",
        memory.alloc,
      ],
      go_memstats_heap_alloc_bytes: [
        "Number of heap bytes allocated and currently in use, same as go_memstats_alloc_bytes. " +
          "Equals to /memory/classes/heap/objects:bytes.",
        memory.alloc,
      ],
      go_memstats_heap_inuse_bytes: [
        "Number of heap bytes that are in use. " +
          "Equals to /memory/classes/heap/objects:bytes + /memory/classes/heap/unused:bytes",
        memory.heapInuse,
      ],
      go_memstats_heap_idle_bytes: [
        "Number of heap bytes waiting to be used. " +
          "Equals to /memory/classes/heap/released:bytes + /memory/classes/heap/free:bytes.",
        memory.heapIdle,
      ],
      go_memstats_heap_released_bytes: [
        "Number of heap bytes released to OS. Equals to /memory/classes/heap/released:bytes.",
        memory.heapIdle,
      ],
      go_memstats_heap_sys_bytes: [
        "Number of heap bytes obtained from system. " +
          "Equals to /memory/classes/heap/objects:bytes + /memory/classes/heap/unused:bytes + " +
          "/memory/classes/heap/released:bytes + /memory/classes/heap/free:bytes.",
        memory.heapSys,
      ],
      go_memstats_other_sys_bytes: [
        "Number of bytes used for other system allocations. Equals to /memory/classes/other:bytes.",
        memory.otherSys,
      ],
      go_memstats_sys_bytes: [
        "Number of bytes obtained from system. Equals to /memory/classes/total:byte.",
        memory.sys,
      ],
      go_memstats_last_gc_time_seconds: [
        "Number of seconds since 1970 of last garbage collection.",
        collections.lastSeconds,
      ],
      go_info: ["Information about the Go environment.", [[{ version: RUNTIME }, 1]]],
      go_threads: ["Number of OS threads created.", threadCount()],
      go_sched_gomaxprocs_threads: [
        "The current runtime.GOMAXPROCS setting, or the number of operating system threads that can execute user-level Go " +
          "code simultaneously. Sourced from /sched/gomaxprocs:threads.",
        availableParallelism(),
      ],
      // Node has no goroutines, so report the number of its active resources instead: sockets, timers and pending
      // system requests. In Go, a goroutine would wait for each of those.
      go_goroutines: ["Number of goroutines that currently exist.", process.getActiveResourcesInfo().length],
    },
    summary: {
      go_gc_duration_seconds: [
        "A summary of the wall-time pause (stop-the-world) duration in garbage collection cycles.",
        collections.summary,
      ],
    },
  };
}

/** The number of recent GC pauses that the quantiles cover, as in Go. */
const PAUSES_MAX = 256;
const QUANTILES = [0, 0.25, 0.5, 0.75, 1];

/**
 * Measures garbage collections. It is created only at the first scrape, because the PerformanceObserver takes a megabyte
 * of memory. Measuring costs less than 0.1 ms per collection, and a busy member has a dozen collections a second.
 */
export class Collections {
  /** The Unix time in seconds at which the last collection ended, or 0 before the first. */
  lastSeconds = 0;
  /** A ring buffer of the most recent pause durations, in seconds. */
  readonly #pauses: number[] = [];
  #count = 0;
  #sum = 0;

  constructor() {
    const { PerformanceObserver } = process.getBuiltinModule("node:perf_hooks");
    const observer = new PerformanceObserver((list) => {
      for (const { startTime, duration } of list.getEntries()) this.#collected(startTime + duration, duration / 1000);
    });
    observer.observe({ entryTypes: ["gc"] });
  }

  get summary(): Summary {
    const ascending = [...this.#pauses].sort((a, b) => a - b);
    const quantiles = QUANTILES.map((share) => {
      return [share, ascending[Math.round(share * (ascending.length - 1))] ?? 0] as const;
    });
    return { quantiles, sum: this.#sum, count: this.#count };
  }

  #collected(endedMs: number, seconds: number): void {
    this.#pauses[this.#count % PAUSES_MAX] = seconds;
    this.#count++;
    this.#sum += seconds;
    this.lastSeconds = (performance.timeOrigin + endedMs) / 1000;
  }
}
