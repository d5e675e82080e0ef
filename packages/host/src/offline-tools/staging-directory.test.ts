/** Tests concurrent processes that create a member in the same directory, and the leftovers of killed processes. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, beforeEach, test } from "node:test";
import { isLockName } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { createDataDirectory } from "./staging-directory.ts";

const root = mkdtempSync(join(tmpdir(), "unfinished-member-"));
after(() => rmSync(root, { recursive: true }));
const target = join(root, "data");
const wal = join(root, "log");
const disk = new NodeDisk();

beforeEach(() => {
  for (const name of readdirSync(root)) rmSync(join(root, name), { recursive: true });
});

/** Starts the creation of a member, and resolves when its files are built. */
function staging(walDirectory?: string, on: NodeDisk = disk, dataDirectory = target) {
  return new Promise<Record<"commit" | "discard", () => Promise<void>>>((built, refused) => {
    const created: Promise<void> = createDataDirectory({ dataDirectory, walDirectory }, on, (member, log) => {
      writeFileSync(`${member}/db`, "");
      writeFileSync(`${log}/segment`, "");
      return new Promise((resolve, reject) => {
        built({
          commit: () => Promise.resolve(resolve()).then(() => created),
          discard: () => Promise.resolve(reject(new Error("failed"))).then(() => assert.rejects(created, /failed/)),
        });
      });
    });
    created.catch(refused);
  });
}

/** Simulates a process that was killed after renaming the WAL directory and before renaming the data directory. */
async function killedBetweenRenames(walTarget: string): Promise<void> {
  const isThere = existsSync(target);
  // Hide all files from the cleanup.
  const killing = Object.assign(new NodeDisk(), {
    syncDirectory(): void {
      if (!existsSync(`${walTarget}/segment`)) return;
      renameSync(root, `${root}.hidden`);
      throw new Error("killed");
    },
  });
  await assert.rejects((await staging(walTarget, killing)).commit(), /killed/);
  renameSync(`${root}.hidden`, root);
  // A killed process's lock is released.
  const tempDirectory = isThere ? `${target}/.unfinished` : `${target}.unfinished`;
  for (const each of [tempDirectory, `${walTarget}.unfinished`]) {
    for (const name of readdirSync(each)) if (isLockName(name)) rmSync(join(each, name));
  }
}

test("a second run is rejected while the first is in progress, and removes none of its files", async () => {
  for (const walTarget of [undefined, wal, join(target, "member/deep/log"), join(target, "deep/log")]) {
    for (const isThere of [false, true]) {
      if (isThere) mkdirSync(target);
      const first = await staging(walTarget);
      await assert.rejects(staging(walTarget), { kind: "DirectoryLock" });
      await first.commit();
      assert.ok(existsSync(`${target}/member/db`));
      assert.ok(existsSync(`${walTarget ?? `${target}/member/wal`}/segment`));
      await assert.rejects(staging(walTarget), /data-dir ".*" not empty/);
      assert.deepEqual(
        readdirSync(root, { recursive: true }).filter((name) => /unfinished|lock/.test(String(name))),
        [],
      );
      for (const name of readdirSync(root)) rmSync(join(root, name), { recursive: true });
    }
  }
});

test("using one WAL directory for two data directories concurrently is rejected, and the first keeps it", async () => {
  const first = await staging(wal);
  const second = staging(wal, disk, join(root, "other"));
  await assert.rejects(second, { kind: "DirectoryLock" });
  assert.deepEqual(readdirSync(root).sort(), ["data.unfinished", "log.unfinished"]);
  await first.commit();
  assert.deepEqual(readdirSync(wal), ["segment"]);
});

test("a WAL that a killed run had already renamed is replaced by the next run", async () => {
  for (const walTarget of [wal, join(target, "log")]) {
    mkdirSync(target);
    await killedBetweenRenames(walTarget);
    writeFileSync(join(walTarget, "old"), "");
    await (await staging(walTarget)).commit();
    assert.deepEqual(readdirSync(walTarget), ["segment"]);
    assert.deepEqual(readdirSync(target).sort(), walTarget === wal ? ["member"] : ["log", "member"]);
    for (const name of readdirSync(root)) rmSync(join(root, name), { recursive: true });
  }
  await killedBetweenRenames(wal);
  await (await staging(wal)).commit();
  assert.deepEqual(readdirSync(root).sort(), ["data", "log"]);
});

test("a WAL that the killed run did not create is rejected, even at the same path, as is one whose member exists", async () => {
  await killedBetweenRenames(wal);
  const another = join(root, "another");
  mkdirSync(another);
  writeFileSync(join(another, "segment"), "");
  await assert.rejects(staging(another), /wal-dir ".*another" not empty/);
  mkdirSync(target);
  await assert.rejects(staging(wal), /wal-dir ".*log" not empty/);
  rmSync(target, { recursive: true });
  renameSync(wal, join(root, "kept"));
  renameSync(another, wal);
  await assert.rejects(staging(wal), /wal-dir ".*log" not empty/);
  assert.deepEqual(readdirSync(wal), ["segment"]);
});

test("discarding restores an empty directory to its original state, and frees it for reuse", async () => {
  mkdirSync(target);
  await (await staging(wal)).discard();
  assert.deepEqual(readdirSync(root, { recursive: true }), ["data"]);
  await (await staging()).commit();
});

test("an empty WAL directory is rejected if it must not exist", async () => {
  mkdirSync(wal);
  const options = { dataDirectory: target, walDirectory: wal, needsNewWal: true };
  await assert.rejects(createDataDirectory(options, disk, assert.fail), /wal-dir/);
  assert.deepEqual(readdirSync(root), ["log"]);
});

test("a path where no directory can be created is rejected, and not retried forever", {
  skip: !existsSync("/proc/self") && "needs /proc",
}, async () => {
  await assert.rejects(staging(undefined, disk, "/proc/nowhere/data"), { code: "ENOENT" });
});
