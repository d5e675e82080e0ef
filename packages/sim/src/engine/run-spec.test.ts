import assert from "node:assert/strict";
import { test } from "node:test";
import { formatRunSpec, parseRunSpec, runSpecOf } from "./run-spec.ts";

test("a run spec round-trips through parsing and formatting", () => {
  for (const text of [
    "42",
    "o42",
    "o42:8s",
    "l42:8s",
    "w42:8s",
    "42:8s",
    "42:0.5s/5120=7/6000=0",
    "42@",
    "42:8s/10=1@faults.2.5,kv1.9-11.13",
  ]) {
    assert.equal(formatRunSpec(parseRunSpec(text)!), text);
  }
  assert.deepEqual(parseRunSpec("42"), runSpecOf(42));
  assert.deepEqual(parseRunSpec("1@a.3-5.1")?.only, new Map([["a", [1, 3, 4, 5]]]));
});

test("an invalid run spec, or one that would exhaust memory, is rejected", () => {
  const texts = ["", "x", "-1", "1.5", "4294967296", "1:8", "1:99999999s", "1/5", "1@a", "1@a.1,", "1@a.1-99999999999"];
  assert.deepEqual(
    texts.filter((text) => parseRunSpec(text) !== null),
    [],
  );
});
