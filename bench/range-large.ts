/** Measures a range read of 100,000 keys of 256 B: the time to the first byte and to the last. */

import { RangeRequest } from "@quorate/api/messages";
import { preload } from "./load/closed-loop.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { receive } from "./load/connection.ts";
import { ALL_KEYS, KEYS, PATHS } from "./load/requests.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS } from "./load/settings.ts";

const REPEATS = 3;

interface Times {
  readonly firstByteMs: number;
  readonly wallMs: number;
}

const row = rowsOf(await interleaved(ROUNDS, (kind) => withServer(kind, measure)));
await row("range of 100k keys, wall", 2, (each) => each.wallMs, " ms");
await row("range of 100k keys, first byte", 10, (each) => each.firstByteMs, " ms");

/** Returns the best of several runs, since the first also warms the caches. */
async function measure({ port }: MeasuredServer): Promise<Times> {
  await preload(port, KEYS, 100);
  const all: Times[] = [];
  for (let i = 0; i < REPEATS; i++) all.push(await once(port));
  return all.reduce((best, times) => (times.wallMs < best.wallMs ? times : best));
}

async function once(port: number): Promise<Times> {
  let firstByteAtMs = Number.NaN;
  let bytes = 0;
  const sentMs = await receive(port, { path: PATHS.range, message: RangeRequest.encode(ALL_KEYS) }, (_, start, end) => {
    if (bytes === 0) firstByteAtMs = performance.now();
    bytes += end - start;
  });
  const wallMs = performance.now() - sentMs;
  if (bytes < KEYS * 256) throw new Error(`only ${bytes} bytes came`);
  return { firstByteMs: firstByteAtMs - sentMs, wallMs };
}
