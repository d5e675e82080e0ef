import assert from "node:assert/strict";
import { dirname } from "node:path";
import { type TestContext, test } from "node:test";
import { crc32c } from "@quorate/crc32c";
import { property } from "@quorate/platform/testing";
import { DIGEST_FIELDS, type Storage } from "../backend/storage.ts";
import { Rng, recordBytes } from "../backend/testing/records.ts";
import { record } from "../backend/testing/snapshot-suite.ts";
import { batchOf, close, commit, defragment, dropsOf } from "../backend/testing/storage-suite.ts";
import { Decompressor } from "./compression.ts";
import { CRC_CACHE, CrcCache, CrcCacheBuilder } from "./crc-cache.ts";
import { SimulatedStorages } from "./testing/simulated-storages.ts";

const MAINS = Array.from({ length: 300 }, (_, i) => 2 + i);
const ALL = { from: { main: 0, sub: 0 }, lastMain: 1_000_000, needsCrcs: true };

async function filled(fileBytes = 2 ** 23) {
  const storages = new SimulatedStorages(1, fileBytes);
  const storage = storages.open();
  const rng = new Rng(1);
  const textOf = (): string => Buffer.from(recordBytes(rng, 150)).toString("hex") + "common text ".repeat(110);
  await commit(storage, batchOf(MAINS.map((main) => [`${main}/0`, record(main, textOf())])));
  return { storages, storage };
}

async function digestsOf(storage: Storage): Promise<number[]> {
  const all: number[] = [];
  for (;;) {
    const from = { main: (all.at(-DIGEST_FIELDS) ?? -1) + 1, sub: 0 };
    const digests = await new Promise<Float64Array>((done) => storage.digestRecords!({ ...ALL, from }, done));
    if (digests.length === 0) return all;
    all.push(...digests);
  }
}

function expectedOf(storage: Storage): number[] {
  const all: number[] = [];
  storage.scanRecords(0, 0, {
    visit: (main, sub, _, bytes, start, end) => all.push(main, sub * 2, end - start, crc32c(bytes, 0, start, end)) > 0,
  });
  return all;
}

test("a large record is hashed again only if a rewrite has recompressed it", async (t) => {
  const { storages, storage } = await filled();
  const { mock } = t.mock.method(Decompressor.prototype, "decompress");
  const hashedCount = async (): Promise<number> => {
    const expected = expectedOf(storage);
    mock.resetCalls();
    assert.deepEqual(await digestsOf(storage), expected);
    return mock.callCount();
  };
  assert.deepEqual([await hashedCount(), await hashedCount()], [300, 0]);
  const before = storages.files();
  const drops = dropsOf(...MAINS.filter((main) => main % 5 > 1).map((main) => `${main}/0`));
  await commit(storage, { ...batchOf([]), drops });
  await storages.idle();
  assert.notDeepEqual(storages.files(), before);
  assert.equal(await hashedCount(), 0);
  await defragment(storage);
  assert.equal(await hashedCount(), 120);
});

/** Returns a closed database that is large enough to have left its CRC cache in a file. */
async function closedAfterCompaction() {
  const { storages, storage } = await filled(2 ** 20);
  await digestsOf(storage);
  await close(storage);
  return { storages, path: `${dirname(storages.files()[0]!)}/${CRC_CACHE}` };
}

/** Reopens the database, checks its digests, and returns how many records were decompressed for them. */
async function hashedAfterRestart(t: TestContext, storages: SimulatedStorages): Promise<number> {
  const storage = storages.open();
  const expected = expectedOf(storage);
  const { mock } = t.mock.method(Decompressor.prototype, "decompress");
  assert.deepEqual(await digestsOf(storage), expected);

  const count = mock.callCount();
  mock.restore();
  await close(storage);
  return count;
}

test("no record is hashed again after a restart, unless the cache's file is corrupt or missing", async (t) => {
  const { storages, path } = await closedAfterCompaction();
  assert.equal(await hashedAfterRestart(t, storages), 0);

  storages.flip(path, 9);
  assert.equal(await hashedAfterRestart(t, storages), 300);
  assert.equal(await hashedAfterRestart(t, storages), 0);

  storages.disk.remove(path);
  assert.equal(await hashedAfterRestart(t, storages), 300);
});

test("the cache of a database with other records at the same revisions is not believed", async (t) => {
  const { storages, path } = await closedAfterCompaction();
  const foreign = new CrcCacheBuilder();
  for (const main of MAINS) foreign.add(main, 0, main, 1);
  storages.disk.remove(path);
  foreign.save(storages.disk, path);

  assert.equal(await hashedAfterRestart(t, storages), 300);
});

test("a compaction that leaves a small database removes the cache's file", async () => {
  const { storages, path } = await closedAfterCompaction();
  assert.ok(storages.disk.exists(path));

  const storage = storages.open();
  await digestsOf(storage);
  await commit(storage, { ...batchOf([]), drops: dropsOf(...MAINS.slice(10).map((main) => `${main}/0`)) });
  await close(storage);
  assert.ok(!storages.disk.exists(path));
});

test("a defragmentation leaves no cached CRC on the disk", async () => {
  const { storages, path } = await closedAfterCompaction();
  const storage = storages.open();
  await digestsOf(storage);
  await defragment(storage);
  assert.ok(!storages.disk.exists(path));

  await close(storage);
  assert.ok(!storages.disk.exists(path));
});

test("a defragmentation succeeds although the cache's file cannot be removed", async () => {
  const { storages, path } = await closedAfterCompaction();
  const storage = storages.open();
  const error = Object.assign(new Error("EIO"), { code: "EIO" });
  storages.disk.onCall = (_, called) => (called === path ? error : null);

  await defragment(storage);
  await commit(storage, batchOf([["400/0", record(400, "later")]]));
  assert.ok(storages.disk.exists(path));
});

test("a cache that cannot be written leaves no file", (t) => {
  const { disk } = new SimulatedStorages(1, 2 ** 20);
  const file = disk.open(`/${CRC_CACHE}`, "create");
  t.mock.method(disk, "open", () => file);
  t.mock.method(file, "write", () => {
    throw new Error("EDQUOT");
  });

  assert.throws(() => new CrcCacheBuilder().save(disk, `/${CRC_CACHE}`), /EDQUOT/);
  assert.ok(!disk.exists(`/${CRC_CACHE}`));
});

property("a saved cache has the CRC of each record that was added, and of no other", (round) => {
  const { disk } = new SimulatedStorages(1, 2 ** 20);
  const rng = new Rng(round.seed);
  const builder = new CrcCacheBuilder();
  const records = [];
  for (let main = 2; records.length < 1000; main += 1 + rng.below(2 ** rng.below(31))) {
    const subCount = 1 + rng.below(3);
    for (let sub = 0; sub < subCount; sub++) {
      const fingerprint = crc32c(recordBytes(rng, 4));
      const crc = rng.below(3) === 0 ? -1 : crc32c(recordBytes(rng, 4));
      if (crc >= 0) builder.add(main, sub, fingerprint, crc);
      records.push({ main, sub, fingerprint, crc });
    }
  }
  builder.save(disk, `/${CRC_CACHE}`);

  const cache = CrcCache.load(disk, `/${CRC_CACHE}`);
  const kept = records.filter(() => rng.below(4) > 0);
  for (const { main, sub, fingerprint, crc } of kept) assert.equal(cache.find(main, sub, fingerprint), crc);
});

test("digests end before a corrupt block, and the storage stays usable", async () => {
  const { storages, storage } = await filled();
  const expected = expectedOf(storage);
  const path = storages.files()[0]!;
  storages.flip(path, storages.disk.contents(path).length - 20_000);
  const digests = await digestsOf(storage);
  assert.ok(digests.length > 0 && digests.length < expected.length);
  assert.deepEqual(digests, expected.slice(0, digests.length));
  await commit(storage, batchOf([["1000/0", record(1000)]]));
});

test("back-to-back commits and digest requests take turns", async () => {
  const { storage } = await filled();
  const order: string[] = [];
  const commits = async (): Promise<void> => {
    for (const main of [1000, 1001, 1002]) {
      await commit(storage, batchOf([[`${main}/0`, record(main)]]));
      order.push("commit");
    }
  };
  const digest = (left: number): void =>
    storage.digestRecords(ALL, () => order.push("digest") > 0 && left > 1 && digest(left - 1));
  const committed = commits();
  digest(3);
  await committed;
  assert.deepEqual(order, ["commit", "digest", "commit", "digest", "commit"]);
});

test("digest requests that are pending when the storage is closed get no digests", async () => {
  const { storage } = await filled();
  const lengths: number[] = [];
  for (let i = 0; i < 2; i++) storage.digestRecords(ALL, ({ length }) => lengths.push(length));
  await close(storage);
  assert.deepEqual(lengths, [300 * DIGEST_FIELDS, 0]);
});
