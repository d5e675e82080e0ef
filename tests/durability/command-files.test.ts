/** A file that a command reports as written is durable. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import fs from "node:fs";
import { test } from "node:test";
import { RecordedDisk } from "./recorded-disk.ts";

// Each test imports its own subject, because sync-removal.long.test.ts runs them one at a time.

test("a saved snapshot is durable before it gets its name, and its name when it is finished", async (t) => {
  const { SnapshotFile } = await import("../../packages/cli/src/session/snapshot-download.ts");
  const disk = new RecordedDisk(t);
  const save = async (): Promise<void> => {
    const file = new SnapshotFile(disk.path("snapshot.db"));
    file.write(Buffer.from("pages"));
    await file.finish().finally(() => file.close());
  };
  const atRename = disk.lostBefore("rename", "snapshot.db");
  await save();
  assert.deepEqual(atRename, [["name of snapshot.db.part"]]);
  assert.deepEqual(disk.lost(), []);
  disk.failSyncs();
  await assert.rejects(save(), /could not fsync snapshot/);
});

test("an exported moment is durable before it gets its name, and its name when it is reported", async (t) => {
  const { exportCommand } = await import("../../packages/cli/src/commands/backup/export.ts");
  const { writeDatabase } = await import("@quorate/mvcc");
  const { bytesOf } = await import("../../packages/sim/src/recovery/continuous-backups.ts");
  const disk = new RecordedDisk(t);
  const empty = bytesOf((sink) => writeDatabase({ scan() {}, scanRecords() {} }, sink, () => {}).sizeBytes);
  const backup = Buffer.concat([empty, createHash("sha256").update(empty).digest()]);
  disk.given({ "backups/quorate-20260101T000000Z-rev1-c1.db": backup });
  const flags: Record<string, string> = { to: "latest", from: disk.path("backups") };
  const values = { isSet: (name: string) => name in flags, text: (name: string) => flags[name] ?? "" };
  const io = { environment: {}, progress: { columns: null, write() {} }, out() {} };
  const atRename = disk.lostBefore("rename", "past.db");
  await exportCommand.run({ values, io } as never, [disk.path("past.db")], null);
  assert.deepEqual(atRename, [[`name of past.db.${process.pid}.part`]]);
  assert.deepEqual(disk.lost(), []);
});

test("a new or renewed client file is durable, also behind a symbolic link", async (t) => {
  const { fillNewFile, replaceFile } = await import("../../packages/cli/src/certificates/client-credentials-file.ts");
  const disk = new RecordedDisk(t);
  const create = (name: string) => fillNewFile(fs.openSync(disk.path(name), "wx"), disk.path(name), () => "new");
  disk.given({ "keys/other.pem": "" });
  await create("keys/app.pem");
  assert.deepEqual(disk.lost(), []);
  fs.symlinkSync("keys/app.pem", disk.path("link.pem"));
  const atRename = disk.lostBefore("rename", "keys/app.pem");
  await replaceFile(disk.path("link.pem"), "renewed");
  assert.deepEqual(atRename, [[`name of keys/app.pem.${process.pid}.new`]]);
  assert.deepEqual(disk.lost(), []);
  disk.failSyncs();
  await assert.rejects(create("failed.pem"), { code: "EIO" });
  assert.ok(!fs.existsSync(disk.path("failed.pem")));
});

test("the configuration of a local cluster is durable, with its new directories", async (t) => {
  const { newClusterConfig, writeClusterConfig } = await import("../../packages/cli/src/connection/cluster-config.ts");
  const disk = new RecordedDisk(t);
  writeClusterConfig(disk.path("new/cluster"), newClusterConfig(3, 4000));
  assert.deepEqual(disk.lost(), []);
});

test("a file of the compile cache has durable contents", async (t) => {
  const { runCompiled } = await import("../../packages/cli/src/compile-cache.ts");
  const disk = new RecordedDisk(t);
  disk.given({ "bundle-1.js": "(function () {})" });
  // Node has read these variables at its start.
  delete process.env.NODE_COMPILE_CACHE;
  delete process.env.NODE_DISABLE_COMPILE_CACHE;
  runCompiled(disk.path("bundle-1.js"), disk.root).saveCache();
  // The cache may be lost, as long as no name survives without its contents.
  assert.match(disk.lost().join("\n"), /^(name of \S+\n)*name of \S+\/bundle-1\.js-\S+$/);
});
