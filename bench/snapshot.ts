/**
 * Measures what `etcdctl snapshot save` of a million 256 B keys costs the member: its duration, the memory growth, and
 * the put latency during it compared with no snapshot. 10 connections x 10. BENCH_SNAPSHOT_KEYS sets a smaller key
 * count.
 */

import { closedLoop, preload, sleep } from "./load/closed-loop.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { receive } from "./load/connection.ts";
import { NO_FIELDS, PATHS, scatteredPuts } from "./load/requests.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS } from "./load/settings.ts";

const KEYS = Number(process.env.BENCH_SNAPSHOT_KEYS ?? 1_000_000);
/** The wait for the background cleanup that follows loading the keys. */
const SETTLE_MS = 12_000;
const QUIET_MS = 4000;
const SAMPLE_MS = 20;
const MEGABYTE = 1e6;

interface Seen {
  readonly seconds: number;
  readonly grownBytes: number;
  readonly quietP99Ms: number;
  readonly duringP99Ms: number;
}

const row = rowsOf(await interleaved(ROUNDS, (kind) => withServer(kind, measure)));
const keys = KEYS === 1_000_000 ? "1M keys" : `${KEYS} keys`;
await row(`snapshot of ${keys}`, 0.33, (each) => each.seconds, " s");
await row(`RSS growth while ${keys} are streamed (at most 64 MB)`, 1, (each) => each.grownBytes / MEGABYTE, " MB");
await row("put p99, quiet", 1, (each) => each.quietP99Ms, " ms");
await row("put p99 during a snapshot", 1, (each) => each.duringP99Ms, " ms");
await row("put p99 during a snapshot, times quiet (at most 3)", 1, (each) => each.duringP99Ms / each.quietP99Ms, "x");

async function measure(server: MeasuredServer): Promise<Seen> {
  const { port } = server;
  await preload(port, KEYS);
  await sleep(SETTLE_MS);
  const beforeBytes = server.memory().rssBytes;
  let mostBytes = beforeBytes;
  const sampling = setInterval(() => {
    mostBytes = Math.max(mostBytes, server.memory().rssBytes);
  }, SAMPLE_MS);
  const startedMs = performance.now();
  await takeSnapshot(port);
  const seconds = (performance.now() - startedMs) / 1000;
  clearInterval(sampling);
  const quietP99Ms = await putP99(port, () => sleep(QUIET_MS));
  const duringP99Ms = await putP99(port, () => takeSnapshot(port));
  return { seconds, grownBytes: mostBytes - beforeBytes, quietP99Ms, duringP99Ms };
}

async function putP99(port: number, meanwhile: () => Promise<void>): Promise<number> {
  const next = scatteredPuts(KEYS);
  const load = { port, connections: 10, inFlight: 10, warmupMs: 1000, measureMs: 0, meanwhile, next };
  return (await closedLoop(load)).p99Ms;
}

/** Downloads a snapshot at full speed and discards it. Throws if it is too small to contain the keys. */
async function takeSnapshot(port: number): Promise<void> {
  let bytes = 0;
  await receive(port, { path: PATHS.snapshot, message: NO_FIELDS }, (_, start, end) => {
    bytes += end - start;
  });
  if (bytes <= KEYS * 256) throw new Error(`a snapshot of ${bytes} bytes`);
}
