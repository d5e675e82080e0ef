import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { Backend } from "../backend/backend.ts";
import { SnapshotRecords } from "../storage/snapshot-records.ts";
import { SimulatedStorages } from "../storage/testing/simulated-storages.ts";
import { IndexRestore } from "./index-restore.ts";
import { Store } from "./store.ts";
import { decodeAll, deleteRange, put, range, TestLeases } from "./testing/harness.ts";

// Tests the store on revision files, where a record borrowed from storage must be used before the next read overwrites
// it.

interface Opened {
  store: Store;
  leases: TestLeases;
  flush(): Promise<void>;
  close(): Promise<void>;
}

function open(storages: SimulatedStorages): Opened {
  const storage = storages.open();
  // No cache, so that flushed records are read from disk.
  const backend = new Backend({ storage, chunkBytes: 4096, cacheBytes: 0, copiedTombstoneBytes: 8 });
  const leases = new TestLeases([1n, 2n]);
  const store = Store.open({ backend, leases, log: silentLog, restoreChunkRecords: 7 });
  const settled = (start: (done: (error: Error | null) => void) => void) =>
    new Promise<void>((resolve, reject) => start((error) => (error === null ? resolve() : reject(error))));
  return {
    store,
    leases,
    flush: () => {
      backend.applied(backend.appliedIndex + 1, 1);
      return settled((done) => backend.flush(done));
    },
    close: () => settled((done) => storage.close(done)),
  };
}

function hashOf(store: Store): number {
  const task = store.startHash(0);
  while (task.step(10)) {
    // Step until the hash is complete.
  }
  return task.hash;
}

test("a store returns the same results from disk as from memory, and again after a restart", async () => {
  const storages = new SimulatedStorages(1);
  let it = open(storages);
  for (let i = 0; i < 200; i++) {
    const key = `k${String(i % 40).padStart(2, "0")}`;
    if (i % 9 === 4) it.store.deleteRange(deleteRange(key));
    else it.store.put(put(key, `${199 - i}-${"v".repeat(i)}`, { lease: BigInt(i % 3) }));
    if (i % 50 === 49) await it.flush();
  }
  const readings = [
    range("\0", "\0"),
    range("\0", "\0", { revision: 150 }),
    range("\0", "\0", { sortTarget: 4, sortOrder: 1 }),
    range("\0", "\0", { sortTarget: 4, sortOrder: 2, keysOnly: true, limit: 5 }),
  ];
  const results = () => readings.map((reading) => decodeAll(it.store.range(reading).records));
  const hash = hashOf(it.store);
  const expected = [results(), it.leases.attachments()];
  await it.flush();
  assert.deepEqual([results(), it.leases.attachments()], expected);
  assert.equal(hashOf(it.store), hash);
  await it.close();

  it = open(storages);
  assert.deepEqual([results(), it.leases.attachments()], expected);
  assert.equal(hashOf(it.store), hash);
  // ignore_value and prev_kv read the old record from disk.
  const kept = it.store.put(put("k03", "", { ignoreValue: true, prevKv: true }));
  const previous = decodeAll(kept.prevKv!)[0]?.value;
  assert.ok(previous?.endsWith("vvv"));
  assert.equal(currentValue(it, "k03"), previous);
  it.store.compact(180);
  const compacted = hashOf(it.store);
  while (it.store.compactionStep(10)) await it.flush();
  await it.flush();
  assert.equal(hashOf(it.store), compacted);
  await it.close();

  it = open(storages);
  assert.deepEqual([it.store.compactRevision, hashOf(it.store)], [180, compacted]);
  await it.close();
});

test("an index that was begun on a snapshot file, up to any record, is completed from the snapshot's database", async () => {
  const storages = new SimulatedStorages(1);
  const source = open(storages);
  for (let i = 0; i < 600; i++) {
    const key = `k${String((i * 7) % 150).padStart(3, "0")}`;
    if (i % 9 === 4) source.store.deleteRange(deleteRange(key));
    else source.store.put(put(key, `${i}-${"v".repeat(i)}`, { lease: BigInt(i % 3) }));
  }
  source.store.compact(400);
  while (source.store.compactionStep(100)) await source.flush();
  await source.flush();
  assert.ok(storages.files().length > 2);
  const { storage: original } = source.store.backend;
  assert.equal(await new Promise((done) => original.writeSnapshot("/snapshot", done, { form: "files" })), null);
  const storage = await storages.readSnapshot("/snapshot", "/copy").read;
  const contentsOf = ({ store, leases }: Pick<Opened, "store" | "leases">): unknown => {
    const { revision, index } = store;
    const records = [400, 500, 0].map((revision) => decodeAll(store.range(range("\0", "\0", { revision })).records));
    return [records, revision, index.revisionCount, index.historyBytes, hashOf(store), leases.attachments()];
  };
  for (const count of [1, 50, 200, 1000]) {
    const restore = new IndexRestore();
    const records = SnapshotRecords.open(storages.disk, "/snapshot")!;
    assert.equal(restore.step(records, count), count < 1000);
    records.close();
    const leases = new TestLeases([1n, 2n]);
    const store = Store.open({ backend: new Backend({ storage }), leases, log: silentLog, restore });
    assert.deepEqual(contentsOf({ store, leases }), contentsOf(source));
  }
});

function currentValue(it: Opened, key: string): string | undefined {
  return decodeAll(it.store.range(range(key)).records)[0]?.value;
}
