import assert from "node:assert/strict";
import { test } from "node:test";
import { DELETED_KEY_BYTES, deleteFits } from "./delete-cost.ts";
import { deleteRange, TestStore } from "./testing/harness.ts";

test("a delete costs one tombstone for each live key of its ranges, however they overlap", () => {
  const simulated = new TestStore();
  for (const key of "abcdefgh") simulated.put(key);
  simulated.delete("c");
  const cases: [ranges: string[], keyCount: number][] = [
    [["ae"], 3],
    [["e\0", "ab"], 5],
    [["af", "bd", "af", "eg"], 5],
    [["b\0", "dg"], 6],
    [["ha", "gh"], 1],
    [["a", "de"], 1],
  ];
  for (const [ranges, keyCount] of cases) {
    const inputs = ranges.map(([key, rangeEnd]) => deleteRange(key!, rangeEnd));
    const fits = (limitBytes: number) => deleteFits(simulated.store.index, inputs, limitBytes);
    assert.deepEqual(
      [fits(keyCount * DELETED_KEY_BYTES), fits(keyCount * DELETED_KEY_BYTES - 1)],
      [true, false],
      `${ranges}`,
    );
  }
});
