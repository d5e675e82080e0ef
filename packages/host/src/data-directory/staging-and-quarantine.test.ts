import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { stagedIn, withdraw } from "@quorate/lifecycle";
import { silentLog } from "@quorate/platform";
import { machinePlatform } from "../offline-tools/staging-directory.ts";
import { DirectoryLock } from "../system/directory-lock.ts";
import { adoptStaged, filesOf, requireSpaceToAdopt } from "./staging-and-quarantine.ts";

const root = fs.mkdtempSync(join(tmpdir(), "directories-"));
after(() => fs.rmSync(root, { recursive: true }));
const platform = filesOf(machinePlatform(silentLog));

/**
 * Creates a member with two WAL segments, and a staged directory with one. Each file's contents identify its origin.
 */
function paths(isLogElsewhere: boolean) {
  const dataDirectory = fs.mkdtempSync(join(root, "data-"));
  const walDirectory = isLogElsewhere ? `${dataDirectory}-log` : `${dataDirectory}/member/wal`;
  const successor = `${dataDirectory}/member.restored`;
  const files = {
    old: [`${dataDirectory}/member/db/data`, `${walDirectory}/1.wal`, `${walDirectory}/2.wal`],
    new: [`${successor}/db/data`, `${successor}/wal/1.wal`],
  };
  for (const [whose, paths] of Object.entries(files)) {
    for (const path of paths) {
      fs.mkdirSync(dirname(path), { recursive: true });
      fs.writeFileSync(path, whose);
    }
  }
  return { dataDirectory, walDirectory };
}

function contents(directory: string): string[] {
  const names = fs
    .readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => /(data|\.wal)$/.test(name));
  return names.sort().map((name) => `${name.replace(/^.*Z-/, "")} ${fs.readFileSync(join(directory, name))}`);
}

/** Makes the `count`th file operation fail, as if the process had crashed before it. */
async function takeOverUntil(count: number, at: ReturnType<typeof paths>): Promise<boolean> {
  const real = { renameSync: fs.renameSync, rmSync: fs.rmSync, copyFileSync: fs.copyFileSync };
  let left = count;
  for (const [name, change] of Object.entries(real)) {
    const counted = (path: string, other: never) => {
      if (path.startsWith(root) && !/lock[^/]*$/.test(path) && --left === 0) throw new Error("crash");
      return change(path, other);
    };
    Object.assign(fs, { [name]: counted });
  }
  syncBuiltinESMExports();
  try {
    return await adoptStaged(at, platform).then(
      () => true,
      (error) => error.message !== "crash" && assert.fail(error),
    );
  } finally {
    Object.assign(fs, real);
    syncBuiltinESMExports();
  }
}

for (const isLogElsewhere of [false, true]) {
  test(`after a crash at any step, the staged directory is adopted completely and all old files are quarantined (WAL ${isLogElsewhere ? "elsewhere" : "within"})`, async () => {
    for (let count = 1, isDone = false; !isDone; count++) {
      const at = paths(isLogElsewhere);
      isDone = await takeOverUntil(count, at);
      await adoptStaged(at, platform);
      assert.equal(stagedIn(at.dataDirectory, platform.disk), null);
      assert.deepEqual(contents(`${at.dataDirectory}/member/db`), ["data new"], `step ${count}`);
      assert.deepEqual(contents(at.walDirectory), ["1.wal new"], `step ${count}`);
      const aside = contents(`${at.dataDirectory}/aside`).map((line) => line.replace(/^[\w-]+\//, ""));
      assert.deepEqual(aside, ["member/db/data old", "member/wal/1.wal old", "member/wal/2.wal old"], `step ${count}`);
    }
  });
}

test("the marker of a used --force-new-cluster carries over to the adopted directory", async () => {
  const at = paths(false);
  fs.writeFileSync(`${at.dataDirectory}/member/forced`, "");
  await adoptStaged(at, platform);
  assert.ok(fs.existsSync(`${at.dataDirectory}/member/forced`));
});

test("a running member is not modified, and its staged directory can be withdrawn", async () => {
  const at = paths(false);
  const lock = await DirectoryLock.acquire(`${at.dataDirectory}/member`);
  await assert.rejects(adoptStaged(at, platform), { kind: "DirectoryLock" });
  lock.release();
  assert.ok(withdraw(at.dataDirectory, "restored", platform));
  assert.ok(!withdraw(at.dataDirectory, "restored", platform));
  await adoptStaged(at, platform);
  assert.deepEqual(contents(at.dataDirectory), ["member/db/data old", "member/wal/1.wal old", "member/wal/2.wal old"]);
});

test("only the segments in --wal-dir need space in the quarantine", () => {
  const at = paths(true);
  const { bavail, bsize } = fs.statfsSync(root);
  const other = `${at.walDirectory}/other`;
  fs.writeFileSync(other, "");
  fs.truncateSync(other, 2 * bavail * bsize);
  requireSpaceToAdopt(at, `${at.dataDirectory}/member.restored`);
  fs.renameSync(other, `${at.walDirectory}/3.wal`);
  assert.throws(() => requireSpaceToAdopt(at, `${at.dataDirectory}/member.restored`), { code: "ENOSPC" });
});
