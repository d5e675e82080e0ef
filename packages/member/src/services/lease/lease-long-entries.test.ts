/** Tests of leases while an entry takes many event-loop turns to apply, possibly longer than their TTL. */

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  TxnRequest,
} from "@quorate/api/messages";
import { LIST_ITEMS_PER_SLICE } from "../../responses/large-response.ts";
import type { FakeCall } from "../../testing/fake-call.ts";
import { SimulatedCluster } from "../../testing/simulated-cluster.ts";
import type { MachineSettings } from "../../testing/simulated-machine.ts";

const KEYS = 900;
const LEASE = 7n;
const TTL_SECONDS = 5;

/**
 * Starts three members whose turns take 100 ms each, with a lease and so many keys that deleting them all takes 11 s.
 */
async function filled(settings: Partial<MachineSettings> = {}): Promise<SimulatedCluster> {
  const cluster = await SimulatedCluster.serving(3, { maxTxnOps: 1000, ...settings }, { applyBudget: 8 });
  cluster.leader.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: LEASE, TTL: TTL_SECONDS });
  const success = Array.from({ length: KEYS }, (_, i) => ({ requestPut: { key: Buffer.from(`k${i}`) } }));
  cluster.leader.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
  cluster.settle();
  return cluster;
}

function deleteAll(cluster: SimulatedCluster): FakeCall {
  const range = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
  return cluster.leader.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, range);
}

/** Runs one event-loop turn on every member, and completes their disk I/O. */
function turn(cluster: SimulatedCluster): void {
  cluster.platform.runTurn();
  for (const { disk, databases } of cluster.machines) {
    disk.runPending();
    databases.step();
  }
}

/** Lets `ms` pass, then runs a turn of every member. */
function pass(cluster: SimulatedCluster, ms: number): void {
  const untilMs = cluster.platform.nowMs + ms;
  while (cluster.platform.fireNext(untilMs)) {
    // Run until no timer is due.
  }
  turn(cluster);
}

for (const { asked, pauseMs, settings } of [
  { asked: "the leader", pauseMs: 0, settings: {} },
  { asked: "the leader", pauseMs: 400, settings: {} },
  { asked: "the leader", pauseMs: 400, settings: { fastLeaseKeepAlive: false } },
  { asked: "a follower", pauseMs: 0, settings: {} },
  { asked: "a follower", pauseMs: 400, settings: {} },
]) {
  const name = `${asked}, whose leader stood still for ${pauseMs} ms, ${JSON.stringify(settings)}`;
  test(`a renewed lease survives an entry that takes longer to apply than its TTL: ${name}`, async () => {
    const cluster = await filled(settings);
    const { leader } = cluster;
    const stream = (asked === "the leader" ? leader : cluster.followers[0]!).openStream(
      "/etcdserverpb.Lease/LeaseKeepAlive",
    );
    const call = deleteAll(cluster);
    let askedCount = 0;
    const ttls: number[] = [];
    const keepAlive = (): void => {
      stream.send(LeaseKeepAliveRequest, { ID: LEASE });
      askedCount++;
    };
    // The first response comes when the entry is committed, but no member knows yet that it is slow to apply.
    while (leader.member.consensus.commitIndex === leader.member.consensus.appliedIndex) turn(cluster);
    keepAlive();
    while (!leader.member.consensus.isApplyBlocked) turn(cluster);
    cluster.platform.nowMs += pauseMs;
    const startedMs = cluster.platform.nowMs;
    while (call.status === null) {
      pass(cluster, 100);
      ttls.push(...stream.received(LeaseKeepAliveResponse).map((each) => each.TTL));
      if (cluster.platform.nowMs - startedMs < askedCount * 1000) continue;
      assert.equal(ttls.length, askedCount, "answered within a second");
      keepAlive();
    }
    assert.ok(cluster.platform.nowMs - startedMs > TTL_SECONDS * 1000, "the entry took longer than the lease lasts");
    cluster.settle();
    ttls.push(...stream.received(LeaseKeepAliveResponse).map((each) => each.TTL));
    assert.deepEqual(new Set(ttls), new Set([TTL_SECONDS]));
    assert.equal(ttls.length, askedCount);
    assert.equal(cluster.leader, leader);
    assert.ok(leader.member.state.lessor.exists(LEASE));
  });
}

test("a follower lists a lease's many keys from before or after an entry that deletes them, never from in between", async () => {
  const count = LIST_ITEMS_PER_SLICE + 1;
  const cluster = await SimulatedCluster.serving(3, { maxTxnOps: count }, { applyBudget: 500 });
  const { leader } = cluster;
  const [follower] = cluster.followers;
  leader.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: LEASE, TTL: 1000 });
  const success = Array.from({ length: count }, (_, i) => ({
    requestPut: { key: Buffer.from(`k${i}`), lease: LEASE },
  }));
  const listed = new Set<number>();
  for (const turnsBefore of [0, 1, 2]) {
    leader.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
    cluster.settle();
    const deletion = deleteAll(cluster);
    for (let i = 0; i < turnsBefore; i++) turn(cluster);
    const request = { ID: LEASE, keys: true };
    const list = follower!.send("/etcdserverpb.Lease/LeaseTimeToLive", LeaseTimeToLiveRequest, request);
    while (list.status === null || deletion.status === null) turn(cluster);
    const { keys } = LeaseTimeToLiveResponse.decode(list.messages[0]!, 0, list.messages[0]!.length);
    listed.add(keys.length);
  }
  assert.deepEqual(
    [...listed].filter((each) => each !== 0 && each !== count),
    [],
  );
});
