import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { devNull } from "node:os";
import { text } from "node:stream/consumers";
import { test } from "node:test";

const LINE_COUNT = 50_000;
const DISPATCH = JSON.stringify(import.meta.resolve("../commands/dispatch.ts"));

test("a long plan is fully delivered to a slow reader before the process exits", async () => {
  const program = `
    const { printLine } = await import(${JSON.stringify(new URL("./lines.ts", import.meta.url))});
    // Opening the stream makes the pipe non-blocking.
    process.stdout;
    process.stderr.write("begun");
    for (let i = 0; i < ${LINE_COUNT}; i++) printLine("put a key with a value");
    process.exit();`;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", program]);
  await once(child.stderr, "data");
  assert.equal((await text(child.stdout)).split("\n").length - 1, LINE_COUNT);
});

test("a command runs to its end, without a stack trace, if the reader of its output has left", async () => {
  const program = `
    const { dispatch } = await import(${DISPATCH});
    for await (const _ of process.stdin);
    await dispatch(["cluster", "help"], "quorate");
    setImmediate(() => process.stderr.write("done"));`;
  const child = spawn(process.execPath, ["--no-warnings", "--input-type=module", "--eval", program]);
  await once(child.stdout.destroy(), "close");
  child.stdin.end();
  assert.equal(await text(child.stderr), "done");
});

test("a command whose output cannot be written says so, and exits with 1", () => {
  const program = `
    const { dispatch } = await import(${DISPATCH});
    process.exit(await dispatch(["cluster", "help"], "quorate"));`;
  const readOnly = openSync(devNull, "r");
  const args = ["--no-warnings", "--input-type=module", "--eval", program];
  const { status, stderr } = spawnSync(process.execPath, args, { stdio: ["ignore", readOnly, "pipe"] });
  closeSync(readOnly);
  assert.match(String(stderr), /^quorate cluster: the command has run, but its output cannot be written: EBADF.*\n$/);
  assert.equal(status, 1);
});
