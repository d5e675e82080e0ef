/**
 * Measures reads that miss every in-process cache: single keys, and a range over a tenth of all keys. One member with
 * BENCH_COLD_KEYS (1,000,000) keys of 256 random bytes is loaded once, and restarted before each range; its files are in the OS
 * page cache.
 *
 * The last tenth of the keys is written in key order and the rest in random order, so one range has adjacent records
 * and the other has records scattered over the store.
 */

import { randomBytes } from "node:crypto";
import { RangeRequest, TxnRequest } from "@quorate/api/messages";
import { countedLoop, sleep } from "./load/closed-loop.ts";
import { type ColdReads, readCold } from "./load/cold-read-loop.ts";
import { interleavedOn, rateOf, rowsOf } from "./load/compare.ts";
import { receive } from "./load/connection.ts";
import { type Call, keyOf, PATHS, rangeCall } from "./load/requests.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS, scaled, setting } from "./load/settings.ts";
import { shuffled } from "./load/shuffle.ts";

const KEYS = setting("BENCH_COLD_KEYS", 1_000_000);
const RANGE_KEYS = KEYS / 10;
const VALUE_BYTES = 256;
const WRITTEN_TOGETHER = 10;
/** The wait after a start, so that a member's deferred startup work is not measured with the range. */
const AFTER_START_MS = scaled(1500);

interface Seen extends ColdReads {
  readonly inOrderMs: number;
  readonly scatteredMs: number;
}

const scattered = shuffled(KEYS - RANGE_KEYS, 1);
const seen = await interleavedOn<MeasuredServer, Seen>(
  ROUNDS,
  (kind, use) =>
    withServer(kind, async (server) => {
      await fill(server);
      await server.stop();
      return use(server);
    }),
  measure,
);
const [rate, row] = [rowsOf(seen, "higher"), rowsOf(seen)];
const single = `cold read of one key out of ${KEYS.toLocaleString("en-US")}`;
const range = `cold range of ${RANGE_KEYS.toLocaleString("en-US")} keys`;
await rate(`${single}, 10 connections x 10`, 1, (each) => rateOf(each.many), "/s");
await row(`${single}, 1 client: p50`, 1, (each) => each.oneClient.p50Ms, " ms");
await row(`${single}, 1 client: p99`, 1, (each) => each.oneClient.p99Ms, " ms");
await row(`${range}, written in their order`, 1, (each) => each.inOrderMs, " ms");
await row(`${range}, written in a random order`, 1, (each) => each.scatteredMs, " ms");

async function measure(server: MeasuredServer): Promise<Seen> {
  const scatteredMs = await rangeMs(server, 0);
  const inOrderMs = await rangeMs(server, KEYS - RANGE_KEYS);
  // The single reads leave out the keys that the range has just read.
  const reads = await readCold(server, KEYS - RANGE_KEYS, (n) => ({ ...rangeCall(keyOf(n)), accepts: hasValue }));
  await server.stop();
  return { ...reads, inOrderMs, scatteredMs };
}

async function fill({ port }: MeasuredServer): Promise<void> {
  let written = 0;
  const next = (): Call => {
    const values = randomBytes(WRITTEN_TOGETHER * VALUE_BYTES);
    const success = Array.from({ length: WRITTEN_TOGETHER }, (_, i) => {
      const key = keyOf(scattered[written] ?? written);
      written++;
      return { requestPut: { key, value: values.subarray(i * VALUE_BYTES, (i + 1) * VALUE_BYTES) } };
    });
    return { path: PATHS.txn, message: TxnRequest.encode({ success }) };
  };
  // A single connection preserves the write order.
  await countedLoop({ port, connections: 1, inFlight: 200, total: KEYS / WRITTEN_TOGETHER, next });
}

function hasValue(buffer: Buffer, start: number): boolean {
  return buffer.readUInt32BE(start + 1) > VALUE_BYTES;
}

async function rangeMs(server: MeasuredServer, first: number): Promise<number> {
  await server.restart();
  await sleep(AFTER_START_MS);
  const message = RangeRequest.encode({ key: keyOf(first), rangeEnd: keyOf(first + RANGE_KEYS) });
  let bytes = 0;
  const sentMs = await receive(server.port, { path: PATHS.range, message }, (_, start, end) => {
    bytes += end - start;
  });
  if (bytes < RANGE_KEYS * VALUE_BYTES) throw new Error(`only ${bytes} bytes came`);
  return performance.now() - sentMs;
}
