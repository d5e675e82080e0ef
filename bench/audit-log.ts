/**
 * Measures what --audit-log costs the put benchmark, by throughput and by CPU time per put. Two clusters run side by
 * side, one with the audit log on its data disk, and take short turns under load, so that the machine's drift affects
 * both alike. Each round starts new clusters, in alternating order, because two processes of one build can differ by
 * more than the audit log costs. The result is the mean of the rounds, with its 95 % confidence interval.
 * It leaves out the disk's work, because the kernel writes the lines from the page cache about 30 seconds later.
 *
 *   node build/build.js && node bench/audit-log.ts      BENCH_ROUNDS (default 24) rounds of about 15 s
 *   node bench/audit-log.ts --three                     with three members instead of one; the leader takes the load
 *   node bench/audit-log.ts --control                   without an audit log on either side, which must show no cost
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { countedLoop, type LoadResult } from "./load/closed-loop.ts";
import { randomPut as next } from "./load/requests.ts";
import { figure } from "./load/rows.ts";
import { MeasuredCluster, type MeasuredServer, type ServerOptions, withServer } from "./load/servers.ts";
import { roundsOr } from "./load/settings.ts";

const ROUNDS = roundsOr(24);
const PAIRS = 16;
const WARM_UP_PUTS = 150_000;
const TURN_PUTS = 20_000;

/** One side's figures over all its turns of a round. */
type Totals = Pick<LoadResult, "perSecond" | "cpuMicrosPerCall">;
interface Round {
  readonly off: Totals;
  readonly on: Totals;
}

/** Runs `use` with the member that takes the load. Followers log none of its puts, so all members can share one path. */
function withTarget<T>(options: ServerOptions, use: (server: MeasuredServer) => Promise<T>): Promise<T> {
  if (!process.argv.includes("--three")) return withServer("quorate", use, options);
  return MeasuredCluster.with("quorate", async (cluster) => use(await cluster.leader()), options);
}

/** Makes `total` puts, and returns the seconds that they took. */
async function secondsOf(server: MeasuredServer, total: number): Promise<number> {
  const { perSecond } = await countedLoop({ port: server.port, connections: 10, inFlight: 100, total, next });
  return total / perSecond;
}

/**
 * Both servers get the same number of puts, so they do the same periodic work, such as flushes and checkpoints. The CPU
 * time is taken over the whole round, so it includes what a server defers until after its turn.
 *
 * No server has two turns in a row. The other would be idle for half a second, and could then save its key index during
 * a turn that is being measured.
 */
async function measure(off: MeasuredServer, on: MeasuredServer, isAuditedFirst: boolean): Promise<Round> {
  for (const server of [off, on]) await secondsOf(server, WARM_UP_PUTS);
  const sides = [off, on].map((server) => ({ server, seconds: 0, cpuSecondsBefore: server.cpuSeconds() }));
  const order = isAuditedFirst ? sides.toReversed() : sides;
  for (let pair = 0; pair < PAIRS; pair++) {
    for (const side of order) side.seconds += await secondsOf(side.server, TURN_PUTS);
  }
  const puts = PAIRS * TURN_PUTS;
  const [offTotals, onTotals] = sides.map(({ server, seconds, cpuSecondsBefore }) => ({
    perSecond: puts / seconds,
    cpuMicrosPerCall: ((server.cpuSeconds() - cpuSecondsBefore) / puts) * 1e6,
  }));
  return { off: offTotals!, on: onTotals! };
}

async function roundOf(isAuditedFirst: boolean): Promise<Round> {
  const directory = mkdtempSync(join(process.env.BENCH_DIR ?? tmpdir(), "quorate-bench-audit-"));
  const audited = process.argv.includes("--control") ? {} : { flags: [`--audit-log=${join(directory, "audit.log")}`] };
  try {
    if (isAuditedFirst)
      return await withTarget(audited, (on) => withTarget({}, (off) => measure(off, on, isAuditedFirst)));
    return await withTarget({}, (off) => withTarget(audited, (on) => measure(off, on, isAuditedFirst)));
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

/** Returns half the width of the 95 % confidence interval of the mean: two standard errors. */
function marginOf(values: readonly number[]): number {
  const center = mean(values);
  return 2 * Math.sqrt(mean(values.map((value) => (value - center) ** 2)) / (values.length - 1));
}

const rounds: Round[] = [];
for (let round = 0; round < ROUNDS; round++) {
  const { off, on } = await roundOf(round % 2 === 1);
  console.log(`round ${round + 1}: off ${figure(off.perSecond)}/s, on ${figure(on.perSecond)}/s`);
  rounds.push({ off, on });
}

for (const [name, field] of [
  ["puts/s", "perSecond"],
  ["CPU µs/put", "cpuMicrosPerCall"],
] as const) {
  const of = (side: keyof Round): string => figure(mean(rounds.map((round) => round[side][field])));
  const changes = rounds.map(({ off, on }) => 100 * (on[field] / off[field] - 1));
  const change = `${mean(changes).toFixed(1)} ± ${marginOf(changes).toFixed(1)} %`;
  console.log(`${name}: off ${of("off")}, on ${of("on")}; change ${change}`);
}
