import assert from "node:assert/strict";
import { test } from "node:test";
import { realTime } from "./real-time.ts";
import { found } from "./testing.ts";

const TEST = "packages/rpc/src/a.test.ts";
const findings = (files: Record<string, string>, exceptions: Record<string, string> = {}): string[] =>
  found((repository) => realTime(repository, exceptions), files);

test("sleeps, timers and stopwatches are rejected, and mock timers and comments are not", () => {
  const rejected = [
    'import { setTimeout as sleep } from "node:timers/promises";',
    "socket.setTimeout(5);",
    "setInterval(poll);",
    "performance.now();",
    "process.hrtime.bigint();",
    "Atomics.wait(cell, 0, 0, 5);",
    "AbortSignal.timeout(5);",
    "new MachineTimers();",
  ];
  for (const code of rejected) assert.match(findings({ [TEST]: `\n${code}` }).join(), /:2: \S+ is real time/, code);
  const allowed = ['mock.timers.enable({ apis: ["setTimeout"] });', "// Not setTimeout.", "setImmediate(run);"];
  assert.deepEqual(findings({ [TEST]: allowed.join("\n") }), []);
});

test("the rule covers unit tests and their fixtures, but neither the product nor the tests of processes", () => {
  const paths = [TEST, "packages/rpc/src/testing/a.ts", "packages/rpc/src/a.ts", "tests/a.test.ts"];
  const files = Object.fromEntries(paths.map((path) => [path, "setTimeout(run);"]));
  assert.deepEqual(
    findings(files).map((finding) => finding.split(":")[0]),
    paths.slice(0, 2),
  );
});

test("an exception allows real time, and is reported once it is not needed", () => {
  assert.deepEqual(findings({ [TEST]: "setTimeout(run);" }, { [TEST]: "why" }), []);
  assert.deepEqual(findings({ [TEST]: "" }, { [TEST]: "why" }), [`checks/real-time.ts:1: ${TEST} needs no exception`]);
});
