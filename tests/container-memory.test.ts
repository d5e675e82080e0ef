/** Members apply a large delete within the memory limit of a small container. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { DeleteRangeRequest, DeleteRangeResponse, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { MemoryCgroup, withoutMemoryCgroups } from "./harness/memory-cgroup.ts";
import { freePorts, MAIN, NODE, ServerProcess } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

const KEY_COUNT = 800_000;
const TXN_KEYS = 125;
const VALUE = Buffer.alloc(32, "v");

/** Returns a name of 67 bytes. */
function keyOf(number: number): string {
  return `big/${String(number).padStart(63, "0")}`;
}

async function fill(calls: Calls): Promise<void> {
  for (let first = 0; first < KEY_COUNT; first += TXN_KEYS) {
    const keys = Array.from({ length: TXN_KEYS }, (_, i) => Buffer.from(keyOf(first + i)));
    const success = keys.map((key) => ({ requestPut: { key, value: VALUE } }));
    await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success });
  }
}

test("three members in 256 MiB each delete 800,000 keys at once, restart, and free the history", {
  skip: withoutMemoryCgroups(),
  timeout: 540_000,
}, async (t) => {
  const cluster = [];
  for (const name of ["a", "b", "c"]) cluster.push({ name, ports: await freePorts() });
  const cgroups = cluster.map(() => new MemoryCgroup(256));
  const starts = cluster.map((seat, i, all) => ({ ...seat, cluster: all, cgroup: cgroups[i]!.directory }));

  const processes: ServerProcess[] = [];
  t.after(async () => {
    for (const each of processes.reverse()) await each.dispose();
    for (const each of cgroups) each.remove();
  });
  processes.push(...(await Promise.all(starts.map((start) => ServerProcess.quorate(start)))));
  const calls = new Calls(starts[0]!.ports.client);
  t.after(() => calls.close());
  await fill(calls);

  const all = { key: Buffer.from("big/"), rangeEnd: Buffer.from("big0") };
  const { deleted } = await calls.unary("etcdserverpb.KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, all);
  assert.equal(deleted, KEY_COUNT);

  // Unless this member has flushed the delete already, it applies it again.
  await processes[2]!.kill("SIGKILL");
  const restarted = await ServerProcess.quorate({ ...starts[2]!, directory: processes[2]!.directory });
  processes.push(restarted);

  // `runQuorate` would replace the long timeout that this command has for a large compaction.
  const words = ["space", "free", "--history", "--yes", `--endpoints=${restarted.endpoint}`];
  const freed = await promisify(execFile)(NODE, [MAIN, ...words]);
  assert.match(freed.stdout, /Writes work/, freed.stderr);
  for (const { ports } of starts) {
    const own = new Calls(ports.client);
    t.after(() => own.close());
    assert.equal(await own.get(keyOf(KEY_COUNT - 1)), undefined);
  }
  assert.deepEqual(
    cgroups.map(({ killCount }) => killCount),
    [0, 0, 0],
  );
});
