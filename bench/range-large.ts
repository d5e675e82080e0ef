/** Measures a range read of 100,000 keys of 256 B. */

import { RangeRequest } from "@quorate/api/messages";
import { preload } from "./load/closed-loop.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { receive } from "./load/connection.ts";
import { ALL_KEYS, KEYS, PATHS } from "./load/requests.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS } from "./load/settings.ts";

const REPEATS = 3;

const row = rowsOf(await interleaved(ROUNDS, (kind) => withServer(kind, measure)));
await row("range of 100k keys", 2, (tookMs) => tookMs, " ms");

/** Returns the best time of several runs, since the first also warms the caches. */
async function measure({ port }: MeasuredServer): Promise<number> {
  await preload(port, KEYS, 100);
  const times: number[] = [];
  for (let i = 0; i < REPEATS; i++) times.push(await once(port));
  return Math.min(...times);
}

async function once(port: number): Promise<number> {
  let bytes = 0;
  const sentMs = await receive(port, { path: PATHS.range, message: RangeRequest.encode(ALL_KEYS) }, (_, start, end) => {
    bytes += end - start;
  });
  if (bytes < KEYS * 256) throw new Error(`only ${bytes} bytes came`);
  return performance.now() - sentMs;
}
