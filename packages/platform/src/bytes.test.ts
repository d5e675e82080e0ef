import assert from "node:assert/strict";
import { test } from "node:test";
import { copyBytes } from "./bytes.ts";

test("short and long copies give the same result", () => {
  const from = Uint8Array.from({ length: 120 }, (_, i) => i + 1);
  for (const length of [0, 1, 47, 48, 49, 100]) {
    const into = new Uint8Array(110);
    assert.equal(copyBytes(from, 3, 3 + length, into, 5), 5 + length);
    const expected = new Uint8Array(110);
    expected.set(from.subarray(3, 3 + length), 5);
    assert.deepEqual(into, expected);
  }
});

test("bytes of any length are copied between plain and shared memory, and within one buffer", () => {
  const source = Uint8Array.from({ length: 3000 }, (_, i) => i % 251);
  for (const length of [0, 47, 48, 511, 512, 2000]) {
    const own = source.slice();
    for (const [from, into] of [
      [source, new Uint8Array(new SharedArrayBuffer(3000))],
      [own, own],
    ] as const) {
      const expected = Uint8Array.from(into);
      expected.set(source.subarray(3, 3 + length), 1);
      assert.equal(copyBytes(from, 3, 3 + length, into, 1), 1 + length);
      assert.deepEqual(Uint8Array.from(into), expected);
    }
  }
});

test("a copy that does not fit throws instead of being truncated", () => {
  for (const length of [48, 512])
    assert.throws(() => copyBytes(new Uint8Array(length), 0, length, new Uint8Array(length), 1), RangeError);
});
