/**
 * One cluster of two of our members and a real etcd, all of which may be asked for more than 1.5 MiB at once: what one of them
 * puts into the log, the others can log, apply, and read again when they start. Needs an etcd that may be such a member (ETCD names
 * it; 3.6 or newer).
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

/** More than a segment of the log holds beside anything else. */
const VALUE_BYTES = 40_000_000;
const FLAGS: readonly string[] = [
  "--max-request-bytes=67108864",
  "--quota-backend-bytes=4294967296",
  // With requests that wait for 13 s: a slow machine needs more than the usual 7 s.
  "--heartbeat-interval=400",
  "--election-timeout=4000",
];

async function put(server: ServerProcess, key: string, value: Buffer): Promise<void> {
  const calls = new Calls(server.ports.client);
  await calls.put(key, value).finally(() => calls.close());
}

/** Sends bytes as they are: the answer is not looked at. */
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

/** A put of the key in as many txns inside each other. */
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
test("what etcd's clients may ask for is applied by us, and an entry of 40 MB survives a kill", {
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
