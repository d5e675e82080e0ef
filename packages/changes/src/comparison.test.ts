import assert from "node:assert/strict";
import { test } from "node:test";
import { actionOf } from "./comparison.ts";

test("a value that differs in any one byte, or in its length, is updated", () => {
  for (const length of [1, 127, 128, 129, 135, 136]) {
    const value = Uint8Array.from({ length: length + 1 }, (_, i) => i).subarray(1);
    const actionFor = (current: Uint8Array) => actionOf({ value, lease: 0n }, { value: current, lease: 0n });

    assert.equal(actionFor(value.slice()), "same");
    assert.equal(actionFor(value.subarray(0, -1)), "update");
    for (let at = 0; at < length; at++) assert.equal(actionFor(value.with(at, 0)), "update");
  }
});
