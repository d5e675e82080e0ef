/**
 * Measures the throughput and tail latency of Kubernetes node lease renewals. One member, BENCH_LEASES (1,000,000)
 * leases of 300 bytes, renewed round-robin; with 1,000 and with 100 in flight, ten seconds each. These leases are keys;
 * lease.ts measures the leases of etcd's API.
 */

import { closedLoop, type LoadResult } from "./load/closed-loop.ts";
import { interleaved, rateOf, rowsOf } from "./load/compare.ts";
import { Objects } from "./load/kubernetes-objects.ts";
import { LEASES } from "./load/lease-resource.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS, scaled, setting } from "./load/settings.ts";
import { shuffled } from "./load/shuffle.ts";

const COUNT = setting("BENCH_LEASES", 1_000_000);
const CREATED_TOGETHER = 10;
const WARMUP_MS = scaled(2000);
/** The measurement time. It spans ten database commits, which cause the tail latency. */
const MEASURE_MS = setting("BENCH_MEASURE_MS", 10_000);

interface Seen {
  readonly thousand: LoadResult;
  readonly hundred: LoadResult;
}

const order = shuffled(COUNT, 1);
const seen = await interleaved(ROUNDS, (kind) => withServer(kind, measure));
const [rate, row] = [rowsOf(seen, "higher"), rowsOf(seen)];
const what = `updates of ${COUNT.toLocaleString("en-US")} node leases`;
await rate(`${what}, 1,000 in flight`, 3, (each) => rateOf(each.thousand), "/s");
await rate(`${what}, 100 in flight`, 1, (each) => rateOf(each.hundred), "/s");
await row(`${what}, 100 in flight: p99`, 5, (each) => each.hundred.p99Ms, " ms", { isForEveryRound: true });
await row(`${what}, 100 in flight: p99.9`, 4, (each) => each.hundred.p999Ms, " ms", { isForEveryRound: true });

async function measure(server: MeasuredServer): Promise<Seen> {
  const leases = new Objects(LEASES, COUNT);
  await leases.createInBatches(server, CREATED_TOGETHER);
  let turn = 0;
  const next = () => leases.update(order[turn++ % COUNT]!);
  const load = { port: server.port, server, connections: 10, warmupMs: WARMUP_MS, measureMs: MEASURE_MS, next };
  return {
    thousand: await closedLoop({ ...load, inFlight: 100 }),
    hundred: await closedLoop({ ...load, inFlight: 10 }),
  };
}
