/**
 * The team `ads`, which takes all that it can get, in a process of its own:
 *
 *     node bench/load/greedy-team.ts storage|leases|watches|puts TOKEN PORT...
 *
 * It prints a line when it has begun, sends the next request as soon as one is answered or refused, and never ends.
 */
import { LeaseGrantRequest, WatchRequest } from "@quorate/api/messages";
import { ClosedLoop } from "./closed-loop.ts";
import { LoadConnection } from "./connection.ts";
import { type Call, noiseOf, PATHS, putCall } from "./requests.ts";

export type Greed = "storage" | "leases" | "watches" | "puts";

const WATCHES = 20_000;
const [greed, token, ...portTexts] = process.argv.slice(2) as [Greed, string, ...string[]];
const ports = portTexts.map(Number);

const GREEDS: Record<Greed, () => Promise<void>> = {
  storage: () => keepInFlight(12, puts(10_000, Number.POSITIVE_INFINITY)),
  leases: () =>
    keepInFlight(99, () => ({ path: PATHS.leaseGrant, message: LeaseGrantRequest.encode({ TTL: 86_400 }) })),
  watches: watch,
  puts: () => keepInFlight(2001, puts(256, 10_000)),
};

await GREEDS[greed]();
console.log("begun");

/** Returns puts of values of this size, to `keyCount` keys in turn. */
function puts(valueBytes: number, keyCount: number): () => Call {
  let n = 0;
  return () => {
    n++;
    return putCall(Buffer.from(`ads/${n % keyCount}`), noiseOf(n, valueBytes));
  };
}

async function keepInFlight(count: number, next: () => Call): Promise<void> {
  const connections = ports.length;
  const loop = await ClosedLoop.open({
    port: ports,
    connections,
    inFlight: count / connections,
    token,
    toleratesFailures: true,
    next,
  });
  loop.begin();
}

async function watch(): Promise<void> {
  const connection = await LoadConnection.open(ports[0]!, { data: () => {}, ended: () => {} }, false, token);
  const create = (n: number): Uint8Array => WatchRequest.encode({ createRequest: { key: Buffer.from(`ads/${n}`) } });
  const stream = connection.call(PATHS.watch, create(0), false);
  for (let n = 1; n < WATCHES; n++) {
    connection.send(stream, create(n), false);
    // The load connection has no flow control for single streams, so the server must keep up.
    if (n % 500 !== 0) continue;
    connection.flush();
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
  connection.flush();
}
