/** Tests of leases in a cluster: which member serves a request, and how long the clients of followers wait. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  PutRequest,
  PutResponse,
} from "@quorate/api/messages";
import { Message, MessageType } from "@quorate/raft";
import { type ClusterMachine, SimulatedCluster } from "../../testing/simulated-cluster.ts";
import type { FakeStream } from "../../testing/simulated-machine.ts";

const GRANT = "/etcdserverpb.Lease/LeaseGrant";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
const TIME_TO_LIVE = "/etcdserverpb.Lease/LeaseTimeToLive";

function grant(cluster: SimulatedCluster, machine: ClusterMachine, id: number, TTL: number): void {
  cluster.call(machine, GRANT, LeaseGrantRequest, { ID: BigInt(id), TTL }, LeaseGrantResponse);
}

function keepAlive(stream: FakeStream, ...ids: number[]): void {
  for (const id of ids) stream.send(LeaseKeepAliveRequest, { ID: BigInt(id) });
}

/** Returns the responses as text: lease 7 with a TTL of 60 s is "7:60". */
function responses(stream: FakeStream): string[] {
  return stream.received(LeaseKeepAliveResponse).map((each) => `${each.ID}:${each.TTL}`);
}

function timeToLive(cluster: SimulatedCluster, machine: ClusterMachine, id: number) {
  const request = { ID: BigInt(id), keys: true };
  return cluster.call(machine, TIME_TO_LIVE, LeaseTimeToLiveRequest, request, LeaseTimeToLiveResponse);
}

test("a lease lasts as long as its grant said, although the leader has a smaller minimum TTL", async () => {
  const cluster = await SimulatedCluster.serving([{}, {}, { electionTicks: 100 }]);
  const slow = cluster.machines[2]!;
  assert.ok(cluster.leader !== slow);
  assert.equal(cluster.call(slow, GRANT, LeaseGrantRequest, { ID: 7n, TTL: 1 }, LeaseGrantResponse).TTL, 15);
  cluster.advance(14_000);
  assert.equal(timeToLive(cluster, slow, 7).grantedTTL, 15);
  cluster.advance(2000);
  assert.equal(timeToLive(cluster, slow, 7).TTL, -1);
});

// covers: LE-04 (etcd#13932)
test("a follower's keep-alives are forwarded to the leader and answered in order", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  grant(cluster, cluster.followers[1]!, 7, 60);
  const stream = follower.openStream(KEEP_ALIVE);
  cluster.advance(10_000);
  keepAlive(stream, 7, 99, 7);
  assert.deepEqual(responses(stream), []);
  cluster.settle();
  assert.deepEqual(responses(stream), ["7:60", "99:0", "7:60"]);
  assert.equal(cluster.leader.member.state.lessor.timeToLive(7n)!.remainingSeconds, 60);
  stream.halfClose();
  assert.equal(stream.call.status!.code, 0);
});

test("30,000 keep-alives at a follower pause their stream, and all are answered in order before it ends", async () => {
  const cluster = await SimulatedCluster.serving(3);
  for (let id = 1; id <= 7; id++) grant(cluster, cluster.leader, id, 10 * id);
  const stream = cluster.followers[0]!.openStream(KEEP_ALIVE);
  const ids = Array.from({ length: 30_000 }, (_, i) => 1 + (i % 7));
  keepAlive(stream, ...ids);
  stream.halfClose();
  assert.equal(stream.call.inbox.isBuffering, true);
  cluster.settle();
  assert.deepEqual(
    responses(stream),
    ids.map((id) => `${id}:${10 * id}`),
  );
  assert.equal(stream.call.status!.code, 0);
});

test("keep-alives that arrive together are forwarded in one batch, up to the first that has to wait on the leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  const { leader } = cluster;
  for (const id of [1, 2, 3]) grant(cluster, leader, id, 10 * id);
  const stream = follower.openStream(KEEP_ALIVE);
  const { leaseKeepAlive } = leader.requests!;
  const fieldsOf: string[] = [];
  const answeredCounts: number[] = [];
  leader.requests!.leaseKeepAlive = (ids, done) => {
    answeredCounts.push(fieldsOf.push(...responses(stream)));
    leaseKeepAlive(ids, done);
  };
  keepAlive(stream, 1);
  cluster.settle();
  keepAlive(stream, 2, 3, 1, 99, 3, 2);
  cluster.settle();
  assert.deepEqual([...fieldsOf, ...responses(stream)], ["1:10", "2:20", "3:30", "1:10", "99:0", "3:30", "2:20"]);
  assert.deepEqual(answeredCounts, [0, 1, 4]);
});

test("a very long key list of a lease is produced locally, not fetched from the leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  grant(cluster, cluster.leader, 7, 60);
  const machines = [cluster.leader, ...cluster.followers];
  for (const { member } of machines)
    for (let i = 0; i < 5000; i++) member.state.lessor.attach(7n, Buffer.from(`k${i}`));
  cluster.leader.member.state.lessor.keys = () => assert.fail("the leader puts no list together");
  const { TTL, grantedTTL, keys } = timeToLive(cluster, cluster.followers[0]!, 7);
  assert.deepEqual([TTL, grantedTTL, keys.length], [60, 60, 5000]);
});

test("a lease's remaining TTL is the same on every member, and -1 for an unknown lease", async () => {
  const cluster = await SimulatedCluster.serving(3);
  grant(cluster, cluster.leader, 7, 60);
  cluster.call(cluster.leader, "/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a"), lease: 7n }, PutResponse);
  cluster.advance(10_500);
  for (const machine of cluster.machines) {
    const { TTL, grantedTTL, keys, header } = timeToLive(cluster, machine, 7);
    assert.deepEqual([TTL, grantedTTL, keys.map(String)], [49, 60, ["a"]]);
    assert.equal(header!.memberId, machine.id);
    const unknown = timeToLive(cluster, machine, 99);
    assert.deepEqual([unknown.ID, unknown.TTL, unknown.grantedTTL], [99n, -1, 0]);
  }
});

test("a partitioned follower fails with no leader at the request timeout", async () => {
  for (const leaderlessMs of [0, 3000]) {
    const cluster = await SimulatedCluster.serving(3);
    const [follower] = cluster.followers as [ClusterMachine];
    grant(cluster, cluster.leader, 7, 3600);
    cluster.partition(follower);
    cluster.advance(leaderlessMs);
    const stream = follower.openStream(KEEP_ALIVE);
    keepAlive(stream, 7);
    const call = follower.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 7n });
    cluster.advance(6999);
    assert.deepEqual([stream.call.status, call.status], [null, null]);
    cluster.advance(1);
    for (const { status } of [stream.call, call]) {
      assert.deepEqual(status, { code: 14, message: "etcdserver: no leader" });
    }
  }
});

test("forwarding to an unreachable leader is retried until the request timeout", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  grant(cluster, cluster.leader, 7, 60);
  const leader = cluster.leader;
  let asked = 0;
  leader.requests = {
    ...leader.requests!,
    leaseKeepAlive: (_id, done) => {
      asked++;
      done({ kind: "timed out" });
    },
    leaseTimeToLive: (_id, _withKeys, done) => done({ kind: "failed", message: "not a primary lessor" }),
  };
  const stream = follower.openStream(KEEP_ALIVE);
  keepAlive(stream, 7, 7);
  const call = follower.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 7n });
  cluster.settle();
  cluster.advance(6950);
  assert.deepEqual([stream.call.status, call.status], [null, null]);
  assert.equal(asked, 140, "every 50 ms");
  cluster.advance(50);
  for (const { status } of [stream.call, call]) {
    assert.deepEqual(status, { code: 14, message: "etcdserver: request timed out" });
  }
  cluster.advance(1000);
  assert.equal(asked, 140);
});

// covers: LE-13 (etcd#17704)
test("a follower stops waiting for an unresponsive leader once there is a new leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  const gone = cluster.leader;
  grant(cluster, gone, 7, 60);
  gone.requests = { ...gone.requests!, leaseKeepAlive: () => {}, leaseTimeToLive: () => {} };
  const stream = follower.openStream(KEEP_ALIVE);
  keepAlive(stream, 7);
  const call = follower.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 7n });
  cluster.settle();
  cluster.partition(gone);
  cluster.advance(4000);
  assert.deepEqual(responses(stream), ["7:60"]);
  assert.equal(call.status!.code, 0);
});

test("forwarding stops when the client disconnects", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  grant(cluster, cluster.leader, 7, 60);
  let asked = 0;
  cluster.leader.requests = {
    ...cluster.leader.requests!,
    leaseKeepAlive: (_id, done) => {
      asked++;
      done({ kind: "timed out" });
    },
  };
  const stream = follower.openStream(KEEP_ALIVE);
  keepAlive(stream, 7);
  cluster.advance(100);
  stream.call.cancel();
  const before = asked;
  cluster.advance(1000);
  assert.equal(asked, before);
});

// covers: LE-02 (etcd#15247)
test("a leader that was paused renews no lease before it has confirmed its leadership", async () => {
  for (const isReplaced of [false, true]) {
    const cluster = await SimulatedCluster.serving(3);
    const stale = cluster.leader;
    grant(cluster, stale, 7, 60);
    if (isReplaced) cluster.partition(stale);
    // Simulate a process pause: the leader had no ticks, and has not read any peer messages yet.
    cluster.platform.nowMs += 400;
    const stream = stale.openStream(KEEP_ALIVE);
    keepAlive(stream, 7);
    assert.deepEqual(responses(stream), []);
    if (isReplaced) {
      cluster.advance(10_000);
      assert.deepEqual(responses(stream), []);
      assert.deepEqual(stream.call.status, { code: 14, message: "etcdserver: no leader" });
    } else {
      cluster.settle();
      assert.deepEqual(responses(stream), ["7:60"]);
    }
  }
});

test("a partitioned leader soon stops renewing leases, and never reports a lease as missing", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const stale = cluster.leader;
  grant(cluster, stale, 7, 60);
  const [known, unknown] = [stale.openStream(KEEP_ALIVE), stale.openStream(KEEP_ALIVE)];
  keepAlive(known, 7);
  cluster.settle();
  assert.deepEqual(responses(known), ["7:60"]);
  cluster.partition(stale);
  keepAlive(unknown, 99);
  const timeOfUnknown = stale.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 99n });
  cluster.advance(600);
  assert.ok(stale.member.consensus.isLeader);
  keepAlive(known, 7);
  cluster.settle();
  assert.deepEqual([responses(known), responses(unknown), timeOfUnknown.status], [[], [], null]);
});

// covers: LE-02
test("the first tick after a pause does not count as confirmation of leadership", async () => {
  for (const isReplaced of [false, true]) {
    const cluster = await SimulatedCluster.serving(3);
    const stale = cluster.leader;
    grant(cluster, stale, 7, 60);
    if (isReplaced) cluster.partition(stale);
    cluster.platform.nowMs += 400;
    while (cluster.platform.fireNext(cluster.platform.nowMs)) {
      // Every member ticks before it reads any peer message.
    }
    const stream = stale.openStream(KEEP_ALIVE);
    keepAlive(stream, 7);
    assert.deepEqual(responses(stream), []);
    cluster.advance(isReplaced ? 300 : 0);
    assert.deepEqual(responses(stream), isReplaced ? [] : ["7:60"]);
    keepAlive(stream, 7);
    assert.deepEqual(responses(stream), isReplaced ? [] : ["7:60"], "once it is certain, nothing waits");
  }
});

// covers: LE-01
test("a leader that was paused revokes no lease before it has confirmed its leadership", async () => {
  for (const isReplaced of [false, true]) {
    const cluster = await SimulatedCluster.serving(3);
    const stale = cluster.leader;
    grant(cluster, stale, 7, 5);
    if (isReplaced) cluster.partition(stale);
    cluster.platform.nowMs += 10_000;
    cluster.advance(3000);
    assert.equal(stale.member.counters.leasesExpired, isReplaced ? 0 : 1);
  }
});

// covers: LE-01
test("a deposed leader does not forward its lease expiries to the next leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const old = cluster.leader;
  const [next] = cluster.followers as [ClusterMachine];
  grant(cluster, old, 7, 5);
  cluster.advance(4900);
  while (old.member.counters.leasesExpired === 0) assert.ok(cluster.platform.fireNext(cluster.platform.nowMs + 100));
  // In the same turn, before it has proposed the revoke, the old leader learns of the new leader.
  const heartbeat = new Message(MessageType.Heartbeat, old.id, next.id);
  heartbeat.term = (old.member.consensus.term + 1) as Message["term"];
  old.networkCallbacks!.step(heartbeat);
  const passedOn: Message[] = [];
  const { networkCallbacks: owner } = next;
  next.networkCallbacks = { ...owner!, step: (message) => message.type === MessageType.Prop && passedOn.push(message) };
  cluster.settle();
  assert.equal(old.member.consensus.leader, next.id);
  assert.deepEqual(passedOn, []);
});

test("a keep-alive that waited at the old leader is answered by the next", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const old = cluster.leader;
  grant(cluster, old, 7, 5);
  const stream = old.openStream(KEEP_ALIVE);
  cluster.advance(4900);
  cluster.partition(old);
  // The lease has expired, and the revoke proposal cannot reach a quorum.
  cluster.advance(200);
  keepAlive(stream, 7);
  cluster.advance(3000);
  assert.deepEqual(responses(stream), []);
  assert.equal(old.member.consensus.isLeader, false);
  assert.equal(stream.call.status, null);
  cluster.reconnect(old);
  cluster.advance(1000);
  const [answer] = responses(stream);
  assert.ok(answer === "7:5" || answer === "7:0", `the next leader decides: ${answer}`);
});

// covers: LE-05
test("a renewal clears a shorter checkpoint before it responds", async () => {
  const cluster = await SimulatedCluster.serving(3, { leaseCheckpointMs: 60_000 });
  grant(cluster, cluster.leader, 7, 3600);
  cluster.advance(61_000);
  const old = cluster.leader;
  const stream = old.openStream(KEEP_ALIVE);
  const indexBefore = old.member.consensus.appliedIndex;
  keepAlive(stream, 7, 7);
  assert.deepEqual(responses(stream), [], "the checkpoint is proposed");
  cluster.settle();
  assert.deepEqual(responses(stream), ["7:3600", "7:3600"]);
  assert.equal(old.member.consensus.appliedIndex, indexBefore + 1, "one checkpoint was enough");
  cluster.partition(old);
  cluster.advance(5000);
  const { TTL } = timeToLive(cluster, cluster.leader, 7);
  assert.ok(TTL > 3590, `${TTL} s are left after a change of leader`);
});

test("without a renewal, a checkpoint survives a leader change", async () => {
  const cluster = await SimulatedCluster.serving(3, { leaseCheckpointMs: 60_000 });
  grant(cluster, cluster.leader, 7, 3600);
  cluster.advance(61_000);
  cluster.partition(cluster.leader);
  cluster.advance(5000);
  const { TTL } = timeToLive(cluster, cluster.leader, 7);
  assert.ok(TTL < 3550 && TTL > 3520, `${TTL} s are left after a change of leader`);
});

test("a known lease is renewed immediately while the leader's disk lags the quorum; with the feature gate off it waits", async () => {
  for (const fast of [true, false]) {
    const cluster = await SimulatedCluster.serving(3, { fastLeaseKeepAlive: fast });
    const { leader } = cluster;
    grant(cluster, leader, 7, 60);
    // The first renewal waits for a quorum to confirm leadership.
    keepAlive(leader.openStream(KEEP_ALIVE), 7);
    cluster.settle();
    leader.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a"), value: Buffer.from("1") });
    settleOthers(cluster, leader);
    assert.ok(leader.member.consensus.commitIndex > leader.member.consensus.appliedIndex, "committed by the others");
    const stream = leader.openStream(KEEP_ALIVE);
    keepAlive(stream, 7, 99, 7);
    assert.deepEqual(responses(stream), fast ? ["7:60"] : []);
    cluster.settle();
    assert.deepEqual(responses(stream), fast ? ["99:0", "7:60"] : ["7:60", "99:0", "7:60"]);
  }
});

test("a leader that cannot apply entries for a second returns an error instead of reporting the lease missing", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { leader } = cluster;
  leader.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a"), value: Buffer.from("1") });
  settleOthers(cluster, leader);
  const stream = leader.openStream(KEEP_ALIVE);
  keepAlive(stream, 99);
  const call = leader.send(TIME_TO_LIVE, LeaseTimeToLiveRequest, { ID: 99n });
  const heard: string[] = [];
  leader.requests!.leaseKeepAlive([99n], ({ kind }) => heard.push(kind));
  leader.requests!.leaseTimeToLive(99n, false, ({ kind }) => heard.push(kind));
  const untilMs = cluster.platform.nowMs + 1100;
  while (cluster.platform.fireNext(untilMs)) settleOthers(cluster, leader);
  const message = "etcdserver: request timed out, waiting for the applied index took too long";
  assert.deepEqual([stream.call.status?.message, call.status?.message], [message, message]);
  assert.deepEqual(heard, ["timed out", "timed out"]);
});

/** Runs the cluster while this machine's disk stays stalled. */
function settleOthers(cluster: SimulatedCluster, stalled: ClusterMachine): void {
  for (let i = 0; i < 1000; i++) {
    let isBusy = cluster.platform.runTurn();
    for (const machine of cluster.machines) {
      if (machine === stalled || machine.disk.pendingCount === 0) continue;
      machine.disk.runPending(1);
      isBusy = true;
    }
    if (!isBusy) return;
  }
}

test("a renewal waiting for leadership confirmation gets a retryable error when the leader stops", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { leader } = cluster;
  grant(cluster, leader, 7, 60);
  cluster.advance(2000);
  const stream = leader.openStream(KEEP_ALIVE);
  keepAlive(stream, 7);
  assert.deepEqual(responses(stream), []);
  leader.member.stop(() => {});
  assert.deepEqual(stream.call.status, { code: 14, message: "etcdserver: server stopped" });
});
