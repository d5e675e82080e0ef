import assert from "node:assert/strict";
import { test } from "node:test";
import { record } from "../backend/testing/snapshot-suite.ts";
import { batchOf, commit, defragment, dropsOf } from "../backend/testing/storage-suite.ts";
import { SimulatedStorages } from "./testing/simulated-storages.ts";

/** Commits 3 MB of records at once, then drops `tenths` of them, spread over all files. */
async function afterHeavyWrites(tenths: number, freeBytes = Number.POSITIVE_INFINITY) {
  const storages = new SimulatedStorages(1, 4 * 1024 * 1024);
  storages.freeBytes = freeBytes;
  const storage = storages.open();
  const mains = Array.from({ length: 300 }, (_, i) => 2 + i);
  await commit(storage, batchOf(mains.map((main) => [`${main}/0`, record(main, "v".repeat(10_000))])));
  const dropped = mains.filter((main) => main % 10 < tenths).map((main) => `${main}/0`);
  await commit(storage, { ...batchOf([]), drops: dropsOf(...dropped) });
  const droppedShare = async (): Promise<number> => {
    await storages.idle();
    return 1 - storage.sizeInUseBytes() / storage.sizeBytes();
  };
  return { storage, droppedShare };
}

test("heavy writes defer the rewriting of files until the member is idle", async () => {
  const { storage, droppedShare } = await afterHeavyWrites(4);
  assert.ok((await droppedShare()) > 0.39);
  storage.releaseIdleResources();
  assert.ok((await droppedShare()) <= 1 / 7);
});

test("deferred rewriting starts after a few small commits", async () => {
  const { storage, droppedShare } = await afterHeavyWrites(4);
  for (const main of [400, 401, 402]) await commit(storage, batchOf([[`${main}/0`, record(main)]]));
  assert.ok((await droppedShare()) <= 1 / 7);
});

test("heavy writes do not defer rewriting beyond half of the database", async () => {
  assert.ok((await (await afterHeavyWrites(8)).droppedShare()) <= 1 / 2);
});

test("heavy writes do not defer rewriting on a volume with little free space", async () => {
  assert.ok((await (await afterHeavyWrites(4, 16 * 1024 * 1024)).droppedShare()) <= 1 / 7);
});

test("heavy writes do not defer a defragmentation", async () => {
  const { storage, droppedShare } = await afterHeavyWrites(4);
  await defragment(storage);
  assert.equal(await droppedShare(), 0);
});
