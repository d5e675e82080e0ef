import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { markerPath } from "@quorate/lifecycle";
import { RevisionStorage, removeDirectory } from "@quorate/mvcc";
import { batchOf, close, commit } from "@quorate/mvcc/testing";
import { silentLog } from "@quorate/platform";
import { machinePlatform } from "../offline-tools/staging-directory.ts";
import { RecentFiles } from "../storage/recent-files.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { NodeDisk } from "../system/disk.ts";
import { HeldFiles } from "./held-files.ts";
import { saveHeldFiles } from "./save-held-files.ts";
import { adoptStaged } from "./staging-and-quarantine.ts";

async function started(t: TestContext): Promise<{ held: HeldFiles; disk: NodeDisk; member: string }> {
  const dataDirectory = fs.mkdtempSync(`${tmpdir()}/quorate-held-`);
  const member = `${dataDirectory}/member`;
  for (const name of ["wal", "db"]) fs.mkdirSync(`${member}/${name}`, { recursive: true });
  for (const name of ["wal/1.wal", "db/version", "db/manifest", "db/1.rev", "identity", "forced"]) {
    fs.writeFileSync(`${member}/${name}`, name);
  }
  const held = new HeldFiles({ dataDirectory, walDirectory: `${member}/wal` }, fs.openSync, silentLog);
  t.after(() => {
    held.release();
    fs.rmSync(dataDirectory, { recursive: true });
  });
  held.databaseChanged(`${member}/db`, ["1.rev"], "kept");
  await held.start();
  return { held, disk: new NodeDisk({ observer: held, pinned: held.pinned }), member };
}

function replace(path: string): void {
  fs.writeFileSync(`${path}.new`, "new");
  fs.renameSync(`${path}.new`, path);
}

test("the member's own renames and removals raise no alarm, even in the middle of a check", async (t) => {
  const { held, disk, member } = await started(t);
  const checked = held.check();
  disk.rename(`${member}/wal/1.wal`, `${member}/wal/2.wal`);
  disk.open(`${member}/wal/2.wal`, "write").close();
  held.databaseChanged(`${member}/db`, [], "mayBeReplaced");
  fs.rmSync(`${member}/db/1.rev`);
  replace(`${member}/db/manifest`);
  replace(`${member}/identity`);
  fs.rmSync(`${member}/forced`);
  assert.deepEqual([await checked, await held.check()], [false, false]);
  held.databaseChanged(`${member}/db`, [], "replaced");
  assert.equal(await held.check(), false);
  assert.deepEqual([...held.smallFiles.keys()], [`${member}/identity`]);
  assert.equal(String(held.smallFiles.get(`${member}/identity`)!.contents), "new");
  replace(`${member}/db/manifest`);
  assert.equal(await held.check(), true);
});

test("a file system that renumbers its inodes raises no alarm", async (t) => {
  const { held } = await started(t);
  for (const { status } of [...held.files.values(), ...held.directories.values()]) status!.ino += 1000n;
  assert.equal(await held.check(), false);
});

test("a deleted identity file is a loss, and its contents are kept", async (t) => {
  const { held, member } = await started(t);
  fs.rmSync(`${member}/identity`);
  assert.equal(await held.check(), true);
  await held.freeze();
  assert.equal(String(held.smallFiles.get(`${member}/identity`)!.contents), "identity");
});

test("a durable write goes to the held segment, even if a copy has taken its name", {
  skip: process.platform !== "linux" && "needs /proc",
}, async (t) => {
  const { held, disk, member } = await started(t);
  const path = `${member}/wal/2.wal`;
  const segment = disk.open(path, "create");
  replace(path);
  assert.equal(await new Promise((done) => segment.writeDurably(Buffer.from("entry"), 0, 5, 0, done)), null);
  segment.close();
  assert.equal(await held.check(), true);
  assert.equal(fs.readFileSync(held.files.get(path)!.descriptor!, "utf8"), "entry");
});

test("a database file that is deleted before the writer has reported it is held all the same", {
  skip: process.platform !== "linux" && "needs /proc",
}, async (t) => {
  const { held, member } = await started(t);
  const path = `${member}/db/2.rev`;
  const recent = new RecentFiles();
  const file = new NodeDisk({ observer: recent }).open(path, "create");
  file.write(Buffer.from("records"), 0, 7, 0);
  file.close();
  fs.rmSync(path);
  held.borrowed = recent.descriptors;
  held.databaseChanged(`${member}/db`, ["2.rev"], "kept");
  recent.close();
  assert.equal(await held.check(), true);
  assert.equal(fs.readFileSync(held.files.get(path)!.descriptor!, "utf8"), "records");
});

test("a member is marked as rolled back if a deleted segment could not be held, but not for a database file", async (t) => {
  for (const name of ["wal/2.wal", "db/2.rev"]) {
    const { held, member } = await started(t);
    held.files.set(`${member}/${name}`, { descriptor: null, status: null, mayBeReplaced: false });
    assert.equal(await held.check(), true);
    const paths = { dataDirectory: dirname(member), walDirectory: `${member}/wal` };
    await saveHeldFiles(held, [], 1n, paths, machinePlatform(silentLog), () => true);
    assert.equal(fs.existsSync(markerPath(paths.dataDirectory, "rolledBack")), name.endsWith(".wal"));
  }
});

/** Puts a copy in the directory's place, and returns a function that asserts that the copy is unchanged. */
function replaceWithCopy(directory: string): () => void {
  fs.renameSync(directory, `${directory}.moved`);
  fs.cpSync(`${directory}.moved`, directory, { recursive: true });
  const contents = (): unknown =>
    fs
      .readdirSync(directory, { recursive: true, withFileTypes: true })
      .map((entry) => [entry.name, entry.isFile() && fs.readFileSync(`${entry.parentPath}/${entry.name}`)]);
  const before = contents();
  return () => assert.deepEqual(contents(), before);
}

test("before a check has noticed it, the disk neither opens nor changes a directory in the member's place", async (t) => {
  const { disk, member } = await started(t);
  const assertUnchanged = replaceWithCopy(member);
  const [old, next] = [`${member}/wal/1.wal`, `${member}/wal/2.wal`];
  for (const call of [
    () => disk.open(old, "read"),
    () => disk.open(old, "write"),
    () => disk.open(next, "create"),
    () => disk.makeDirectory(next),
    () => disk.rename(old, next),
    () => disk.remove(old),
    () => promisify(disk.createInBackground).call(disk, next),
    () => promisify(disk.renameInBackground).call(disk, old, next),
    () => promisify(disk.removeInBackground).call(disk, old),
  ]) {
    await assert.rejects(async () => call(), /was deleted, moved or replaced/);
  }
  // A member discards a database in a callback, where an error would end the process before the write-back.
  removeDirectory(disk, `${member}/db`);
  assertUnchanged();
});

test("the database's writer commits nothing to a directory that has taken the member's place", async (t) => {
  const { held, disk, member } = await started(t);
  const storage = new RevisionStorage({ platform: storageMachine(false, disk, held), directory: `${member}/db.1` });
  const assertUnchanged = replaceWithCopy(member);
  await assert.rejects(commit(storage, batchOf([["2/0", "a"]])), /was deleted, moved or replaced/);
  await close(storage).catch(() => {});
  assertUnchanged();
});

test("files that are deleted again in the middle of the swap are written back again", async (t) => {
  for (const [first, second] of [
    ["", ""],
    ["", "/swap/new/wal/1.wal"],
    ["/identity", ""],
  ]) {
    const { held, member } = await started(t);
    fs.rmSync(member + first, { recursive: true });
    assert.equal(await held.check(), true);
    let swapCount = 0;
    const warn = (text: string): void => {
      if (text.includes("quarantined") && ++swapCount === 1) fs.rmSync(member + second, { recursive: true });
    };
    const paths = { dataDirectory: dirname(member), walDirectory: `${member}/wal` };
    await saveHeldFiles(held, [], 1n, paths, machinePlatform({ ...silentLog, warn }), () => true);
    assert.equal(swapCount, 2);
    for (const name of ["wal/1.wal", "db/1.rev"]) assert.equal(fs.readFileSync(`${member}/${name}`, "utf8"), name);
  }
});

test("a stopping member reports a write-back that stays incomplete, and keeps its own small files meanwhile", async (t) => {
  const { held, member } = await started(t);
  fs.rmSync(member, { recursive: true });
  assert.equal(await held.check(), true);
  const warn = (text: string): void => {
    if (!text.includes("quarantined") || !isDeleting) return;
    fs.rmSync(`${member}/swap/new/db/1.rev`);
    fs.writeFileSync(`${member}/swap/new/identity`, "foreign");
  };
  let isDeleting = true;
  const paths = { dataDirectory: dirname(member), walDirectory: `${member}/wal` };
  const platform = machinePlatform({ ...silentLog, warn });
  const saved = saveHeldFiles(held, [], 1n, paths, platform, () => true);
  await assert.rejects(saved, /deleted again each time/);
  assert.equal(String(held.smallFiles.get(`${member}/identity`)!.contents), "identity");
  isDeleting = false;
  await adoptStaged(paths, platform);
  for (const name of ["identity", "db/1.rev"]) assert.equal(fs.readFileSync(`${member}/${name}`, "utf8"), name);
});

test("a write-back does not leave its own journal to the next start, after a part of that was deleted", async (t) => {
  for (const [moved, deleted] of [
    [/swap\/new\/db$/, () => "new/wal"],
    [/member\/db$/, (swap: string) => `old/${fs.readdirSync(`${swap}/old`)[0]}/member`],
  ] as const) {
    const { held, member } = await started(t);
    fs.rmSync(`${member}/wal/1.wal`);
    assert.equal(await held.check(), true);
    const platform = machinePlatform(silentLog);
    const rename = t.mock.method(platform.disk, "rename", (from: string, to: string) => {
      if (moved.test(from)) {
        rename.mock.restore();
        fs.rmSync(`${member}/swap/${deleted(`${member}/swap`)}`, { recursive: true });
      }
      fs.renameSync(from, to);
    });
    const paths = { dataDirectory: dirname(member), walDirectory: `${member}/wal` };
    await saveHeldFiles(held, [], 1n, paths, platform, () => true);
    await adoptStaged(paths, platform);
    for (const name of ["wal/1.wal", "db/1.rev"]) assert.equal(fs.readFileSync(`${member}/${name}`, "utf8"), name);
  }
});
