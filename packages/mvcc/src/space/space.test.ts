import assert from "node:assert/strict";
import { test } from "node:test";
import { RECORD_OVERHEAD_BYTES } from "../backend/storage.ts";
import { KeyIndex } from "../key-index/key-index.ts";
import { seededBelow } from "../key-index/testing/naive-index.ts";
import type { Store } from "../store/store.ts";
import { bytes, decodeAll, range, TestStore, text } from "../store/testing/harness.ts";
import { CompactionEstimator } from "./compaction-estimator.ts";
import { LARGEST_COUNT, PrefixUsageAggregator, Usage } from "./prefix-usage.ts";
import { PrefixUsageScan } from "./prefix-usage-scan.ts";
import type { RecordSizeScan } from "./record-size-scan.ts";

/** Runs random puts and deletes on a few keys, some of which are prefixes of others. */
function churn(store: TestStore, below: (bound: number) => number, count: number): void {
  for (let i = 0; i < count; i++) {
    const key = `${["app/", "app/logs/", "auth/", "k"][below(4)]}${below(12)}`;
    if (below(4) === 0) store.delete(key);
    else store.put(key, "v".repeat(below(200)));
  }
}

/** Returns the counted size of the keys under a prefix at a revision, computed from a range read. */
function liveBytesAt(store: TestStore, prefix: string, revision: number): number {
  const { records } = store.store.range(range("\0", "\0", { revision }));
  const sizes = decodeAll(records).map(({ key }, i) =>
    key.startsWith(prefix) ? records.toBytes(i).length + RECORD_OVERHEAD_BYTES : 0,
  );
  return sizes.reduce((sum, each) => sum + each, 0);
}

function walked<Walk extends RecordSizeScan>(store: Store, walk: Walk, budget: number, between = (): void => {}): Walk {
  store.pin(walk.compactRevision);
  while (walk.step(budget)) between();
  store.unpin(walk.compactRevision);
  return walk;
}

function loaded(index: KeyIndex): KeyIndex {
  const chunks: Buffer[] = [];
  index.save((chunk) => chunks.push(Buffer.from(chunk)));
  const saved = Buffer.concat(chunks);
  let end = 0;
  return KeyIndex.load((length) => {
    end += length;
    return saved.subarray(end - length, end);
  });
}

const countsOf = ({ liveBytes, historyBytes }: KeyIndex): number[] => [liveBytes, historyBytes];

test("live and history bytes agree after writes and compactions, after a rebuild from records, and after loading a checkpoint", () => {
  const below = seededBelow(1);
  let store = new TestStore();
  for (let round = 0; round < 20; round++) {
    churn(store, below, 60);
    if (round % 2 === 0) store.store.compact(store.store.revision - below(20));
    store.compactAll(1 + below(5));
    const { index } = store.store;
    assert.equal(index.liveBytes, liveBytesAt(store, "", 0));
    assert.deepEqual(countsOf(loaded(index)), countsOf(index));
    store.flush();
    store = store.reopen();
    assert.deepEqual(countsOf(store.store.index), countsOf(index));
  }
});

test("a delete turns live bytes into history, and compacting at its revision leaves no history although the tombstones remain", () => {
  const store = new TestStore();
  for (let i = 0; i < 10; i++) store.put(`k${i}`, "value");
  const { index } = store.store;
  const { liveBytes } = index;
  assert.equal(index.historyBytes, 0);
  store.delete("k", "l");
  assert.ok(index.historyBytes > liveBytes);
  store.store.compact(store.store.revision);
  store.compactAll();
  assert.deepEqual([...countsOf(index), index.revisionCount], [0, 0, 10]);
});

test("a usage scan reports the store as of its start, despite writes and compactions between its steps", () => {
  const below = seededBelow(2);
  for (const budget of [1, 3, 1000]) {
    const store = new TestStore();
    churn(store, below, 400);
    store.store.compact(100);
    store.compactAll();
    const { revision, index } = store.store;
    const before = countsOf(index);
    const prefixes = ["app/", "app/logs/", "auth/", "k"];
    const due = prefixes.map((prefix) => [
      prefix,
      liveBytesAt(store, prefix, revision),
      liveBytesAt(store, prefix, 200),
    ]);
    const { total, parts } = walked(store.store, new PrefixUsageScan(store.store, bytes(""), 200), budget, () => {
      store.store.compact(store.put(`app/${below(12)}`, "later"));
      store.store.compactionStep(1000);
    }).finish();
    assert.deepEqual([total.liveBytes, total.historyBytes], before);
    const found = parts.filter(({ isKey }) => !isKey).map((it) => [text(it.prefix), it.liveBytes, it.earlierLiveBytes]);
    assert.deepEqual(found, due);
  }
});

test("a usage scan excludes revisions of a pending compaction, and keys outside its prefix", () => {
  const store = new TestStore();
  churn(store, seededBelow(3), 300);
  store.store.compact(200);
  const weigh = (between?: () => void): Usage =>
    walked(store.store, new PrefixUsageScan(store.store, bytes("app/"), 200), 2, between).finish().total;
  const meanwhile = weigh(() => void store.store.compactionStep(5));
  store.compactAll();
  assert.deepEqual(meanwhile, weigh());
  assert.equal(meanwhile.liveBytes, liveBytesAt(store, "app/", 0));
});

test("a key with only a compacted tombstone left does not appear in a usage scan", () => {
  const store = new TestStore();
  for (const key of ["app/gone", "app/kept"]) store.put(key, "value");
  store.delete("app/gone");
  store.store.compact(store.store.revision);
  store.compactAll();
  const { parts } = walked(store.store, new PrefixUsageScan(store.store, bytes(""), 0), 10).finish();
  assert.deepEqual(
    parts.map(({ prefix }) => text(prefix)),
    ["app/kept"],
  );
});

test("the estimated compact revision frees the requested bytes, and the previous revision would not", () => {
  for (const share of [0.1, 0.5, 1]) {
    const [store, reference] = [new TestStore(), new TestStore()];
    for (const each of [store, reference]) churn(each, seededBelow(4), 500);
    const { historyBytes } = store.store.index;
    const revision = walked(store.store, new CompactionEstimator(store.store), 7).revisionThatFrees(
      () => share * historyBytes,
    );
    const freedAt = (each: TestStore, at: number): number => {
      each.store.compact(at);
      each.compactAll();
      return historyBytes - each.store.index.historyBytes;
    };
    assert.ok(freedAt(store, revision) >= share * historyBytes);
    assert.ok(freedAt(reference, revision - 1) < share * historyBytes);
  }
});

test("the peak is the greatest live size at any retained revision, with the tombstones of what was then deleted", () => {
  const store = new TestStore();
  const below = seededBelow(5);
  const peakBytes = (): number => walked(store.store, new CompactionEstimator(store.store), 7).peakBytes;
  for (let i = 0; i < 300; i++) store.put(`k${below(12)}`, "v".repeat(below(200)));
  store.store.compact(200);
  store.compactAll();

  const sizes = Array.from({ length: store.store.revision - 199 }, (_, i) => liveBytesAt(store, "", 200 + i));
  assert.equal(peakBytes(), Math.max(...sizes));

  store.store.compact(store.store.revision);
  store.compactAll();
  for (let i = 0; i < 12; i++) store.delete(`k${i}`);
  assert.equal(peakBytes(), store.store.index.historyBytes);
});

/** Returns the prefixes under which keys with these live sizes are aggregated. */
function prefixesOf(sizes: Readonly<Record<string, number>>): { names: string[]; partCount: number } {
  const weights = new PrefixUsageAggregator(0);
  for (const key of Object.keys(sizes).sort()) {
    weights.add(bytes(key), key.length, Object.assign(new Usage(), { liveBytes: sizes[key] }));
  }
  const { parts } = weights.finish();
  const names = parts.filter(({ isKey }) => !isKey).map(({ prefix, liveBytes }) => `${text(prefix)} ${liveBytes}`);
  return { names, partCount: parts.length };
}

test("reported prefixes end at natural boundaries", () => {
  const namesOf = (...keys: string[]): string[] => prefixesOf(Object.fromEntries(keys.map((key) => [key, 1]))).names;
  assert.deepEqual(namesOf("/a/pods/web-1", "/a/pods/web-2", "/a/pods/x", "/b"), [
    "/ 4",
    "/a/pods/ 3",
    "/a/pods/web- 2",
  ]);
  assert.deepEqual(namesOf("user:17", "user:18", "up"), ["user: 2"]);
  assert.deepEqual(namesOf("app/x", "auth/y"), []);
  assert.deepEqual(namesOf("k1", "k10", "k11", "k2", "sessionA", "sessionB"), ["k 4", "session 2"]);
  assert.deepEqual(namesOf("app/", "app/x"), ["app/ 2"]);
  assert.deepEqual(namesOf(`${"x".repeat(2000)}1`, `${"x".repeat(2000)}2`), [`${"x".repeat(1024)} 2`]);
});

test("the largest prefix is found among any number of prefixes, and the result stays small", () => {
  const sizes: Record<string, number> = {};
  for (let i = 0; i < 5000; i++)
    for (const key of ["a", "b"]) sizes[`t/${i}/${key}`] = i === 2345 ? 9000 : 1 + (i % 50);
  const { names, partCount } = prefixesOf(sizes);
  assert.ok(names.includes("t/2345/ 18000"), String(names));
  assert.equal(partCount, LARGEST_COUNT);
});
