import assert from "node:assert/strict";
import { test } from "node:test";
import { LEAF_CAPACITY, SortedStringSet } from "./sorted-string-set.ts";

const COUNT = 20 * LEAF_CAPACITY;

/** Returns distinct strings in scattered order. */
function scattered(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `\xff${(i * 7919) % count}`);
}

for (const [order, texts] of [
  ["ascending", scattered(COUNT).sort()],
  ["descending", scattered(COUNT).sort().reverse()],
  ["scattered", scattered(COUNT)],
] as const) {
  test(`${order} strings are each stored once, in order, and deleted once`, () => {
    const set = new SortedStringSet();
    for (const text of texts) assert.equal(set.add(text), true);
    for (const text of texts) assert.equal(set.add(text), false);
    assert.equal(set.size, COUNT);
    assert.deepEqual([...set.view()], texts.toSorted());
    for (const text of texts.slice(1)) {
      assert.equal(set.delete(text), true);
      assert.equal(set.delete(text), false);
    }
    assert.deepEqual([...set.view()], [texts[0]]);
    assert.equal(set.delete(texts[0]!), true);
    assert.equal(set.size, 0);
    assert.equal(set.delete(texts[0]!), false);
    assert.deepEqual([...set.view()], []);
  });
}

test("the first string at or after a given one is found, whether or not the given one is present", () => {
  const set = new SortedStringSet();
  assert.equal(set.atOrAfter(""), undefined);
  const texts = scattered(COUNT).sort();
  for (const text of texts) set.add(text);
  assert.equal(set.atOrAfter(""), texts[0]);
  for (const [i, text] of texts.entries()) {
    assert.equal(set.atOrAfter(text), text);
    assert.equal(set.atOrAfter(`${text}\0`), texts[i + 1]);
  }
});

test("a view is unaffected by later insertions and deletions", () => {
  const set = new SortedStringSet();
  const texts = scattered(COUNT);
  for (const text of texts) set.add(text);
  const before = texts.toSorted();
  const views = [set.view(), set.view()];
  const seen: string[] = [];
  for (const text of views[0]!) {
    set.delete(texts[seen.length]!);
    set.add(`new ${seen.length}`);
    seen.push(text);
  }
  assert.deepEqual(seen, before);
  assert.deepEqual([...views[1]!], before);
  assert.deepEqual([...set.view()], texts.map((_, i) => `new ${i}`).sort());
});
