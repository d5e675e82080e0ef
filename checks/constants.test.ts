import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { constants } from "./constants.ts";
import { found } from "./testing.ts";

function advices(text: string, path = "packages/raft/src/a.ts"): string[] {
  return found(constants, { [path]: text });
}

describe("the rule for constants", () => {
  it("requires UPPER_SNAKE_CASE for numbers, strings and arithmetic on them", () => {
    const text = [
      "const KIB = 1024;",
      "export const maxBytes: number = 8 * KIB - 0x10;",
      'const greeting = "hello";',
      "const twice =\n  2 * maxBytes;",
      "const aMiB = KIB ** 2;",
    ];
    assert.deepEqual(advices(text.join("\n")), [
      "packages/raft/src/a.ts:2: rename the constant maxBytes to MAX_BYTES",
      "packages/raft/src/a.ts:3: rename the constant greeting to GREETING",
      "packages/raft/src/a.ts:4: rename the constant twice to TWICE",
      "packages/raft/src/a.ts:6: rename the constant aMiB to A_MIB",
    ]);
  });

  it("ignores call results and local constants", () => {
    assert.deepEqual(
      advices("const size = measure(2);\nfunction f() {\n  const two = 2;\n  const all = [2];\n}\n"),
      [],
    );
  });

  it("requires UPPER_SNAKE_CASE for lookup tables in source files, but not for objects with functions", () => {
    const text = [
      "const names = [1];",
      "const sizes: ReadonlyMap<string, number> = measureAll();",
      'const letters = new Set<string>("ab");',
      "export const limits: Limits = {\n  most: { bytes: 2 },\n};",
      "const silent: Log = {\n  info() {},\n};",
      "const clock = { now: () => 0 };",
      "const Kind = { A: 1 } as const;",
    ].join("\n");
    assert.deepEqual(advices(text), [
      "packages/raft/src/a.ts:1: rename the table names to NAMES",
      "packages/raft/src/a.ts:2: rename the table sizes to SIZES",
      "packages/raft/src/a.ts:3: rename the table letters to LETTERS",
      "packages/raft/src/a.ts:4: rename the table limits to LIMITS",
    ]);
    assert.deepEqual(advices(text, "packages/raft/src/a.test.ts"), []);
  });

  it("rejects module-level state, except in tests", () => {
    const advice = "count is module-level state: keep it in an object that a function or class makes";
    assert.deepEqual(advices("let count = 0;"), [`packages/raft/src/a.ts:1: ${advice}`]);
    assert.deepEqual(advices("let count = 0;", "packages/raft/src/a.test.ts"), []);
  });

  it("rejects module-level maps and sets, unless a comment says why they are process-wide", () => {
    const text = [
      "const kept = new Map<string, Map<string, number>>();",
      "const NONE: ReadonlyMap<string, string> = new Map();",
      "const LETTERS = new Set([1]);",
      "/** Locks belong to the process. */",
      "const held: Set<Lock> = new Set();",
      "const seen = new WeakSet<object>();",
    ];
    const advice =
      "is module-level state: keep it in an object that a function or class makes, or say in its comment why it belongs to the process";
    assert.deepEqual(advices(text.join("\n")), [
      `packages/raft/src/a.ts:1: kept ${advice}`,
      `packages/raft/src/a.ts:6: seen ${advice}`,
    ]);
  });

  it("rejects null cast to never", () => {
    assert.equal(advices(["f(null as", "never);"].join(" ")).length, 1);
  });
});
