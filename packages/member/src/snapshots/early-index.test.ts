import assert from "node:assert/strict";
import { test } from "node:test";
import { install, withLaggingFollower } from "./testing/lagging-follower.ts";

test("a snapshot with a corrupt block is rejected although its index was begun, and the next one is installed", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const leader = cluster.leader.networkCallbacks!;
  const { openSnapshot } = leader;
  leader.openSnapshot = (message, done) => openSnapshot(message, done, "files");
  const { databases, disk } = follower;
  const [openRecords, receive] = [databases.openRecords.bind(databases), databases.receive.bind(databases)];
  const events: string[] = [];
  let build = (): void => {};
  // Each database is built only after the scan has closed its file.
  databases.receive = (path, index, done) => {
    if (events.length === 0) {
      const at = disk.contents(path).length - 10;
      disk.damage(path, at, Uint8Array.of(disk.contents(path)[at]! ^ 1));
    }
    build = () =>
      receive(path, index, (error, storage) => {
        events.push(error?.name ?? "built");
        done(error, storage);
      });
  };
  databases.openRecords = (path) => {
    const records = openRecords(path)!;
    const close = records.close.bind(records);
    records.close = () => {
      close();
      events.push("closed");
      build();
    };
    return records;
  };
  install(cluster, follower);
  assert.deepEqual(events, ["closed", "SnapshotCorruptError", "closed", "built"]);
  assert.equal(follower.failure, null);
  const [{ store }, { store: expected }] = [follower.member.state, cluster.leader.member.state];
  assert.deepEqual([store.revision, store.index.revisionCount], [expected.revision, expected.index.revisionCount]);
});
