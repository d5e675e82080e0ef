import assert from "node:assert/strict";
import { test } from "node:test";
import { recordMemoryFor } from "./cache-sizes.ts";

const MIB = 1024 * 1024;

test("the record cache is a sixteenth of the memory limit, in whole chunks from 4 to 64 MiB", () => {
  const sizes = [10, 256, 300, 1024, 65_536].map((limit) => recordMemoryFor(limit * MIB).cacheBytes / MIB);
  assert.deepEqual(sizes, [4, 16, 18, 64, 64]);
});
