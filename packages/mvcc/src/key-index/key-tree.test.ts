import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { KeySlab } from "./key-slab.ts";
import { KeyTree } from "./key-tree.ts";
import { NONE } from "./limits.ts";
import { seededBelow } from "./testing/naive-index.ts";

/** A tree with its slab. Keys are latin1 strings. */
class Fixture {
  readonly slab = new KeySlab();
  readonly tree = new KeyTree(this.slab);

  find(key: string): number {
    const bytes = Buffer.from(key, "latin1");
    return this.tree.find(bytes, 0, bytes.length);
  }

  insert(key: string): boolean {
    const bytes = Buffer.from(key, "latin1");
    if (this.tree.find(bytes, 0, bytes.length) !== NONE) return false;
    this.tree.insertHere(this.slab.allocate(bytes, 0, bytes.length, 0));
    return true;
  }

  append(key: string): void {
    const bytes = Buffer.from(key, "latin1");
    this.tree.append(this.slab.allocate(bytes, 0, bytes.length, 0));
  }

  remove(key: string): void {
    const slot = this.find(key);
    this.tree.remove(slot);
    this.slab.free(slot);
  }

  keyOf(slot: number): string {
    const bytes = Buffer.alloc(this.slab.length(slot));
    this.slab.copyKey(slot, bytes, 0);
    return bytes.toString("latin1");
  }

  /** Returns the first `limit` keys >= start. */
  keysFrom(start: string, limit: number): string[] {
    const bytes = Buffer.from(start, "latin1");
    const keys: string[] = [];
    if (!this.tree.seek(bytes, 0, bytes.length)) return keys;
    let index = this.tree.seekIndex;
    for (let leaf = this.tree.seekPage; leaf !== NONE && keys.length < limit; leaf = this.tree.nextLeaf(leaf)) {
      for (; index < this.tree.countOf(leaf); index++) keys.push(this.keyOf(this.tree.slotAt(leaf, index)));
      index = 0;
    }
    return keys.slice(0, limit);
  }
}

/** Key generators, each of which stresses common prefixes, heads and separators in a different way. */
const keyMakers: Record<string, (below: (bound: number) => number) => string> = {
  "numbers of one length": (below) => `/registry/pods/${String(below(1_000_000)).padStart(12, "0")}`,
  "numbers of any length": (below) => `n${below(10 ** (1 + below(7)))}`,
  "few bytes, many zeroes": (below) => "\x00".repeat(below(9)) + "\x00\x01\xff"[below(3)]! + "\x00".repeat(below(9)),
  "bits as 00 and ff": (below) => {
    let key = below(2) === 0 ? "\xff" : "\x00";
    for (let i = below(18); i > 0; i--) key += below(2) === 0 ? "\xff" : "\x00";
    return key;
  },
  "long prefixes that differ early or late": (below) =>
    `${"abc"[below(3)]}${"x".repeat(200)}${below(40)}${"y".repeat(90)}${below(2000)}`,
  "a path's children": (below) => `/a${below(5)}/b${below(30)}/c${below(2) === 0 ? "" : `/${below(500)}`}`,
};

describe("the tree against a sorted array", () => {
  // covers: ST-14
  for (const [name, makeKey] of Object.entries(keyMakers)) {
    test(name, () => {
      const below = seededBelow(name.length);
      const fixture = new Fixture();
      const reference = new Set<string>();
      const scale = sweep({ quick: 200, thorough: 1000 });
      // Grow, shrink to empty, and grow again, so that pages are split, merged, freed and reused.
      for (const [steps, removals] of [
        [30 * scale, 1],
        [40 * scale, 9],
        [10 * scale, 2],
      ] as const) {
        let victims: string[] = [];
        for (let step = 0; step < steps; step++) {
          if (below(10) >= removals) {
            const key = makeKey(below);
            assert.equal(fixture.insert(key), !reference.has(key));
            reference.add(key);
          } else {
            if (victims.length === 0) victims = [...reference].sort(() => below(3) - 1);
            const key = victims.pop();
            if (key === undefined || !reference.has(key)) continue;
            fixture.remove(key);
            reference.delete(key);
            assert.equal(fixture.find(key), NONE);
          }
          if (step % (8 * scale) !== 0) continue;
          const sorted = [...reference].sort();
          assert.equal(fixture.tree.verify(), sorted.length);
          assert.deepEqual(fixture.keysFrom("", sorted.length + 1), sorted);
          for (let i = 0; i < 20; i++) {
            const key = makeKey(below);
            const expected = sorted.find((other) => other >= key);
            assert.equal(fixture.keysFrom(key, 1)[0], expected);
            const slot = fixture.find(key);
            assert.equal(slot === NONE ? undefined : fixture.keyOf(slot), reference.has(key) ? key : undefined);
          }
        }
      }
      for (const key of reference) fixture.remove(key);
      assert.equal(fixture.tree.verify(), 0);
      assert.equal(fixture.slab.memoryBytes, 0, "no separator is left behind");
    });
  }

  test("keys that follow a neighbor are found and inserted in order, across splits and removals", () => {
    const below = seededBelow(6);
    const fixture = new Fixture();
    const reference = new Set<string>();
    for (let step = 0, n = 0; step < 60_000; step++) {
      n = below(200) === 0 ? below(100_000) : Math.abs(n + below(9) - 2);
      const key = `${n % 50_000 < 25_000 ? "/registry/pods/" : "/r"}${n}`;
      assert.equal(fixture.insert(key), !reference.has(key));
      reference.add(key);
      if (below(4) === 0 && reference.delete(key)) fixture.remove(key);
    }
    assert.equal(fixture.tree.verify(), reference.size);
    assert.deepEqual(fixture.keysFrom("", reference.size + 1), [...reference].sort());
  });

  test("a deep tree stays ordered when whole ranges are removed", () => {
    const below = seededBelow(4);
    const fixture = new Fixture();
    const name = (i: number) => `key-${String(i).padStart(9, "0")}`;
    const count = 150_000;
    for (let i = 0; i < count; i++) fixture.insert(name((i * 7919) % count));
    assert.equal(fixture.tree.verify(), count);
    let left = count;
    const gone = new Uint8Array(count);
    for (let round = 0; round < 12; round++) {
      const from = below(count);
      for (let i = from; i < Math.min(count, from + 20_000); i++) {
        if (gone[i] === 1) continue;
        fixture.remove(name(i));
        gone[i] = 1;
        left--;
      }
      assert.equal(fixture.tree.verify(), left);
    }
    for (let i = 0; i < count; i += 37) assert.equal(fixture.find(name(i)) === NONE, gone[i] === 1);
  });
});

describe("pages", () => {
  const name = (prefix: string, i: number) => `${prefix}/${String(i).padStart(9, "0")}`;

  test("ascending inserts produce full pages", () => {
    const fixture = new Fixture();
    for (let i = 0; i < 50_000; i++) fixture.insert(name("k", i));
    assert.ok(fixture.tree.leafFill > 0.98, `fill ${fixture.tree.leafFill}`);
    assert.equal(fixture.tree.verify(), 50_000);
    const appended = new Fixture();
    for (let i = 0; i < 50_000; i++) appended.append(name("k", i));
    assert.ok(appended.tree.leafFill > 0.98, `fill ${appended.tree.leafFill}`);
    assert.equal(appended.tree.verify(), 50_000);
  });

  test("ascending inserts between existing keys produce full pages", () => {
    const fixture = new Fixture();
    for (let i = 0; i < 1000; i++) fixture.insert(name("a", i));
    for (let i = 0; i < 1000; i++) fixture.insert(name("z", i));
    for (let i = 0; i < 50_000; i++) fixture.insert(name("m", i));
    assert.ok(fixture.tree.leafFill > 0.95, `fill ${fixture.tree.leafFill}`);
    assert.equal(fixture.tree.verify(), 52_000);
  });

  test("random keys leave pages two thirds full, and removing most of them merges pages", () => {
    const fixture = new Fixture();
    const below = seededBelow(8);
    const keys: string[] = [];
    while (keys.length < 50_000) {
      const key = name("k", below(1_000_000_000));
      if (fixture.insert(key)) keys.push(key);
    }
    assert.ok(fixture.tree.leafFill > 0.6, `fill ${fixture.tree.leafFill}`);
    for (const key of keys.splice(1000)) fixture.remove(key);
    assert.equal(fixture.tree.verify(), 1000);
    assert.ok(fixture.tree.leafFill > 0.25, `fill ${fixture.tree.leafFill}`);
  });

  test("removing all but a few scattered keys reduces the tree's height", () => {
    const fixture = new Fixture();
    const count = 120_000;
    for (let i = 0; i < count; i++) fixture.insert(name("k", (i * 7919) % count));
    assert.equal(fixture.tree.height, 3);
    for (let i = 0; i < count; i++) if (i % 400 !== 0) fixture.remove(name("k", i));
    assert.equal(fixture.tree.verify(), count / 400);
    assert.equal(fixture.tree.height, 2);
    for (let i = 400; i < count; i += 400) fixture.remove(name("k", i));
    assert.equal(fixture.tree.verify(), 1);
    assert.equal(fixture.tree.height, 1);
  });
});
