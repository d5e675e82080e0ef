import assert from "node:assert/strict";
import { test } from "node:test";
import { RECORD_OVERHEAD_BYTES } from "../backend/storage.ts";
import { seededBelow } from "../key-index/testing/naive-index.ts";
import { bytes, range, TestStore } from "./testing/harness.ts";

const intervalOf = ([begin, end]: readonly [string, string | null]) => ({
  begin: bytes(begin),
  end: end === null ? null : bytes(end),
});

/** Returns the counted size of the live keys of a range, computed from a read. */
function liveBytesOf(store: TestStore, [begin, end]: readonly [string, string | null]): number {
  const { records } = store.store.range(range(begin, end ?? "\0"));
  let sum = 0;
  for (let i = 0; i < records.length; i++) sum += records.toBytes(i).length + RECORD_OVERHEAD_BYTES;
  return sum;
}

function sizeOf(key: string, valueBytes: number) {
  return { buffer: bytes(key), keyStart: 0, keyEnd: key.length, valueBytes, lease: 0n };
}

test("the sizes equal those of a read, whatever is written while they are counted and however the ranges change", () => {
  const choices: (readonly [string, string | null])[][] = [
    [["a", "b"]],
    [
      ["a", "b"],
      ["b3", "b3\0"],
      ["c", null],
    ],
    [
      ["a", "a5"],
      ["a5", "c"],
    ],
  ];
  for (let seed = 1; seed <= 30; seed++) {
    const below = seededBelow(seed);
    const store = new TestStore();
    const { rangeSizes } = store.store;
    const write = (): void => {
      const key = `${"abcd"[below(4)]}${below(10)}`;
      if (below(12) === 0) store.delete(key, `${key[0]}9`);
      else if (below(4) === 0) store.delete(key);
      else store.put(key, "v".repeat(below(300)));
    };
    for (let i = 0; i < 60; i++) write();

    for (let round = 0; round < 4; round++) {
      const ranges = choices[below(choices.length)]!;
      rangeSizes.track(ranges.map(intervalOf));
      while (rangeSizes.step(1 + below(3))) write();
      for (let i = 0; i < 20; i++) write();

      const expected = ranges.map((each) => liveBytesOf(store, each));
      assert.deepEqual(
        ranges.map((_, position) => rangeSizes.bytesAt(position)),
        expected,
        `seed ${seed}`,
      );
    }
  }
});

test("a range that stays keeps its count when others come and go", () => {
  const store = new TestStore();
  const { rangeSizes } = store.store;
  store.put("b1", "value");
  rangeSizes.track([intervalOf(["b", "c"])]);
  rangeSizes.step(100);

  rangeSizes.track([intervalOf(["a", "b"]), intervalOf(["b", "c"])]);
  assert.equal(rangeSizes.bytesAt(1), liveBytesOf(store, ["b", "c"]));
});

test("a new key grows the store by its record, and an overwrite by the difference of the values", () => {
  const store = new TestStore();
  const { rangeSizes, index } = store.store;
  const growth = rangeSizes.growthOf(sizeOf("key", 100));
  store.put("key", "v".repeat(100));
  assert.equal(growth, index.liveBytes);

  const overwrites = [90, 100, 110].map((valueBytes) => rangeSizes.growthOf(sizeOf("key", valueBytes)));
  assert.deepEqual(overwrites, [-10, 0, 10]);
});
