/**
 * Measures the disk usage of incompressible values, such as Kubernetes objects with encryption at rest. One member,
 * BENCH_PODS (30,000) random values of a pod's size, each written once, then a compaction and a defragmentation.
 */

import { randomBytes } from "node:crypto";
import { countedLoop } from "./load/closed-loop.ts";
import { revisionOf } from "./load/compactions.ts";
import { overlapped, rowsOf, type WhileIdle } from "./load/compare.ts";
import { callOnce } from "./load/connection.ts";
import { databaseBytes, idleDiskBytes } from "./load/disk-use.ts";
import { POD_BYTES } from "./load/pod-resource.ts";
import { type Call, compactionCall, NO_FIELDS, PATHS, putCall } from "./load/requests.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { ROUNDS, setting } from "./load/settings.ts";

const COUNT = setting("BENCH_PODS", 30_000);
const MEGABYTE = 1e6;

const row = rowsOf(
  await overlapped(ROUNDS, ROUNDS, (kind, whileIdle) => withServer(kind, (server) => measure(server, whileIdle))),
);
const disk = `disk for ${Math.round((COUNT * POD_BYTES) / MEGABYTE)} MB of encrypted values after a defragmentation`;
await row(`${disk}, log included`, 1, (each) => each.totalBytes / MEGABYTE, " MB");
await row(`${disk}, database alone`, 0.95, (each) => each.databaseBytes / MEGABYTE, " MB");

async function measure(
  server: MeasuredServer,
  whileIdle: WhileIdle,
): Promise<{ totalBytes: number; databaseBytes: number }> {
  const { port } = server;
  let written = 0;
  const next = (): Call => putCall(Buffer.from(`/registry/secrets/${written++}`), randomBytes(Math.round(POD_BYTES)));
  await countedLoop({ port, connections: 10, inFlight: 10, total: COUNT, next });
  await callOnce(port, compactionCall(await revisionOf(server)));
  await callOnce(port, { path: PATHS.defragment, message: NO_FIELDS });
  return whileIdle(async () => ({ totalBytes: await idleDiskBytes(server), databaseBytes: databaseBytes(server) }));
}
