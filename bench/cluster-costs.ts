/**
 * Measures what three members with TLS cost when little happens: their CPU time at rest, the puts of one client, and
 * what the ranges in a transaction cost the members that do not answer it.
 */
import { TxnRequest } from "@quorate/api/messages";
import { closedLoop, countedLoop, preload, sleep } from "./load/closed-loop.ts";
import { interleaved, overlapped, rowsOf } from "./load/compare.ts";
import { cpuSecondsOf, untilQuiet } from "./load/idle.ts";
import { keyOf, PATHS, randomPut } from "./load/requests.ts";
import { MeasuredCluster } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";
import { measureThroughput } from "./load/throughput.ts";

/** V8 compiles the heartbeats' code in the first minute. */
const SETTLE_MS = scaled(60_000);
const IDLE_MS = scaled(60_000);
const COUNTED_KEYS = 100 * scaled(600);
/** Enough for CPU times that are counted in steps of 10 ms. */
const TRANSACTIONS = scaled(500);
/** V8 takes this long to compile the path of single puts in three members. */
const WARMUP_MS = scaled(8000);
const options = { isTls: true };

const idle = await overlapped(ROUNDS, ROUNDS, (kind, whileIdle) =>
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
const TXN = "three TLS members: a follower's CPU for a transaction that puts a key";
await rowsOf(seen)(TXN, 1, ({ plainMicros }) => plainMicros, " us");
await rowsOf(seen)(
  `${TXN} and counts ${COUNTED_KEYS.toLocaleString("en-US")} keys`,
  1,
  ({ countingMicros }) => countingMicros,
  " us",
);

async function measure(cluster: MeasuredCluster) {
  const leader = await cluster.leader();
  const { port } = leader;
  const oneClient = { ...options, connections: 1, inFlight: 1 };
  await closedLoop({ ...oneClient, port, warmupMs: WARMUP_MS, measureMs: 0, next: randomPut });
  const puts = await measureThroughput(
    { ...oneClient, name: "", least: 1, isLong: true, next: randomPut },
    port,
    cluster,
  );
  await preload(port, COUNTED_KEYS, 100, true);
  const followers = cluster.members.filter((member) => member !== leader);
  const followerMicrosOf = async (...ranges: { requestRange: object }[]): Promise<number> => {
    const message = TxnRequest.encode({ success: [{ requestPut: { key: keyOf(0) } }, ...ranges] });
    await untilQuiet(cluster.members);
    const before = cpuSecondsOf(followers);
    await countedLoop({ ...oneClient, port, total: TRANSACTIONS, next: () => ({ path: PATHS.txn, message }) });
    const seconds = cpuSecondsOf(followers) - before;
    if ((await cluster.leader()) !== leader) throw new Error(`${cluster.kind} has changed its leader`);
    return (seconds * 1e6) / followers.length / TRANSACTIONS;
  };
  const count = { requestRange: { key: keyOf(0), rangeEnd: keyOf(COUNTED_KEYS), countOnly: true } };
  // The first transactions compile their code.
  await followerMicrosOf(count);
  return { puts, countingMicros: await followerMicrosOf(count), plainMicros: await followerMicrosOf() };
}
