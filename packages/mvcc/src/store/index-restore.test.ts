import assert from "node:assert/strict";
import { test } from "node:test";
import { type Log, silentLog } from "@quorate/platform";
import { Backend } from "../backend/backend.ts";
import { MemoryStorage } from "../backend/testing/memory-storage.ts";
import { Store } from "./store.ts";
import { decodeAll, range, TestLeases, TestStore } from "./testing/harness.ts";

// covers: AP-11, ST-13 (etcd#8127), WA-14

/** Returns a flushed store with 300 changes to twenty keys, a few with leases, compacted halfway. */
function history(): TestStore {
  const it = new TestStore({ leases: [1n, 2n] });
  for (let i = 0; i < 300; i++) {
    if (i % 7 === 3) it.delete(`k${i % 20}`);
    else it.put(`k${i % 20}`, String(i), i % 5 === 0 ? BigInt(1 + (i % 2)) : 0n);
    if (i === 200) {
      it.store.compact(150);
      it.compactAll();
    }
  }
  it.flush();
  return it;
}

function everything(it: Pick<TestStore, "store" | "leases" | "hashKv">): unknown {
  const { store } = it;
  const states: unknown[] = [store.revision, store.compactRevision, it.leases.attachments(), it.hashKv().hash];
  for (let revision = store.compactRevision; revision <= store.revision; revision += 10) {
    const whole = decodeAll(store.range(range("\0", "\0", { revision })).records);
    const keysOnly = decodeAll(store.range(range("\0", "\0", { revision, keysOnly: true })).records);
    assert.deepEqual(
      keysOnly,
      whole.map((kv) => ({ ...kv, value: "" })),
    );
    states.push(whole);
  }
  return states;
}

function checkpointOf(store: Store, budget: number): Uint8Array {
  const chunks: Uint8Array[] = [];
  const task = store.startCheckpoint((chunk) => chunks.push(Uint8Array.from(chunk)));
  assert.ok(task !== null);
  while (task.step(budget)) {
    // Step until the checkpoint is written.
  }
  assert.equal(task.step(budget), false);
  return Buffer.concat(chunks);
}

function reader(all: Uint8Array): (length: number) => Uint8Array {
  let at = 0;
  return (length) => {
    const piece = all.subarray(at, at + length);
    at += piece.length;
    return piece;
  };
}

test("restoring in chunks of any size gives the same store", () => {
  const it = history();
  const expected = everything(it);
  for (const restoreChunkRecords of [1, 2, 3, 7, 100, 10_000]) {
    assert.deepEqual(everything(it.reopen({ restoreChunkRecords })), expected);
  }
});

test("opening in slices of any size, interleaved with opening another store, gives the same store", () => {
  const it = history();
  const expected = everything(it);
  for (const budgets of [[1], [2, 5, 1], [50], [1_000_000]]) {
    const openings = [0, 1].map(() => {
      const backend = new Backend({ storage: new MemoryStorage({ image: it.storage.image }) });
      const leases = new TestLeases([1n, 2n]);
      return { leases, opening: Store.startOpening({ backend, leases, log: silentLog }) };
    });
    assert.throws(() => openings[0]!.opening.store, /used when it is open/);
    for (let i = 0, isMore = true; isMore; i++) {
      isMore = openings.map(({ opening }) => opening.step(budgets[i % budgets.length]!)).some((more) => more);
    }
    for (const { leases, opening } of openings) {
      assert.equal(opening.step(1), false);
      assert.deepEqual(everything(storeWith(opening.store, leases)), expected);
    }
  }
});

test("a check of the remaining records finds the revision and takes no memory, and the opening continues after it", () => {
  const it = history();
  for (const indexedCount of [1, 50, 1000]) {
    const backend = new Backend({ storage: new MemoryStorage({ image: it.storage.image }) });
    const leases = new TestLeases([1n, 2n]);
    const opening = Store.startOpening({ backend, leases, log: silentLog });
    assert.throws(() => opening.revision, /when all records were seen/);
    opening.step(indexedCount);

    const { indexBytes } = opening;
    while (opening.check(7)) assert.equal(opening.isDone, false);
    assert.deepEqual([opening.revision, opening.indexBytes], [it.store.revision, indexBytes]);

    while (opening.step(100)) assert.equal(opening.isDone, false);
    assert.deepEqual(everything(storeWith(opening.store, leases)), everything(it));
  }
});

test("a released index fails its readers instead of looking empty", () => {
  const { store } = history();
  store.index.release();
  assert.throws(() => store.range(range("k1", "")), TypeError);
  assert.throws(() => store.range(range("\0", "\0", { countOnly: true })), TypeError);
});

test("a revision bump sets the store's revision, belongs to no key, and counts in hashes until a later bump replaces it", () => {
  // covers: SN-11
  const it = history();
  const { image } = it.storage;
  const shown = decodeAll(it.store.range(range("\0", "\0")).records);
  const empty = new Uint8Array(0);
  image.addRecord(1000, 0, false, empty, 0, 0);
  image.addRecord(2000, 0, false, empty, 0, 0);
  const after = it.reopen();
  assert.equal(after.store.revision, 2000);
  assert.deepEqual(decodeAll(after.store.range(range("\0", "\0")).records), shown);
  const seen: number[] = [];
  after.store.changesFrom(it.store.revision, {
    visit: (main) => {
      seen.push(main);
      return true;
    },
  });
  assert.deepEqual(seen, [it.store.revision]);
  assert.equal(
    after.store.startCheckpoint(() => {}),
    null,
  );
  after.put("k1", "later");
  assert.equal(after.store.revision, 2001);
  const before = after.hashKv(2000);
  after.store.compact(2000);
  const compacted = after.hashKv(2001).hash;
  after.compactAll();
  assert.equal(after.hashKv(2001).hash, compacted);
  assert.deepEqual(after.hashKv(2000).hash, before.hash);
  after.flush();
  const bumps = image.records.filter((record) => record.bytes.length === 0).map((record) => record.main);
  assert.deepEqual(bumps, [2000]);
  const again = after.reopen();
  assert.deepEqual([again.store.revision, again.hashKv(2001).hash], [2001, compacted]);
});

/** Wraps a store in the subset of TestStore that {@link everything} needs. */
function storeWith(store: Store, leases: TestLeases): Pick<TestStore, "store" | "leases" | "hashKv"> {
  const hashKv = (revision = 0): { hash: number; compactRevision: number; revision: number } => {
    const task = store.startHash(revision);
    while (task.step(1000)) {
      // Step until the hash is complete.
    }
    return { hash: task.hash, compactRevision: task.compactRevision, revision: task.revision };
  };
  return { store, leases, hashKv };
}

test("an empty storage opens as a fresh store", () => {
  const { store } = new TestStore();
  assert.deepEqual([store.revision, store.compactRevision, store.index.keyCount], [1, -1, 0]);
  assert.equal(
    store.startCheckpoint(() => {}),
    null,
  );
});

test("opening from a checkpoint plus the newer records equals opening from all records", () => {
  const it = history();
  const checkpoint = checkpointOf(it.store, 3);
  assert.deepEqual(everything(it.reopen({ checkpoint: reader(checkpoint) })), everything(it.reopen()));
  const later = it.reopen();
  for (let i = 0; i < 30; i++) {
    if (i % 4 === 1) later.delete(`k${i % 20}`);
    else later.put(`k${i + 10}`, `later ${i}`, i % 3 === 0 ? 2n : 0n);
  }
  later.flush();
  const expected = everything(later);
  assert.deepEqual(everything(later.reopen({ checkpoint: reader(checkpoint) })), expected);
  assert.deepEqual(everything(later.reopen()), expected);
});

test("keys_only reads no record for a lease, except once for an old revision that came from a checkpoint", (t) => {
  const leases = [-(2n ** 63n), 2n ** 63n - 1n];
  const before = new TestStore({ leases });
  for (const lease of leases) for (const key of ["a", "b"]) before.put(key, "value", lease);
  before.flush();
  const checkpoint = checkpointOf(before.store, 100);
  const readsFor = ({ store, backend }: TestStore, revision: number, lease: bigint): number => {
    const read = t.mock.method(backend, "read");
    const kvs = decodeAll(store.range(range("\0", "\0", { revision, keysOnly: true })).records);
    assert.deepEqual(
      kvs.map((kv) => kv.lease),
      [lease, lease],
    );
    const count = read.mock.callCount();
    read.mock.restore();
    return count;
  };
  const reads = (it: TestStore): number[] => [
    readsFor(it, 0, leases[1]!),
    readsFor(it, 3, leases[0]!),
    readsFor(it, 3, leases[0]!),
  ];
  assert.deepEqual(reads(before), [0, 0, 0]);
  assert.deepEqual(reads(before.reopen()), [0, 0, 0]);
  assert.deepEqual(reads(before.reopen({ checkpoint: reader(checkpoint) })), [0, 2, 0]);
});

test("writes made while a checkpoint is being taken are not included in it", () => {
  const it = history();
  const chunks: Uint8Array[] = [];
  const task = it.store.startCheckpoint((chunk) => chunks.push(Uint8Array.from(chunk)));
  assert.ok(task !== null);
  for (let i = 0; task.step(2); i++) {
    if (i % 3 === 0) it.delete(`k${i % 20}`);
    else it.put(`k${i % 30}`, "meanwhile");
    if (i === 3) it.store.compact(it.store.revision);
    it.compactAll();
  }
  assert.equal(it.store.pendingCompactions, 1);
  it.flush();
  const expected = everything(it);
  // The compaction passed the checkpoint's last revision, so the checkpoint is ignored, but the result is still
  // correct.
  assert.deepEqual(everything(it.reopen({ checkpoint: reader(Buffer.concat(chunks)) })), expected);
});

test("a checkpoint is used and brought up to date if a later compaction stays below its last revision", () => {
  const it = history();
  const checkpoint = checkpointOf(it.store, 50);
  it.put("k1", "new");
  it.store.compact(280);
  it.compactAll();
  it.flush();
  const warnings: string[] = [];
  const after = open(it, reader(checkpoint), warnings);
  assert.deepEqual(warnings, []);
  assert.equal(after.index.revisionCount, it.reopen().store.index.revisionCount);
});

test("a checkpoint that does not match storage is logged and ignored", () => {
  const it = history();
  const good = checkpointOf(it.store, 50);
  const expected = decodeAll(it.store.range(range("\0", "\0")).records);
  const rejection = (checkpoint: Uint8Array, of: TestStore = it) => {
    const warnings: string[] = [];
    const store = open(of, reader(checkpoint), warnings);
    assert.equal(warnings.length, 1, "one warning");
    return store;
  };
  const altered = (at: number) => {
    const bytes = Buffer.from(good);
    bytes[at] = bytes[at]! ^ 1;
    return bytes;
  };
  for (const bad of [
    new Uint8Array(0),
    good.subarray(0, 20),
    good.subarray(0, -1),
    ...[0, 9, 13, 30, 35, 42, 60, 300].map(altered),
  ]) {
    assert.deepEqual(decodeAll(rejection(bad).range(range("\0", "\0")).records), expected);
  }

  const ahead = it.reopen();
  ahead.put("k1", "not flushed");
  rejection(checkpointOf(ahead.store, 50));

  const other = new TestStore();
  for (let i = 0; i < 300; i++) other.put("k", `other ${i}`);
  other.flush();
  rejection(good, other);

  const compacted = it.reopen();
  compacted.delete("k1");
  compacted.put("k2");
  compacted.store.compact(compacted.store.revision);
  compacted.compactAll();
  compacted.flush();
  const store = rejection(good, compacted);
  assert.equal(store.index.find(Buffer.from("k1"), 0, 2), 0xffff_ffff);
});

test("a checkpoint with a read error at any offset is logged and ignored", () => {
  const it = history();
  const good = checkpointOf(it.store, 50);
  const expected = decodeAll(it.store.range(range("\0", "\0")).records);
  for (let failAt = 0; ; failAt++) {
    const read = reader(good);
    let reads = 0;
    const failing = (length: number): Uint8Array => {
      if (reads++ === failAt) throw Object.assign(new Error("EIO: i/o error, read"), { code: "EIO" });
      return read(length);
    };
    const warnings: string[] = [];
    const store = open(it, failing, warnings);
    assert.deepEqual(decodeAll(store.range(range("\0", "\0")).records), expected);
    if (reads <= failAt) {
      assert.deepEqual([warnings, failAt > 3], [[], true]);
      break;
    }
    assert.equal(warnings.length, 1);
  }
});

test("a checkpoint waits for a pending compaction", () => {
  const it = history();
  it.store.compact(200);
  assert.equal(
    it.store.startCheckpoint(() => {}),
    null,
  );
  it.compactAll();
  assert.ok(checkpointOf(it.store, 10).length > 0);
});

test("cancelling a checkpoint unblocks compactions", () => {
  const it = history();
  const task = it.store.startCheckpoint(() => {});
  it.store.compact(200);
  it.compactAll();
  assert.equal(it.store.pendingCompactions, 1);
  task?.cancel();
  it.compactAll();
  assert.equal(it.store.pendingCompactions, 0);
});

test("keys are reattached to the leases in their newest records, unless the lease is gone", () => {
  const it = new TestStore({ leases: [1n, 2n] });
  it.put("a", "", 1n);
  it.put("b", "", 1n);
  it.put("b", "", 2n);
  it.put("c", "", 1n);
  it.put("c");
  it.put("d", "", 1n);
  it.delete("d");
  it.flush();
  assert.deepEqual(it.reopen().leases.attachments(), ["1:a", "2:b"]);
  const after = it.reopen({ leases: [2n] });
  assert.deepEqual(after.leases.attachments(), ["2:b"]);
  after.put("a", "still there, on no lease");
  after.delete("b");
  assert.deepEqual(after.leases.attachments(), []);
});

function open(it: TestStore, checkpoint: (length: number) => Uint8Array, warnings: string[]): Store {
  const log: Log = { ...silentLog, warn: (message) => warnings.push(message) };
  const backend = new Backend({ storage: new MemoryStorage({ image: it.storage.image }) });
  return Store.open({ backend, leases: new TestLeases([1n, 2n]), log, checkpoint });
}

test("leftover records that a compaction should have removed are harmless", () => {
  const before = new TestStore();
  before.put("a", "1");
  before.delete("a");
  before.put("b", "1");
  before.flush();
  const left = before.storage.image.records.slice(0, 2);
  before.store.compact(4);
  before.compactAll();
  before.flush();
  before.storage.image.records.unshift(...left);
  const withAll = before.reopen();
  const checkpoint = checkpointOf(withAll.store, 100);

  // The checkpoint has only what the compaction keeps, so the index does not contain the leftover records' key.
  const it = before.reopen({ checkpoint: reader(checkpoint) });
  assert.equal(it.store.index.keyCount, 1);
  it.put("b", "2");
  it.store.compact(5);
  it.compactAll();
  it.flush();
  assert.deepEqual(
    it.storage.image.records.map(({ main }) => main),
    [2, 3, 5],
  );
  assert.equal(it.get("a"), null);
  assert.equal(it.reopen().get("b")?.value, "2");
});
