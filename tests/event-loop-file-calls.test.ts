/**
 * A write, an fsync or a change to a directory can wait for unrelated writes to the same file system, and all clients
 * wait with it. So a member under load must make these calls outside its event loop.
 */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { CompactionRequest, CompactionResponse, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { ServerProcess, until } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

const skip = process.platform !== "linux" && "needs /proc";

test("rolling the WAL over, flushing, compacting and checkpointing never block the event loop", { skip }, async (t) => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), "quorate-test-")));
  const member = join(directory, "data/member");
  const preload = import.meta.resolve("./harness/blocking-file-calls.ts");
  const server = await ServerProcess.quorate({
    directory,
    node: process.execPath,
    environment: { NODE_OPTIONS: `--import=${preload}`, QUORATE_WATCHED_DIRECTORY: directory },
  });
  const calls = new Calls(server.ports.client);
  t.after(async () => {
    calls.close();
    await server.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true });
  });
  const blocking = (): string[] => server.logged("blocking file call").map(({ call, path }) => `${call} ${path}`);

  await until("the member list is cached", () => existsSync(join(member, "roster.json")));
  const value = Buffer.alloc(1024 * 1024, "v");
  let revision = 0;
  await calls.put("first");
  // The log keeps its order, so all calls of the start precede this line.
  await until("the start is logged", () => server.logged("ready to serve client requests").length > 0);
  const atStart = blocking().length;
  for (let i = 0; i < 70; i++) revision = await calls.put("large", value);
  await calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, { revision, physical: true });
  // An idle member writes a checkpoint after 50,000 key changes.
  const success = Array.from({ length: 128 }, (_, i) => ({ requestPut: { key: Buffer.from(`k${i}`) } }));
  for (let i = 0; i < 400; i++) await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success });
  await until("the checkpoint is written", () => existsSync(join(member, "index")));
  await until(
    "WAL segments are released",
    () =>
      readdirSync(join(member, "wal"))
        .filter((name) => name.endsWith(".wal"))
        .sort()[0]! > "0000000000000003",
  );

  assert.ok(atStart > 0, "the calls that create the WAL are reported");
  // These files change only on rare events, which may follow a start at any time.
  const isRare = (line: string): boolean => /\/member(\/(identity|owner|roster\.json)(\.new|\.tmp)?)?$/.test(line);
  assert.deepEqual(
    blocking()
      .slice(atStart)
      .filter((line) => !isRare(line)),
    [],
  );
});
