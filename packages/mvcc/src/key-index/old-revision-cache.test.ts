import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { KeyIndex } from "./key-index.ts";
import { NONE } from "./limits.ts";
import { type ChainWalk, STEP_COST } from "./old-revision-cache.ts";
import { seededBelow } from "./testing/naive-index.ts";

function put(index: KeyIndex, key: string, main: number): number {
  const buffer = Buffer.from(key);
  return index.put(buffer, 0, buffer.length, main, 0, 0, 10, false);
}

function find(index: KeyIndex, key: string): number {
  const buffer = Buffer.from(key);
  return index.find(buffer, 0, buffer.length);
}

/** Computes the expected node by a linear search of the key's revision chain. */
function plainWalk(index: KeyIndex, slot: number, revision: number): number {
  let node = index.newest(slot);
  while (node !== NONE && index.main(node) > revision) node = index.older(node);
  return node === NONE || index.isTombstone(node) ? NONE : node;
}

/** Searches with a budget of `left` per attempt until it finishes. Returns the node and the total cost. */
function look(index: KeyIndex, slot: number, revision: number, left: number): { node: number; cost: number } {
  const walk: ChainWalk = { left, reached: NONE };
  for (let cost = 0; ;) {
    walk.left = left;
    const node = index.visibleAt(slot, revision, walk);
    cost += left - walk.left;
    if (walk.reached === NONE) return { node, cost };
    assert.equal(node, NONE);
  }
}

/** Reads keys one by one at a pinned revision, and may pause within a key's revision chain. */
class Reader implements ChainWalk {
  readonly revision: number;
  left = 0;
  reached: number = NONE;
  at = 0;

  constructor(revision: number) {
    this.revision = revision;
  }
}

describe("lookups at an old revision while keys change", () => {
  // Use key lengths from several size classes, so that freed chunks are reused with a different block size.
  const names = Array.from({ length: 12 }, (_, i) => `${String.fromCharCode(97 + i)}${"-".repeat((i % 4) * 40)}`);

  for (let seed = 1; seed <= sweep({ quick: 2, thorough: 8 }); seed++) {
    test(`match a linear search, across pauses and compactions, seed ${seed}`, () => {
      const below = seededBelow(seed * 104_729);
      const index = new KeyIndex();
      let readers: Reader[] = [];
      let main = 0;
      let compacted = 0;
      let cursor = -1;
      let resumed = 0;
      for (let step = 0; step < 6000; step++) {
        const name = names[below(2) === 0 ? below(2) : below(names.length)]!;
        const written = find(index, name);
        if (written !== NONE && index.isLive(written) && below(8) === 0) index.tombstone(written, ++main, 0, 0, 5);
        else put(index, name, ++main);

        // Occasionally read more revisions concurrently than the cache holds.
        if (below(20) === 0 && readers.length < 20) readers.push(new Reader(main - below(main - compacted + 1)));
        if (below(400) === 0) readers = [];
        const oldest = readers.reduce((least, { revision }) => Math.min(least, revision), main);
        if (cursor === -1 && below(50) === 0 && oldest > compacted) {
          compacted = oldest - below(Math.min(3, oldest - compacted));
          cursor = 0;
        }
        if (cursor !== -1) cursor = index.compactSlice(compacted, cursor, 1 + below(20));

        const reader = readers[below(Math.max(1, readers.length))];
        if (reader === undefined) continue;
        reader.left = below(60);
        while (reader.left > 0) {
          const slot = find(index, names[reader.at]!);
          if (slot !== NONE) {
            if (reader.reached !== NONE) resumed++;
            const node = index.visibleAt(slot, reader.revision, reader);
            if (reader.reached !== NONE) break;
            assert.equal(node, plainWalk(index, slot, reader.revision), `step ${step}, revision ${reader.revision}`);
          }
          reader.left--;
          reader.at = (reader.at + 1) % names.length;
        }
      }
      assert.ok(resumed > 20, `${resumed} walks were resumed`);
    });
  }

  test("traverse a chain once and are free afterwards, however much is written", () => {
    const index = new KeyIndex();
    for (let main = 1; main <= 1000; main++) put(index, "counter", main);
    const slot = find(index, "counter");
    assert.deepEqual(look(index, slot, 1000, 10).cost, 0);
    assert.equal(look(index, slot, 100, 10).cost, 900 * STEP_COST);
    for (let main = 1001; main <= 2000; main++) put(index, "counter", main);
    assert.deepEqual(look(index, slot, 100, 10), { node: plainWalk(index, slot, 100), cost: 0 });
    // This lookup starts from the cached node of the next newer revision.
    assert.equal(look(index, slot, 90, 10).cost, 10 * STEP_COST);
  });

  test("cache a limited number of revisions, and evict compacted ones", () => {
    const index = new KeyIndex();
    for (let main = 1; main <= 1000; main++) put(index, "counter", main);
    const slot = find(index, "counter");
    const before = index.memoryBytes();
    look(index, slot, 900, 1000);
    const each = index.memoryBytes() - before;
    for (let revision = 1; revision < 900; revision++) look(index, slot, revision, 1000);
    assert.equal(index.memoryBytes() - before, 16 * each);
    let cursor = 0;
    while (cursor !== -1) cursor = index.compactSlice(1000, cursor, 100);
    assert.equal(index.memoryBytes(), before);
  });
});
