/**
 * Confirms the put and range rows with etcd's own `benchmark` tool as the load generator, 1,000 calls in flight. The
 * tool is built from etcd's Go module into the directory `out`, unless LOAD_GENERATOR names it.
 *
 * The tool needs more CPU time for a call than Quorate does, and shares the cores. It therefore limits the rate, and
 * the servers' CPU time per call is the figure to compare with the other rows.
 */
import { execFileSync, spawn } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { closedLoop } from "./load/closed-loop.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { KEYS, keyOf, numberedPut, randomPut, randomRanges, VALUE_BYTES } from "./load/requests.ts";
import type { Figures } from "./load/rows.ts";
import { dataRoot, MeasuredCluster, withServer } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";

const PACKAGE = "go.etcd.io/etcd/v3/tools/benchmark";
/** The version of the load generator, which need not be that of the server. */
const VERSION = "v3.7.1";
const TOTAL = scaled(30_000);
const PUT = ["put", `--key-size=${keyOf(0).length}`, `--key-space-size=${KEYS}`, `--val-size=${VALUE_BYTES}`];
const RANGE = ["range", keyOf(0).toString()];
const WARMUP = { connections: 10, inFlight: 100, warmupMs: scaled(700), measureMs: 0 };
const TOOL = process.env.LOAD_GENERATOR ?? buildTool();

const single = await interleaved(ROUNDS, (kind) =>
  withServer(kind, async (server) => {
    const { port } = server;
    await callOnce(port, numberedPut(0, 0));
    for (const next of [randomPut, randomRanges()]) await closedLoop({ ...WARMUP, port, next });
    return {
      put: await runTool(port, server, 10, PUT),
      manyConnections: await runTool(port, server, 1000, PUT),
      linearizable: await runTool(port, server, 10, [...RANGE, "--consistency=l"]),
      serializable: await runTool(port, server, 10, [...RANGE, "--consistency=s"]),
    };
  }),
);
const row = rowsOf(single, "higher");
await row("etcd's tool: put 256 B, 10 connections x 100", 1, (each) => each.put, "/s");
await row("etcd's tool: put 256 B, 1000 connections x 1", 1, (each) => each.manyConnections, "/s");
for (const how of ["linearizable", "serializable"] as const) {
  await row(`etcd's tool: range one key, ${how}, 10 connections x 100`, 1, (each) => each[how], "/s");
}

const three = await interleaved(ROUNDS, (kind) =>
  MeasuredCluster.with(kind, async (cluster) => {
    const { port } = await cluster.leader();
    await closedLoop({ ...WARMUP, warmupMs: scaled(2000), port, next: randomPut });
    return runTool(port, cluster, 10, PUT);
  }),
);
await rowsOf(three, "higher")("etcd's tool: three members: put 256 B, 10 connections x 100", 1, (each) => each, "/s");

async function runTool(
  port: number,
  server: { cpuSeconds(): number },
  connections: number,
  command: readonly string[],
): Promise<Figures> {
  const load = [
    `--endpoints=127.0.0.1:${port}`,
    `--conns=${connections}`,
    "--clients=1000",
    `--total=${TOTAL}`,
    "--precise",
  ];
  const cpuBefore = server.cpuSeconds();
  // The tool logs several lines for each connection to its standard error.
  const stdout = await text(spawn(TOOL, [...command, ...load], { stdio: ["ignore", "pipe", "ignore"] }).stdout);
  const cpuMicrosPerCall = ((server.cpuSeconds() - cpuBefore) / TOTAL) * 1e6;
  const after = (label: string): number => Number(new RegExp(`\\s${label}\\s+(\\S+)`).exec(stdout)?.[1]);
  const value = after("Requests/sec:");
  if (!(value > 0) || stdout.includes("Error distribution"))
    throw new Error(`${[TOOL, ...command, ...load].join(" ")} has failed:\n${stdout}`);
  return { value, p50Ms: 1000 * after("50% in"), p99Ms: 1000 * after("99% in"), cpuMicrosPerCall };
}

/** Returns the tool's path. `go install` rejects etcd's module for its `replace` lines, so an empty module requires it. */
function buildTool(): string {
  const program = join(import.meta.dirname, `out/etcd-benchmark-${VERSION}`);
  if (existsSync(program)) return program;
  const cwd = mkdtempSync(join(dataRoot(), "bench-tool-"));
  const go = (...args: string[]) => execFileSync("go", args, { cwd, stdio: "pipe" });
  try {
    go("mod", "init", "etcd-tool");
    go("get", `${PACKAGE}@${VERSION}`);
    go("build", "-o", program, PACKAGE);
    return program;
  } catch (cause) {
    throw new Error("etcd's `benchmark` tool cannot be built: install Go, or set LOAD_GENERATOR to its path", {
      cause,
    });
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
