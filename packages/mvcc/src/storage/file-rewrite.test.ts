/** Tests rewrites in which the new file inherits the dictionary of the file that it replaces. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { collect, Rng, recordBytes } from "../backend/testing/records.ts";
import { record } from "../backend/testing/snapshot-suite.ts";
import { batchOf, close, commit, defragment, dropsOf } from "../backend/testing/storage-suite.ts";
import { Compressor } from "./compression.ts";
import { SimulatedStorages } from "./testing/simulated-storages.ts";

const MAINS = Array.from({ length: 600 }, (_, i) => 2 + i);

/** Opens a database of one file, whose dictionary starts with the secret in revision 2. */
async function withSecret() {
  const storages = new SimulatedStorages(1, 2 ** 23);
  const storage = storages.open();
  const rng = new Rng(1);
  const textOf = (main: number): string =>
    `${main === 2 ? "a secret" : ""}${Buffer.from(recordBytes(rng, 100)).toString("hex")}${"common text ".repeat(main % 7 === 0 ? 0 : 50)}`;
  await commit(storage, batchOf(MAINS.map((main) => [`${main}/0`, record(main, textOf(main))])));
  const kept = collect(storage).filter((_, i) => i % 3 === 1);
  const drops = dropsOf(...MAINS.filter((_, i) => i % 3 !== 1).map((main) => `${main}/0`));
  const dropMost = async (): Promise<void> => {
    await commit(storage, { ...batchOf([]), drops });
    await storages.idle();
  };
  const hasSecret = (): boolean =>
    storages.files().some((path) => Buffer.from(storages.disk.contents(path)).includes("a secret"));
  return { storages, storage, kept, dropMost, hasSecret };
}

test("a defragmentation erases a dropped record from an inherited dictionary, also after a restart", async () => {
  const { storages, storage, kept, dropMost, hasSecret } = await withSecret();
  const before = storages.files();
  await dropMost();
  assert.notDeepEqual(storages.files(), before);
  assert.deepEqual([hasSecret(), collect(storage)], [true, kept]);
  assert.ok(storage.sizeInUseBytes() >= (storage.sizeBytes() * 6) / 7);
  const { length } = storages.files();
  await close(storage);
  const reopened = storages.open();
  assert.deepEqual([length, collect(reopened)], [1, kept]);
  await defragment(reopened);
  assert.deepEqual([hasSecret(), collect(reopened), reopened.sizeBytes()], [false, kept, reopened.sizeInUseBytes()]);
});

test("records can be appended to a file with an inherited dictionary, which is deleted with its last record", async () => {
  const { storages, storage, kept, dropMost } = await withSecret();
  await dropMost();
  await commit(storage, batchOf([["1000/0", record(1000, "common text ".repeat(50))]]));
  assert.deepEqual([storages.files().length, collect(storage).slice(0, -1)], [1, kept]);
  await commit(storage, { ...batchOf([]), drops: dropsOf(...[...MAINS, 1000].map((main) => `${main}/0`)) });
  await storages.idle();
  assert.deepEqual([storages.files(), storage.sizeBytes()], [[], storage.tableBytes()]);
});

test("a corrupt dictionary is reported and not inherited", async () => {
  const { storages, dropMost } = await withSecret();
  const before = storages.files();
  storages.flip(before[0]!, 10);
  await dropMost();
  assert.deepEqual([storages.files(), storages.corruptions.length], [before, 1]);
});

test("a database that has many files because it is large rewrites them without compressing a record again", async (t) => {
  const storages = new SimulatedStorages(1, 2 ** 20);
  const storage = storages.open();
  const rng = new Rng(1);
  const textOf = (): string => `${Buffer.from(recordBytes(rng, 100)).toString("hex")}${"common text ".repeat(100)}`;
  const mains = Array.from({ length: 7000 }, (_, i) => 2 + i);
  await commit(storage, batchOf(mains.map((main) => [`${main}/0`, record(main, textOf())])));
  const before = storages.files();
  assert.ok(before.length > 16);

  const { mock } = t.mock.method(Compressor.prototype, "compress");
  const dropped = mains.filter((main) => main > 2500 && main < 6000 && main % 3 !== 0);
  await commit(storage, { ...batchOf([]), drops: dropsOf(...dropped.map((main) => `${main}/0`)) });
  await storages.idle();

  assert.notDeepEqual(storages.files(), before);
  assert.equal(mock.callCount(), 0);
});
