/**
 * Measures the memory cost of a watch whose client has stopped reading. 1,200 range watches, all on one connection or
 * each on its own, read their creation response and nothing more, while 100 MB of events are written. The result is the
 * server's additional RSS per watch, compared with the same writes without watches.
 */

import { type ClientHttp2Session, connect } from "node:http2";
import { WatchRequest } from "@quorate/api/messages";
import { closedLoop, sleep } from "./load/closed-loop.ts";
import { compare } from "./load/compare.ts";
import { noiseOf, PATHS, putCall } from "./load/requests.ts";
import type { Measurement } from "./load/rows.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";

const KEY = Buffer.from("bench/watched");
const WATCHES = 1200;
const VALUE_BYTES = 10_000;
const EVENTS_BYTES = 100_000_000;
/** What etcd lets a connection send at once. */
const IN_FLIGHT = 5;
const SHAPES = [
  { name: "memory of a watch not read, one connection", connections: 1, least: 1 },
  { name: "memory of a watch not read, own connections", connections: WATCHES, least: 1 },
];

for (const shape of SHAPES) {
  await compare({ name: shape.name, least: shape.least, better: "lower" }, async (kind) => {
    const without = await withServer(kind, (server) => residentBytes(server, 0));
    const withWatches = await withServer(kind, (server) => residentBytes(server, shape.connections));
    const value = (withWatches - without) / WATCHES / 1000;
    return { value, unit: " kB", withoutBytes: without, withWatchesBytes: withWatches } satisfies Measurement;
  });
}

async function residentBytes(server: MeasuredServer, connections: number): Promise<number> {
  const sessions: ClientHttp2Session[] = [];
  try {
    for (let i = 0; i < connections; i++) {
      const session = connect(`http://127.0.0.1:${server.port}`);
      sessions.push(session);
      const streams = Array.from({ length: WATCHES / connections }, () => created(session));
      await Promise.all(streams);
    }
    await writeAll(server.port);
    await sleep(2000);
    return server.memory().anonymousBytes;
  } finally {
    for (const session of sessions) session.destroy();
  }
}

/** Creates a watch and reads its first response. The stream then grants no more flow-control window. */
function created(session: ClientHttp2Session): Promise<void> {
  const stream = session.request({
    ":method": "POST",
    ":path": PATHS.watch,
    "content-type": "application/grpc",
    te: "trailers",
  });
  const request = WatchRequest.encode({ createRequest: { key: KEY } });
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(request.length, 1);
  stream.write(Buffer.concat([prefix, request]));
  return new Promise((resolve, reject) => {
    stream.on("error", reject);
    stream.once("data", () => {
      stream.pause();
      resolve();
    });
  });
}

async function writeAll(port: number): Promise<void> {
  let written = 0;
  await closedLoop({
    port,
    connections: 1,
    inFlight: IN_FLIGHT,
    warmupMs: 0,
    measureMs: 0,
    total: Math.ceil(EVENTS_BYTES / VALUE_BYTES),
    next: () => putCall(KEY, noiseOf(written++, VALUE_BYTES)),
  });
}
