/**
 * Measures the throughput of the JSON API, and whether a thousand JSON watches slow down gRPC. 100 HTTP/1.1 connections
 * with one request in flight each. h2load generates the load, because a generator in Node would use as much CPU as the
 * server.
 */

import { execFile } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import { closedLoop, preload } from "./load/closed-loop.ts";
import { compare } from "./load/compare.ts";
import { keyOf, randomPut } from "./load/requests.ts";
import type { Measurement } from "./load/rows.ts";
import { dataRoot, type MeasuredServer, withServer } from "./load/servers.ts";

const KEYS = 10_000;
const WATCHES = 1000;
const KEY = keyOf(1).toString("base64");

const BODIES = {
  put: JSON.stringify({ key: KEY, value: Buffer.alloc(256, "v").toString("base64") }),
  range: JSON.stringify({ key: KEY }),
} as const;

for (const name of ["put", "range"] as const) {
  const benchmark = {
    name: `JSON API: ${name} 256 B, 100 connections x 1`,
    least: 1,
    better: "higher",
  } as const;
  await compare(benchmark, (kind) => withServer(kind, (server) => measure(server, name)));
}
const watched = `put over gRPC beside ${WATCHES} JSON watches, percent of without`;
await compare({ name: watched, least: 0.9, better: "higher" }, (kind) => withServer(kind, measureBesideWatches));

async function measure(server: MeasuredServer, name: keyof typeof BODIES): Promise<Measurement> {
  const body = join(dataRoot(), `bench-body-${process.pid}`);
  writeFileSync(body, BODIES[name]);
  try {
    await preload(server.port, KEYS);
    const load = async (seconds: number): Promise<{ readonly perSecond: number; readonly calls: number }> => {
      const url = `http://127.0.0.1:${server.port}/v3/kv/${name}`;
      const { stdout } = await promisify(execFile)("h2load", ["--h1", "-c100", `-D${seconds}`, "-d", body, url]);
      const calls = Number(/status codes: (\d+) 2xx, 0 3xx, 0 4xx, 0 5xx/.exec(stdout)?.[1]);
      if (!(calls > 0)) throw new Error(`h2load: ${stdout}`);
      return { perSecond: calls / seconds, calls };
    };
    await load(3);
    const cpuAtStart = server.cpuSeconds();
    const { perSecond, calls } = await load(4);
    const cpuMicrosPerCall = ((server.cpuSeconds() - cpuAtStart) / calls) * 1e6;
    return { value: perSecond, unit: "/s", cpuMicrosPerCall };
  } finally {
    rmSync(body, { force: true });
  }
}

async function measureBesideWatches({ port }: MeasuredServer): Promise<Measurement> {
  await preload(port, KEYS);
  const alone = await putsPerSecond(port);
  const body = JSON.stringify({ create_request: { key: Buffer.from("elsewhere").toString("base64") } });
  const watches = Array.from({ length: WATCHES }, () => {
    const socket = connect(port, "127.0.0.1");
    socket.write(`POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    return new Promise<typeof socket>((resolve) => socket.once("data", () => resolve(socket)));
  });
  const sockets = await Promise.all(watches);
  const beside = await putsPerSecond(port);
  for (const socket of sockets) socket.destroy();
  return { value: (beside / alone) * 100, unit: "%", alonePerSecond: alone, besidePerSecond: beside };
}

async function putsPerSecond(port: number): Promise<number> {
  const load = { port, connections: 10, inFlight: 100, warmupMs: 2000, measureMs: 3000, next: randomPut };
  return (await closedLoop(load)).perSecond;
}
