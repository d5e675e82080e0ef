import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { systemError } from "@quorate/wal/testing";
import {
  DefragmentError,
  RecordSpan,
  SnapshotError,
  StorageFailedError,
  StorageVersionError,
} from "../backend/storage.ts";
import { collect, Rng, recordBytes } from "../backend/testing/records.ts";
import { bucketsOf, record, snapshotSuite, writeSnapshot } from "../backend/testing/snapshot-suite.ts";
import { batchOf, close, commit, defragment, dropsOf, storageSuite } from "../backend/testing/storage-suite.ts";
import type { RevisionStorage } from "./revision-storage.ts";
import { DIRECTORY, SimulatedStorages } from "./testing/simulated-storages.ts";

storageSuite("RevisionStorage with small files", () => {
  const storages = new SimulatedStorages(1, 64 * 1024);
  return { open: () => storages.open(), dispose: () => {} };
});

snapshotSuite("RevisionStorage with small files", () => {
  const storages = new SimulatedStorages(1, 64 * 1024);
  const { disk } = storages;
  disk.makeDirectory("/made");
  let count = 0;
  return {
    open: () => storages.open(),
    dispose: () => {},
    path: (name) => `/${name}.snapshot`,
    readFile: (path) => (disk.exists(path) ? Buffer.from(disk.contents(path)) : null),
    writeFile: (path, bytes) => writeFile(storages, path, bytes),
    readSnapshot: (path) => storages.readSnapshot(path, `/made/${count++}`),
    createdDatabases: () => disk.readDirectory("/made"),
  };
});

function writeFile({ disk }: SimulatedStorages, path: string, bytes: Uint8Array): void {
  if (disk.exists(path)) disk.remove(path);
  disk.open(path, "create").write(bytes, 0, bytes.length, 0);
}

/** Commits the revisions [from, until), each with 200 incompressible bytes. */
function fill(storage: RevisionStorage, from: number, until: number): Promise<void> {
  const rng = new Rng(from);
  const value = (): string => Buffer.from(recordBytes(rng, 200)).toString("latin1");
  return commit(storage, batchOf(mains(from, until).map((main) => [`${main}/0`, record(main, value())])));
}

function drop(storage: RevisionStorage, dropped: readonly number[]): Promise<void> {
  return commit(storage, { ...batchOf([]), drops: dropsOf(...dropped.map((main) => `${main}/0`)) });
}

function mains(from: number, until: number): number[] {
  return Array.from({ length: until - from }, (_, i) => from + i);
}

function mainsIn(storage: RevisionStorage): number[] {
  return collect(storage).map((text) => Number.parseInt(text, 10));
}

test("reading more files than may be open at once keeps their cached blocks", async () => {
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 2, 100);
  await storages.idle();
  assert.ok(storages.files().length > 6);
  const readSome = (): void => {
    for (let main = 99; main >= 2; main -= 7) assert.ok(storage.readRecord(main, 0, false, new RecordSpan()));
  };
  readSome();
  storages.disk.onCall = (call, path) => systemError("EIO", call, path);
  readSome();
});

test("extra snapshot rows are merged in key order and override stored rows with the same key", async () => {
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await commit(storage, batchOf([["2/0", record(2)]], ["lease b=old", "lease d=old", "lease f=old"]));
  const rows = [..."gdca"].map((key) => ({
    table: "lease" as const,
    key: Buffer.from(key),
    value: Buffer.from("new"),
  }));
  await writeSnapshot(storage, "/snapshot", { rows });
  const { lease, alarm } = bucketsOf(Buffer.from(storages.disk.contents("/snapshot")));
  assert.deepEqual([lease, alarm], [{ a: "new", b: "old", c: "new", d: "new", f: "old", g: "new" }, {}]);
});

test("space is reclaimed automatically, and the live records of many files are merged into few", async () => {
  // covers: ST-12
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 2, 2002);
  const [fullBytes, fileCount] = [storage.diskBytes(), storages.files().length];
  await drop(
    storage,
    mains(2, 2002).filter((main) => main % 20 !== 0),
  );
  await storages.idle();
  assert.ok(storage.diskBytes() < fullBytes / 10, `${storage.diskBytes()} of ${fullBytes} bytes`);
  assert.ok(storages.files().length <= fileCount / 8, `${storages.files().length} of ${fileCount} files`);
  assert.equal(storage.sizeBytes(), storage.sizeInUseBytes());
  assert.deepEqual(
    mainsIn(storage),
    mains(1, 101).map((i) => 20 * i),
  );
});

test("files with no live records are deleted without being read, and small amounts of waste are tolerated", async () => {
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 2, 2002);
  const files = storages.files();
  await drop(storage, [...mains(2, 1000), 1500, 1700]);
  storages.disk.onCall = (call) => (call === "read" ? assert.fail("a file is read") : null);
  await storages.idle();
  assert.deepEqual(storages.files(), files.slice(-16));
  assert.ok(storage.sizeInUseBytes() < storage.sizeBytes());
});

test("similar records compress to a fraction of their size, but count in full against the quota", async () => {
  const storage = new SimulatedStorages(1, 2 ** 24).open();
  const template = Buffer.from(recordBytes(new Rng(1), 1500)).toString("hex");
  const alike = (main: number): string => template.replaceAll("a0", String(main % 97).padStart(2, "0"));
  await commit(storage, batchOf(mains(2, 1002).map((main) => [`${main}/0`, alike(main)])));
  assert.ok(storage.sizeInUseBytes() > 3_000_000);
  assert.ok(storage.diskBytes() < 150_000, `${storage.diskBytes()} bytes`);
});

test("restarts and idle periods leave no small files, and the manifest does not grow with the number of commits", async () => {
  const storages = new SimulatedStorages(1, 2 ** 20);
  let storage = storages.open();
  for (let main = 2; main < 400; main++) {
    await commit(
      storage,
      batchOf([[`${main}/0`, "the same in every record of this test"]], [`meta index=${"9".repeat(200)}`]),
    );
    await storages.idle();
    if (main % 7 === 0) storage.releaseIdleResources();
    if (main % 50 !== 0) continue;
    await close(storage);
    storage = storages.open();
  }
  assert.equal(storages.files().length, 1);
  assert.ok(storages.disk.contents(`${DIRECTORY}/manifest`).length < 10_000);
  assert.deepEqual(mainsIn(storage), mains(2, 400));
});

test("space reclamation keeps up with back-to-back commits", async () => {
  const storage = new SimulatedStorages(1).open();
  for (let from = 2; from < 6000; from += 100) {
    await fill(storage, from, from + 100);
    await drop(
      storage,
      mains(from, from + 100).filter((main) => main % 10 !== 0),
    );
  }
  assert.ok(storage.sizeBytes() < 2 * storage.sizeInUseBytes(), `${storage.sizeBytes()}, ${storage.sizeInUseBytes()}`);
});

test("a directory in another format is rejected and left unmodified", async () => {
  // covers: ST-17
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 2, 10);
  await close(storage);
  writeFile(storages, `${DIRECTORY}/manifest.new`, Buffer.from("of a later release"));
  const names = storages.disk.readDirectory(DIRECTORY);
  writeFile(storages, `${DIRECTORY}/version`, Buffer.from("quorate-storage 3\n"));
  assert.throws(() => storages.open(), { kind: "StorageVersion", message: /"quorate-storage 3".*"quorate-storage 2"/ });
  assert.deepEqual(storages.disk.readDirectory(DIRECTORY), names);
  storages.disk.remove(`${DIRECTORY}/version`);
  assert.throws(() => storages.open(), StorageVersionError);
});

test("an unknown table from a later release is preserved", async () => {
  const storages = new SimulatedStorages(1);
  let storage = storages.open();
  const table = "times" as "meta";
  await commit(storage, { ...batchOf([]), changes: [{ table, key: Buffer.from("k"), value: Buffer.from("v") }] });
  await defragment(storage);
  await close(storage);
  storage = storages.open();
  assert.equal(storage.get(table, Buffer.from("k"))?.toString(), "v");
});

test("an out-of-order record fails its whole commit and all later commits", async () => {
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 5, 6);
  await assert.rejects(commit(storage, batchOf([["5/0", "again"]], ["meta a=1"])), /5\/0 is not greater/);
  await assert.rejects(fill(storage, 6, 7), StorageFailedError);
  await assert.rejects(defragment(storage), StorageFailedError);
  assert.deepEqual(mainsIn(storage), [5]);
  await close(storage);
  assert.equal(storages.open().get("meta", Buffer.from("a")), undefined);
});

test("a full disk rejects the commit; reads continue, and nothing is lost once space is available", async () => {
  // covers: WA-10 WA-08
  const storages = new SimulatedStorages(1);
  let storage = storages.open();
  await fill(storage, 2, 100);
  storages.disk.capacityBytes = 400_000;
  const { usedBytes } = storages.disk;
  await assert.rejects(fill(storage, 100, 1000), { kind: "StorageFull", code: "ENOSPC" });
  assert.equal(storages.disk.usedBytes, usedBytes, "what it wrote is removed");
  assert.deepEqual(mainsIn(storage), mains(2, 100));
  await close(storage);
  storage = storages.open();
  assert.deepEqual(mainsIn(storage), mains(2, 100), "the storage opens on a full disk");
  storages.disk.capacityBytes = Number.POSITIVE_INFINITY;
  await fill(storage, 100, 1000);
  assert.deepEqual(mainsIn(storage), mains(2, 1000));
});

test("a large commit that does not fit is aborted before it fills the disk, which the WAL needs too", async () => {
  const fileBytes = 128 * 64 * 1024;
  const storages = new SimulatedStorages(1, fileBytes);
  const storage = storages.open();
  const { disk } = storages;
  disk.capacityBytes = 1024 * 1024;
  let leastFreeBytes = disk.capacityBytes;
  disk.onCall = () => {
    leastFreeBytes = Math.min(leastFreeBytes, disk.freeBytes);
    return null;
  };
  // This would fit, but leave less than 64 KiB.
  await assert.rejects(fill(storage, 2, 4800), { kind: "StorageFull" });
  assert.ok(leastFreeBytes > 16 * 1024, `${leastFreeBytes} bytes`);
});

test("a small commit may use the reserve that a large commit must leave free", async () => {
  const storages = new SimulatedStorages(1, 128 * 64 * 1024);
  const storage = storages.open();
  const { disk } = storages;
  disk.capacityBytes = 1024 * 1024;
  await fill(storage, 2, 3);
  disk.capacityBytes -= disk.freeBytes - 48 * 1024;
  await fill(storage, 3, 12);
  assert.deepEqual(mainsIn(storage), mains(2, 12));
});

test("a commit that runs out of space at any write can be retried, and a crash in between loses nothing", async () => {
  for (let failAt = 0, isHit = true; isHit; failAt++) {
    for (const crashes of [false, true]) {
      const storages = new SimulatedStorages(failAt + 1);
      let storage = storages.open();
      await fill(storage, 2, 40);
      await storages.idle();
      let calls = 0;
      let isSynced = false;
      isHit = false;
      storages.disk.onCall = (call, path) => {
        // The confirmed end is written after the commit is durable.
        isSynced ||= call === "sync" && path.endsWith("manifest");
        if (isSynced || !(call === "write" || (call === "open" && !storages.disk.exists(path)))) return null;
        if (calls++ !== failAt) return null;
        isHit = true;
        return systemError(failAt % 2 === 0 ? "ENOSPC" : "EDQUOT", call, path);
      };
      const error = await fill(storage, 40, 100).catch((thrown: Error) => thrown);
      if (!isHit) break;
      assert.equal(error?.name, "StorageFullError");
      if (crashes) {
        storages.end("power");
        storage = storages.open();
      }
      assert.deepEqual(mainsIn(storage), mains(2, 40));
      await fill(storage, 40, 70);
      storages.end("power");
      assert.deepEqual(mainsIn(storages.open()), mains(2, 70));
    }
    assert.ok(isHit || failAt > 5, "the commit has many writes");
  }
});

test("a commit and a startup succeed if only writing the confirmed end runs out of space", async () => {
  for (const end of ["kill", "power"] as const) {
    const storages = new SimulatedStorages(1);
    const storage = storages.open();
    let [isSynced, failedCount] = [false, 0];
    const failConfirmation: typeof storages.disk.onCall = (call, path) => {
      if (!path.endsWith("manifest")) return null;
      const isConfirmation = isSynced && call === "write";
      isSynced = call === "sync";
      if (isConfirmation) failedCount++;
      return isConfirmation ? systemError("ENOSPC", call, path) : null;
    };
    storages.disk.onCall = failConfirmation;
    await fill(storage, 2, 10);
    await fill(storage, 10, 20);
    storages.end(end);
    storages.disk.onCall = failConfirmation;
    assert.deepEqual([mainsIn(storages.open()), failedCount], [mains(2, 20), 3]);
  }
});

test("a new manifest whose rename runs out of space is abandoned, and the storage keeps using the old one", async () => {
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 2, 10);
  storages.disk.onCall = (call, path) => (call === "rename" ? systemError("ENOSPC", call, path) : null);
  await assert.rejects(defragment(storage), { kind: "Defragment", code: "ENOSPC" });
  await fill(storage, 10, 20);
  storages.end("power");
  assert.deepEqual(mainsIn(storages.open()), mains(2, 20));
});

test("an fsync that runs out of space is never retried", async () => {
  for (const name of [".rev", "manifest", DIRECTORY]) {
    const storages = new SimulatedStorages(1);
    const storage = storages.open();
    storages.disk.onCall = (call, path) =>
      call.startsWith("sync") && path.endsWith(name) ? systemError("ENOSPC", call, path) : null;
    await assert.rejects(fill(storage, 2, 10), StorageFailedError);
    storages.disk.onCall = null;
    await assert.rejects(fill(storage, 2, 10), StorageFailedError);
  }
});

test("a snapshot succeeds after the writer has failed just after replacing the manifest", async () => {
  for (const failingCall of ["syncDirectory", "open"]) {
    const storages = new SimulatedStorages(1);
    const { disk } = storages;
    const storage = storages.open();
    await fill(storage, 2, 10);
    await defragment(storage);
    await commit(storage, batchOf([], ["meta a=1"]));
    await writeSnapshot(storage, "/before");

    let isReplaced = false;
    disk.onCall = (call, path) => {
      if (call === "rename") isReplaced = true;
      return isReplaced && call === failingCall ? systemError("EIO", call, path) : null;
    };
    await assert.rejects(defragment(storage), StorageFailedError);
    disk.onCall = null;

    await writeSnapshot(storage, "/after");
    assert.deepEqual(disk.contents("/after"), disk.contents("/before"));
    await writeSnapshot(storage, "/files", { form: "files" });
    assert.deepEqual(mainsIn(await storages.readSnapshot("/files", "/copy").read), mains(2, 10));
  }
});

test("rewrites and snapshots abort when space is short, leave no files, and the storage stays usable", async () => {
  // covers: ST-11 WA-10 (etcd#13701, etcd#18842)
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 2, 500);
  const files = storages.files();
  storages.freeBytes = 100;
  await drop(
    storage,
    mains(2, 500).filter((main) => main % 2 === 1),
  );
  await assert.rejects(defragment(storage), { kind: "Defragment", code: "ENOSPC", message: /rewriting a file needs/ });
  await assert.rejects(writeSnapshot(storage, "/snapshot"), { kind: "Snapshot", code: "ENOSPC" });
  storages.freeBytes = Number.POSITIVE_INFINITY;
  storages.disk.onCall = (call, path) => (call === "write" ? systemError("ENOSPC", call, path) : null);
  await assert.rejects(defragment(storage), DefragmentError);
  await assert.rejects(writeSnapshot(storage, "/snapshot"), SnapshotError);
  assert.deepEqual([storages.files(), storages.disk.exists("/snapshot")], [files, false]);
  storages.disk.onCall = null;
  await fill(storage, 500, 501);
  await storages.idle();
  assert.ok(storage.sizeBytes() < 1.2 * storage.sizeInUseBytes(), "the next commit resumes the work");
  assert.equal(collect(storage).length, 250);
});

test("concurrent callers share one defragmentation, and closing cancels it", async () => {
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 2, 500);
  await drop(
    storage,
    mains(2, 500).filter((main) => main % 10 === 1),
  );
  const asked = [defragment(storage), defragment(storage)].map((each) => assert.rejects(each, { code: "ECANCELED" }));
  await Promise.all([...asked, close(storage)]);
  assert.equal(collect(storages.open()).length, 449);
});

for (const form of ["bbolt", "files"] as const) {
  test(`a ${form} snapshot is consistent while concurrent commits add and drop records`, async () => {
    // covers: SN-03
    const storages = new SimulatedStorages(1);
    const storage = storages.open();
    await fill(storage, 2, 500);
    await drop(storage, mains(100, 130));
    await commit(storage, batchOf([], ["lease a=1", "members b=2"]));
    await storages.idle();
    const expected = collect(storage);
    const writing = writeSnapshot(storage, "/snapshot", { form });
    await Promise.all([drop(storage, mains(2, 400)).then(() => fill(storage, 500, 600)), writing]);
    const { sizeBytes, revision } = await writing;
    assert.deepEqual([sizeBytes, revision], [storages.disk.contents("/snapshot").length, 499]);
    const copy = await storages.readSnapshot("/snapshot", "/copy").read;
    assert.deepEqual(collect(copy), expected);
    await fill(copy, 500, 501);
    await writeSnapshot(copy, "/again");
    const { key, lease, members } = bucketsOf(Buffer.from(storages.disk.contents("/again")));
    assert.deepEqual([Object.keys(key!).length, lease, members], [469, { a: "1" }, { b: "2" }]);
  });
}

test("a database that is built from a snapshot and then cannot be opened is removed", async () => {
  const storages = new SimulatedStorages(1, 64 * 1024);
  const storage = storages.open();
  await fill(storage, 2, 10);
  await writeSnapshot(storage, "/snapshot");
  storages.disk.onCall = (call, path) =>
    call === "read" && path === "/copy/manifest" ? systemError("EIO", call, path) : null;
  await assert.rejects(storages.readSnapshot("/snapshot", "/copy").read, /EIO/);
  assert.equal(storages.disk.exists("/copy"), false);
});

test("a cached record is read from disk once, and again after it is evicted", async () => {
  const storages = new SimulatedStorages(1, 2 ** 24);
  const storage = storages.open();
  await fill(storage, 2, 2002);
  const expected = collect(storage);
  let reads = 0;
  storages.disk.onCall = (call) => {
    if (call === "read") reads++;
    return null;
  };
  const span = new RecordSpan();
  const check = (main: number): void => {
    assert.ok(storage.readRecord(main, 0, false, span));
    assert.equal(
      `${main}/0 ${Buffer.from(span.buffer.subarray(span.start, span.end)).toString("latin1")}`,
      expected[main - 2],
    );
  };
  for (const main of [1000, 100]) check(main);
  reads = 0;
  for (const main of [1000, 100, 1000]) check(main);
  assert.equal(reads, 0);
  const rng = new Rng(1);
  for (let i = 0; i < 5000; i++) check(2 + rng.below(i % 2 === 0 ? 2000 : 200));
  assert.ok(reads > 1000 && reads < 4000, `${reads} reads`);
});

test("after a slow disk read, an uncached record is prefetched", async () => {
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  await fill(storage, 2, 500);
  assert.equal(storage.shouldFetch(), false);
  storages.disk.onCall = () => {
    storages.nowMs += 5;
    return null;
  };
  storage.readRecord(100, 0, false, new RecordSpan());
  assert.equal(storage.shouldFetch(), true);
  assert.equal(
    storage.fetchRecord(100, 0, () => assert.fail("the cache has it")),
    false,
  );
  await new Promise<void>((done) => assert.equal(storage.fetchRecord(400, 0, done), true));
});

test("a defragmentation leaves no byte of a dropped record on the disk, not even in a dictionary", async () => {
  const storages = new SimulatedStorages(1, 2 ** 24);
  const storage = storages.open();
  const isOnDisk = (): boolean =>
    storages.files().some((path) => Buffer.from(storages.disk.contents(path)).includes("a secret"));
  await commit(storage, batchOf([["2/0", record(2, "this value has a secret in it")]]));
  await fill(storage, 3, 500);
  await drop(storage, [2]);
  await storages.idle();
  assert.equal(isOnDisk(), true);
  await defragment(storage);
  assert.equal(isOnDisk(), false);
});

test("a database on a disk with 50 % headroom runs indefinitely, and logs a warning when space runs out", async () => {
  // covers: WA-10
  const storages = new SimulatedStorages(1, 2 ** 22);
  const storage = storages.open();
  const live = mains(2, 10_002);
  await fill(storage, 2, 10_002);
  const capacityBytes = 1.5 * storage.diskBytes();
  const rng = new Rng(1);
  for (let from = 10_002; from < sweep({ quick: 20_000, thorough: 40_000 }); from += 500) {
    await fill(storage, from, from + 500);
    storages.freeBytes = capacityBytes - storage.diskBytes();
    assert.ok(storages.freeBytes > 0);
    await drop(
      storage,
      mains(from, from + 500).map((main) => live.splice(rng.below(live.length), 1, main)[0]!),
    );
    await storages.idle();
  }
  assert.deepEqual(storages.warnings, []);
  storages.freeBytes = 0;
  await drop(
    storage,
    live.filter((main) => main % 2 === 0),
  );
  await fill(storage, 50_000, 50_001);
  await storages.idle();
  assert.deepEqual(storages.warnings, ["cannot reclaim the disk space of compacted revisions"]);
});
