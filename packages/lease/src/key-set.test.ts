import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { FEW_KEYS_MAX, KeySet } from "./key-set.ts";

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

test("a set that grows past a few keys and shrinks again equals a model, and earlier listings do not change", () => {
  for (let seed = 1; seed <= 10; seed++) {
    const random = new SeededRandom(seed);
    const set = new KeySet();
    const model = new Set<string>();
    const keyCount = [3, FEW_KEYS_MAX, 2 * FEW_KEYS_MAX][seed % 3]!;

    for (let step = 0; step < 400; step++) {
      const listing = set.texts();
      const before = [...model].sort();
      const text = String(random.below(keyCount));
      const isAdding = random.below(5) < (step < 200 ? 4 : 1);

      const isChanged = isAdding ? set.add(Buffer.from(text)) : set.remove(Buffer.from(text));
      assert.equal(isChanged, isAdding !== model.has(text));
      if (isAdding) model.add(text);
      else model.delete(text);

      const sorted = [...model].sort();
      assert.deepEqual([...listing], before, `seed ${seed}`);
      assert.deepEqual([set.size, ...set.texts()], [model.size, ...sorted], `seed ${seed}`);
      assert.equal(
        set.atOrAfter(text),
        sorted.find((each) => each >= text),
      );
    }
  }
});
