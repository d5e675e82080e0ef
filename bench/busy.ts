/**
 * Measures a single writer's latency when CPU is scarce: in a member's first seconds, on a new leader, and alongside
 * six CPU-bound processes. The writes are puts, and transactions that create a key as Kubernetes does.
 *
 * The servers run interleaved, each on a fresh directory. The client warms up for some seconds first, so that only the
 * server's code is JIT-compiled during the measurement. Takes about eight minutes; a fifth of that with BENCH_ROUNDS=1.
 */

import { spawn } from "node:child_process";
import { CompareResult } from "@quorate/api";
import { ClosedLoop, type LoadResult, sleep } from "./load/closed-loop.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { keyOf, noiseOf, putCall, txnCall } from "./load/requests.ts";
import { type ByServer, figure, median } from "./load/rows.ts";
import { KINDS, MeasuredCluster, MeasuredServer, type ServerKind, withServer } from "./load/servers.ts";
import { ROUNDS } from "./load/settings.ts";

const WRITES = ["put", "txn"] as const;
const SECONDS = 8;
const SECOND_MS = 1000;
const CLIENT_WARMUP_MS = 3000;
/** How long the old leader of a cluster has served when it is killed. */
const LEADER_UPTIME_MS = 2000;
const LOOPS = 6;
const LOOPS_WARMUP_MS = 6000;
/** The CPU seconds after which a busy loop exits on its own, in case the benchmark dies without killing it. */
const LOOP_LIFETIME_S = 300;
/**
 * The length of each server's measurement interval. It is short, so that a noisy neighbor slows all servers equally.
 */
const TURN_MS = 1000;
const TURNS = 10;
/** The distance between the key ranges of the connections, each of which writes to its own range. */
const KEYS_APART = 1_000_000;

type WriteKind = (typeof WRITES)[number];
/** The writer's results for each server, one per measurement interval. */
type Seen = ByServer<LoadResult[]>;

await warmClient();
for (const write of WRITES) {
  await rows(
    `${write} by 1 client, a member's first ${SECONDS} s`,
    await interleaved(ROUNDS, (kind) => started(kind, write)),
  );
}
await rows(`put by 1 client, a new leader's first ${SECONDS} s`, await interleaved(ROUNDS, succeeded));
for (const write of WRITES) await rows(`${write} by 1 client beside ${LOOPS} busy loops`, await besideLoops(write));

async function warmClient(): Promise<void> {
  await withServer(KINDS[0]!, async ({ port }) => {
    for (const [i, write] of WRITES.entries()) await writeFor(port, write, 1, CLIENT_WARMUP_MS, i * KEYS_APART);
  });
}

function started(kind: ServerKind, write: WriteKind): Promise<LoadResult[]> {
  return withServer(kind, ({ port }) => writeFor(port, write, SECONDS, SECOND_MS));
}

/** Measures writes on a new leader, starting as soon as it responds. */
function succeeded(kind: ServerKind): Promise<LoadResult[]> {
  return MeasuredCluster.with(kind, async (cluster) => {
    const old = await cluster.leader();
    await writeFor(old.port, "put", 1, LEADER_UPTIME_MS);
    await old.end("SIGKILL");
    const successor = await cluster.leader();
    await successor.untilReady();
    return writeFor(successor.port, "put", SECONDS, SECOND_MS, KEYS_APART);
  });
}

/**
 * Measures writes alongside busy loops. All servers keep running and are written to in turn; an idle server uses almost
 * no CPU.
 */
async function besideLoops(write: WriteKind): Promise<Seen> {
  const servers: MeasuredServer[] = [];
  for (const kind of KINDS) servers.push(await MeasuredServer.start(kind));
  const writers = new Map<ServerKind, ClosedLoop>();
  for (const { kind, port } of servers) writers.set(kind, await writerTo(port, write));
  for (const writer of writers.values()) await writeOn(writer, 1, LOOPS_WARMUP_MS);
  const loop = `ulimit -t ${LOOP_LIFETIME_S}; while :; do :; done`;
  const loops = Array.from({ length: LOOPS }, () => spawn("sh", ["-c", loop], { stdio: "ignore" }));
  const endLoops = (): void => {
    for (const child of loops) child.kill("SIGKILL");
  };
  process.once("exit", endLoops);
  try {
    return await interleaved(TURNS, (kind) => writeOn(writers.get(kind)!, 1, TURN_MS));
  } finally {
    process.off("exit", endLoops);
    endLoops();
    for (const writer of writers.values()) writer.close();
    for (const server of servers) await server.dispose();
  }
}

async function writeFor(
  port: number,
  write: WriteKind,
  stretches: number,
  stretchMs: number,
  firstKey = 0,
): Promise<LoadResult[]> {
  const writer = await writerTo(port, write, firstKey);
  try {
    return await writeOn(writer, stretches, stretchMs);
  } finally {
    writer.close();
  }
}

/** Opens a client that writes like a small cluster's API server: one request at a time, and no key twice. */
function writerTo(port: number, write: WriteKind, firstKey = 0): Promise<ClosedLoop> {
  let n = firstKey;
  const next = () => {
    const key = keyOf(n);
    const value = noiseOf(n++, 256);
    // A mod revision of 0 means that the key does not exist.
    return write === "put" ? putCall(key, value) : txnCall(key, value, CompareResult.EQUAL, 0);
  };
  return ClosedLoop.open({ port, connections: 1, inFlight: 1, next });
}

/** Writes for `stretches` consecutive intervals of `stretchMs` each, and returns one result per interval. */
async function writeOn(writer: ClosedLoop, stretches: number, stretchMs: number): Promise<LoadResult[]> {
  const seen: LoadResult[] = [];
  writer.begin();
  for (let i = 0; i < stretches; i++) seen.push(await writer.measure(() => sleep(stretchMs)));
  await writer.rest();
  return seen;
}

/** Records the median over the whole time, and prints each second where they differ. */
async function rows(name: string, seen: Seen): Promise<void> {
  if (seen.quorate[0]!.length > 1) printSeconds(name, seen);
  const row = rowsOf(seen);
  await row(`${name}: p50`, 1, (each) => median(each.map(({ p50Ms }) => p50Ms)), " ms");
  await row(`${name}: p99`, 1, (each) => median(each.map(({ p99Ms }) => p99Ms)), " ms");
}

function printSeconds(name: string, seen: Seen): void {
  console.log(`${name}\n  second ${KINDS.map((kind) => `${kind.padStart(9)} /s    p50   p99 ms`).join(" ")}`);
  for (let second = 0; second < SECONDS; second++) {
    const cells = KINDS.flatMap((kind) => {
      const all = seen[kind].map((each) => each[second]!);
      return [
        figure(median(all.map((each) => each.perSecond))).padStart(12),
        figure(median(all.map((each) => each.p50Ms))).padStart(6),
        figure(median(all.map((each) => each.p99Ms))).padStart(8),
      ];
    });
    console.log(`  ${String(second + 1).padStart(6)} ${cells.join(" ")}`);
  }
}
