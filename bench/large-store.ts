/**
 * Measures a multi-gigabyte store. One member is filled with 12 kB pods up to each size in BENCH_STORE_GB (5,10).
 * Reports the fill rate, disk and memory usage, startup time, and cold reads after the restart. The files are in the OS
 * page cache if the machine has enough memory. RSS includes memory-mapped file pages, which the OS can reclaim.
 */

import type { LoadResult } from "./load/closed-loop.ts";
import { type ColdReads, readCold } from "./load/cold-read-loop.ts";
import { interleaved, rateOf, rowsOf } from "./load/compare.ts";
import { idleDiskBytes } from "./load/disk-use.ts";
import { Objects } from "./load/kubernetes-objects.ts";
import { POD_BYTES, PODS } from "./load/pod-resource.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS } from "./load/settings.ts";

const GIGABYTES = (process.env.BENCH_STORE_GB ?? "5,10")
  .split(",")
  .map(Number)
  .sort((a, b) => a - b);
const GIGABYTE = 1e9;
const MEGABYTE = 1e6;
/** The storage quota, with headroom for B+tree overhead. */
const QUOTA_BYTES = Math.ceil(2 * GIGABYTES.at(-1)! + 1) * GIGABYTE;

interface Seen extends ColdReads {
  readonly load: LoadResult;
  readonly diskBytes: number;
  readonly loadedRssBytes: number;
  readonly readyMs: number;
  /** The memory usage after the restart and the reads. */
  readonly memory: ReturnType<MeasuredServer["memory"]>;
}

const seen = await interleaved(ROUNDS, (kind) => withServer(kind, measure, { quotaBytes: QUOTA_BYTES }));
const [rate, row] = [rowsOf(seen, "higher"), rowsOf(seen)];
for (const [i, gigabytes] of GIGABYTES.entries()) {
  const store = `${gigabytes} GB of pods`;
  await rate(`${store}: loading from ${GIGABYTES[i - 1] ?? 0} GB on`, 1, (all) => rateOf(all[i]!.load), "/s");
  await row(`${store}: disk, log included`, 1, (all) => all[i]!.diskBytes / MEGABYTE, " MB");
  await row(`${store}: RSS after loading`, 1, (all) => all[i]!.loadedRssBytes / MEGABYTE, " MB");
  await row(`${store}: start`, 1, (all) => all[i]!.readyMs, " ms");
  await rate(`${store}: cold read of one, 10 connections x 10`, 1, (all) => rateOf(all[i]!.many), "/s");
  await row(`${store}: cold read of one, 1 client: p50`, 1, (all) => all[i]!.oneClient.p50Ms, " ms");
  await row(`${store}: RSS after the start and the reads`, 1, (all) => all[i]!.memory.rssBytes / MEGABYTE, " MB");
  await row(`${store}: the same without mapped files`, 1, (all) => all[i]!.memory.anonymousBytes / MEGABYTE, " MB");
}

async function measure(server: MeasuredServer): Promise<Seen[]> {
  const counts = GIGABYTES.map((gigabytes) => Math.round((gigabytes * GIGABYTE) / POD_BYTES));
  const pods = new Objects(PODS, counts.at(-1)!);
  const all: Seen[] = [];
  for (const count of counts) {
    const load = await pods.create(server, count);
    const diskBytes = await idleDiskBytes(server);
    const loadedRssBytes = server.memory().rssBytes;
    await server.restart();
    const reads = await readCold(server, count, (n) => pods.read(n));
    all.push({ ...reads, load, diskBytes, loadedRssBytes, readyMs: server.readyMs, memory: server.memory() });
  }
  return all;
}
