import assert from "node:assert/strict";
import { test } from "node:test";
import { CompactedError, FutureRevisionError } from "./requests.ts";
import { TestStore } from "./testing/harness.ts";

// covers: ST-01 (etcd#17865), ST-02, ST-03 (etcd#19249), ST-04, WT-10 (etcd#18274)

/** Returns the stored revisions of one key, in the form `2,3t`. */
function stored(it: TestStore): string {
  it.flush();
  return it.storage.image.records.map((record) => `${record.main}${record.isTombstone ? "t" : ""}`).join(",");
}

/** put@2, put@3, delete@4, put@5, delete@6 on one key. */
function generations(): TestStore {
  const it = new TestStore();
  it.put("k", "1");
  it.put("k", "2");
  it.delete("k");
  it.put("k", "3");
  it.delete("k");
  return it;
}

const KEPT: [number, string][] = [
  [2, "2,3,4t,5,6t"],
  [3, "3,4t,5,6t"],
  [4, "4t,5,6t"],
  [5, "5,6t"],
  [6, "6t"],
];
for (const [revision, expected] of KEPT) {
  test(`compaction at ${revision} keeps ${expected} of 2,3,4t,5,6t`, () => {
    const it = generations();
    it.store.compact(revision);
    it.compactAll(1);
    assert.equal(stored(it), expected);
    assert.equal(stored(it.reopen()), expected);
  });
}

test("a key whose last change is a tombstone before the compact revision is removed from the index", () => {
  const it = generations();
  it.put("other");
  it.store.compact(7);
  it.compactAll();
  assert.equal(stored(it), "7");
  assert.equal(it.store.index.keyCount, 1);
});

test("a delete at the compact revision stays visible to a watch from that revision, even after a restart", () => {
  const it = generations();
  it.store.compact(6);
  it.compactAll();
  it.flush();
  for (const open of [() => it, () => it.reopen()]) {
    const { store } = open();
    const seen: string[] = [];
    store.changesFrom(6, { visit: (main, _, isTombstone) => seen.push(`${main}${isTombstone}`) > 0 });
    assert.deepEqual(seen, ["6true"]);
    assert.equal(store.index.keyCount, 1);
    assert.throws(() => store.changesFrom(5, { visit: () => true }), CompactedError);
  }
});

test("the listener is notified before a compaction takes effect, and not of a rejected compaction", () => {
  const it = generations();
  const heard: number[][] = [];
  it.store.listen({
    committed: () => {},
    committedMany: () => {},
    compacting: (revision) => heard.push([revision, it.store.compactRevision]),
  });
  for (const revision of [-1, 7, 3, 3, 2, 6]) {
    try {
      it.store.compact(revision);
    } catch {
      // The compaction is expected to be rejected.
    }
  }
  assert.deepEqual(heard, [
    [3, -1],
    [6, 3],
  ]);
});

test("a compaction at or below the last compact revision, or at a future revision, is rejected", () => {
  const it = generations();
  assert.throws(() => it.store.compact(-1), CompactedError);
  assert.throws(() => it.store.compact(7), FutureRevisionError);
  it.store.compact(0);
  assert.throws(() => it.store.compact(0), CompactedError);
  it.store.compact(3);
  assert.throws(() => it.store.compact(3), CompactedError);
  assert.throws(() => it.store.compact(2), CompactedError);
  assert.equal(it.store.compactRevision, 3);
  it.compactAll();
});

test("compactions run in order, and a waiter is notified when those queued before it have finished", () => {
  const it = generations();
  const heard: string[] = [];
  const waiter = (name: string) => ({ compacted: () => heard.push(`${name}: ${it.store.pendingCompactions} left`) });
  it.store.whenCompacted(waiter("none"));
  assert.deepEqual(heard, ["none: 0 left"]);
  it.store.compact(3);
  it.store.whenCompacted(waiter("first"));
  it.store.compact(5);
  it.store.whenCompacted(waiter("second"));
  it.compactAll(1);
  assert.deepEqual(heard, ["none: 0 left", "first: 1 left", "second: 0 left"]);
});

test("compactions that wait behind the current one are merged, and leave the same records as one after another", () => {
  const [merged, serial] = [new TestStore(), new TestStore()];
  for (const it of [merged, serial]) {
    for (let i = 0; i < 300; i++) {
      if (i % 7 === 3) it.delete(`k${(i - 1) % 10}`);
      else it.put(`k${i % 10}`, String(i));
    }
  }
  const heard: number[] = [];
  for (let revision = 2; revision < 250; revision++) {
    merged.store.compact(revision);
    merged.store.whenCompacted({ compacted: () => heard.push(revision) });
    assert.ok(merged.store.pendingCompactions <= 2);
    serial.store.compact(revision);
    serial.compactAll();
  }
  merged.compactAll();
  assert.deepEqual(
    heard,
    Array.from({ length: 248 }, (_, i) => 2 + i),
  );
  assert.deepEqual([stored(merged), merged.hashKv()], [stored(serial), serial.hashKv()]);
  assert.equal(merged.store.index.revisionCount, serial.store.index.revisionCount);
});

test("a waiter is notified once its revision is compacted, although a new compaction arrives at every step", () => {
  const it = new TestStore();
  for (let i = 0; i < 100; i++) it.put(`k${i % 10}`);
  let heard = 0;
  for (let step = 0; step < 500; step++) {
    const revision = it.put("busy");
    it.store.compact(revision);
    it.store.whenCompacted({
      compacted: () => {
        heard++;
        it.store.backend.scanRecords(0, 0, {
          visit: (main) => {
            assert.ok(main <= 101 || main >= revision, `revision ${main} is left after a compaction at ${revision}`);
            return true;
          },
        });
      },
    });
    it.store.compactionStep(10);
  }
  assert.ok(heard >= 480, `${heard} of 500 were notified`);
});

test("the scheduled and finished compact revisions are stored in the table meta, as in etcd", () => {
  const it = generations();
  it.store.compact(5);
  it.flush();
  const note = (name: string) => it.storage.get("meta", Buffer.from(name));
  const five = Buffer.from("00000000000000055f0000000000000000", "hex");
  assert.deepEqual(note("scheduledCompactRev"), five);
  assert.equal(note("finishedCompactRev"), undefined);
  it.compactAll();
  it.flush();
  assert.deepEqual(note("finishedCompactRev"), five);
});

test("the revision does not decrease when a compaction is interrupted at any point", () => {
  for (let steps = 0; steps < 12; steps++) {
    const it = generations();
    it.put("other", "x");
    it.delete("other");
    it.flush();
    it.store.compact(8);
    it.flush();
    for (let step = 0; step < steps; step++) it.store.compactionStep(1);
    it.flush();
    const after = it.reopen();
    assert.deepEqual([after.store.revision, after.store.compactRevision], [8, 8]);
    after.compactAll(1);
    assert.equal(stored(after), "8t");
    const last = after.reopen();
    assert.deepEqual([last.store.revision, last.store.pendingCompactions], [8, 0]);
    assert.equal(last.put("k"), 9);
  }
});

test("the store's revision is the compact revision if no record is that new", () => {
  const it = generations();
  it.store.compact(6);
  it.flush();
  // Older etcd versions remove the tombstone at the compacted revision too.
  it.storage.image.records = it.storage.image.records.filter((record) => record.main === 2);
  const after = it.reopen();
  assert.deepEqual([after.store.revision, after.store.compactRevision], [6, 6]);
});

test("a crash before the compaction was durable leaves everything readable", () => {
  const it = generations();
  it.flush();
  it.store.compact(5);
  it.compactAll();
  const after = it.reopen();
  assert.equal(after.store.compactRevision, -1);
  assert.equal(after.get("k", 3)?.value, "2");
});

test("writes between the slices of a compaction are kept", () => {
  const it = new TestStore();
  for (let i = 0; i < 50; i++) it.put(`k${i % 10}`, String(i));
  it.store.compact(40);
  let n = 0;
  do {
    if (n % 3 === 0) it.delete(`k${n % 10}`);
    else it.put(`k${n % 10}`, `new${n}`);
    n++;
  } while (it.store.compactionStep(2));
  assert.ok(n > 20);
  it.flush();
  const results = (of: TestStore) => {
    const keys = Array.from({ length: 10 }, (_, i) => `k${i}`);
    return [of.hashKv().hash, ...keys.map((key) => of.get(key)), ...keys.map((key) => of.get(key, 45))];
  };
  const expected = results(it);
  assert.deepEqual(results(it.reopen()), expected);
});

test("pins are reference-counted, and only older pins block a compaction", () => {
  const it = generations();
  it.store.pin(4);
  it.store.pin(4);
  it.store.pin(6);
  it.store.compact(4);
  it.compactAll();
  assert.equal(it.store.pendingCompactions, 0);
  it.store.compact(5);
  assert.equal(it.store.compactionStep(9), false);
  it.store.unpin(4);
  assert.equal(it.store.compactionStep(9), false);
  it.store.unpin(4);
  it.compactAll();
  assert.equal(it.store.pendingCompactions, 0);
  assert.throws(() => it.store.pin(4), CompactedError);
  assert.throws(() => it.store.pin(7), FutureRevisionError);
});

test("if no key exists at the hashed revision, HashKV covers what the compaction keeps, except a tombstone at the compact revision", () => {
  const it = new TestStore();
  it.put("k");
  it.delete("k");
  it.store.compact(3);
  assert.equal(it.hashKv(0).hash, 1084519789);
  it.flush();
  const after = it.reopen();
  after.compactAll();
  assert.equal(after.hashKv(0).hash, 1084519789);
});

test("a compaction step's budget accounts for large records and for keys with many newer changes", () => {
  const steps = (it: TestStore, revision: number): number => {
    it.store.compact(revision);
    let count = 1;
    while (it.store.compactionStep(100)) count++;
    return count;
  };
  const large = new TestStore();
  for (let i = 0; i < 50; i++) large.put("k", "v".repeat(100_000));
  const small = new TestStore();
  for (let i = 0; i < 50; i++) small.put("k");
  assert.ok(steps(small, 50) <= 3);
  assert.ok(steps(large, 50) >= 10);

  const busy = new TestStore();
  for (let i = 0; i < 20; i++) busy.put(`k${i}`);
  for (let i = 0; i < 20 * 1000; i++) busy.put(`k${i % 20}`);
  const idle = new TestStore();
  for (let i = 0; i < 20; i++) idle.put(`k${i}`);
  assert.ok(steps(idle, 20) <= 3);
  // The index phase adds its usual number of steps.
  assert.ok(steps(busy, 20) >= 40 + 20);
});
