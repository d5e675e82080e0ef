import assert from "node:assert/strict";
import { test } from "node:test";
import { Rng } from "../backend/testing/records.ts";
import { RowSort, Rows } from "./incremental-merge-sort.ts";

const SHAPES: { name: string; orderOf: (i: number, rng: Rng) => number }[] = [
  { name: "many ties", orderOf: (_i, rng) => rng.below(9) },
  { name: "all different, at random", orderOf: (_i, rng) => rng.below(2 ** 32) - 2 ** 31 },
  { name: "already in order", orderOf: (i) => i >> 1 },
  { name: "reversed", orderOf: (i) => -i },
  { name: "nearly reversed", orderOf: (i) => -(i >> 1) },
];

for (const { name, orderOf } of SHAPES) {
  test(`the incremental sort is correct and stable: ${name}`, () => {
    const rng = new Rng(5);
    for (const length of [0, 1, 2, 16, 17, 100, 1000, 5000]) {
      const rows = new Rows();
      for (let i = 0; i < length + 4; i++) rows.add(orderOf(i, rng), i, i + 7);
      // Rows before and after the sorted ones must stay as they are.
      const [from, to] = [2, length + 2];
      const expected = [...rows.nodes.slice(0, from), ...sorted(rows, from, to), to, to + 1];
      const sort = new RowSort(rows);
      sort.begin(from, to);
      while (sort.step(1 + rng.below(length + 1))) {
        // Step until the sort is complete.
      }
      assert.deepEqual([...rows.nodes.slice(0, rows.length)], expected);
      assert.deepEqual(
        [...rows.slots.slice(0, rows.length)],
        expected.map((node) => node + 7),
      );
    }
  });
}

function sorted({ orders, nodes }: Rows, from: number, to: number): number[] {
  const indexes = Array.from({ length: to - from }, (_, i) => from + i);
  indexes.sort((a, b) => orders[a]! - orders[b]!);
  return indexes.map((index) => nodes[index]!);
}

test("a sort step does about as much work as its budget allows", () => {
  const rng = new Rng(1);
  const rows = new Rows();
  for (let i = 0; i < 20_000; i++) rows.add(rng.below(1000), i, i);
  const sort = new RowSort(rows);
  sort.begin(0, rows.length);
  let steps = 1;
  while (sort.step(1000)) steps++;
  // One pass of block sorting, then eleven merge passes that each copy half the rows and move all of them.
  assert.ok(steps > 200 && steps < 500, `${steps} steps`);
});
