import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { writeMarker } from "@quorate/lifecycle";
import { RevisionStorage, type StoragePlatform, singleThreadPlatform } from "@quorate/mvcc";
import { batchOf, close, commit } from "@quorate/mvcc/testing";
import { silentLog, type Timers } from "@quorate/platform";
import { BackupWorkers } from "../../../server/src/backups/worker-process.ts";
import { saveSettings } from "../backups/settings-file.ts";
import { oldLogPath, RotatingFile } from "../log/rotating-file.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { NodeDisk } from "../system/disk.ts";
import { removeFileDurably, writePrivateFile, writePrivateFileInBackground } from "../system/private-file.ts";
import { openUnlinked } from "../system/unlinked-file.ts";
import { fences } from "../system/write-fence.ts";
import { HeldFiles } from "./held-files.ts";
import { writeCachedMemberList } from "./member-list-cache.ts";
import { makeDurably } from "./open-data-directory.ts";

const SMALL_FILES = ["authority/authority.pem", "authority/member.key"];
const OPEN_FILES = ["member/wal/1.wal", "member/db/version", "member/db/manifest", "member/db/1.rev"];
const withoutProc = process.platform !== "linux" && "needs /proc";
const disk = new NodeDisk({ durableWriteMethod: "none" });

function started(t: TestContext, usesBuiltInCa = true): { held: HeldFiles; data: string; member: string } {
  const root = fs.mkdtempSync(`${tmpdir()}/quorate-held-`);
  const [data, member] = [`${root}/data`, `${root}/data/member`];
  for (const name of ["member/wal", "member/db", "authority"]) fs.mkdirSync(`${data}/${name}`, { recursive: true });
  for (const name of [...SMALL_FILES, ...OPEN_FILES, "member/index"]) fs.writeFileSync(`${data}/${name}`, name);
  const held = new HeldFiles({ dataDirectory: data, walDirectory: `${member}/wal` }, fs.openSync);
  t.after(() => {
    held.lostPath = null;
    held.release();
    fs.rmSync(root, { recursive: true });
  });
  fences.add(held);
  held.databaseChanged(`${member}/db`, ["version", "manifest", "1.rev"]);
  held.start(usesBuiltInCa);
  return { held, data, member };
}

function replace(path: string): void {
  fs.writeFileSync(`${path}.new`, "new");
  fs.renameSync(`${path}.new`, path);
}

function contentsOf(directory: string): unknown {
  return fs
    .readdirSync(directory, { recursive: true, withFileTypes: true })
    .map((entry) => [entry.name, entry.isFile() && fs.readFileSync(`${entry.parentPath}/${entry.name}`)]);
}

test("the member's own renames and removals raise no alarm, even in the middle of a check", async (t) => {
  const { held, data, member } = started(t);
  const checked = held.check();
  disk.rename(`${member}/wal/1.wal`, `${member}/wal/2.wal`);
  disk.open(`${member}/wal/2.wal`, "write").close();
  held.databaseChanged(`${member}/db`, ["version"]);
  fs.rmSync(`${member}/db/1.rev`);
  replace(`${member}/db/manifest`);
  writePrivateFile(`${data}/authority/authority.pem`, "new");
  disk.remove(`${data}/authority/member.key`);
  await checked;
  assert.ok(held.databaseChanged(`${member}/db`, ["version", "manifest"]));
  assert.equal(held.findLoss(), false);
  fs.rmSync(`${data}/authority/authority.pem`);
  assert.equal(held.findLoss(), true);
});

test("the next check notices each deleted or replaced file, however long nothing has changed", async (t) => {
  const damages = [
    ...[...SMALL_FILES, ...OPEN_FILES].map((name) => [name, fs.unlinkSync] as const),
    ...OPEN_FILES.map((name) => [name, replace] as const),
  ];
  for (const [name, damage] of damages) {
    const { held, data } = started(t);
    // The directory's time has to differ from that of its creation, as it does in the seconds that real checks take.
    const directory = dirname(`${data}/${name}`);
    const createdMs = fs.statSync(directory).ctimeMs;
    for (let round = 0; round < 7; round++) await held.check();
    assert.equal(held.lostPath, null);
    damage(`${data}/${name}`);
    while (fs.statSync(directory).ctimeMs === createdMs) fs.chmodSync(directory, 0o700);
    await held.check();
    assert.equal(held.lostPath, `${data}/${name}`);
  }
});

test("a check of unchanged directories looks at no file, and a lock is renewed only after a quiet one", async (t) => {
  const { held } = started(t);
  const results = [];
  for (let round = 0; round < 6; round++) results.push(await held.check());
  assert.deepEqual(results, [false, true, true, true, true, false]);
  const looked = t.mock.method(fs, "fstat");
  await held.check();
  assert.equal(looked.mock.callCount(), 0);
});

test("after a change in the WAL's directory, a check looks at all but the revision files", async (t) => {
  const { held, member } = started(t);
  for (let round = 0; round < 6; round++) await held.check();
  const changedMs = fs.statSync(`${member}/wal`).ctimeMs;
  while (fs.statSync(`${member}/wal`).ctimeMs === changedMs) fs.chmodSync(`${member}/wal`, 0o700);

  const looked = t.mock.method(fs, "stat");
  assert.equal(await held.check(), false);
  const paths = looked.mock.calls.map((call) => call.arguments[0]);
  assert.ok(paths.includes(`${member}/wal/1.wal`));
  assert.ok(paths.includes(`${member}/db/manifest`));
  assert.ok(!paths.includes(`${member}/db/1.rev`));
});

test("an idle member looks at its files once in twenty checks, whenever each directory has last changed", async (t) => {
  const { held, member } = started(t);
  for (let round = 0; round < 3; round++) await held.check();
  const changedMs = fs.statSync(`${member}/wal`).ctimeMs;
  while (fs.statSync(`${member}/wal`).ctimeMs === changedMs) fs.chmodSync(`${member}/wal`, 0o700);
  for (let round = 0; round < 6; round++) await held.check();

  const looked = t.mock.method(fs, "stat");
  for (let round = 0; round < 40; round++) await held.check();
  const countOf = (name: string) =>
    looked.mock.calls.filter((call) => call.arguments[0] === `${member}/${name}`).length;
  assert.deepEqual([countOf("wal/1.wal"), countOf("db/1.rev")], [2, 2]);
});

test("neither the checks nor the changes that are made in the background look at a file on the event loop", async (t) => {
  const { held, data, member } = started(t);
  const looks = [t.mock.method(fs, "statSync"), t.mock.method(fs, "fstatSync")];
  for (let round = 0; round < 25; round++) await held.check();
  (await promisify(disk.createInBackground).call(disk, `${member}/next`))!.close();
  await promisify(disk.renameInBackground).call(disk, `${member}/next`, `${member}/index`);
  await promisify(disk.removeInBackground).call(disk, `${member}/wal/1.wal`);
  await writePrivateFileInBackground(`${data}/next`, "");
  assert.ok(held.databaseChanged(`${member}/db`, ["version", "manifest", "1.rev"]));
  for (const { mock } of looks) assert.equal(mock.callCount(), 0);
});

test("a member without the built-in CA does not miss a leftover of one", async (t) => {
  const { held, data } = started(t, false);
  fs.rmSync(`${data}/authority`, { recursive: true });
  await held.check();
  assert.equal(held.findLoss(), false);
});

test("a log in the place of the files is not rotated, and its old files are neither compressed nor deleted", async (t) => {
  const { data, member } = started(t);
  const path = `${data}/member.log`;
  for (const name of [path, oldLogPath(path, 1, false), oldLogPath(path, 2, false)]) fs.writeFileSync(name, "line\n");
  fs.rmSync(member, { recursive: true });
  const before = fs.readdirSync(data);
  const rotation = { maxBytes: 6, maxAgeDays: 0, maxBackups: 1, isLocalTime: false, isCompressed: true };
  const cleanup = Promise.withResolvers<unknown>();
  const error = (text: string, fields?: object) => void (text.includes("compress") && cleanup.resolve(fields));
  new RotatingFile(path, rotation, { wallMs: () => 3 }, { error }).write("more\n");
  assert.deepEqual(fs.readdirSync(data), before);
  assert.partialDeepStrictEqual(await cleanup.promise, { failures: 2 });
  assert.deepEqual(fs.readdirSync(data), before);
});

test("a backup's worker process writes nothing into a data directory that is deleted or replaced", async (t) => {
  const { data } = started(t);
  const never: Timers = { after: () => ({ cancel: () => {} }), nextTurn: () => {} };
  await new BackupWorkers(never).with(async (callWorker) => {
    const prepare = () => callWorker(0, "prepare", `${data}/backups`, "1", []);
    await callWorker(0, "checkVolume", `${data}/backups`, data);
    fs.renameSync(data, `${data}.moved`);
    await assert.rejects(prepare(), /deleted, moved or replaced/);
    assert.ok(!fs.existsSync(data));
    fs.cpSync(`${data}.moved`, data, { recursive: true });
    await assert.rejects(prepare(), /deleted, moved or replaced/);
    assert.deepEqual(contentsOf(data), contentsOf(`${data}.moved`));
  });
});

test("a replaced file is written and read through what the member holds", { skip: withoutProc }, async (t) => {
  const { member } = started(t);
  const path = `${member}/wal/2.wal`;
  const segment = new NodeDisk().open(path, "create");
  replace(path);
  assert.equal(await new Promise((done) => segment.writeDurably(Buffer.from("entry"), 0, 5, 0, done)), null);
  segment.close();
  const again = disk.open(path, "read");
  assert.deepEqual([again.sizeBytes(), fs.readFileSync(path, "utf8")], [5, "new"]);
  again.close();
});

test("before a check has noticed, no writer changes the place of the files", async (t) => {
  const damages: Record<string, (data: string) => void> = {
    emptied: (data) => {
      for (const name of fs.readdirSync(data)) fs.rmSync(`${data}/${name}`, { recursive: true });
    },
    "without its WAL": (data) => fs.rmSync(`${data}/member/wal/1.wal`),
    replaced: (data) => {
      fs.renameSync(data, `${data}.moved`);
      fs.cpSync(`${data}.moved`, data, { recursive: true });
    },
  };
  for (const [what, damage] of Object.entries(damages)) {
    const { held, data, member } = started(t);
    damage(data);
    const before = contentsOf(data);
    const [old, next] = [`${member}/index`, `${data}/next`];
    for (const write of [
      () => disk.open(old, "write"),
      () => disk.open(next, "create"),
      () => disk.makeDirectory(next),
      () => disk.rename(old, next),
      () => disk.remove(old),
      () => promisify(disk.createInBackground).call(disk, next),
      () => promisify(disk.renameInBackground).call(disk, old, next),
      () => promisify(disk.removeInBackground).call(disk, old),
      () => makeDurably(`${next}/below`, { disk, log: silentLog }),
      () => writePrivateFile(next, ""),
      () => writePrivateFileInBackground(next, ""),
      () => removeFileDurably(old) || assert.fail("deleted, moved or replaced"),
      () => writeMarker(data, "removed", "", { disk, log: silentLog }) || assert.fail("deleted, moved or replaced"),
      () => writeCachedMemberList(data, ""),
      () => openUnlinked(data),
      () => saveSettings(data, { to: "backups" }),
    ]) {
      held.lostPath = null;
      await assert.rejects(async () => write(), /deleted, moved or replaced/, `${what}: ${write}`);
    }
    assert.deepEqual(contentsOf(data), before, what);
  }
});

test("the database's thread commits nothing to a directory that has taken the member's place", async (t) => {
  const { held, member } = started(t);
  const storage = new RevisionStorage({ platform: storageMachine(false, disk, held), directory: `${member}/db.1` });
  fs.renameSync(member, `${member}.moved`);
  fs.cpSync(`${member}.moved`, member, { recursive: true });
  const before = contentsOf(member);
  await assert.rejects(commit(storage, batchOf([["2/0", "a"]])), /deleted, moved or replaced/);
  await close(storage);
  assert.deepEqual(contentsOf(member), before);
});

test("a commit fails if its new file is deleted before the member can hold it", async (t) => {
  const { held, member } = started(t);
  const directory = `${member}/db.1`;
  const platform: StoragePlatform = {
    ...singleThreadPlatform({ disk, schedule: queueMicrotask }),
    filesChanged: (_, names) => {
      for (const name of names) if (name.endsWith(".rev")) fs.rmSync(`${directory}/${name}`);
      return held.databaseChanged(directory, names);
    },
  };
  const storage = new RevisionStorage({ platform, directory });
  await assert.rejects(commit(storage, batchOf([["2/0", "a"]])), /its files are gone/);
  // The record counts as unflushed, and no snapshot looks for it in the deleted file.
  storage.scanRecords(0, 0, { visit: () => assert.fail() });
  await close(storage);
});
