import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedMember } from "../../../member/src/testing/simulated-member.ts";
import { exportObstacle, inspect } from "./inspect.ts";

const PATHS = { dataDirectory: "/data", walDirectory: "/data/member/wal" };

test("each file that affects startup is detected, and takes precedence over the files before it", async () => {
  const { disk } = await SimulatedMember.serving();
  const kindOf = (paths = PATHS): string => inspect(disk, paths).kind;
  const write = (path: string, text = ""): void =>
    disk.open(path, "create").write(Buffer.from(text), 0, text.length, 0);
  disk.makeDirectory("/other");
  assert.equal(kindOf({ dataDirectory: "/none", walDirectory: "/none/wal" }), "absent");
  assert.equal(kindOf({ dataDirectory: "/other", walDirectory: "/other/wal" }), "empty");
  assert.equal(kindOf({ ...PATHS, walDirectory: "/other" }), "databaseWithoutWal");
  assert.deepEqual(inspect(disk, PATHS), { kind: "member", isObserver: false });
  disk.makeDirectory("/data/member/mended");
  assert.equal(kindOf(), "repairUnfinished");
  write("/data/member/forgetful");
  assert.equal(kindOf(), "rolledBack");
  write("/data/member/removed");
  assert.equal(kindOf(), "removed");
  write("/data/member/superseded", "it was restored");
  assert.deepEqual(inspect(disk, PATHS), { kind: "superseded", text: "it was restored", isObserver: false });
  disk.makeDirectory("/data/member.rescued");
  write("/data/observer.json");
  assert.deepEqual(inspect(disk, PATHS), { kind: "staged", staged: "rescued", isObserver: true });
});

test("an unreadable disk does not count as empty, and a marker file counts even if its text is unreadable", async () => {
  const { disk } = await SimulatedMember.serving();
  const failing = (): Error => new Error("EACCES");
  disk.onCall = failing;
  assert.equal(inspect(disk, PATHS).kind, "unreadable");
  disk.onCall = null;
  disk.open("/data/observer.json", "create").close();
  disk.onCall = failing;
  assert.equal(inspect(disk, PATHS).isObserver, true);
  disk.onCall = null;
  disk.open("/data/member/superseded", "create").close();
  disk.onCall = failing;
  assert.equal(inspect(disk, PATHS).kind, "superseded");
});

test("a member that is to join another cluster is not exported to etcd, and an ordinary one is", () => {
  assert.match(exportObstacle({ kind: "switchRequested" })!, /cluster rejoin/);
  assert.equal(exportObstacle({ kind: "member" }), null);
});

test("a member whose markers could not be read is not exported to etcd", () => {
  assert.match(exportObstacle({ kind: "unreadable", error: new Error("EIO") })!, /cannot be read: EIO/);
});
