import assert from "node:assert/strict";
import { test } from "node:test";
import { AlarmType } from "@quorate/api";
import { DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse } from "@quorate/api/messages";
import { SimulatedCluster } from "../testing/simulated-cluster.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const PUT = "/etcdserverpb.KV/Put";
const DELETE = "/etcdserverpb.KV/DeleteRange";
const ALL_K = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
const RETENTION_MS = 48_000;
const RECENT = { autoCompaction: { mode: "recent", retentionMs: RETENTION_MS }, compactionSleepMs: 1 } as const;
const SHORT = { ...RECENT, quotaBytes: 100_000, historyLimitBytes: 20_000 };

function put(simulated: SimulatedMember, key: string, valueBytes = 900): number {
  const request = { key: Buffer.from(key), value: Buffer.alloc(valueBytes, 1) };
  return simulated.call(PUT, PutRequest, request, PutResponse).header!.revision;
}

/** With one write per second, revisions count seconds. A compaction runs every two seconds. */
function assertRetentionKept({ revision, compactRevision }: { revision: number; compactRevision: number }): void {
  const keptMs = (revision - compactRevision) * 1000;
  assert.ok(keptMs >= RETENTION_MS - 1000 && keptMs <= RETENTION_MS + 4000, `${keptMs} ms are kept`);
}

test("a member that restarts constantly keeps exactly the retention period", async () => {
  const simulated = await SimulatedMember.serving({ settings: RECENT });
  for (let second = 1; second < 100; second++) {
    put(simulated, "k");
    simulated.advance(1000);
    if (second > 60) assertRetentionKept(simulated.member.state.store);
    if (second % 20 > 0) continue;
    simulated.crash();
    await simulated.boot();
  }
});

test("a new leader continues compacting where the old one stopped", async () => {
  const cluster = await SimulatedCluster.serving(3, RECENT);
  const write = (seconds: number): void => {
    for (let i = 0; i < seconds; i++) {
      cluster.call(cluster.leader, PUT, PutRequest, { key: Buffer.from("k") }, PutResponse);
      cluster.advance(1000);
    }
  };
  write(40);
  cluster.partition(cluster.leader);
  cluster.advance(5000);
  write(15);
  const { compactRevision } = cluster.leader.member.state.store;
  assert.ok(compactRevision >= 10 && compactRevision <= 14, `after 60 seconds ${compactRevision} is compacted`);
});

test("a history near its limit has its oldest part compacted, and no write is rejected", async () => {
  const simulated = await SimulatedMember.serving({ settings: SHORT });
  const sizes: number[] = [];
  for (let i = 0; i < 200; i++) {
    put(simulated, "k");
    simulated.advance(10);
    sizes.push(simulated.member.spaceQuota.usage.historyBytes);
  }
  assert.ok(Math.max(...sizes) < 20_000 && Math.min(...sizes.slice(20)) > 9000, String(sizes));
});

test("a delete larger than the history limit compacts nothing, nor does the next write or a restart", async () => {
  // The tombstones of the empty values alone exceed the limit.
  for (const { count, valueBytes } of [
    { count: 70, valueBytes: 900 },
    { count: 600, valueBytes: 0 },
  ]) {
    const simulated = await SimulatedMember.serving({ settings: SHORT });
    for (let i = 0; i < 5; i++) put(simulated, "other");
    for (let i = 0; i < count; i++) put(simulated, `k${i}`, valueBytes);
    simulated.call(DELETE, DeleteRangeRequest, ALL_K, DeleteRangeResponse);
    assert.ok(simulated.member.spaceQuota.usage.historyBytes > 40_000);

    put(simulated, "other");
    simulated.advance(3000);
    simulated.crash();
    await simulated.boot();
    put(simulated, "other");
    simulated.advance(3000);
    assert.ok(simulated.member.state.store.compactRevision <= 0);
  }
});

test("a new leader keeps the history of a large delete too", async () => {
  const cluster = await SimulatedCluster.serving(3, SHORT);
  const write = (key: string): unknown =>
    cluster.call(cluster.leader, PUT, PutRequest, { key: Buffer.from(key), value: Buffer.alloc(900) }, PutResponse);
  for (let i = 0; i < 70; i++) write(`k${i}`);
  cluster.call(cluster.leader, DELETE, DeleteRangeRequest, ALL_K, DeleteRangeResponse);

  cluster.partition(cluster.leader);
  cluster.advance(5000);
  write("other");
  cluster.advance(3000);
  assert.ok(cluster.leader.member.state.store.compactRevision <= 0);
});

test("later writes displace the history before a delete first, then the delete, and then have their usual share", async () => {
  const simulated = await SimulatedMember.serving({ settings: SHORT });
  const { state, spaceQuota } = simulated.member;
  const overwrite = (count: number): number[] =>
    Array.from({ length: count }, () => {
      put(simulated, "other");
      simulated.advance(300);
      return spaceQuota.usage.historyBytes;
    });
  overwrite(12);
  for (let i = 0; i < 70; i++) put(simulated, `k${i}`);
  const deletedAt = simulated.call(DELETE, DeleteRangeRequest, ALL_K, DeleteRangeResponse).header!.revision;

  overwrite(9);
  assert.ok(state.store.compactRevision > 0 && state.store.compactRevision < deletedAt);

  const sizes = overwrite(60).slice(20);
  assert.ok(state.store.compactRevision >= deletedAt);
  assert.ok(Math.max(...sizes) < 20_000 && Math.min(...sizes) > 9000, String(sizes));
});

test("keys that are created and deleted all the time keep no more history than overwritten ones", async () => {
  const simulated = await SimulatedMember.serving({ settings: SHORT });
  for (let i = 0; i < 100; i++) {
    put(simulated, `k${i}`);
    simulated.call(DELETE, DeleteRangeRequest, ALL_K, DeleteRangeResponse);
    simulated.advance(300);
    assert.ok(simulated.member.spaceQuota.usage.historyBytes < 20_000);
  }
});

test("the alarm clears after a delete, which stays in the history unless the refused write needs its room", async () => {
  for (const { refusedBytes, isKept } of [
    { refusedBytes: 5000, isKept: true },
    { refusedBytes: 60_000, isKept: false },
  ]) {
    const cluster = await SimulatedCluster.serving(3, SHORT);
    const { leader } = cluster;
    const follower = cluster.machines.find((machine) => machine !== leader)!;
    const write = (key: string, valueBytes: number): unknown =>
      cluster.call(follower, PUT, PutRequest, { key: Buffer.from(key), value: Buffer.alloc(valueBytes) }, PutResponse);
    for (let i = 0; i < 80; i++) write(`k${i}`, 900);
    assert.throws(() => write("refused", refusedBytes), /database space exceeded/);

    cluster.call(leader, DELETE, DeleteRangeRequest, ALL_K, DeleteRangeResponse);
    cluster.advance(5000);
    assert.deepEqual(leader.member.state.alarms.list(AlarmType.NOSPACE), []);
    assert.equal(leader.member.state.store.compactRevision <= 0, isKept);
    write("refused", refusedBytes);
  }
});

test("while a reader blocks compaction, writes are rejected at the sum of the limits, and resume automatically afterwards", async () => {
  const simulated = await SimulatedMember.serving({ settings: SHORT });
  const { state, spaceQuota: space } = simulated.member;
  state.store.pin(1);
  assert.throws(() => {
    for (let i = 0; i < 200; i++) put(simulated, "k");
  }, /database space exceeded/);
  const totalBytes = space.usage.liveBytes + space.usage.historyBytes;
  assert.ok(totalBytes > 118_000 && totalBytes <= 120_000, `${totalBytes} bytes`);
  state.unpin(1);
  simulated.advance(3000);
  assert.deepEqual(state.alarms.list(AlarmType.NOSPACE), []);
});
