/**
 * Measures the update throughput for Kubernetes pods, with and without concurrent compactions, and the disk usage
 * afterwards. One member, BENCH_PODS (30,000) pods of 12 kB, 10 connections x 10, each update to a random pod.
 *
 * Every server gets four updates per pod, so that all have the same amount to compact before their disk usage is
 * measured. Then the updates continue for ten seconds, with a compaction every second, or as soon as the previous one
 * has finished.
 */

import { SeededRandom } from "@quorate/platform/simulated";
import { ClosedLoop, countedLoop, type LoadResult, type LoopOptions, sleep } from "./load/closed-loop.ts";
import { compactRepeatedly, revisionOf } from "./load/compactions.ts";
import { interleaved, rateOf, rowsOf } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { idleDiskBytes, steadyDiskBytes } from "./load/disk-use.ts";
import { Objects } from "./load/kubernetes-objects.ts";
import { POD_BYTES, PODS } from "./load/pod-resource.ts";
import { compactionCall, NO_FIELDS, PATHS } from "./load/requests.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS, scaled, setting } from "./load/settings.ts";

const COUNT = setting("BENCH_PODS", 30_000);
const UPDATES_PER_POD = 4;
const COMPACT_EVERY_MS = scaled(1000);
/** The warm-up lasts until the first compaction that has something to remove is requested. */
const WARMUP_MS = 2 * COMPACT_EVERY_MS;
const COMPACTING_MS = scaled(10_000);
const MEGABYTE = 1e6;

interface Seen {
  readonly alone: LoadResult;
  readonly compacting: LoadResult;
  readonly compactedBytes: number;
  readonly defragmentedBytes: number;
}

const seen = await interleaved(ROUNDS, (kind) => withServer(kind, measure));
const [rate, row] = [rowsOf(seen, "higher"), rowsOf(seen)];
const disk = `disk for ${Math.round((COUNT * POD_BYTES) / MEGABYTE)} MB of pods`;
await rate("pod updates, 12 kB, 10 connections x 10", 1.5, (each) => rateOf(each.alone), "/s");
await rate("pod updates while compactions run", 5, (each) => rateOf(each.compacting), "/s");
await row(`${disk} after a compaction, log included`, 1, (each) => each.compactedBytes / MEGABYTE, " MB");
await row(`${disk} after a defragmentation, log included`, 1, (each) => each.defragmentedBytes / MEGABYTE, " MB");

async function measure(server: MeasuredServer): Promise<Seen> {
  const { port } = server;
  const pods = new Objects(PODS, COUNT);
  await pods.create(server);
  const random = new SeededRandom(1);
  const load = { port, connections: 10, inFlight: 10, next: () => pods.update(random.below(COUNT)) };
  const alone = await countedLoop({ ...load, server, total: UPDATES_PER_POD * COUNT });
  await callOnce(port, compactionCall(await revisionOf(server)));
  const compactedBytes = await idleDiskBytes(server);
  await callOnce(port, { path: PATHS.defragment, message: NO_FIELDS });
  const defragmentedBytes = await steadyDiskBytes(server);
  return { alone, compacting: await whileCompacting(server, load), compactedBytes, defragmentedBytes };
}

async function whileCompacting(server: MeasuredServer, load: LoopOptions): Promise<LoadResult> {
  const loop = await ClosedLoop.open(load);
  const measured = async (): Promise<LoadResult> => {
    await sleep(WARMUP_MS);
    const result = await loop.measure(() => sleep(COMPACTING_MS), server);
    await loop.rest();
    return result;
  };
  const compacted = async (): Promise<void> => {
    const endMs = performance.now() + WARMUP_MS + COMPACTING_MS;
    // The revision at the beginning is compacted already.
    await sleep(COMPACT_EVERY_MS);
    await compactRepeatedly(server, COMPACT_EVERY_MS, endMs);
  };
  try {
    loop.begin();
    return (await Promise.all([measured(), compacted()]))[0];
  } finally {
    loop.close();
  }
}
