/**
 * Measures what --audit-log costs the put benchmark, by throughput and by CPU time per put. Two clusters run side by
 * side, one with the audit log on its data disk, and take turns under load. The result is the median ratio of
 * neighboring turns, so that a machine's drift cancels out. Each round starts new clusters, in alternating order,
 * because two processes of one build can differ by more than the audit log costs.
 *
 *   node build/build.js && node bench/audit-log.ts      BENCH_ROUNDS (default 6) rounds of 6 pairs of turns
 *   node bench/audit-log.ts --three                     with three members instead of one; the leader takes the load
 */
import { mkdtempSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { closedLoop } from "./load/closed-loop.ts";
import { figure, median } from "./load/compare.ts";
import { randomPut as next } from "./load/requests.ts";
import { MeasuredCluster, type MeasuredServer, type ServerOptions, withServer } from "./load/servers.ts";

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 6);
const PAIRS = 6;
const TURN_MS = Number(process.env.BENCH_MEASURE_MS ?? 1500);

type Turn = Awaited<ReturnType<typeof closedLoop>>;

/** Runs `use` with the member that takes the load. Followers log none of its puts, so all members can share one path. */
function withTarget(options: ServerOptions, use: (server: MeasuredServer) => Promise<void>): Promise<void> {
  if (!process.argv.includes("--three")) return withServer("quorate", use, options);
  return MeasuredCluster.with("quorate", async (cluster) => use(await cluster.leader()), options);
}

function turnOf(server: MeasuredServer, warmupMs: number): Promise<Turn> {
  return closedLoop({
    port: server.port,
    connections: 10,
    inFlight: 100,
    isTls: false,
    warmupMs,
    measureMs: TURN_MS,
    server,
    next,
  });
}

const directory = mkdtempSync(join(process.env.BENCH_DIR ?? tmpdir(), "quorate-bench-audit-"));
const path = join(directory, "audit.log");
const audited = { flags: [`--audit-log=${path}`] };
const pairs: { readonly off: Turn; readonly on: Turn }[] = [];

async function measure(off: MeasuredServer, on: MeasuredServer): Promise<void> {
  for (const server of [off, on]) await turnOf(server, 1500);
  for (let i = 0; i < PAIRS; i++) {
    const [first, second] = i % 2 === 0 ? [off, on] : [on, off];
    const turns = [await turnOf(first, 300), await turnOf(second, 300)] as const;
    pairs.push(first === off ? { off: turns[0], on: turns[1] } : { off: turns[1], on: turns[0] });
  }
  truncateSync(path);
}

try {
  for (let round = 0; round < ROUNDS; round++) {
    if (round % 2 === 0) await withTarget({}, (off) => withTarget(audited, (on) => measure(off, on)));
    else await withTarget(audited, (on) => withTarget({}, (off) => measure(off, on)));
  }
} finally {
  rmSync(directory, { recursive: true });
}

for (const [name, field] of [
  ["puts/s", "perSecond"],
  ["CPU µs/put", "cpuMicrosPerCall"],
] as const) {
  const of = (side: "off" | "on"): string => figure(median(pairs.map((pair) => pair[side][field]!)));
  const changes = pairs.map(({ off, on }) => 100 * (on[field]! / off[field]! - 1)).sort((a, b) => a - b);
  const [low, high] = [0.25, 0.75].map((rank) => changes[Math.floor(rank * changes.length)]!.toFixed(1));
  console.log(
    `${name}: off ${of("off")}, on ${of("on")}; change ${median(changes).toFixed(1)} % (quartiles ${low} to ${high})`,
  );
}
