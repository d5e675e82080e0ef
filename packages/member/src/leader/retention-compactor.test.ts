import assert from "node:assert/strict";
import { test } from "node:test";
import { AlarmType } from "@quorate/api";
import { DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse } from "@quorate/api/messages";
import { SimulatedCluster } from "../testing/simulated-cluster.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const PUT = "/etcdserverpb.KV/Put";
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

test("writes continue after a delete that is larger than the history limit", async () => {
  const simulated = await SimulatedMember.serving({ settings: SHORT });
  for (let i = 0; i < 70; i++) put(simulated, `k${i}`);
  const all = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
  simulated.call("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, all, DeleteRangeResponse);
  assert.ok(simulated.member.spaceQuota.usage.historyBytes > 60_000);
  put(simulated, "at once");
  simulated.advance(1000);
  assert.equal(simulated.member.spaceQuota.usage.historyBytes, 0);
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
