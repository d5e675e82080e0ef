import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { WatchedKeyBloomFilter } from "./watched-key-bloom-filter.ts";

const bytes = fc.array(fc.constantFrom(0, 1, 2, 254, 255), { minLength: 1, maxLength: 3 });
const watched = fc.record({
  key: bytes,
  end: fc.oneof(bytes, fc.constantFrom(null, "open" as const)),
  stays: fc.boolean(),
});

test("the filter has no false negatives, for any key length and any sequence of additions and removals", async () => {
  await fc.assert(
    fc.property(fc.array(watched), fc.array(bytes), fc.constantFrom(0, 126, 300), (all, changed, frontBytes) => {
      const long = (rest: number[]): Buffer => Buffer.from([...Buffer.alloc(frontBytes, "/"), ...rest]);
      const groups = all
        .map(({ key, end, stays }) => ({ key: long(key), end: Array.isArray(end) ? long(end) : end, stays }))
        .filter(({ key, end }) => !(end instanceof Buffer) || key.compare(end) < 0);
      const filter = new WatchedKeyBloomFilter();
      for (const { key, end } of groups) filter.count(key, end, 1);
      for (const { key, end, stays } of groups) if (!stays) filter.count(key, end, -1);
      for (const name of changed.map(long)) {
        const keySpan = [Buffer.from([9, ...name, 9]), 1, 1 + name.length] as const;
        for (const { key, end } of groups.filter(({ stays }) => stays)) {
          if (end === null) assert.ok(!key.equals(name) || filter.mayHaveKey(...keySpan));
          else if (key.compare(name) <= 0 && (end === "open" || name.compare(end) < 0))
            assert.ok(filter.mayHaveRange(...keySpan));
        }
      }
    }),
    { seed: 1, numRuns: sweep({ quick: 100, thorough: 300 }) },
  );
});

test("the filter rules out keys near a watched key or prefix, and the watched keys once their watchers are removed", () => {
  const filter = new WatchedKeyBloomFilter();
  const results = (text: string): boolean[] => {
    const keySpan = [Buffer.from(text), 0, text.length] as const;
    return [filter.mayHaveKey(...keySpan), filter.mayHaveRange(...keySpan)];
  };
  const count = (change: 1 | -1): void => {
    filter.count(Buffer.from("pods/a"), null, change);
    filter.count(Buffer.from("pods/b"), Buffer.from("pods/c"), change);
  };
  count(1);
  assert.deepEqual(results("pods/a"), [true, false]);
  assert.deepEqual(results("pods/b1"), [false, true]);
  for (const neighbor of ["pods/", "pods/a1", "pods/c"]) assert.deepEqual(results(neighbor), [false, false]);
  count(-1);
  for (const gone of ["pods/a", "pods/b1"]) assert.deepEqual(results(gone), [false, false]);
});

test("a saturated counter does not hide the last range with that stem", () => {
  const filter = new WatchedKeyBloomFilter();
  const count = (n: number, change: 1 | -1): void => filter.count(Buffer.from(`a/0${n}`), Buffer.from("a/z"), change);
  for (let n = 0; n < 600; n++) count(n, 1);
  for (let n = 599; n > 0; n--) {
    count(n, -1);
    assert.ok(filter.mayHaveRange(Buffer.from("a/m"), 0, 3));
  }
});
