import assert from "node:assert/strict";
import { test } from "node:test";
import { Worker } from "node:worker_threads";

test("a broken invariant, even in a promise, is logged and reported, and then exits the thread", async () => {
  const program = `
    const { parentPort } = require("node:worker_threads");
    (async () => {
      const { assert } = await import(${JSON.stringify(import.meta.resolve("@quorate/platform"))});
      const { exitOnUncaught } = await import(${JSON.stringify(import.meta.resolve("./uncaught-errors.ts"))});
      const log = { log: (level, message) => parentPort.postMessage([level, message]) };
      exitOnUncaught(log, (error) => parentPort.postMessage(["told", error.message]));
      assert(1 > 2, "1 > 2");
    })();`;
  const thread = new Worker(program, { eval: true });
  const messages: unknown[] = [];
  thread.on("message", (message) => messages.push(message));
  const code = await new Promise((resolve) => thread.once("exit", resolve));
  assert.equal(code, 2);
  assert.deepEqual(messages, [
    ["panic", "broken invariant: 1 > 2"],
    ["told", "broken invariant: 1 > 2"],
  ]);
});
