import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { systemError } from "@quorate/wal/testing";
import { RecordSpan, SnapshotCorruptError, type Storage, StorageCorruptError } from "../backend/storage.ts";
import { collect, Rng, recordBytes } from "../backend/testing/records.ts";
import { record, writeSnapshot } from "../backend/testing/snapshot-suite.ts";
import { batchOf, close, commit, defragment, dropsOf } from "../backend/testing/storage-suite.ts";
import { DICTIONARY_BYTES_MAX } from "./compression.ts";
import { Catalog } from "./file-catalog.ts";
import { DIRECTORY, SimulatedStorages } from "./testing/simulated-storages.ts";

/**
 * Large enough for these tests' records to fit in one file, and small enough that dropping most of them triggers a
 * rewrite.
 */
const FILE_BYTES = 160 * 1024;

const MANIFEST = `${DIRECTORY}/manifest`;

/** Creates a closed database with revisions 2 to 101 in one file, ten per block. Returns its records. */
async function filled(storages: SimulatedStorages): Promise<string[]> {
  const storage = storages.open();
  const rng = new Rng(1);
  for (let from = 2; from < 102; from += 10) {
    const value = (): string => `the same in all ${Buffer.from(recordBytes(rng, 20)).toString("latin1")}`;
    const records = Array.from({ length: 10 }, (_, i) => [`${from + i}/0`, record(from + i, value())] as const);
    await commit(storage, batchOf(records, [`lease last=${from}`]));
  }
  const records = collect(storage);
  await close(storage);
  return records;
}

/** Returns the unreadable revisions, and asserts that each one's error names it. */
function unreadable(storage: Storage): number[] {
  return Array.from({ length: 100 }, (_, i) => i + 2).filter((main) => {
    try {
      storage.readRecord(main, 0, false, new RecordSpan());
      return false;
    } catch (error) {
      assert.ok(
        error instanceof StorageCorruptError && error.revisions!.first <= main && main <= error.revisions!.last,
      );
      return true;
    }
  });
}

/** Creates a database with a flipped bit in the block of revisions 92 to 101. */
async function corruptDatabase(): Promise<SimulatedStorages> {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  await filled(storages);
  const [path] = storages.files() as [string];
  storages.flip(path, storages.disk.contents(path).length - 10);
  return storages;
}

function names(from: number, until: number): string[] {
  return Array.from({ length: until - from }, (_, i) => `${from + i}/0`);
}

test("a flipped bit anywhere in any file is either detected or harmless", async () => {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  const records = await filled(storages);
  for (const name of storages.disk.readDirectory(DIRECTORY)) {
    const path = `${DIRECTORY}/${name}`;
    const bytes = storages.disk.contents(path);
    let foundCount = 0;
    for (
      let position = 0;
      position < bytes.length;
      position += bytes[position] === 0 && bytes[position + 97] === 0 ? 97 : sweep({ quick: 17, thorough: 3 })
    ) {
      storages.flip(path, position);
      try {
        const storage = storages.open();
        assert.deepEqual([collect(storage), storage.get("lease", Buffer.from("last"))?.toString()], [records, "92"]);
      } catch (error) {
        assert.match(
          (error as StorageCorruptError).kind,
          /^Storage(Damaged|Version)$/,
          `${path}, ${position}: ${error}`,
        );
        foundCount++;
      }
      storages.disk.damage(path, position, bytes.subarray(position, position + 1));
    }
    assert.ok(foundCount > 0, path);
  }
});

test("a corrupt block's error names its revisions, and all other revisions stay readable", async () => {
  const storages = await corruptDatabase();
  const storage = storages.open();
  assert.deepEqual(unreadable(storage), [92, 93, 94, 95, 96, 97, 98, 99, 100, 101]);
  assert.match(
    storages.corruptions[0]!.message,
    /0001\.rev is damaged at offset \d+, in revisions 92 to 101: a block fails its checksum/,
  );
  assert.equal(collect(storage, 0, 0, 90).length, 90);
  assert.throws(() => collect(storage), StorageCorruptError);
});

for (const form of ["bbolt", "files"] as const) {
  test(`a corrupt block is never copied into a ${form} snapshot`, async () => {
    const storages = await corruptDatabase();
    await assert.rejects(writeSnapshot(storages.open(), "/snapshot", { form }), /in revisions 92 to 101/);
    assert.deepEqual(
      [storages.disk.exists("/snapshot"), storages.corruptions[0]?.revisions],
      [false, { first: 92, last: 101 }],
    );
  });
}

test("a corrupt block is not rewritten with a fresh checksum, and commits continue", async () => {
  const storages = await corruptDatabase();
  const storage = storages.open();
  await commit(storage, { ...batchOf([]), drops: dropsOf(...names(2, 80)) });
  await storages.idle();
  assert.deepEqual(
    storages.corruptions.map((error) => error.revisions),
    [{ first: 92, last: 101 }],
  );
  await commit(storage, batchOf([["200/0", "later"]]));
  await defragment(storage);
  assert.deepEqual([unreadable(storage).length, collect(storage, 200)], [10, ["200/0 later"]]);
});

test("corruption in a block with no live records is harmless", async () => {
  const storages = new SimulatedStorages(1, 2 ** 20);
  await filled(storages);
  let storage = storages.open();
  await commit(storage, { ...batchOf([]), drops: dropsOf(...names(2, 12)) });
  await close(storage);
  storages.flip(storages.files()[0]!, DICTIONARY_BYTES_MAX + 10);
  storage = storages.open();
  await writeSnapshot(storage, "/snapshot", { form: "files" });
  assert.equal(collect(await storages.readSnapshot("/snapshot", "/copy").read).length, 90);
  await defragment(storage);
  assert.deepEqual([collect(storage).length, storages.corruptions], [90, []]);
});

test("a block at the wrong offset fails its checksum", async () => {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  const storage = storages.open();
  for (const name of names(2, 4)) await commit(storage, batchOf([[name, "short"]]));
  const blocks = storages.disk.contents(storages.files()[0]!).subarray(DICTIONARY_BYTES_MAX);
  storages.disk.damage(storages.files()[0]!, DICTIONARY_BYTES_MAX, blocks.subarray(blocks.length / 2));
  assert.deepEqual(unreadable(storage), [2]);
});

test("an unreadable sector counts as corruption, but running out of file descriptors does not", async () => {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  await filled(storages);
  const storage = storages.open();
  storages.disk.onCall = (call, path) => systemError("EMFILE", call, path);
  assert.throws(() => collect(storage), { code: "EMFILE" });
  storages.disk.onCall = (call, path) => (call === "read" ? systemError("EIO", call, path) : null);
  assert.throws(() => collect(storage), { kind: "StorageDamaged", revisions: { first: 2, last: 11 } });
});

test("an unreadable sector fails only the reads of its own block, although reads look ahead", async () => {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  await filled(storages);
  const [path] = storages.files() as [string];
  const { disk } = storages;
  const badOffset = disk.contents(path).length - 10;
  const open = disk.open.bind(disk);
  disk.open = (opened, mode) => {
    const file = open(opened, mode);
    const read = (into: Uint8Array, length: number, position: number): number => {
      if (position <= badOffset && badOffset < position + length) throw systemError("EIO", "read", path);
      return file.read(into, length, position);
    };
    return opened === path ? { ...file, read } : file;
  };
  assert.throws(() => collect(storages.open()), { kind: "StorageDamaged", revisions: { first: 92, last: 101 } });
  assert.deepEqual(unreadable(storages.open()), [92, 93, 94, 95, 96, 97, 98, 99, 100, 101]);
  await new Promise((done) => storages.open().writeSnapshot("/snapshot", done, { form: "files" }));
  assert.deepEqual(storages.corruptions.at(-1)?.revisions, { first: 92, last: 101 });
});

test("a missing or truncated file is detected at startup, and nothing is deleted", async () => {
  const info = (storages: SimulatedStorages, path: string): void =>
    storages.disk.open(path, "write").truncate(storages.disk.contents(path).length - 1);
  const harms: [RegExp, (storages: SimulatedStorages) => void][] = [
    [/revisions 2 to 101: the file is missing/, (storages) => storages.disk.remove(storages.files()[0]!)],
    [/revisions 2 to 101: the file has \d+ of \d+ bytes/, (storages) => info(storages, storages.files()[0]!)],
    [/manifest .* the file is missing/, (storages) => storages.disk.remove(MANIFEST)],
    [/manifest .* the file is truncated/, (storages) => info(storages, MANIFEST)],
  ];
  for (const [message, harm] of harms) {
    const storages = new SimulatedStorages(1, FILE_BYTES);
    await filled(storages);
    harm(storages);
    const left = storages.disk.readDirectory(DIRECTORY);
    assert.throws(() => storages.open(), { kind: "StorageDamaged", message });
    assert.deepEqual(storages.disk.readDirectory(DIRECTORY), left);
  }
});

test("a manifest with a corrupt confirmed end is readable unless a commit is corrupt too, and no file is deleted", async () => {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  const records = await filled(storages);
  storages.flip(MANIFEST, 3);
  const storage = storages.open();
  assert.deepEqual(collect(storage), records);
  await close(storage);
  const names = storages.disk.readDirectory(DIRECTORY);
  const secondEdit = 4096 + 4 + Buffer.from(storages.disk.contents(MANIFEST)).readUInt32LE(4096) + 4;
  storages.flip(MANIFEST, 3);
  storages.flip(MANIFEST, secondEdit + 5);
  assert.throws(() => storages.open(), { kind: "StorageDamaged", offset: secondEdit });
  assert.deepEqual(storages.disk.readDirectory(DIRECTORY), names);
});

test("a catalog is rejected if it lists or drops more records than its blocks can hold", () => {
  const edit = (recordCount: string, droppedStart: string): Buffer =>
    Buffer.from(`02000101${"00".repeat(6)}0102000c${recordCount}${droppedStart}010100`, "hex");
  assert.equal(Catalog.of([edit("01", "00")]).files[0]!.isDropped(0), true);
  assert.throws(() => Catalog.of([edit("ffffffff07", "00")]), /a block of too many records/);
  assert.throws(() => Catalog.of([edit("01", "8080808001")]), /dropped records beyond the last/);
});

test("a native snapshot corrupted in transit is rejected and leaves no files", async () => {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  await filled(storages);
  const { sizeBytes } = await writeSnapshot(storages.open(), "/snapshot", { form: "files" });
  for (let position = 0; position < sizeBytes; position += position < 200 ? 1 : sweep({ quick: 211, thorough: 37 })) {
    storages.flip("/snapshot", position);
    await assert.rejects(storages.readSnapshot("/snapshot", "/copy").read, SnapshotCorruptError, `${position}`);
    storages.flip("/snapshot", position);
  }
  storages.disk.open("/snapshot", "write").truncate(sizeBytes - 1);
  await assert.rejects(storages.readSnapshot("/snapshot", "/copy").read, SnapshotCorruptError);
  assert.deepEqual([storages.disk.exists("/copy"), storages.corruptions], [false, []]);
});

test("a manifest corrupted while the storage is open is rewritten, on a commit and on a snapshot", async () => {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  const records = await filled(storages);
  const storage = storages.open();
  storages.flip(MANIFEST, 4100);
  await commit(storage, batchOf([["200/0", record(200)]]));
  storages.flip(MANIFEST, 4100);
  const writing = writeSnapshot(storage, "/snapshot");
  await Promise.all([writing, commit(storage, batchOf([["201/0", record(201)]]))]);
  assert.ok((await writing).revision >= 200);
  storages.end("power");
  assert.deepEqual(collect(storages.open()).slice(0, -2), records);
  assert.deepEqual([storages.corruptions, storages.warnings.length], [[], 2]);
});

test("on a full volume a corrupt manifest rejects work until there is space for a new one", async () => {
  const storages = new SimulatedStorages(1, FILE_BYTES);
  const records = await filled(storages);
  const storage = storages.open();
  const batch = (): ReturnType<typeof batchOf> => batchOf([["200/0", record(200)]]);
  storages.flip(MANIFEST, 4100);
  storages.disk.capacityBytes = storages.disk.usedBytes;
  await assert.rejects(commit(storage, batch()), { kind: "StorageFull" });
  await assert.rejects(defragment(storage), { kind: "Defragment", code: "ENOSPC" });
  await assert.rejects(writeSnapshot(storage, "/snapshot"), { kind: "Snapshot", code: "ENOSPC" });
  storages.disk.capacityBytes = Number.POSITIVE_INFINITY;
  await commit(storage, batch());
  storages.end("power");
  assert.deepEqual(collect(storages.open()).slice(0, -1), records);
});
