import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryLimitsFor, recordMemoryFor } from "./cache-sizes.ts";

const MIB = 1024 * 1024;

test("the record cache is a sixteenth of the memory beyond 256 MiB, in whole chunks from 4 to 64 MiB", () => {
  const sizes = [10, 256, 556, 1280, 65_536].map((limit) => recordMemoryFor(limit * MIB).cacheBytes / MIB);
  assert.deepEqual(sizes, [4, 4, 18, 64, 64]);
});

test("watch events are checked against a measurement of the moment, from the very start", () => {
  const freeBytes = memoryLimitsFor(Number.POSITIVE_INFINITY).watchLimits!.freeBytes!();
  assert.ok(freeBytes > 0);
  assert.equal(Number.isFinite(freeBytes), process.platform === "linux");
});
