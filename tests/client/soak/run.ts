/**
 * Uses the client for a long time on a cluster whose members fail all the time:
 *
 *   node --expose-gc tests/client/soak/run.ts --minutes=60 --store=etcd --seed=7
 *
 * Prints a line each minute. Exit code 1 if an event was lost, repeated or out of order, a lock had two holders, a key of a living
 * lease was gone, or memory or handles have grown.
 */
import { parseArgs } from "node:util";
import { CompactionRequest, CompactionResponse } from "@quorate/api/messages";
import { connect } from "@quorate/client";
import type { Random } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { Cluster, THIS_PROGRAM } from "../../harness/cluster.ts";
import { NamespacedNetwork, withoutNamespaces } from "../../harness/network.ts";
import { sleep } from "../../harness/processes.ts";
import { pathOf } from "../../harness/programs.ts";
import { endpointsOf } from "../test-clusters.ts";
import { contend, Guarded, keepLease, Report, Writers } from "./workload.ts";

const WRITERS = 8;
const WATCHERS = 4;
const CONTENDERS = 4;
const LEASES = 4;
const FAULTS = ["kill", "stop", "pause", "cut off", "kill the leader", "pause the leader"] as const;
const QUIET_MS = 3_000;
/** The growth that is tolerated as noise, such as a buffer or a connection being replaced. */
const HEAP_GROWTH_MB = 8;
const HANDLES_GROWTH = 10;
/** The warm-up time, after which JIT compilation is done and buffers have reached their size. */
const WARM_MINUTES = 3;

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "60" },
    store: { type: "string", default: "quorate" },
    seed: { type: "string", default: "1" },
  },
});
const minutes = Number(values.minutes);
const report = new Report();
const stop = new AbortController();
const cluster = await Cluster.make({
  size: 3,
  ...(withoutNamespaces() === false ? { network: new NamespacedNetwork() } : {}),
  program: values.store === "etcd" ? [pathOf("etcd")] : THIS_PROGRAM,
});
await Promise.all(cluster.members.map((member) => member.start()));
await cluster.untilHealthy();

const store = connect(endpointsOf(cluster), { namespace: "soak/" });
const { readRevision } = await store.get("start");
const writers = new Writers(store, report);
const watching = Array.from({ length: WATCHERS }, (_, i) => writers.watch(`watcher ${i}`, i === 0, readRevision + 1));
const guarded = new Guarded();
const work = [
  ...Array.from({ length: WRITERS }, (_, i) => writers.write(`writer ${i}`)),
  ...Array.from({ length: CONTENDERS }, () => contend(store, guarded, report, stop.signal)),
  ...Array.from({ length: LEASES }, (_, i) => keepLease(store, `lease ${i}`, report, stop.signal)),
  disturb(cluster, new SeededRandom(Number(values.seed)), report, stop.signal),
];

interface Sample {
  readonly heapMb: number;
  readonly handles: number;
}
const samples: Sample[] = [];
/** The revision to compact to next. */
let compactTo = 0;
for (let minute = 1; minute <= minutes; minute++) {
  await sleep(60_000);
  globalThis.gc?.();
  const heapMb = process.memoryUsage().heapUsed / 1e6;
  const handles = process.getActiveResourcesInfo().length;
  samples.push({ heapMb, handles });
  console.log(`minute ${minute}: ${report.line()}; heap ${heapMb.toFixed(1)} MB, ${handles} handles`);
  if (minute % 2 === 0) await compactOld();
}

stop.abort();
await writers.stop();
await Promise.all([...work, ...watching]);
await store.close();
await cluster.dispose();
checkGrowth(samples.slice(WARM_MINUTES));
console.log(`${report.violations.length} violations in ${minutes} minutes on ${values.store}, seed ${values.seed}`);
process.exitCode = report.violations.length > 0 ? 1 : 0;

/** Compacts old history. This keeps the store small, and fails any watch that has been stuck for two minutes. */
async function compactOld(): Promise<void> {
  const { readRevision: now } = await store.get("start");
  const revision = compactTo;
  compactTo = now;
  if (revision === 0) return;
  const { calls } = await cluster.leader();
  const deadlineMs = performance.now() + 10_000;
  await calls
    .unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, { revision }, { deadlineMs })
    .catch(() => report.count("compactions refused"));
}

function checkGrowth(warm: readonly Sample[]): void {
  if (warm.length < 4) return;
  const half = Math.floor(warm.length / 2);
  const least = (part: readonly Sample[], of: keyof Sample) => Math.min(...part.map((sample) => sample[of]));
  for (const [of, most] of [
    ["heapMb", HEAP_GROWTH_MB],
    ["handles", HANDLES_GROWTH],
  ] as const) {
    const growth = least(warm.slice(half), of) - least(warm.slice(0, half), of);
    if (growth > most) report.violation(`${of} has grown by ${growth.toFixed(1)}`);
  }
}

/**
 * Injects one fault at a time (kill, stop, pause or partition) until `signal` aborts. The cluster recovers fully
 * between faults.
 */
async function disturb(cluster: Cluster, random: Random, report: Report, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    // A busy machine may take longer than a test would wait.
    while (
      !(await cluster.untilHealthy().then(
        () => true,
        () => false,
      ))
    ) {
      report.count("slow recoveries");
    }
    await sleep(QUIET_MS);
    if (signal.aborted) return;
    const kind = FAULTS[random.below(FAULTS.length)]!;
    const isLeader = kind.endsWith("leader");
    const member = isLeader ? await cluster.leader() : cluster.members[random.below(cluster.members.length)]!;
    const lastsMs = 500 + random.below(7_000);
    report.count(kind);
    if (kind.startsWith("kill") || kind === "stop") {
      await member.end(kind === "stop" ? "SIGTERM" : "SIGKILL");
      await sleep(lastsMs);
      await member.start();
    } else if (kind.startsWith("pause")) {
      member.pause();
      await sleep(lastsMs);
      member.resume();
    } else if (cluster.network instanceof NamespacedNetwork) {
      for (const other of cluster.members) {
        if (other !== member) cluster.network.cutBothWays(member.host, other.host);
      }
      await sleep(lastsMs);
      cluster.network.heal();
    }
  }
}
