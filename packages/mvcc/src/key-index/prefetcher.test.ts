import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyIndex } from "./key-index.ts";
import { NONE } from "./limits.ts";
import { PREFETCH_KEYS_MAX } from "./prefetcher.ts";
import { seededBelow } from "./testing/naive-index.ts";

function prefetch(index: KeyIndex, keys: readonly Buffer[]): void {
  for (const key of keys) index.prefetcher.add(key, 0, key.length);
  index.prefetcher.run();
}

/** Keys that tie in the tree's heads, in the prefetcher's hash, or in both. */
const SHAPES: readonly ((n: number) => string)[] = [
  (n) => `k/${String(n).padStart(10, "0")}`,
  (n) => `${n % 7}/the same six bytes/${n}`,
  (n) => `p/${String(n).padStart(6, "0")}/the same ending`,
  (n) => `${n % 3}/the same six bytes/${String(n).padStart(6, "0")}/the same ending`,
  (n) => `z${"\0".repeat(n % 9)}`,
];

for (const seed of [1, 2, 3]) {
  test(`prefetching changes no lookup, among puts, deletions and compactions (seed ${seed})`, () => {
    const below = seededBelow(seed);
    const index = new KeyIndex();
    const slots = new Map<string, number>();
    let revision = 1;
    for (let round = 0; round < 300; round++) {
      const keys = Array.from({ length: below(2 * PREFETCH_KEYS_MAX) }, () =>
        Buffer.from(SHAPES[below(SHAPES.length)]!(below(2000))),
      );
      prefetch(index, keys);
      if (below(4) === 0) {
        for (const key of keys) {
          const slot = slots.get(key.toString());
          if (slot === undefined || below(2) === 0) continue;
          index.tombstone(slot, ++revision, 0, 0, 5);
          slots.delete(key.toString());
        }
        revision++;
        for (let cursor = 0; cursor !== -1; ) cursor = index.compactSlice(revision, cursor, 1000);
      }
      for (const key of keys) {
        assert.equal(index.find(key, 0, key.length), slots.get(key.toString()) ?? NONE);
        slots.set(key.toString(), index.put(key, 0, key.length, ++revision, 0, 0, 10, false));
      }
    }
  });
}

test("prefetched keys are found without a search, in a tree of three levels, until a key is removed", () => {
  const index = new KeyIndex();
  const all = Array.from({ length: 40_000 }, (_, n) => Buffer.from(SHAPES[0]!(n)));
  const slots = all.map((key, n) => index.put(key, 0, key.length, n + 1, 0, 0, 10, false));
  const wanted = [0, 255, 256, 20_001, 32_768, 39_999];
  const found = (): number[] => wanted.map((n) => index.prefetcher.slotOf(all[n]!, 0, all[n]!.length));
  prefetch(
    index,
    wanted.map((n) => all[n]!),
  );
  assert.deepEqual(
    found(),
    wanted.map((n) => slots[n]),
  );
  index.tombstone(slots[7]!, 50_000, 0, 0, 5);
  for (let cursor = 0; cursor !== -1; ) cursor = index.compactSlice(50_001, cursor, 1000);
  assert.deepEqual(new Set(found()), new Set([NONE]));
});
