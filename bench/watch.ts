/**
 * Measures watch fan-out: the time from one put until the last of 10,000 watchers of its key has the event. The
 * watchers either share streams (100 streams of 100 watchers), or have one each (100 connections of 100 streams).
 */

import { WatchRequest } from "@quorate/api/messages";
import { compare } from "./load/compare.ts";
import { LoadConnection, MessageReader, type StreamSink } from "./load/connection.ts";
import { noiseOf, PATHS, putCall } from "./load/requests.ts";
import type { Measurement } from "./load/rows.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { scaled } from "./load/settings.ts";

const KEY = Buffer.from("bench/watched");
const WATCHERS = 10_000;
/** The number of unmeasured puts that warm up both servers and this load generator. */
const WARMUP_PUTS = scaled(20);
const PUTS = scaled(15);
const SHAPES = [
  { name: "one put to 10k watchers, shared streams", connections: 100, streams: 1, watchers: 100, least: 4 },
  { name: "one put to 10k watchers, own streams", connections: 100, streams: 100, watchers: 1, least: 5 },
];

/** Counts the messages on all streams, and signals when a given count is reached. */
class Counter {
  #messages = 0;
  #target = 0;
  #reached: (() => void) | null = null;

  add(count: number): void {
    this.#messages += count;
    if (this.#messages >= this.#target) this.#reached?.();
  }

  reach(more: number): Promise<void> {
    this.#target += more;
    return new Promise((resolve) => {
      this.#reached = resolve;
      if (this.#messages >= this.#target) resolve();
    });
  }
}

for (const shape of SHAPES) {
  await compare({ name: shape.name, least: shape.least, better: "lower" }, (kind) =>
    withServer(kind, (server) => measure(server, shape)),
  );
}

async function measure(server: MeasuredServer, shape: (typeof SHAPES)[number]): Promise<Measurement> {
  const connections: LoadConnection[] = [];
  try {
    const counter = new Counter();
    for (let i = 0; i < shape.connections; i++) {
      const readers = new Map<number, MessageReader>();
      const sink: StreamSink = {
        data: (streamId, buffer, start, end) => {
          const reader = readers.get(streamId)!;
          const before = reader.count;
          reader.push(buffer, start, end);
          counter.add(reader.count - before);
        },
        ended: () => {
          throw new Error("a watch stream ended");
        },
      };
      const connection = await LoadConnection.open(server.port, sink);
      connections.push(connection);
      for (let j = 0; j < shape.streams; j++) {
        const streamId = connection.call(PATHS.watch, watchOf(1), false);
        readers.set(streamId, new MessageReader());
        for (let k = 1; k < shape.watchers; k++) connection.send(streamId, watchOf(k + 1), false);
      }
      connection.flush();
    }
    await counter.reach(WATCHERS); // Each watch creation gets one response.

    const writer = await LoadConnection.open(server.port, { data: () => {}, ended: () => {} });
    connections.push(writer);
    const times: number[] = [];
    let cpuAtStart = 0;
    for (let n = -WARMUP_PUTS; n < PUTS; n++) {
      if (n === 0) cpuAtStart = server.cpuSeconds();
      const { path, message } = putCall(KEY, noiseOf(n + WARMUP_PUTS, 256));
      const startedMs = performance.now();
      writer.call(path, message, true);
      writer.flush();
      await counter.reach(WATCHERS);
      if (n >= 0) times.push(performance.now() - startedMs);
    }
    const cpu = server.cpuSeconds() - cpuAtStart;
    times.sort((a, b) => a - b);
    return {
      value: times[times.length >> 1]!,
      unit: " ms",
      cpuMicrosPerCall: (cpu / (PUTS * WATCHERS)) * 1e6,
    };
  } finally {
    for (const connection of connections) connection.close();
  }
}

function watchOf(watchId: number): Uint8Array {
  return WatchRequest.encode({ createRequest: { key: KEY, watchId: BigInt(watchId) } });
}
