/** A large delete keeps its tombstones as runs, whose keys stay in the key index. Nothing but memory may show that. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { Backend } from "../backend/backend.ts";
import { RecordSpan, StorageFullError } from "../backend/storage.ts";
import { SimulatedStorages } from "../storage/testing/simulated-storages.ts";
import { Store } from "./store.ts";
import { deleteRange, op, put, TestLeases, TestStore, text, txn } from "./testing/harness.ts";

type Entry = (store: Store) => unknown;

/** A store on a simulated disk, which replays its entries after a crash as a member replays its WAL. */
class StoreOnDisk {
  readonly storages: SimulatedStorages;
  readonly #entries: Entry[] = [];
  store!: Store;
  isFull = false;
  rejectedCount = 0;

  constructor(seed: number) {
    this.storages = new SimulatedStorages(seed);
    const { disk } = this.storages;
    const spaceOf = disk.spaceOf.bind(disk);
    disk.spaceOf = (path) => ({ ...spaceOf(path), writableBytes: this.isFull ? 0 : 1000 });
    this.#open();
  }

  apply(entry: Entry): void {
    this.#entries.push(entry);
    this.#applyNext();
  }

  beginFlush(): void {
    if (this.store.backend.isFlushing) return;
    this.store.backend.flush((error) => {
      if (error instanceof StorageFullError) this.rejectedCount++;
      else assert.equal(error, null);
    });
  }

  crash(): void {
    this.storages.end("power");
    this.#open();
    while (this.store.backend.appliedIndex < this.#entries.length) this.#applyNext();
  }

  /** Finishes the compactions, and makes everything durable. */
  async settle(): Promise<void> {
    this.isFull = false;
    await this.storages.idle();
    while (this.store.compactionStep(100));
    this.beginFlush();
    await this.storages.idle();
    assert.equal(this.store.backend.unflushedCount, 0);
  }

  #applyNext(): void {
    const { backend } = this.store;
    this.#entries[backend.appliedIndex]!(this.store);
    backend.applied(backend.appliedIndex + 1, 1);
  }

  #open(): void {
    const backend = new Backend({ storage: this.storages.open(), chunkBytes: 256, copiedTombstoneBytes: 30 });
    this.store = Store.open({ backend, leases: new TestLeases([]), log: silentLog });
  }
}

function recordsOf(store: Store, revision: number, firstSub = 0): string[] {
  const records: string[] = [];
  const visit = (main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number) =>
    records.push(`${main}/${sub} ${isTombstone} ${Buffer.from(bytes.subarray(start, end)).toString("hex")}`) > 0;
  store.backend.scanRecords(revision, firstSub, { visit });
  return records;
}

function randomEntry(random: SeededRandom, { revision, compactRevision }: Store): Entry {
  // Some keys are longer than a part, and than a chunk.
  const keyOf = (number: number): string => `k${100 + number}`.padEnd(number % 17 === 0 ? 300 : number % 20, ".");
  const first = random.below(60);
  const end = first + 1 + random.below(60);
  const puts = Array.from({ length: end - first }, (_, i) => put(keyOf(first + i), `${revision}`));
  const deletion = deleteRange(keyOf(first), keyOf(end));
  const compactAt = revision - random.below(2);

  const choice = random.below(7);
  if (choice <= 1 && compactAt > Math.max(1, compactRevision)) return (store) => store.compact(compactAt);
  if (choice === 2) return (store) => store.txn(txn([deletion, put("z"), deleteRange("k", keyOf(first))].map(op)));
  if (choice === 3) return (store) => store.deleteRange(deletion);
  return (store) => store.txn(txn(puts.map(op)));
}

test("runs read and persist like copied tombstones, under compactions, a full disk and power cuts", async () => {
  const seen = { heldCompactions: 0, rejectedFlushes: 0, crashesInFlush: 0 };
  for (let seed = 1; seed <= sweep({ quick: 3, thorough: 60 }); seed++) {
    const random = new SeededRandom(seed);
    const subject = new StoreOnDisk(seed);
    const twin = new TestStore({ copiedTombstoneBytes: Number.POSITIVE_INFINITY }).store;

    for (let round = 0; round < 40; round++) {
      const entry = randomEntry(random, twin);
      entry(twin);
      subject.apply(entry);

      subject.isFull = random.below(4) === 0;
      if (random.below(2) === 0) subject.beginFlush();
      for (let turns = random.below(random.below(2) === 0 ? 3 : 12); turns > 0; turns--)
        await new Promise(setImmediate);

      if (subject.store.isCompactionWaiting) seen.heldCompactions++;
      for (let steps = random.below(4); steps > 0; steps--) subject.store.compactionStep(200);

      if (random.below(10) === 0) {
        if (subject.store.backend.isFlushing) seen.crashesInFlush++;
        subject.crash();
      }

      const from = Math.max(twin.compactRevision + 1, twin.revision - 2, 1);
      const sub = random.below(40);
      assert.deepEqual(recordsOf(subject.store, from, sub), recordsOf(twin, from, sub), `seed ${seed}, round ${round}`);
    }

    await subject.settle();
    subject.crash();
    while (twin.compactionStep(100));
    assert.deepEqual(recordsOf(subject.store, 0), recordsOf(twin, 0), `seed ${seed}`);
    seen.rejectedFlushes += subject.rejectedCount;
  }
  for (const [what, count] of Object.entries(seen)) assert.ok(count > 0, `no seed has ${what}`);
});

test("the tombstones of a large delete take 8 bytes each until they are flushed, however long their keys are", () => {
  const it = new TestStore();
  const keyOf = (number: number): string => `${1000 + number}`.padEnd(500, ".");
  for (let i = 0; i < 1000; i++) it.put(keyOf(i));
  it.flush();

  it.store.deleteRange(deleteRange("1", "2"));
  assert.ok(it.backend.unflushedBytes < 8100, `${it.backend.unflushedBytes} bytes`);
  assert.ok(it.backend.unstoredBytes > 1000 * 500, "the disk needs space for the keys");

  const key = Buffer.from(keyOf(777));
  const { index } = it.store;
  const span = new RecordSpan();
  it.store.read(index.newest(index.find(key, 0, key.length)), span);
  assert.equal(text(span.buffer.subarray(span.end - key.length, span.end)), keyOf(777));
});
