import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { SectorSet } from "./sector-set.ts";

test("a sector set has the members and the order of a Set", () => {
  const random = new SeededRandom(1);
  const [set, model] = [new SectorSet(), new Set<number>()];
  const sectorsOf = (from: number, until: number): number[] => Array.from({ length: until - from }, (_, i) => from + i);
  for (let step = 0; step < 500; step++) {
    const from = random.below(40);
    const until = from + random.below(12);
    if (random.oneIn(2)) {
      set.add(from, until);
      for (const sector of sectorsOf(from, until)) model.add(sector);
    } else {
      const taken = set.take(from, until).flatMap((range) => sectorsOf(...range));
      assert.deepEqual(new Set(taken), new Set(sectorsOf(from, until).filter((sector) => model.delete(sector))));
    }
    assert.deepEqual([[...set], set.isEmpty], [[...model], model.size === 0]);
  }
});
