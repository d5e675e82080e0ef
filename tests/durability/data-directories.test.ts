/**
 * The server's own steps on data directories are durable. The simulator runs the steps of the packages below it, on its
 * own disk.
 */
import assert from "node:assert/strict";
import fs from "node:fs";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { readLog } from "@quorate/wal/log-reading";
import { createDataDirectory, machinePlatform } from "../../packages/host/src/offline-tools/staging-directory.ts";
import { NodeDisk } from "../../packages/host/src/system/disk.ts";
import { RecordedDisk } from "./recorded-disk.ts";

// Tests import their own subjects, because sync-removal.long.test.ts runs them one at a time.

const PEER_URL = "http://127.0.0.1:2380";

/** Leaves out the removals of temporary directories, which do no harm if they come back. */
function withoutLeftovers(lost: readonly string[]): string[] {
  return lost.filter((each) => !/^removal of \S*\.unfinished/.test(each));
}

test("a new data directory is durable before each of its renames, and after the last", async (t) => {
  const disk = new RecordedDisk(t);
  const platform = machinePlatform(silentLog);
  const moments = ["other/log", "new/data"].map((name) => disk.lostBefore("rename", name));
  const options = { dataDirectory: disk.path("new/data"), walDirectory: disk.path("other/log"), isPrivate: true };
  await createDataDirectory(options, platform.disk, async (...directories) => {
    for (const directory of directories) fs.writeFileSync(`${directory}/file`, "contents", { flush: true });
  });
  assert.deepEqual([...moments.flat(), disk.lost()].map(withoutLeftovers), [[], [], []]);
});

test("a member that is built or restored from a snapshot is durable, and so is its export to etcd", async (t) => {
  const { SnapshotRequest, SnapshotResponse } = await import("@quorate/api/messages");
  const { buildMember } = await import("@quorate/lifecycle/disaster-recovery/restored-member");
  const { SimulatedMember } = await import("../../packages/member/src/testing/simulated-member.ts");
  const { exportEtcd } = await import("../../packages/host/src/offline-tools/export-etcd.ts");
  const { restoreSnapshot } = await import("../../packages/host/src/offline-tools/restore-snapshot.ts");
  const { storageMachine } = await import("../../packages/host/src/storage/storage-threads.ts");
  const source = await SimulatedMember.serving();
  const { messages } = source.send("/etcdserverpb.Maintenance/Snapshot", SnapshotRequest, {});
  source.settle();
  const disk = new RecordedDisk(t);
  fs.mkdirSync(disk.path("data/member/wal"), { recursive: true });
  disk.given({ snapshot: Buffer.concat(messages.map((each) => SnapshotResponse.decode(each, 0, each.length).blob)) });

  const segmentBytes = 64 * 1024;
  // The second segment is a spare one, which is still being prepared.
  const lostIn = (name: string): string[] =>
    withoutLeftovers(disk.lost()).filter((each) => each.includes(` ${name}`) && !each.endsWith("002.wal"));
  const members = [{ id: 1n, name: "m1", peerUrls: [PEER_URL], clientUrls: [], isLearner: false }];
  await buildMember(
    disk.path("data/member"),
    disk.path("data/member/wal"),
    { snapshotPath: disk.path("snapshot"), bumpRevision: 0 },
    { kind: "new", clusterId: 2n, memberId: 1n, members, token: "" },
    { ...machinePlatform(silentLog), storage: storageMachine(), segmentBytes },
  );
  assert.deepEqual(lostIn("data"), []);
  assert.equal(readLog(new NodeDisk(), disk.afterPowerFailure("data/member/wal")).mark?.index, 1);

  await restoreSnapshot(
    {
      ...{ snapshotPath: disk.path("snapshot"), dataDirectory: disk.path("restored"), walDirectory: null },
      ...{ name: "m1", initialCluster: `m1=${PEER_URL}`, initialAdvertisePeerUrls: PEER_URL, initialClusterToken: "" },
      ...{ skipsHashCheck: false, bumpRevision: 0, segmentBytes },
    },
    silentLog,
  );
  assert.deepEqual(lostIn("restored"), []);

  await exportEtcd({ from: disk.path("data"), to: disk.path("etcd"), log: silentLog });
  assert.deepEqual(lostIn("etcd"), []);
});

test("the thread that converts a database of format 1 leaves it durable", async (t) => {
  const { convertInThread } = await import("../../packages/host/src/storage/legacy-format/conversion-thread.ts");
  const disk = new RecordedDisk(t);
  disk.given({ "db/version": "quorate-storage 1\n", "db/db-lock": "" });
  await convertInThread([disk.path("db")], { log: silentLog, onProgress: () => {} });
  assert.deepEqual([fs.readdirSync(disk.path("db")), disk.lost()], [["version"], []]);
});

test("a refusal to bootstrap is durable, even if the data directory did not exist", async (t) => {
  const { bootstrapRefusal } = await import("@quorate/lifecycle/bootstrap/former-member");
  const { makePrivate } = await import("../../packages/host/src/data-directory/open-data-directory.ts");
  const disk = new RecordedDisk(t);
  const platform = machinePlatform(silentLog);
  const files = { disk: platform.disk, makeDirectory: (path: string) => makePrivate(path, platform) };
  assert.deepEqual([bootstrapRefusal(null, disk.path("new/data"), files), fs.readdirSync(disk.root)], [null, []]);
  bootstrapRefusal("10.0.0.2", disk.path("new/data"), files);
  assert.match(bootstrapRefusal(null, disk.afterPowerFailure("new/data"), files) ?? "", /10\.0\.0\.2 has called/);
});

test("the keys that a removed member deletes do not come back", async (t) => {
  const { BuiltInCa } = await import("../../packages/host/src/pki/built-in-ca.ts");
  const disk = new RecordedDisk(t);
  disk.given({ "authority.key": "secret", "member.key": "secret", "member.pem": "certificate" });
  new BuiltInCa(disk.root).deleteAllKeys();
  assert.deepEqual([fs.readdirSync(disk.root).sort(), disk.lost()], [["member.pem", "removed.pem"], []]);
});

test("a member that leaves its cluster keeps a durable copy of its CA, even of a read-only key", async (t) => {
  const { copyCaIntoMember } = await import("../../packages/server/src/recovery/cluster-switch.ts");
  const disk = new RecordedDisk(t);
  disk.given({ "authority/authority.key": "secret", "member/owner": "" });
  fs.chmodSync(disk.path("authority/authority.key"), 0o400);
  copyCaIntoMember(disk.path("authority"), disk.root, machinePlatform(silentLog));
  assert.equal(fs.readFileSync(`${disk.afterPowerFailure("member")}/authority/authority.key`, "utf8"), "secret");
});

test("a withdrawn request to rejoin does not come back", async (t) => {
  const { requestSwitch, withdrawSwitch } = await import("../../packages/host/src/recovery/switch-request.ts");
  const disk = new RecordedDisk(t);
  disk.given({ "member/owner": "" });
  requestSwitch(disk.root, "request");
  assert.deepEqual([withdrawSwitch(disk.root), disk.lost(), withdrawSwitch(disk.root)], [true, [], false]);
});
