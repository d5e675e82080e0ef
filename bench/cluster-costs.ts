/**
 * Measures what three members with TLS cost when little happens: their CPU time at rest, the puts of one client, and
 * what the ranges in a transaction cost the members that do not answer it.
 */
import { TxnRequest } from "@quorate/api/messages";
import { countedLoop, preload, sleep } from "./load/closed-loop.ts";
import { interleaved, overlapped, rowsOf } from "./load/compare.ts";
import { cpuSecondsOf, untilQuiet } from "./load/idle.ts";
import { ALL_KEYS, keyOf, PATHS, randomPut } from "./load/requests.ts";
import { MeasuredCluster } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";
import { measureThroughput } from "./load/throughput.ts";

const SETTLE_MS = scaled(20_000);
const IDLE_MS = scaled(60_000);
const COUNTED_KEYS = 100 * scaled(600);
const TRANSACTIONS = 100;
const options = { isTls: true };

// Only the two clusters of a round run at once, because more idle processes make each wake-up cheaper.
const idle = await overlapped(ROUNDS, 1, (kind, whileIdle) =>
  MeasuredCluster.with(
    kind,
    (cluster) =>
      whileIdle(async () => {
        await sleep(SETTLE_MS);
        const before = cluster.cpuSeconds();
        await sleep(IDLE_MS);
        return (100 * (cluster.cpuSeconds() - before)) / (IDLE_MS / 1000) / cluster.members.length;
      }),
    options,
  ),
);
await rowsOf(idle)("three TLS members, idle: CPU of each", 1, (share) => share, " %");

const seen = await interleaved(ROUNDS, (kind) => MeasuredCluster.with(kind, measure, options));
await rowsOf(seen, "higher")("three TLS members: put 256 B, 1 client", 1, ({ puts }) => puts, "/s");
const name = `three TLS members: ${TRANSACTIONS} transactions that put a key and count ${COUNTED_KEYS}: CPU of a follower`;
await rowsOf(seen)(name, 1, ({ followerMs }) => followerMs, " ms");

async function measure(cluster: MeasuredCluster) {
  const leader = await cluster.leader();
  const { port } = leader;
  const oneClient = { ...options, connections: 1, inFlight: 1 };
  const puts = await measureThroughput(
    { ...oneClient, name: "", least: 1, isLong: true, next: randomPut },
    port,
    cluster,
  );
  await preload(port, COUNTED_KEYS, 100, true);
  const followers = cluster.members.filter((member) => member !== leader);
  const success = [{ requestPut: { key: keyOf(0) } }, { requestRange: { ...ALL_KEYS, countOnly: true } }];
  const call = { path: PATHS.txn, message: TxnRequest.encode({ success }) };
  await untilQuiet(cluster.members);
  const before = cpuSecondsOf(followers);
  await countedLoop({ ...oneClient, port, total: TRANSACTIONS, next: () => call });
  return { puts, followerMs: (1000 * (cpuSecondsOf(followers) - before)) / followers.length };
}
