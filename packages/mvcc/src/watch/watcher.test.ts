import assert from "node:assert/strict";
import { test } from "node:test";
import { type Linked, LinkedList } from "./watcher.ts";

/** Counts the reads and writes of list links. */
let steps = 0;

class Item implements Linked<Item> {
  readonly name: number;
  #before: Item | null = null;
  #after: Item | null = null;

  constructor(name: number) {
    this.name = name;
  }

  get before(): Item | null {
    steps++;
    return this.#before;
  }
  set before(item: Item | null) {
    steps++;
    this.#before = item;
  }
  get after(): Item | null {
    steps++;
    return this.#after;
  }
  set after(item: Item | null) {
    steps++;
    this.#after = item;
  }
}

function namesOf(chain: LinkedList<Item>): number[] {
  const names: number[] = [];
  for (let item = chain.first; item !== null; item = item.after) names.push(item.name);
  const backwards: number[] = [];
  for (let item = chain.last; item !== null; item = item.before) backwards.push(item.name);
  assert.deepEqual(backwards.reverse(), names);
  assert.equal(chain.length, names.length);
  return names;
}

test("items keep their order when other items are inserted or removed", () => {
  const chain = new LinkedList<Item>();
  const items = Array.from({ length: 6 }, (_, i) => new Item(i));
  for (const item of items.slice(0, 4)) chain.add(item);
  chain.addAfter(items[1]!, items[4]!);
  chain.addAfter(items[3]!, items[5]!);
  assert.deepEqual(namesOf(chain), [0, 1, 4, 2, 3, 5]);
  for (const leaving of [0, 4, 5]) chain.remove(items[leaving]!);
  assert.deepEqual(namesOf(chain), [1, 2, 3]);
  for (const leaving of [2, 1, 3]) chain.remove(items[leaving]!);
  assert.deepEqual(namesOf(chain), []);
  chain.add(items[2]!);
  assert.deepEqual(namesOf(chain), [2]);
});

test("insertion and removal take as many steps in a list of 10,000 as in a list of 10", () => {
  const taken = [10, 10_000].map((length) => {
    const chain = new LinkedList<Item>();
    const items = Array.from({ length }, (_, i) => new Item(i));
    for (const item of items) chain.add(item);
    steps = 0;
    const middle = items[length / 2]!;
    chain.remove(middle);
    chain.addAfter(items[2]!, middle);
    chain.add(new Item(length));
    return steps;
  });
  assert.equal(taken[0], taken[1]);
});
