/** Tests of calls and health checks that require a leader while there is none. The election timeout is 1000 ms. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { NO_NODE } from "@quorate/raft";
import { memberStatusOf } from "../services/maintenance/member-status.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { LEADER_WAITS_MAX, LeaderWaits } from "./leader-waits.ts";

const PUT = "/etcdserverpb.KV/Put";
const RANGE = "/etcdserverpb.KV/Range";
const RANGE_STREAM = "/etcdserverpb.KV/RangeStream";
const WATCH = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
const NO_LEADER = { code: 14, message: "etcdserver: no leader" };
const key = Buffer.from("k");

function asking(path: string): FakeCall {
  return new FakeCall(path, { hasleader: "true" });
}

function read(machine: ClusterMachine, call: FakeCall = asking(RANGE)): FakeCall {
  return machine.send(RANGE, RangeRequest, { key, serializable: true }, call);
}

/** Returns a partitioned follower that has just lost its leader. */
async function cutOff(): Promise<{ cluster: SimulatedCluster; follower: ClusterMachine }> {
  const cluster = await SimulatedCluster.serving(3);
  const follower = cluster.followers[0]!;
  cluster.partition(follower);
  while (follower.member.consensus.leader !== NO_NODE) cluster.advance(10);
  return { cluster, follower };
}

/** Lets the followers see that the leader's process has exited. */
function killLeader(cluster: SimulatedCluster): void {
  const { leader, followers } = cluster;
  cluster.partition(leader);
  for (const follower of followers) follower.networkCallbacks!.peerGone(leader.id);
  cluster.settle();
}

test("calls and streams that arrive during a failover are served in order under the next leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { followers } = cluster;
  killLeader(cluster);
  const asked = followers.map((follower) => {
    assert.equal(follower.member.consensus.leader, NO_NODE);
    const puts = [1, 2, 3].map(() => follower.send(PUT, PutRequest, { key }, asking(PUT)));
    const range = follower.send(RANGE_STREAM, RangeRequest, { key }, asking(RANGE_STREAM));
    const watch = follower.openStream(WATCH, asking(WATCH));
    for (const watchId of [3n, 1n, 2n]) watch.send(WatchRequest, { createRequest: { key: Buffer.from("w"), watchId } });
    const keepAlive = follower.openStream(KEEP_ALIVE, asking(KEEP_ALIVE));
    for (const ID of [9n, 8n]) keepAlive.send(LeaseKeepAliveRequest, { ID });
    keepAlive.halfClose();
    return { puts, range, watch, keepAlive };
  });
  cluster.advance(500);
  for (const { puts, range, watch, keepAlive } of asked) {
    for (const call of [...puts, range, keepAlive.call]) assert.equal(call.status?.code, 0, call.path);
    const revisions = puts.map(({ messages }) => PutResponse.decode(messages[0]!).header!.revision);
    assert.ok(revisions[0]! < revisions[1]! && revisions[1]! < revisions[2]!, `${revisions}`);
    assert.deepEqual(
      watch.received(WatchResponse).map(({ watchId }) => watchId),
      [3n, 1n, 2n],
    );
    assert.deepEqual(
      keepAlive.received(LeaseKeepAliveResponse).map(({ ID }) => ID),
      [9n, 8n],
    );
  }
});

test("an observer lets calls wait out a failover, too", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const observer = await cluster.observe("o1");
  cluster.advance(300);
  cluster.leader.member.replicationSender.stop();
  cluster.settle();
  killLeader(cluster);
  assert.equal(observer.member.consensus.leader, NO_NODE);
  const call = read(observer);
  assert.equal(call.status, null);
  cluster.advance(500);
  assert.deepEqual(call.status, { code: 0, message: "" });
});

test("health checks wait out a failover, even if the old leader never answered their read", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const condition = memberStatusOf(cluster.followers[0]!.member, { render: () => "", checked: () => {} });
  const heard: unknown[] = [];
  condition.probeRead(false, (problem) => heard.push(problem));
  killLeader(cluster);
  condition.hasLeader((isKnown) => heard.push(isKnown));
  assert.deepEqual(heard, []);
  cluster.advance(500);
  assert.deepEqual(heard, [true, null]);
});

test("two election timeouts after losing the leader, all waiting calls fail, and later calls fail immediately", async () => {
  const { cluster, follower } = await cutOff();
  const early = read(follower);
  cluster.advance(1800);
  const late = follower.openStream(WATCH, asking(WATCH));
  late.send(WatchRequest, { createRequest: { key } });
  const heard: boolean[] = [];
  follower.member.leaderWaits.whenDecided((hasLeader) => heard.push(hasLeader));
  assert.deepEqual([early.status, late.call.status, heard], [null, null, []]);
  cluster.advance(300);
  assert.deepEqual([early.status, late.call.status, heard], [NO_LEADER, NO_LEADER, [false]]);
  assert.equal(follower.member.state.hub.streamCount, 0);
  for (let i = 0; i < 10; i++) {
    assert.deepEqual(read(follower).status, NO_LEADER, "failed elections do not prolong the wait");
    cluster.advance(700);
  }
});

test("a pause of the machine during a failover does not use up the wait", () => {
  let nowMs = 0;
  const consensus = { leader: 1n };
  const options = { clock: { monotonicMs: () => nowMs }, electionTicks: 10, heartbeatMs: 100 };
  const waits = new LeaderWaits(consensus as never, options as never, () => {});
  waits.leaderChanged();
  consensus.leader = NO_NODE;
  waits.leaderChanged();
  const heard: boolean[] = [];
  waits.whenDecided((hasLeader) => heard.push(hasLeader));
  nowMs += 5000;
  waits.whenDecided((hasLeader) => heard.push(hasLeader));
  for (; nowMs < 6900; nowMs += 100) waits.tick();
  assert.deepEqual(heard, []);
  waits.tick();
  assert.deepEqual(heard, [false, false]);
});

test("a call fails with no leader while half of the time to its deadline is left", async () => {
  const { cluster, follower } = await cutOff();
  const deadlineMs = follower.member.options.clock.monotonicMs() + 1000;
  const call = read(follower, Object.assign(asking(RANGE), { deadlineMs }));
  cluster.advance(400);
  assert.equal(call.status, null);
  cluster.advance(200);
  assert.deepEqual(call.status, NO_LEADER);
});

test("a write that was cancelled while it waited is never made", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const follower = cluster.followers[0]!;
  const { revision } = follower.member.state.store;
  killLeader(cluster);
  follower.send(PUT, PutRequest, { key }, asking(PUT)).cancel();
  cluster.advance(1000);
  assert.notEqual(follower.member.consensus.leader, NO_NODE);
  assert.equal(follower.member.state.store.revision, revision);
});

test("the number of waiting calls is limited, and cancelled calls free their slots", async () => {
  const { cluster, follower } = await cutOff();
  const calls = Array.from({ length: LEADER_WAITS_MAX }, () => read(follower));
  assert.ok(calls.every(({ isOpen }) => isOpen));
  assert.deepEqual(read(follower).status, NO_LEADER);
  calls[0]!.cancel();
  cluster.advance(100);
  assert.equal(read(follower).status, null);
});

test("the bytes of waiting calls have a limit, beyond which the error is still that there is no leader", async () => {
  const { follower } = await cutOff();
  const put = (): FakeCall => follower.send(PUT, PutRequest, { key, value: Buffer.alloc(2 ** 20) }, asking(PUT));
  const statuses = Array.from({ length: 16 }, put).map(({ status }) => status);
  assert.deepEqual(
    statuses.filter((status) => status !== null),
    [NO_LEADER],
  );
});

test("a member that stops fails the calls that wait", async () => {
  const { follower } = await cutOff();
  const call = read(follower);
  follower.member.stop(() => {});
  assert.deepEqual(call.status, NO_LEADER);
});
