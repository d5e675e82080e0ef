/** The files that a member writes outside its WAL and database are durable before anything depends on them. */
import assert from "node:assert/strict";
import fs from "node:fs";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { RecordedDisk } from "./recorded-disk.ts";

// Each test imports its own subject, because sync-removal.long.test.ts runs them one at a time.

test("a private file is durable before it replaces the old one, and its name when the call ends", async (t) => {
  const { writePrivateFile, writePrivateFileInBackground } = await import(
    "../../packages/host/src/system/private-file.ts"
  );
  const disk = new RecordedDisk(t);
  disk.given({ key: "old" });
  const atRename = disk.lostBefore("rename", "key");
  for (const write of [writePrivateFile, writePrivateFileInBackground]) {
    await write(disk.path("key"), write.name);
    assert.deepEqual(atRename.splice(0), [["name of key.new"]]);
    assert.deepEqual(disk.lost(), []);
  }
  disk.failSyncs();
  assert.throws(() => writePrivateFile(disk.path("key"), "new"), { code: "EIO" });
  await assert.rejects(writePrivateFileInBackground(disk.path("key"), "new"), { code: "EIO" });
});

test("the private file that marks an observer does not come back after a promotion to voter", async (t) => {
  const { removeObserverState } = await import("../../packages/host/src/data-directory/observer-state-file.ts");
  const disk = new RecordedDisk(t);
  disk.given({ "observer.json": "{}" });
  removeObserverState(disk.root);
  assert.deepEqual([fs.readdirSync(disk.root), disk.lost()], [[], []]);
});

test("a backup is durable before it gets its name, and so are its new directories and its markers", async (t) => {
  const { DirectoryDestination } = await import(
    "../../packages/host/src/backups/destinations/directory/directory-destination.ts"
  );
  const disk = new RecordedDisk(t);
  // The file is longer than the chunk that is synced at once.
  disk.given({ snapshot: Buffer.alloc(4 * 1024 * 1024 + 1, "x") });
  const destination = new DirectoryDestination(disk.path("new/backups"));
  await destination.prepare("c1", 0);
  assert.deepEqual(disk.lost(), []);
  await destination.putEmpty("marker");
  assert.deepEqual(disk.lost(), []);
  const atLink = disk.lostBefore("link", "new/backups/backup");
  await destination.put(disk.path("snapshot"), "backup");
  assert.match(atLink.join(), /^name of new\/backups\/backup\.\w+\.partial$/);
  assert.deepEqual(disk.lost(), []);
  disk.failSyncs();
  await assert.rejects(destination.put(disk.path("snapshot"), "next"), { code: "EIO" });
});

const KEY = "quorate-witness";
const [FIRST, NEXT, LAST] = [`${KEY}.1`, `${KEY}.2`, `${KEY}.3`];

async function witnessIn(disk: RecordedDisk) {
  const { DirectoryRegisters } = await import("../../packages/host/src/witness/directory-registers.ts");
  return new DirectoryRegisters(disk.path("witness"));
}

test("a witness's record is durable when a write or a read of it ends", async (t) => {
  const disk = new RecordedDisk(t);
  const registers = await witnessIn(disk);
  const atOwnSync = disk.lostBefore("sync", "witness");
  await registers.create(KEY, FIRST);
  assert.deepEqual(atOwnSync[0], ["name of witness"], "the directory's mode is durable before its name");
  assert.deepEqual(disk.lost(), []);
  assert.equal(await registers.compareAndSwap(KEY, FIRST, NEXT), true);
  assert.deepEqual(disk.lost(), []);
  // Another member has died between its rename and its fsync.
  fs.renameSync(disk.path(`witness/${NEXT}`), disk.path(`witness/${LAST}`));
  assert.equal(await registers.read(KEY), LAST);
  assert.deepEqual(disk.lost(), []);
  assert.equal(await registers.delete(KEY), true);
  assert.deepEqual(disk.lost(), []);
  disk.given({ [`witness/${FIRST}`]: "" });
  disk.failSyncs();
  await assert.rejects(registers.compareAndSwap(KEY, FIRST, NEXT), /EIO/);
});

test("a power failure cannot leave a witness just one of several records that are being deleted", async (t) => {
  const disk = new RecordedDisk(t);
  disk.given({ [`witness/${FIRST}`]: "", [`witness/${NEXT}`]: "" });
  const moments = [FIRST, `${KEY}.deleting`].map((name) => disk.lostBefore("unlink", `witness/${name}`));
  await (await witnessIn(disk)).delete(KEY);
  assert.deepEqual(moments, [[[]], [[]]]);
});

test("a rotated log is deleted only when its compressed copy is durable", async (t) => {
  const { RotatingFile } = await import("../../packages/host/src/log/rotating-file.ts");
  const disk = new RecordedDisk(t);
  const old = "audit-2026-12-23T13-57-04.466.log";
  disk.given({ "audit.log": "", [old]: "a line\n" });
  const atRemoval = disk.lostBefore("unlink", old);
  const rotation = { maxBytes: 1024, maxAgeDays: 0, maxBackups: 0, isLocalTime: false, isCompressed: true };
  new RotatingFile(disk.path("audit.log"), rotation, { wallMs: () => 0 }, { error: (text) => assert.fail(text) });
  while (fs.existsSync(disk.path(old))) await setImmediate();
  assert.deepEqual(atRemoval[0], []);
});
