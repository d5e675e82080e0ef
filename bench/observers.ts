/**
 * Measures the benefits and costs of observers. Three members, their observers and the load generator share this
 * machine's cores. etcd has no observers, so its followers serve the watches and reads, and learners are used where
 * more processes are needed.
 *
 *   node bench/observers.ts [fan-out] [idle-watchers] [leader] [join] [reads]      default: all
 */

import { RangeResponse, TxnRequest } from "@quorate/api/messages";
import { ClosedLoop, closedLoop, countedLoop, sleep } from "./load/closed-loop.ts";
import { interleaved, interleavedOn, rowsOf, withEach } from "./load/compare.ts";
import { callOnce, LoadConnection } from "./load/connection.ts";
import { cpuSecondsOf, untilQuiet } from "./load/idle.ts";
import { type Call, keyOf, noiseOf, PATHS, randomPut, rangeCall } from "./load/requests.ts";
import { type Figures, median } from "./load/rows.ts";
import { KINDS, MeasuredCluster, type MeasuredServer } from "./load/servers.ts";
import { ROUNDS, scaled, setting } from "./load/settings.ts";
import { WatcherPool, type WatcherPoolOptions } from "./load/watcher-pool.ts";

const WATCHERS = scaled(100_000);
const WATCHED = Buffer.from("bench/watched");
/** The connection counts to measure. The last is what a process with 20,000 file descriptors can open. */
const CONNECTIONS = process.env.BENCH_CONNECTIONS?.split(",").map(Number) ?? [100, 1000, 19_000].map(scaled);
/** The minimum duration and number of puts in a fan-out measurement. The first third of the puts is the warm-up. */
const FAN_OUT = { ms: scaled(1200), puts: 4 };
/** The load is the same as in cluster-put.ts. */
const PUTS = { connections: 10, inFlight: 100, next: randomPut };
/** The number of warm-up puts. JIT compilation depends on the count, however many processes share the cores. */
const HEAT_PUTS = { etcd: scaled(5000), before: scaled(120_000), quorate: scaled(120_000) };
const SPELL_MS = scaled(1200);
/**
 * How long the load runs before each measurement interval, so that the interval excludes garbage collection of closed
 * watchers.
 */
const SETTLE_MS = scaled(500);
const OBSERVER_COUNTS = [0, 2, 8];
const JOIN_KEYS = setting("BENCH_CLUSTER_KEYS", 1_000_000);
/** etcd would take minutes over single puts. */
const PUTS_PER_TXN = 50;
const JOIN_LIMIT_MS = 25_000;
const ROUND_TRIP_MS = 20;

const PARTS: Readonly<Record<string, () => Promise<void>>> = {
  "fan-out": fanOut,
  "idle-watchers": idleWatchers,
  leader: leaderCost,
  join,
  reads,
};

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(PARTS)) {
  const part = PARTS[name];
  if (part === undefined) throw new Error(`"${name}" is none of ${Object.keys(PARTS).join(", ")}`);
  await part();
}

/**
 * Measures the time from one put on the leader until the last watcher of the key has read its event. CPU time is per
 * event, for the two servers with watchers.
 */
async function fanOut(): Promise<void> {
  const seen = await interleaved(ROUNDS, (kind) =>
    MeasuredCluster.with(kind, async (cluster) => {
      const readers = await twoReaders(cluster);
      const leader = await cluster.leader();
      const figures: Figures[] = [];
      for (const connections of CONNECTIONS) {
        const options = audienceAt(readers, connections, () => ({ key: WATCHED }));
        figures.push(await WatcherPool.with(options, (watcherPool) => timePuts(watcherPool, leader, readers)));
      }
      return figures;
    }),
  );
  for (const [i, connections] of CONNECTIONS.entries()) {
    const name = `one put to 100,000 watchers on two observers, ${connections.toLocaleString("en-US")} connections`;
    await rowsOf(seen)(name, 2, (figures) => figures[i]!, " ms");
  }
}

async function timePuts(watcherPool: WatcherPool, leader: MeasuredServer, readers: MeasuredServer[]): Promise<Figures> {
  const writer = await LoadConnection.open(leader.port, { data: () => {}, ended: () => {} });
  const send = ({ path, message }: Call): void => {
    writer.call(path, message, true);
    writer.flush();
  };
  const times: number[] = [];
  const cpuSeconds: number[] = [];
  for (const endMs = performance.now() + FAN_OUT.ms; times.length < FAN_OUT.puts || performance.now() < endMs;) {
    cpuSeconds.push(cpuSecondsOf(readers));
    times.push(await watcherPool.time(WATCHED, send));
  }
  writer.close();
  const first = Math.floor(times.length / 3);
  const counted = times.slice(first).sort((a, b) => a - b);
  return {
    value: median(counted),
    longestMs: counted.at(-1)!,
    cpuMicrosPerCall: ((cpuSecondsOf(readers) - cpuSeconds[first]!) / (counted.length * WATCHERS)) * 1e6,
  };
}

/**
 * Measures put throughput on the leader while idle watchers watch other keys, as a percentage of the intervals before
 * and after, in which the same cluster has no watchers. The watched keys and prefixes are interleaved with the written
 * keys. CPU time is per put, for the two servers with watchers.
 */
async function idleWatchers(): Promise<void> {
  const shapes = [
    { name: "one key", keysOf: () => ({ key: WATCHED }) },
    { name: "as many keys and prefixes", keysOf: besidePutKey },
  ];
  const measure = async ({ loop, readers }: { loop: ClosedLoop; readers: MeasuredServer[] }) => {
    const interval = async () => {
      await untilQuiet(readers);
      loop.begin();
      await sleep(SETTLE_MS);
      const result = await loop.measure(() => sleep(SPELL_MS), { cpuSeconds: () => cpuSecondsOf(readers) });
      await loop.rest();
      return result;
    };
    const without = [await interval()];
    const shares: Figures[] = [];
    for (const { keysOf } of shapes) {
      const { perSecond, cpuMicrosPerCall } = await WatcherPool.with(
        audienceAt(readers, scaled(1000), keysOf),
        interval,
      );
      without.push(await interval());
      const around = (without.at(-2)!.perSecond + without.at(-1)!.perSecond) / 2;
      shares.push({ value: (100 * perSecond) / around, cpuMicrosPerCall });
    }
    return { without, shares };
  };
  const seen = await interleavedOn(
    ROUNDS,
    (kind, use) =>
      MeasuredCluster.with(kind, async (cluster) => {
        const readers = await twoReaders(cluster);
        const load = { ...PUTS, port: (await cluster.leader()).port };
        await countedLoop({ ...load, total: HEAT_PUTS[kind] });
        const loop = await ClosedLoop.open(load);
        return use({ loop, readers }).finally(() => loop.close());
      }),
    measure,
  );
  const row = rowsOf(seen, "higher");
  const name = "puts at the leader beside two observers";
  await row(`${name}, no watchers`, 2, ({ without }) => mediansOf(without, "perSecond"), "/s");
  for (const [i, shape] of shapes.entries()) {
    const share = `${name}, 100,000 watchers of ${shape.name}, share of those without`;
    await row(share, 0.95, ({ shares }) => shares[i]!, " %");
  }
}

/**
 * Returns a key next to a written key, with a letter as its last digit so that no put matches it. Every second watcher
 * watches a prefix.
 */
function besidePutKey(watcher: number): ReturnType<WatcherPoolOptions["keysOf"]> {
  const endingIn = (letter: number): Buffer =>
    Buffer.concat([keyOf(watcher).subarray(0, -1), Buffer.of(0x61 + letter)]);
  const digit = watcher % 10;
  return digit % 2 === 0 ? { key: endingIn(digit) } : { key: endingIn(digit), rangeEnd: endingIn(digit + 1) };
}

/**
 * Measures the leader's CPU time per put, which shows what observers would cost the leader if they ran on separate
 * machines.
 */
async function leaderCost(): Promise<void> {
  const flags = [`--max-learners=${Math.max(...OBSERVER_COUNTS)}`];
  const loadOf = async (cluster: MeasuredCluster) => {
    const server = await cluster.leader();
    for (const observer of cluster.observers) await observer.untilFollowing(server);
    return { ...PUTS, port: server.port, server };
  };
  await withEach<MeasuredCluster, void>(
    (kind, use) => MeasuredCluster.with(kind, use, { flags }),
    async (clusterOf) => {
      for (const count of OBSERVER_COUNTS) {
        for (const cluster of KINDS.map(clusterOf)) {
          while (cluster.observers.length < count) await cluster.observe();
          await countedLoop({ ...(await loadOf(cluster)), total: HEAT_PUTS[cluster.kind] });
        }
        const seen = await interleaved(ROUNDS, async (kind) =>
          closedLoop({ ...(await loadOf(clusterOf(kind))), warmupMs: SETTLE_MS, measureMs: SPELL_MS }),
        );
        await rowsOf(seen)(`the leader's CPU for a put, ${count} observers`, 2, (each) => each.cpuMicrosPerCall, " us");
      }
    },
  );
}

/**
 * Measures the time from the start of a process without data until it has served a linearizable read. For etcd this is
 * a newly added member.
 */
async function join(): Promise<void> {
  const timeOf = async (joiner: MeasuredServer): Promise<Figures> => {
    await untilLastKeyIsRead(joiner);
    return { value: joiner.uptimeMs, cpuMicrosPerCall: (joiner.cpuSeconds() / JOIN_KEYS) * 1e6 };
  };
  const joinOnce = async (cluster: MeasuredCluster): Promise<Figures> => {
    await untilQuiet(cluster.members);
    if (cluster.kind === "etcd") {
      return cluster.withNewMember((member) => {
        cluster.begin(member);
        return timeOf(member);
      });
    }
    const observer = await cluster.observe();
    return timeOf(observer).finally(() => observer.dispose());
  };
  const seen = await interleavedOn<MeasuredCluster, Figures>(
    ROUNDS,
    (kind, use) =>
      MeasuredCluster.with(kind, async (cluster) => {
        await fill((await cluster.leader()).port);
        // Members notice within a second that the writes have ended, and then renew their checkpoints of the key index.
        await sleep(1500);
        return use(cluster);
      }),
    joinOnce,
  );
  const name = `an observer joins, ${JOIN_KEYS.toLocaleString("en-US")} keys, until it answers a linearizable read`;
  await rowsOf(seen)(name, 1, (figures) => figures, " ms");
}

/** Writes the keys in scattered order, from which an index is harder to build than from sorted order. */
async function fill(port: number): Promise<void> {
  let n = 0;
  const put = () => ({ requestPut: { key: keyOf((++n * 611_953) % JOIN_KEYS), value: noiseOf(n, 256) } });
  const next = (): Call => ({
    path: PATHS.txn,
    message: TxnRequest.encode({ success: Array.from({ length: PUTS_PER_TXN }, put) }),
  });
  await countedLoop({ port, connections: 10, inFlight: 2, total: JOIN_KEYS / PUTS_PER_TXN, next });
}

async function untilLastKeyIsRead(server: MeasuredServer): Promise<void> {
  while (!server.hasExited && server.uptimeMs < JOIN_LIMIT_MS) {
    const answer = await callOnce(server.port, rangeCall(keyOf(0)), { limitMs: JOIN_LIMIT_MS }).catch(() => null);
    if (answer === null) await sleep(10);
    else if (RangeResponse.decode(answer).kvs.length === 1) return;
    else throw new Error(`${server.kind} ${server.name} has answered without the key that was put last`);
  }
  throw new Error(`${server.kind} ${server.name} does not serve: ${server.exitReason}`);
}

/**
 * Measures one client's linearizable reads, directly and with a known latency added to all peer ports, which reveals
 * the number of round trips.
 */
async function reads(): Promise<void> {
  for (const peerRoundTripMs of [0, ROUND_TRIP_MS]) {
    const seen = await interleaved(ROUNDS, (kind) =>
      MeasuredCluster.with(
        kind,
        async (cluster) => {
          const [reader] = await twoReaders(cluster);
          const leader = await cluster.leader();
          const [warmupMs, measureMs] = peerRoundTripMs === 0 ? [2000, 1500] : [200, 600];
          const oneClient = { connections: 1, inFlight: 1, warmupMs: scaled(warmupMs), measureMs: scaled(measureMs) };
          const readAt = async ({ port }: MeasuredServer): Promise<number> =>
            (await closedLoop({ ...oneClient, port, next: () => rangeCall(WATCHED) })).p50Ms;
          const times = [await readAt(leader), await readAt(reader!)];
          if (peerRoundTripMs === 0) return times;
          const meanwhile = async (): Promise<void> => void times.push(await readAt(reader!));
          const writers = { connections: 1, inFlight: 10, port: leader.port, next: randomPut };
          await closedLoop({ ...writers, warmupMs: 0, measureMs: 0, meanwhile });
          return times;
        },
        { peerRoundTripMs },
      ),
    );
    const apart = peerRoundTripMs === 0 ? "" : `, ${peerRoundTripMs} ms for a round trip between processes`;
    const places = ["the leader", "an observer", ...(peerRoundTripMs === 0 ? [] : ["an observer beside puts"])];
    for (const [i, place] of places.entries())
      await rowsOf(seen)(
        `linearizable read at ${place}, 1 client${apart}`,
        i === 1 && apart === "" ? 1 : 0.9,
        (times) => times[i]!,
        " ms",
      );
  }
}

/** Returns two servers to read from: new observers that are ready, or etcd's followers. */
async function twoReaders(cluster: MeasuredCluster): Promise<MeasuredServer[]> {
  const leader = await cluster.leader();
  if (cluster.kind === "etcd") return cluster.members.filter((member) => member !== leader);
  const observers = [await cluster.observe(), await cluster.observe()];
  for (const observer of observers) await observer.untilReady();
  return observers;
}

function audienceAt(
  readers: MeasuredServer[],
  connections: number,
  keysOf: WatcherPoolOptions["keysOf"],
): WatcherPoolOptions {
  return { ports: readers.map(({ port }) => port), connections, watchers: WATCHERS, keysOf };
}

function mediansOf<Field extends string>(all: Record<Field | "cpuMicrosPerCall", number>[], field: Field): Figures {
  return {
    value: median(all.map((each) => each[field])),
    cpuMicrosPerCall: median(all.map((each) => each.cpuMicrosPerCall)),
  };
}
