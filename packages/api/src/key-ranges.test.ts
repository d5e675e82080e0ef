import assert from "node:assert/strict";
import { test } from "node:test";
import { keyAfter, prefixEnd } from "./key-ranges.ts";

test("a prefix's range end is the first key without that prefix, and is unbounded for a prefix of only 0xff", () => {
  for (const [prefix, end] of [
    ["61", "62"],
    ["61ff", "62"],
    ["6100", "6101"],
    ["ff", "00"],
    ["", "00"],
  ] as const) {
    assert.equal(prefixEnd(Buffer.from(prefix, "hex")).toString("hex"), end, prefix);
  }
});

test("no key lies between a key and the one after it", () => {
  assert.deepEqual(keyAfter(Buffer.from("a")), Buffer.from("a\0"));
});
