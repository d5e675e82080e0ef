import assert from "node:assert/strict";
import { test } from "node:test";
import { KeySet } from "./lease.ts";

const someKeys = ["b", "\xff\0", "a", "a\0"].map((text) => Buffer.from(text, "latin1"));

for (const count of [0, 1, 2, 4]) {
  test(`${count} keys are stored once each, sorted by their bytes`, () => {
    const set = new KeySet();
    const keys = someKeys.slice(0, count);
    for (const key of [...keys, ...keys]) set.add(key);
    const sorted = keys.toSorted(Buffer.compare);
    assert.equal(set.size, count);
    assert.deepEqual(set.sorted(), sorted);
    const ascending: string[] = [];
    for (let text = set.atOrAfter(""); text !== undefined; text = set.atOrAfter(`${text}\0`)) ascending.push(text);
    assert.deepEqual(
      ascending,
      sorted.map((key) => key.toString("latin1")),
    );
    for (const key of [...keys, ...keys]) set.remove(key);
    assert.equal(set.size, 0);
    assert.equal(set.atOrAfter(""), undefined);
  });
}
