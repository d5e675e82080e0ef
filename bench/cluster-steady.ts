/**
 * Measures leader stability under full load: three members, default timings, 10 connections x 100 puts in flight on the
 * leader for BENCH_STEADY_MINUTES (10). The servers run one after the other, because only a long uninterrupted run
 * reveals a missed heartbeat. The result is minutes per Raft term, so that a run without elections has a value too.
 * Each election after the first blocks writes for seconds.
 */

import { closedLoop, sleep } from "./load/closed-loop.ts";
import { compare } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { compactionCall, randomPut } from "./load/requests.ts";
import type { Measurement } from "./load/rows.ts";
import { MeasuredCluster, type MeasuredServer } from "./load/servers.ts";

const COMPACT_EVERY_MS = 10_000;
const MINUTES = Number(process.env.BENCH_STEADY_MINUTES ?? 10);

const name = `three members: minutes per term, full load for ${MINUTES} min`;
await compare({ name, least: 1, better: "higher" }, (kind) => MeasuredCluster.with(kind, measure), 1);

async function measure(cluster: MeasuredCluster): Promise<Measurement> {
  const leader = await cluster.leader();
  const { raftTerm: termBefore } = await leader.status();
  const endMs = performance.now() + MINUTES * 60_000;
  const { perSecond, longestMs, p50Ms, p99Ms, failures } = await closedLoop({
    port: leader.port,
    connections: 10,
    inFlight: 100,
    warmupMs: 0,
    measureMs: MINUTES * 60_000,
    // An election fails the requests in flight, which is what this benchmark measures.
    toleratesFailures: true,
    meanwhile: () => compactUntil(leader, endMs),
    next: randomPut,
  });
  const elections = (await leader.status()).raftTerm - termBefore;
  console.log(
    `${cluster.kind}: ${elections} elections, ${failures} failed puts, ` +
      `${Math.round(perSecond)} puts/s, longest ${Math.round(longestMs)} ms`,
  );
  return { value: MINUTES / (1 + elections), unit: " min", p50Ms, p99Ms, elections, failures, perSecond };
}

/** Compacts periodically, as a production cluster does. Otherwise the run would hit the storage quota. */
async function compactUntil(leader: MeasuredServer, endMs: number): Promise<void> {
  for (;;) {
    const leftMs = endMs - performance.now();
    await sleep(Math.max(0, Math.min(COMPACT_EVERY_MS, leftMs)));
    if (leftMs <= COMPACT_EVERY_MS) return;
    const { revision } = (await leader.status()).header!;
    // A compaction may fail during an election; the next one makes up for it.
    await callOnce(leader.port, compactionCall(revision)).catch(() => {});
  }
}
