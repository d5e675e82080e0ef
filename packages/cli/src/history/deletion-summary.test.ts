import assert from "node:assert/strict";
import { test } from "node:test";
import { Deletions } from "./deletion-summary.ts";

function runsOf(
  requests: readonly (readonly [user: string, second: number, keys: number])[],
  count?: number,
): string[] {
  const deletions = new Deletions();
  for (const [i, [user, second, keys]] of requests.entries()) {
    const stamp = { revision: i + 2, timeMs: 1 + second * 1000, user, address: "10.0.0.7", request: "delete" };
    for (let k = 0; k < keys; k++) deletions.add(Buffer.of(k), stamp.revision, stamp);
  }
  return deletions
    .largest(count)
    .map((run) => `${run.stamp!.user} ${run.firstRevision}-${run.lastRevision} ${run.keyCount}`);
}

test("a caller's similar requests form one run until a pause, despite other callers; a larger request is separate", () => {
  const runs = runsOf([
    ["a", 0, 1],
    ["b", 1, 1],
    ["a", 2, 1],
    ["a", 3, 500],
    ["a", 4, 1],
    ["a", 100, 1],
  ]);
  assert.deepEqual(runs, ["a 2-6 3", "b 3-3 1", "a 5-5 500", "a 7-7 1"]);
});

test("a large deletion is still reported after the run limit is exceeded", () => {
  const small = Array.from({ length: 11_000 }, (_, i) => ["b", 100 * i, 1] as const);
  assert.deepEqual(runsOf([["a", 0, 50], ...small], 1), ["a 2-2 50"]);
});
