/** Reads of single keys that a member has not read since its start, each key once. The system's page cache has the files. */

import { closedLoop, countedLoop, type LoadResult } from "./closed-loop.ts";
import type { Call } from "./requests.ts";
import type { MeasuredServer } from "./servers.ts";
import { scaled } from "./settings.ts";
import { shuffled } from "./shuffle.ts";

export interface ColdReads {
  readonly oneClient: LoadResult;
  /** The result with 10 connections x 10 reads in flight. */
  readonly many: LoadResult;
}

const WARMUP_MS = scaled(1500);
const ONE_CLIENT_READS = 5000;
const MANY_READS = 50_000;
/** The maximum fraction of the keys that is read, so that caching adjacent keys helps little. */
const SHARE_READ_MAX = 0.25;

/** Measures cold reads on a server that has just started. `read` builds the request for one of `count` keys. */
export async function readCold(server: MeasuredServer, count: number, read: (n: number) => Call): Promise<ColdReads> {
  const { port } = server;
  const order = shuffled(count, 2);
  // Warm up the JIT on a single key, which is not read again.
  await closedLoop({
    port,
    connections: 10,
    inFlight: 10,
    warmupMs: WARMUP_MS,
    measureMs: 0,
    next: () => read(order[0]!),
  });
  let turn = 1;
  const scale = Math.min(1, (SHARE_READ_MAX * count) / (ONE_CLIENT_READS + MANY_READS));
  const load = { port, server, next: () => read(order[turn++]!) };
  const oneClient = await countedLoop({
    ...load,
    connections: 1,
    inFlight: 1,
    total: Math.ceil(scale * ONE_CLIENT_READS),
  });
  const many = await countedLoop({ ...load, connections: 10, inFlight: 10, total: Math.ceil(scale * MANY_READS) });
  return { oneClient, many };
}
