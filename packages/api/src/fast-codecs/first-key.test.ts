import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { typeOf } from "../testing/reference-codec.ts";
import { FirstKeyView } from "./first-key.ts";

const view = new FirstKeyView();
const keys = fc.uint8Array({ minLength: 1, maxLength: 300, size: "max" });
const entries = fc.tuple(keys, fc.nat(3), fc.nat(4), fc.boolean()).map(([key, result, target, isTxn]) => {
  const operation = isTxn ? { txn: { compare: [{ result, target, key }] } } : { put: { key, value: key } };
  return { key, data: typeOf("etcdserverpb.InternalRaftRequest").encode(operation) };
});

test("the key of a put, and of a transaction's first comparison, is found", () => {
  const finds = fc.property(entries, ({ key, data }) => {
    assert.ok(view.find(data));
    assert.deepEqual([...data.subarray(view.start, view.end)], [...key]);
  });
  fc.assert(finds, { seed: 1 });
});

test("a key that is found in a truncated or altered entry lies within the entry", () => {
  const staysInside = fc.property(entries, fc.nat(40), fc.nat(12), fc.nat(255), ({ data }, length, at, byte) => {
    data[at] = byte;
    const cut = data.subarray(0, length);
    return !view.find(cut) || (view.start <= view.end && view.end <= cut.length);
  });
  fc.assert(staysInside, { seed: 1, numRuns: 1000 });
});
