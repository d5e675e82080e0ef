/**
 * Measures the CPU time of a start, until the first response and in the seconds after it. This matters where several
 * members share CPUs or start together. Two rows measure a nearly empty data directory, and one a new member.
 */
import { sleep } from "./load/closed-loop.ts";
import { interleaved, roundsOr, rowsOf } from "./load/compare.ts";
import { KINDS, MeasuredServer, type ServerKind } from "./load/servers.ts";

const ROUNDS = roundsOr(15);
/** The time after the start by which deferred startup work has finished. */
const AFTERWARDS_MS = 5000;

interface Seen {
  readonly firstMs: number;
  readonly againMs: number;
  readonly laterMs: number;
}

// Discard one run: the first start after an installation fills the compile cache for later starts.
for (const kind of KINDS) if (kind !== "etcd") await measure(kind);
const row = rowsOf(await interleaved(ROUNDS, measure));
await row("CPU of a first start", 0.2, 0.4, (each) => each.firstMs, " ms");
await row("CPU of a start", 0.2, 0.4, (each) => each.againMs, " ms");
await row("CPU of a start and the 5 s after it", 0.2, 0.4, (each) => each.laterMs, " ms");

async function measure(kind: ServerKind): Promise<Seen> {
  const first = await MeasuredServer.start(kind);
  const firstMs = first.cpuSeconds() * 1000;
  await sleep(AFTERWARDS_MS);
  await first.stop();
  const again = await MeasuredServer.start(kind, first.place.dataDirectory);
  const againMs = again.cpuSeconds() * 1000;
  await sleep(AFTERWARDS_MS);
  const laterMs = again.cpuSeconds() * 1000;
  await again.dispose();
  return { firstMs, againMs, laterMs };
}
