/**
 * A mixed cluster of two Quorate members and one etcd, all with a request limit above 1.5 MiB: each must be able to
 * log, apply and replay the entries that the others propose. Needs etcd 3.6 or newer (set ETCD to its path).
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Init, PutRequest, RangeRequest, RangeResponse, TxnRequest } from "@quorate/api/messages";
import { allocateMembers, ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";

/** Too large to share a WAL segment with other entries. */
const VALUE_BYTES = 40_000_000;
const FLAGS: readonly string[] = [
  "--max-request-bytes=67108864",
  "--quota-backend-bytes=4294967296",
  // These timings give requests a 13 s timeout. The usual 7 s is too short on a slow machine.
  "--heartbeat-interval=400",
  "--election-timeout=4000",
];

async function put(server: ServerProcess, key: string, value: Buffer): Promise<void> {
  const calls = new Calls(server.ports.client);
  await calls.put(key, value).finally(() => calls.close());
}

/** Sends a raw request and ignores the response body. */
async function send(server: ServerProcess, path: string, request: Uint8Array): Promise<void> {
  const calls = new Calls(server.ports.client);
  try {
    await new Promise<void>((resolve, reject) => {
      const deadlineMs = performance.now() + 60_000;
      calls.client.unary(path, request, { deadlineMs }, (error) => (error === null ? resolve() : reject(error)));
    });
  } finally {
    calls.close();
  }
}

const UNKNOWN_GROUP = Buffer.from("a3060801a406", "hex");

/** Encodes a put nested in `depth` txns. */
function nestedPut(key: string, depth: number): Uint8Array {
  let txn: Init<TxnRequest> = { success: [{ requestPut: { key: Buffer.from(key), value: Buffer.from("deep") } }] };
  for (let i = 1; i < depth; i++) txn = { success: [{ requestTxn: txn }] };
  return TxnRequest.encode(txn);
}

async function read(server: ServerProcess, key: string): Promise<Uint8Array | undefined> {
  const calls = new Calls(server.ports.client);
  try {
    const request = { key: Buffer.from(key) };
    const { kvs } = await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request);
    return kvs[0]?.value;
  } finally {
    calls.close();
  }
}

// covers: WA-05 (etcd#14127)
test("Quorate applies the largest requests that etcd accepts, and a 40 MB entry survives a kill", {
  skip: without("etcd 3.6"),
  timeout: 300_000,
}, async () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-test-"));
  const cluster = await allocateMembers(3);
  const begin = (i: number): Promise<ServerProcess> => {
    const { name } = cluster[i]!;
    const options = { ...cluster[i]!, cluster, directory: join(root, name), flags: FLAGS, waitUntilReady: false };
    return i === 0 ? ServerProcess.etcd(options) : ServerProcess.quorate(options);
  };
  const servers: ServerProcess[] = [];
  try {
    for (let i = 0; i < cluster.length; i++) servers.push(await begin(i));
    for (const server of servers) await server.untilReady();
    const [etcd, ours] = servers as [ServerProcess, ServerProcess, ServerProcess];
    const odd = Buffer.concat([PutRequest.encode({ key: Buffer.from("odd"), value: Buffer.from("v") }), UNKNOWN_GROUP]);
    await send(etcd, "/etcdserverpb.KV/Put", odd);
    await send(etcd, "/etcdserverpb.KV/Txn", nestedPut("nested", 120));
    for (const server of servers) assert.equal(String(await read(server, "nested")), "deep");
    const value = Buffer.alloc(VALUE_BYTES, "0123456789abcdef");
    await put(etcd, "through etcd", value);
    await put(ours, "through us", value);
    for (const i of [1, 2]) {
      for (const key of ["through etcd", "through us"]) {
        assert.ok(value.equals((await read(servers[i]!, key)) ?? Buffer.alloc(0)), `${key}, member ${i}`);
      }
      await servers[i]!.kill("SIGKILL");
      servers[i] = await begin(i);
      await servers[i]!.untilReady();
      assert.ok(value.equals((await read(servers[i]!, "through etcd")) ?? Buffer.alloc(0)), `member ${i}, restarted`);
    }
  } finally {
    for (const server of servers) await server.dispose();
    rmSync(root, { recursive: true, force: true });
  }
});
