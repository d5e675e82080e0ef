import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { devNull } from "node:os";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { printLine } from "./output.ts";

const LINE_COUNT = 50_000;

test("a long plan is fully delivered to a slow reader before the process exits", async () => {
  const program = `
    const { flushOutput, printLine } = await import(${JSON.stringify(new URL("./confirmation.ts", import.meta.url))});
    for (let i = 0; i < ${LINE_COUNT}; i++) printLine("put a key with a value");
    process.stderr.write("said");
    await flushOutput();
    process.exit();`;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", program]);
  await once(child.stderr, "data");
  assert.equal((await text(child.stdout)).split("\n").length - 1, LINE_COUNT);
});

test("a command runs to its end, without a stack trace, if the reader of its output has left", async () => {
  const program = `
    const { cluster } = await import(${JSON.stringify(new URL("../commands/cluster/cluster.ts", import.meta.url))});
    for await (const _ of process.stdin);
    await cluster(["help"]);
    await new Promise((resolve) => process.stdout.write("a later step", resolve));
    setImmediate(() => process.stderr.write("done"));`;
  const child = spawn(process.execPath, ["--no-warnings", "--input-type=module", "--eval", program]);
  await once(child.stdout.destroy(), "close");
  child.stdin.end();
  assert.equal(await text(child.stderr), "done");
});

test("a command whose output cannot be written says so, and exits with 1", () => {
  const program = `
    const { cluster } = await import(${JSON.stringify(new URL("../commands/cluster/cluster.ts", import.meta.url))});
    process.exit(await cluster(["help"]));`;
  const readOnly = openSync(devNull, "r");
  const args = ["--no-warnings", "--input-type=module", "--eval", program];
  const { status, stderr } = spawnSync(process.execPath, args, { stdio: ["ignore", readOnly, "pipe"] });
  closeSync(readOnly);
  assert.match(String(stderr), /^quorate cluster: the command has run, but its output cannot be written: EBADF.*\n$/);
  assert.equal(status, 1);
});
