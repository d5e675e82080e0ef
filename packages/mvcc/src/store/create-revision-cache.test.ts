/**
 * Tests requests for the oldest and newest key under a prefix, as lock waiters send them. Each result is compared with
 * a full scan at the same revision, and its cost is measured in key visits.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { WorkBudget } from "@quorate/platform";
import { sweep } from "@quorate/platform/testing";
import { Rng } from "../backend/testing/records.ts";
import type { RangeInput } from "./requests.ts";
import { decodeAll, deleteRange, op, put, range, TestStore, txn } from "./testing/harness.ts";
import { select } from "./testing/naive-store.ts";

const CREATE = 2;
const ASCEND = 1;
const DESCEND = 2;

/** A budget far larger than any scan in these tests needs. */
const BUDGET = 1_000_000;

/** Returns a request for the key with the lowest create revision under `prefix`, which ends in a slash. */
function oldest(prefix: string, rest: Partial<RangeInput> = {}): RangeInput {
  const rangeEnd = `${prefix.slice(0, -1)}0`;
  return range(prefix, rangeEnd, { sortTarget: CREATE, sortOrder: ASCEND, limit: 1, ...rest });
}

/** Returns a request for the last key created up to `maxCreateRevision`; 0 means no upper bound. */
function newest(prefix: string, maxCreateRevision = 0): RangeInput {
  return oldest(prefix, { sortOrder: DESCEND, maxCreateRevision });
}

/** Runs the request. Returns the key found, or "", and the number of keys visited. */
function query({ store }: TestStore, request: RangeInput): { key: string; cost: number } {
  const scan = store.startRange(request);
  assert.equal(scan.step(BUDGET), false);
  return { key: decodeAll(scan.result.records)[0]?.key ?? "", cost: BUDGET - scan.left };
}

/** Repeats a request until the prefix's order is cached. Returns the cost of the first request. */
function warmCache(it: TestStore, prefix: string): number {
  const costs = Array.from({ length: 4 }, () => query(it, oldest(prefix)).cost);
  return costs[0]!;
}

/** Asserts that the result equals that of a full scan at the same revision. */
function check({ store }: TestStore, request: RangeInput, budget = BUDGET): void {
  const all = store.range({ ...request, sortTarget: 0, sortOrder: 0, limit: 0, maxCreateRevision: 0, keysOnly: false });
  const scan = store.startRange(request);
  while (scan.step(budget)) {
    // Step until done, with no concurrent writes.
  }
  const { records, more, count, revision } = scan.result;
  const expected = { ...select(decodeAll(all.records), request), count: all.count, revision: all.revision };
  assert.deepEqual({ more, kvs: decodeAll(records), count, revision }, expected);
}

/** Returns a store with `count` keys under "l/", whose creation order differs from their key order. */
function queueOf(count: number): { it: TestStore; keys: string[] } {
  const it = new TestStore();
  const keys = Array.from({ length: count }, (_, i) => `l/${((i * 7919) % 100_003).toString(16)}`);
  for (const key of keys) it.put(key);
  return { it, keys };
}

test("in a queue of thousands, each waiter finds its predecessor with one key visit once the order is cached", () => {
  const { it, keys } = queueOf(5000);
  assert.ok(warmCache(it, "l/") >= 5000);
  for (const [i, key] of keys.entries()) {
    assert.deepEqual(query(it, newest("l/", i + 1)), { key: keys[i - 1] ?? "", cost: 1 }, `before ${key}`);
  }
  it.put("l/new");
  assert.deepEqual(query(it, newest("l/")), { key: "l/new", cost: 1 });
  for (const key of keys) {
    assert.deepEqual(query(it, oldest("l/")), { key, cost: 1 });
    it.delete(key);
  }
  assert.deepEqual(query(it, oldest("l/")), { key: "l/new", cost: 1 });
});

test("a waiter whose many predecessors have left also needs only one key visit", () => {
  const { it, keys } = queueOf(2000);
  warmCache(it, "l/");
  const last = keys.length + 1;
  // Delete from the end, so that the gap before the last key grows each time.
  for (let i = keys.length - 2; i > 0; i--) {
    it.delete(keys[i]!);
    assert.deepEqual(query(it, newest("l/", last - 1)), { key: keys[i - 1], cost: 1 });
  }
});

test("keys that were deleted long ago are not visited", () => {
  const it = new TestStore();
  for (let i = 0; i < 3000; i++) {
    it.put(`l/${i}`);
    if (i > 0) it.delete(`l/${i - 1}`);
  }
  assert.ok(warmCache(it, "l/") >= 3000);
  assert.deepEqual(query(it, oldest("l/")), { key: "l/2999", cost: 1 });
  it.delete("l/2999");
  assert.deepEqual(query(it, oldest("l/")), { key: "", cost: 1 });
});

test("a prefix nested in another prefix has its own order, and its keys are also in the outer order", () => {
  const it = new TestStore();
  for (let i = 0; i < 1000; i++) it.put(i % 2 === 0 ? `a/${i}` : `a/b/${i}`);
  for (const prefix of ["a/", "a/b/"]) warmCache(it, prefix);
  it.delete("a/0");
  assert.deepEqual([query(it, oldest("a/")).key, query(it, oldest("a/b/")).key], ["a/b/1", "a/b/1"]);
  it.delete("a/b/1");
  assert.deepEqual([query(it, oldest("a/")).key, query(it, oldest("a/b/")).key], ["a/2", "a/b/3"]);
  it.put("a/b/new");
  it.put("a0");
  assert.deepEqual([query(it, newest("a/")), query(it, newest("a/b/"))], Array(2).fill({ key: "a/b/new", cost: 1 }));
});

test("an order built incrementally is correct despite creates and deletes between steps", () => {
  for (let seed = 1; seed <= 3; seed++) {
    const { it, keys } = queueOf(1000);
    const rng = new Rng(seed);
    for (let round = 0; round < 4; round++) {
      const scan = it.store.startRange(oldest("l/"));
      it.store.pin(scan.readRevision);
      while (scan.step(150)) {
        it.delete(keys[rng.below(keys.length)]!);
        it.put(keys[rng.below(keys.length)]!);
        it.put(`l/${rng.below(100_000).toString(16)}x`);
      }
      it.store.unpin(scan.readRevision);
      for (let i = 0; i < 10; i++) check(it, newest("l/", 1 + rng.below(it.store.revision)));
      check(it, oldest("l/"));
    }
    assert.equal(query(it, newest("l/")).cost, 1);
  }
});

for (const isKnown of [true, false]) {
  test(`readers see the whole queue while it is being deleted (order ${isKnown ? "known" : "not known"} before)`, () => {
    const { it, keys } = queueOf(2000);
    if (isKnown) warmCache(it, "l/");
    const budget = new WorkBudget(500);
    const deletion = it.store.deleteRangeIncrementally(deleteRange("l/", "l0"), false, budget);
    while (deletion.next().done !== true) {
      for (let i = 0; i < 5; i++) assert.equal(query(it, oldest("l/")).key, keys[0]);
      check(it, newest("l/", 1000));
      budget.left = 500;
    }
    assert.deepEqual(query(it, oldest("l/")), { key: "", cost: 1 });
  });
}

test("a transaction sees its own changes to the queue", () => {
  const { it, keys } = queueOf(1000);
  warmCache(it, "l/");
  const steps = [deleteRange(keys[0]!), oldest("l/"), put("l/new"), newest("l/")];
  const { responses } = it.store.txn(txn(steps.map(op)));
  const found = responses.flatMap(({ responseRange }) =>
    responseRange === null ? [] : decodeAll(responseRange.records),
  );
  assert.deepEqual(
    found.map(({ key }) => key),
    [keys[1], "l/new"],
  );
});

test("cached results equal a full scan after random writes, deletes and compactions", () => {
  for (let seed = 1; seed <= sweep({ quick: 1, thorough: 3 }); seed++) {
    const it = new TestStore();
    const rng = new Rng(seed);
    const key = (): string => `${["a/", "a/b/", "ab/", ""][rng.below(4)]}${rng.below(900)}`;
    for (let i = 0; i < 1500; i++) it.put(key());
    for (let i = 0; i < 1000; i++) {
      const kind = rng.below(12);
      // Keys of one transaction are created at one revision.
      if (kind < 2) it.store.txn(txn([...new Set([key(), key(), key()])].map((each) => op(put(each)))));
      else if (kind < 4) it.put(key());
      else if (kind < 8) it.delete(key());
      else if (kind < 9 && rng.below(20) === 0) it.delete("a/b/1", "a/b/5");
      else if (kind < 9 && rng.below(10) === 0) {
        it.applied();
        it.store.compact(it.store.revision - rng.below(5));
        it.compactAll();
      } else {
        const { revision, compactRevision } = it.store;
        const request = oldest(["a/", "a/b/", "ab/"][rng.below(3)]!, {
          sortOrder: 1 + rng.below(2),
          maxCreateRevision: rng.below(3) === 0 ? 0 : 1 + rng.below(revision),
          keysOnly: rng.below(2) === 0,
          revision: rng.below(3) === 0 ? Math.max(1, compactRevision, revision - rng.below(8)) : 0,
        });
        check(it, request, rng.below(2) === 0 ? BUDGET : 400);
      }
    }
  }
});

test("a prefix with too many keys is scanned on every request, and so is one that outgrows the cache", () => {
  const it = new TestStore();
  for (let i = 0; i <= 25_000; i++) it.put(`large/${i}`);
  warmCache(it, "large/");
  assert.ok(query(it, oldest("large/")).cost > 25_000);
  it.delete("large/0");
  warmCache(it, "large/");
  assert.deepEqual(query(it, oldest("large/")), { key: "large/1", cost: 1 });
  for (let i = 0; i < 75_000; i++) it.put(`large/x${i}`);
  const { key, cost } = query(it, oldest("large/"));
  assert.deepEqual([key, cost > 100_000], ["large/1", true]);
});
