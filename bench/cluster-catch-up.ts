/**
 * Measures how long a follower in a three-member cluster takes to catch up with the leader, from the start of its
 * process until it has the leader's revision. The follower either
 *
 * - has lost its data and was removed and re-added, with BENCH_CLUSTER_KEYS (1,000,000) keys of 256 B in the cluster;
 *   or
 * - was down for BENCH_AWAY_SECONDS (10) under a continuing load of BENCH_PUTS_PER_SECOND (5,000). The rate is the same
 *   for both servers, because the faster one would otherwise have more to catch up on.
 */

import { preload, sleep } from "./load/closed-loop.ts";
import { compare, withEach } from "./load/compare.ts";
import { untilQuiet } from "./load/idle.ts";
import { OpenLoop } from "./load/open-loop.ts";
import type { Measurement } from "./load/rows.ts";
import { MeasuredCluster, type MeasuredServer } from "./load/servers.ts";
import { setting } from "./load/settings.ts";

const KEYS = setting("BENCH_CLUSTER_KEYS", 1_000_000);
const AWAY_SECONDS = setting("BENCH_AWAY_SECONDS", 10);
const PUTS_PER_SECOND = Number(process.env.BENCH_PUTS_PER_SECOND ?? 5000);
const PATIENCE_MS = 20_000;

const added = `three members: a new member, ${KEYS.toLocaleString("en-US")} keys, until it has caught up`;
await withEach<MeasuredCluster | null, void>(
  (kind, use) => (kind === "etcd" ? withLoadedCluster(kind, use) : use(null)),
  (keptOf) =>
    compare({ name: added, least: 1.5, better: "lower" }, (kind) => {
      // etcd's cluster takes long to load, and stays for all rounds. Quorate's is loaded for each round, so that it is
      // measured while the other members write their checkpoints of the key index, which is its worse case.
      const kept = keptOf(kind);
      return kept === null ? withLoadedCluster(kind, replaceFollower) : replaceFollower(kept);
    }),
);

const away = `three members: one away for ${AWAY_SECONDS} s at ${PUTS_PER_SECOND.toLocaleString("en-US")} puts/s, until it has caught up`;
await compare({ name: away, least: 1, better: "lower" }, (kind) =>
  MeasuredCluster.with(kind, async (cluster) => {
    const load = new OpenLoop([(await cluster.leader()).port], PUTS_PER_SECOND);
    try {
      await sleep(1000);
      const member = await cluster.aFollower();
      await member.stop();
      load.forget();
      await sleep(AWAY_SECONDS * 1000);
      // A server that cannot sustain the rate has less to catch up on, which would skew the result in its favor.
      const rate = load.acknowledged.length / AWAY_SECONDS;
      if (rate < 0.9 * PUTS_PER_SECOND)
        throw new Error(`${cluster.kind} took only ${Math.round(rate)} puts/s; set BENCH_PUTS_PER_SECOND`);
      return await catchUp(cluster, member);
    } finally {
      load.stop();
    }
  }),
);

function withLoadedCluster<T>(
  kind: MeasuredCluster["kind"],
  use: (cluster: MeasuredCluster) => Promise<T>,
): Promise<T> {
  return MeasuredCluster.with(kind, async (cluster) => {
    await preload((await cluster.leader()).port, KEYS);
    return use(cluster);
  });
}

async function replaceFollower(cluster: MeasuredCluster): Promise<Measurement> {
  const measurement = await cluster.withNewMember((member) => catchUp(cluster, member));
  await untilQuiet(cluster.members);
  return measurement;
}

async function catchUp(cluster: MeasuredCluster, member: MeasuredServer): Promise<Measurement> {
  const leader = await cluster.leader();
  const startedMs = performance.now();
  cluster.begin(member);
  while (performance.now() - startedMs < PATIENCE_MS) {
    const wanted = (await leader.status()).header!.revision;
    const reached = (await member.status().catch(() => null))?.header?.revision ?? 0;
    if (reached >= wanted) return { value: performance.now() - startedMs, unit: " ms" };
    await sleep(5);
  }
  throw new Error(`${cluster.kind} ${member.name} has not caught up within ${PATIENCE_MS / 1000} s`);
}
