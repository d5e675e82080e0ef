/** Tests compactions of large records on revision files, where a compaction uses what the previous one has cached. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { Backend } from "../backend/backend.ts";
import { StorageCorruptError } from "../backend/storage.ts";
import { collect } from "../backend/testing/records.ts";
import { SimulatedStorages } from "../storage/testing/simulated-storages.ts";
import { Store } from "./store.ts";
import { deleteRange, op, put, TestLeases, TestStore, txn } from "./testing/harness.ts";

function open(fileBytes: number) {
  const storages = new SimulatedStorages(1, fileBytes);
  const storage = storages.open();
  const backend = new Backend({ storage, chunkBytes: 4096, cacheBytes: 0 });
  const store = Store.open({ backend, leases: new TestLeases(), log: silentLog });
  const counts = { decompressed: 0 };
  const scanRecords = storage.scanRecords.bind(storage);
  storage.scanRecords = (main, sub, visitor) =>
    scanRecords(main, sub, {
      skip: (...record) => visitor.skip?.(...record) === true,
      visit: (...record) => ++counts.decompressed > 0 && visitor.visit(...record),
    });
  const flush = async (): Promise<void> => {
    backend.applied(backend.appliedIndex + 1, 1);
    backend.flush((error) => assert.equal(error, null));
    await storages.idle();
  };
  /** Writes one small key, compacts up to it, and returns the number of records that were decompressed. */
  const compact = async (): Promise<number> => {
    store.compact(store.put(put("small")).revision);
    await flush();
    counts.decompressed = 0;
    while (store.compactionStep(100_000));
    await flush();
    return counts.decompressed;
  };
  return { storages, storage, store, flush, compact };
}

const LARGE = "a large value ".repeat(100);

test("compactions on files keep the same records, and compute the same hashes, as compactions that read every record", async () => {
  for (let seed = 1; seed <= 6; seed++) {
    const random = new SeededRandom(seed);
    const it = open(seed % 2 === 0 ? 64 * 1024 : 16 * 1024 * 1024);
    const twin = new TestStore();
    const stores = [it.store, twin.store];
    const key = (): string => `k${random.below(random.oneIn(3) ? 2 : 40)}`;
    for (let round = 0; round < 25; round++) {
      for (let left = 1 + random.below(random.oneIn(5) ? 150 : 20); left > 0; left--) {
        const value = `${left}${LARGE}`.slice(0, random.pick([10, 1000, 1400]));
        const first = random.oneIn(5) ? deleteRange(key()) : put(key(), value);
        const request = txn(random.oneIn(3) ? [op(first), op(put(`other/${key()}`, LARGE))] : [op(first)]);
        for (const store of stores) store.txn(request);
      }
      if (!random.oneIn(4)) await it.flush();
      for (let left = random.oneIn(5) ? 3 : 1; left > 0; left--) {
        const revision = it.store.revision - random.below(10);
        if (revision > Math.max(0, it.store.compactRevision)) for (const store of stores) store.compact(revision);
      }
      while (it.store.compactionStep(1 + random.below(30))) if (random.oneIn(4)) await it.flush();
      twin.compactAll();
      await it.flush();
      twin.flush();
      assert.deepEqual(it.store.compactionHashes(), twin.store.compactionHashes(), `seed ${seed}`);
      assert.deepEqual(collect(it.storage), collect(twin.storage), `seed ${seed}`);
    }
    assert.ok(it.store.compactionHashes().length > 0);
  }
});

test("a compaction decompresses each stored copy of a large record only once", async () => {
  const it = open(128 * 1024 * 1024);
  for (let i = 0; i < 600; i++) it.store.put(put(`k${i}`, LARGE));
  assert.equal(await it.compact(), 601);
  assert.equal(await it.compact(), 2);
  for (let i = 0; i < 10; i++) it.store.put(put(`k${i}`, LARGE));
  assert.equal(await it.compact(), 10 + 2);
  it.storage.defragment((error) => assert.equal(error, null));
  await it.storages.idle();
  assert.equal(await it.compact(), 600 + 2);
});

test("a compaction detects bit rot in a record that it does not decompress", async () => {
  const it = open(64 * 1024);
  for (let i = 0; i < 200; i++) it.store.put(put(`k${i}`, LARGE));
  await it.compact();
  const path = it.storages.files()[0]!;
  it.storages.flip(path, it.storages.disk.contents(path).length - 6);
  await assert.rejects(it.compact(), StorageCorruptError);
});
