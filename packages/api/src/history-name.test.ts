import assert from "node:assert/strict";
import { test } from "node:test";
import { areOtherHistories } from "./history-name.ts";

test("two histories differ if their IDs or their nonces do, and an unknown part proves nothing", () => {
  for (const other of ["c-2", "d-1", "d-", "-2"]) {
    assert.deepEqual([areOtherHistories("c-1", other), areOtherHistories(other, "c-1")], [true, true], other);
  }
  for (const same of ["c-1", "c-", "-1", "-", "", undefined]) {
    assert.deepEqual([areOtherHistories("c-1", same), areOtherHistories(same, "c-1")], [false, false], same);
  }
});
