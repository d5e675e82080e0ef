/**
 * Measures the maximum put latency during a compaction and during a defragmentation. 10 connections x 10, and 150,000
 * keys with two revisions each, half of which the compaction removes.
 */

import { closedLoop, type LoadResult, preload, sleep } from "./load/closed-loop.ts";
import { revisionOf } from "./load/compactions.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { type Call, compactionCall, NO_FIELDS, PATHS, scatteredPuts } from "./load/requests.ts";
import type { Figures } from "./load/rows.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";

const KEYS = scaled(150_000);

interface Seen {
  readonly compact: LoadResult;
  readonly defragment: LoadResult;
}

const row = rowsOf(await interleaved(ROUNDS, (kind) => withServer(kind, measure)));
await row("longest put during a compaction", 1, (each) => longestOf(each.compact), " ms");
await row("longest put during a defragmentation", 1, (each) => longestOf(each.defragment), " ms");

async function measure(server: MeasuredServer): Promise<Seen> {
  const { port } = server;
  await preload(port, KEYS, 100);
  await preload(port, KEYS, 100);
  const compact = await during(port, compactionCall(await revisionOf(server)));
  const defragment = await during(port, { path: PATHS.defragment, message: NO_FIELDS });
  return { compact, defragment };
}

/** Measures puts while `call` runs, and for at least two seconds. */
function during(port: number, call: Call): Promise<LoadResult> {
  const meanwhile = async () => {
    await callOnce(port, call);
    // Include the puts that were blocked until the call completed.
    await sleep(500);
  };
  const next = scatteredPuts(KEYS);
  return closedLoop({
    port,
    connections: 10,
    inFlight: 10,
    warmupMs: scaled(1000),
    measureMs: scaled(2000),
    meanwhile,
    next,
  });
}

function longestOf({ longestMs, p50Ms, p99Ms }: LoadResult): Figures {
  return { value: longestMs, p50Ms, p99Ms };
}
