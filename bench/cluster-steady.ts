/**
 * Does the leader stay the leader under full load? Three members, default timings, 10 connections x 100 puts in flight at
 * the leader for BENCH_STEADY_MINUTES (10), one server after the other: only a long time without a break shows a missed
 * heartbeat. The value is minutes per term, so that no election at all is a number too; each election beyond the first is
 * seconds without a write.
 */
import { closedLoop, sleep } from "./load/closed-loop.ts";
import { compare, type Measurement } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { compactionCall, randomPut } from "./load/requests.ts";
import { MeasuredCluster, type MeasuredServer } from "./load/servers.ts";

const COMPACT_EVERY_MS = 10_000;
const MINUTES = Number(process.env.BENCH_STEADY_MINUTES ?? 10);

const name = `three members: minutes per term, full load for ${MINUTES} min`;
await compare({ name, least: 1, aim: 1, better: "higher", rounds: 1 }, (kind) => MeasuredCluster.with(kind, measure));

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
    // An election fails what was under way: that is the answer sought, not a mistake.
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

/** Compacts again and again, as a cluster in use does; without it the run would end at the quota. */
async function compactUntil(leader: MeasuredServer, endMs: number): Promise<void> {
  for (;;) {
    const leftMs = endMs - performance.now();
    await sleep(Math.max(0, Math.min(COMPACT_EVERY_MS, leftMs)));
    if (leftMs <= COMPACT_EVERY_MS) return;
    const { revision } = (await leader.status()).header!;
    // An election may come in between; the next one will do.
    await callOnce(leader.port, compactionCall(revision)).catch(() => {});
  }
}
