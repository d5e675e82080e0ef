/** Tests compactions on revision files, where storage's thread reads and hashes the records. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { Backend } from "../backend/backend.ts";
import { StorageCorruptError } from "../backend/storage.ts";
import { collect } from "../backend/testing/records.ts";
import { record } from "../backend/testing/snapshot-suite.ts";
import { SimulatedStorages } from "../storage/testing/simulated-storages.ts";
import { Store } from "./store.ts";
import { deleteRange, op, put, TestLeases, txn } from "./testing/harness.ts";

/** Opens a store. Without `mayWait`, its compactions read every record themselves. */
function open(fileBytes: number, mayWait = true) {
  const storages = new SimulatedStorages(1, fileBytes);
  const storage = storages.open();
  const backend = new Backend({ storage, chunkBytes: 4096, cacheBytes: 0, copiedTombstoneBytes: 8 });
  const store = Store.open({ backend, leases: new TestLeases(), log: silentLog });
  const counts = { read: 0 };
  const scanRecords = storage.scanRecords.bind(storage);
  storage.scanRecords = (main, sub, visitor) =>
    scanRecords(main, sub, { visit: (...each) => ++counts.read > 0 && visitor.visit(...each) });
  const startFlush = (): void => {
    backend.applied(backend.appliedIndex + 1, 1);
    if (!backend.isFlushing) backend.flush((error) => assert.equal(error, null));
  };
  const flush = async (): Promise<void> => {
    await storages.idle();
    startFlush();
    await storages.idle();
  };
  /** Runs the pending compactions, and calls `between` between their steps. */
  const finish = async (budget: () => number, between = (): void => {}): Promise<void> => {
    while (store.compactionStep(budget(), mayWait) || store.isCompactionWaiting) {
      between();
      await new Promise(setImmediate);
    }
  };
  /** Writes one small key, compacts up to it, and returns the number of records read on this thread. */
  const compact = async (): Promise<number> => {
    store.compact(store.put(put("small")).revision);
    await flush();
    counts.read = 0;
    await finish(() => 10);
    await flush();
    return counts.read;
  };
  return { storages, storage, backend, store, counts, startFlush, flush, finish, compact };
}

const LARGE = "a large value ".repeat(100);

function noise(random: SeededRandom, length: number): string {
  return Array.from({ length }, () => String.fromCharCode(32 + random.below(90))).join("");
}

test("compactions by digests keep the same records, and compute the same hashes, as compactions that read every record", async () => {
  for (let seed = 1; seed <= sweep({ quick: 2, thorough: 8 }); seed++) {
    const random = new SeededRandom(seed);
    const it = open(seed % 2 === 0 ? 64 * 1024 : 1024 * 1024);
    const twin = open(64 * 1024, false);
    const stores = [it.store, twin.store];
    const key = (): string => `k${random.below(random.oneIn(3) ? 2 : 40)}`;
    const write = (): void => {
      const text = random.oneIn(4) ? noise(random, 1400) : `${noise(random, 50)}${LARGE}`;
      const first = random.oneIn(5) ? deleteRange(key()) : put(key(), text.slice(0, random.pick([10, 1000, 1400])));
      const request = txn(random.oneIn(3) ? [op(first), op(put(`other/${key()}`, LARGE))] : [op(first)]);
      for (const store of stores) store.txn(request);
    };
    for (let round = 0; round < 25; round++) {
      for (let left = 1 + random.below(random.oneIn(5) ? 150 : 20); left > 0; left--) write();
      // Without a flush, storage still holds records that the previous compaction has dropped.
      if (!random.oneIn(3)) await it.flush();
      for (let left = random.oneIn(5) ? 3 : 1; left > 0; left--) {
        const revision = it.store.revision - random.below(10);
        if (revision > Math.max(0, it.store.compactRevision)) for (const store of stores) store.compact(revision);
      }
      await it.finish(
        () => 1 + random.below(15),
        () => {
          if (random.oneIn(8)) write();
          if (random.oneIn(8)) it.startFlush();
        },
      );
      await twin.finish(() => 1000);
      assert.deepEqual(it.store.compactionHashes(), twin.store.compactionHashes(), `seed ${seed}`);
      assert.equal(it.store.counts.compactedRecords, twin.store.counts.compactedRecords, `seed ${seed}`);
      await twin.flush();
      if (round < 24 && random.oneIn(2)) continue;
      await it.flush();
      assert.deepEqual(collect(it.storage), collect(twin.storage), `seed ${seed}`);
    }
    assert.ok(it.store.compactionHashes().length > 0);
  }
});

test("after its first step, a compaction reads no flushed record on the caller's thread", async () => {
  const it = open(1024 * 1024);
  for (let i = 0; i < 600; i++) it.store.put(put(`k${i % 200}`, LARGE));
  assert.ok((await it.compact()) <= 10);
  assert.equal(it.store.counts.compactedRecords, 400);
});

test("an empty record and a record that the index lacks are treated as by a compaction that reads every record", async () => {
  const both = [open(1024 * 1024), open(1024 * 1024, false)];
  for (const it of both) {
    for (let i = 0; i < 100; i++) {
      const { revision } = it.store.put(put(i === 70 ? "k2" : `k${i % 20}`, LARGE));
      const stray = Buffer.from(i === 30 ? "" : record(revision));
      if (i === 30 || i === 60) it.backend.append(revision, 1, false, stray, 0, stray.length);
    }
    await it.compact();
    await it.compact();
  }
  const [one, other] = both.map((it) => [it.store.compactionHashes(), collect(it.storage)]);
  assert.deepEqual(one, other);
});

test("a compaction detects bit rot in a record whose CRC is cached, and gets stuck if it needs that record", async () => {
  const it = open(64 * 1024);
  for (let i = 0; i < 200; i++) it.store.put(put(`k${i}`, LARGE));
  await it.compact();
  const path = it.storages.files()[3]!;
  it.storages.flip(path, it.storages.disk.contents(path).length - 6);
  await assert.rejects(it.compact(), StorageCorruptError);
  assert.deepEqual([it.store.isCompactionStuck, it.storages.corruptions.length], [true, 1]);
  for (let i = 0; i < 200; i++) it.store.put(put(`k${i}`, LARGE));
  await it.compact();
  assert.deepEqual([it.store.pendingCompactions, collect(it.storage).length], [0, 201]);
});

test("a compaction detects bit rot in a block that the previous compaction has read ahead", async () => {
  const it = open(64 * 1024 * 1024);
  const random = new SeededRandom(1);
  // The record of "old" makes the first step, on the caller's thread, read another part of the file.
  it.store.put(put("old"));
  for (let i = 0; i < 1000; i++) it.store.put(put(`k${i < 500 ? i % 3 : i}`, noise(random, 300)));
  await it.flush();
  it.store.compact(500);
  await it.finish(() => 10);
  const path = it.storages.files()[0]!;
  it.storages.flip(path, it.storages.disk.contents(path).length - 120_000);
  await assert.rejects(it.compact(), StorageCorruptError);
});

test("a compaction detects bit rot in a block that the event loop has read ahead", async () => {
  const it = open(64 * 1024 * 1024);
  it.store.put(put("k", LARGE));
  await it.compact();
  const path = it.storages.files()[0]!;
  it.storages.flip(path, it.storages.disk.contents(path).length - 20);
  await assert.rejects(it.compact(), StorageCorruptError);
});
