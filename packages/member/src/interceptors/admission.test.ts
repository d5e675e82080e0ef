/** Tests of admission: what a learner serves, client API versions, and the `hasleader` metadata. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import {
  HealthCheckRequest,
  LeaderRequest,
  LeaseGrantRequest,
  LeaseKeepAliveRequest,
  LockRequest,
  MemberAddRequest,
  MemberListRequest,
  PutRequest,
  RangeRequest,
  StatusRequest,
  StatusResponse,
  TxnRequest,
  WatchRequest,
} from "@quorate/api/messages";
import { MessageType } from "@quorate/raft";
import { Counter } from "../counters/instruments.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, peerUrlOf, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { FakeStream } from "../testing/simulated-machine.ts";
import { type CallType, ClientVersions } from "./admission.ts";

const RANGE = "/etcdserverpb.KV/Range";
const PUT = "/etcdserverpb.KV/Put";
const WATCH = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
const LEARNER = { code: 9, message: "etcdserver: rpc not supported for learner" };
const NO_LEADER = { code: 14, message: "etcdserver: no leader" };

const a = { key: Buffer.from("a") };

function asking(path: string): FakeCall {
  return new FakeCall(path, { hasleader: "true" });
}

async function withLearner(): Promise<{ cluster: SimulatedCluster; learner: ClusterMachine }> {
  const cluster = await SimulatedCluster.serving(1);
  cluster.leader.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, {
    peerURLs: [peerUrlOf("m2")],
    isLearner: true,
  });
  cluster.settle();
  const learner = await cluster.join("m2");
  cluster.advance(2000);
  return { cluster, learner };
}

test("a learner serves Status and serializable reads, and nothing else", async () => {
  const { cluster, learner } = await withLearner();
  const served = [
    learner.send(RANGE, RangeRequest, { ...a, serializable: true }),
    learner.send("/etcdserverpb.Maintenance/Status", StatusRequest, {}),
  ];
  const local = { requestRange: { ...a, serializable: true } };
  const rejection = [
    learner.send(RANGE, RangeRequest, a),
    learner.send(PUT, PutRequest, a),
    learner.send("/etcdserverpb.KV/Txn", TxnRequest, { success: [local] }),
    learner.send("/etcdserverpb.KV/RangeStream", RangeRequest, { ...a, serializable: true }),
    learner.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { TTL: 60 }),
    learner.send("/etcdserverpb.Cluster/MemberList", MemberListRequest, {}),
    learner.send("/grpc.health.v1.Health/Check", HealthCheckRequest, {}),
    learner.openStream(WATCH).call,
    learner.openStream(KEEP_ALIVE).call,
  ];
  cluster.settle();
  for (const call of served) assert.equal(call.status?.code, 0, call.path);
  for (const call of rejection) assert.deepEqual(call.status, LEARNER, call.path);
  const { isLearner, leader, errors } = StatusResponse.decode(served[1]!.messages[0]!);
  assert.deepEqual([isLearner, leader, errors], [true, cluster.leader.id, []]);
});

test("a learner rejects a malformed range like any other member", async () => {
  const { learner } = await withLearner();
  const call = learner.sendBytes(RANGE, Buffer.from([0xff]));
  assert.equal(call.status!.code, 13);
});

test("a stream rejected by a learner ignores all further messages", async () => {
  const { cluster, learner } = await withLearner();
  const stream = learner.openStream(WATCH);
  stream.send(WatchRequest, { createRequest: a });
  cluster.settle();
  assert.deepEqual(stream.call.status, LEARNER);
  stream.call.status = null;
  stream.send(WatchRequest, { createRequest: a });
  stream.halfClose();
  assert.deepEqual(stream.call.messages, []);
  assert.equal(learner.member.state.hub.streamCount, 0);
});

test("a promoted learner serves everything", async () => {
  const { cluster, learner } = await withLearner();
  const heard: string[] = [];
  cluster.leader.requests!.promote(learner.id, null, ({ kind }) => heard.push(kind));
  cluster.advance(500);
  assert.deepEqual(heard, ["promoted"]);
  const call = learner.send(PUT, PutRequest, a);
  cluster.settle();
  assert.equal(call.status!.code, 0);
});

test("a learner rejects no call after its promotion was acknowledged, although it has not heard of it yet", async () => {
  const cluster = await SimulatedCluster.serving(3, { strictReconfigCheck: false });
  const { leader } = cluster;
  leader.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, { peerURLs: [peerUrlOf("new")], isLearner: true });
  cluster.settle();
  const learner = await cluster.join("new");
  cluster.advance(2000);
  cluster.isLost = ({ type, to }) => to === learner.id && type === MessageType.App;
  const heard: string[] = [];
  leader.requests!.promote(learner.id, null, ({ kind }) => heard.push(kind));
  cluster.advance(100);
  assert.deepEqual([heard, learner.member.isLearner], [["promoted"], true]);
  const calls = [learner.send(PUT, PutRequest, a), learner.send(RANGE, RangeRequest, a)];
  const watch = learner.openStream(WATCH);
  watch.send(WatchRequest, { createRequest: { key: Buffer.from("other") } });
  cluster.advance(300);
  cluster.isLost = () => false;
  cluster.advance(300);
  for (const call of calls) assert.equal(call.status?.code, 0, call.path);
  assert.deepEqual([watch.call.status, watch.call.messages.length], [null, 1]);
});

test("a partitioned learner rejects a call after an election timeout, and the next ones immediately", async () => {
  const { cluster, learner } = await withLearner();
  cluster.partition(learner);
  const first = learner.send(PUT, PutRequest, a);
  cluster.advance(1100);
  assert.deepEqual(first.status, LEARNER);
  assert.deepEqual(learner.send(PUT, PutRequest, a).status, LEARNER);
});

test("on a partitioned member, calls that require a leader are rejected immediately and other calls wait", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  assert.equal(follower.send(RANGE, RangeRequest, { ...a, serializable: true }, asking(RANGE)).status!.code, 0);
  cluster.partition(follower);
  cluster.advance(4000);
  const local = { ...a, serializable: true };
  assert.deepEqual(follower.send(RANGE, RangeRequest, local, asking(RANGE)).status, NO_LEADER);
  assert.deepEqual(follower.openStream(WATCH, asking(WATCH)).call.status, NO_LEADER);
  assert.deepEqual(follower.openStream(KEEP_ALIVE, asking(KEEP_ALIVE)).call.status, NO_LEADER);
  const falsely = new FakeCall(RANGE, { hasleader: "True" });
  assert.equal(follower.send(RANGE, RangeRequest, local, falsely).status!.code, 0, "the value is exactly true");
  assert.equal(follower.send(RANGE, RangeRequest, local).status!.code, 0);
  assert.equal(follower.openStream(WATCH).call.status, null);
});

test("a client version that is not UTF-8 is rejected for unary calls and streams, on leader and followers", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const invalid = { code: 3, message: "etcdserver: invalid client api version" };
  const metadata = { "client-api-version": "3.\xff" };
  for (const machine of cluster.machines) {
    const read = machine.send(RANGE, RangeRequest, { ...a, serializable: true }, new FakeCall(RANGE, metadata));
    assert.deepEqual(read.status, invalid);
    assert.deepEqual(machine.openStream(WATCH, new FakeCall(WATCH, metadata)).call.status, invalid);
  }
});

// covers: WT-18
test("only streams that require a leader fail after three election timeouts without one", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  const watch = follower.openStream(WATCH, asking(WATCH));
  watch.send(WatchRequest, { createRequest: a });
  const keepAlive = follower.openStream(KEEP_ALIVE, asking(KEEP_ALIVE));
  const plain = follower.openStream(WATCH);
  plain.send(WatchRequest, { createRequest: a });
  cluster.partition(follower);
  keepAlive.send(LeaseKeepAliveRequest, { ID: 7n });
  while (follower.member.consensus.leader !== 0n) cluster.advance(10);
  cluster.advance(1990);
  assert.deepEqual([watch.call.status, keepAlive.call.status], [null, null]);
  cluster.advance(1010);
  assert.deepEqual([watch.call.status, keepAlive.call.status], [NO_LEADER, NO_LEADER]);
  assert.equal(plain.call.status, null);
  assert.equal(follower.member.state.hub.streamCount, 1, "the hub has let the ended one go");
  assert.equal(follower.member.state.hub.watcherCount, 1);
});

test("a stream survives any number of shorter periods without a leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  const watch = follower.openStream(WATCH, asking(WATCH));
  for (let i = 0; i < 4; i++) {
    cluster.partition(follower);
    while (follower.member.consensus.leader !== 0n) cluster.advance(10);
    cluster.advance(1900);
    cluster.reconnect(follower);
    cluster.advance(4000);
    assert.notEqual(follower.member.consensus.leader, 0n);
  }
  assert.equal(watch.call.status, null);
});

test("the leader monitor's timer is off while no stream requires a leader", async () => {
  const cluster = await SimulatedCluster.serving(1);
  cluster.advance(1000);
  const before = cluster.platform.timerCount;
  const call = asking(WATCH);
  const stream = cluster.leader.openStream(WATCH, call);
  assert.ok(stream instanceof FakeStream);
  assert.equal(cluster.platform.timerCount, before + 1);
  call.cancel();
  cluster.advance(1000);
  assert.equal(cluster.platform.timerCount, before);
});

test("locks and elections are rejected by a learner and without a leader, like every other call", async () => {
  const { cluster: learnersCluster, learner } = await withLearner();
  const locking = learner.send("/v3lockpb.Lock/Lock", LockRequest, { name: a.key });
  const observing = learner.send("/v3electionpb.Election/Observe", LeaderRequest, { name: a.key });
  learnersCluster.settle();
  assert.deepEqual([locking.status, observing.status], [LEARNER, LEARNER]);
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  cluster.leader.send(PUT, PutRequest, { key: Buffer.from("l/9") });
  cluster.advance(200);
  const waiting = follower.send("/v3lockpb.Lock/Lock", LockRequest, { name: Buffer.from("l") }, asking("/lock"));
  cluster.advance(1000);
  cluster.partition(follower);
  cluster.advance(10_000);
  assert.equal(waiting.status, null, "it was let in while there was a leader");
  const late = follower.send("/v3lockpb.Lock/Lock", LockRequest, { name: a.key }, asking("/lock"));
  assert.deepEqual(late.status, NO_LEADER);
});

test("a client API version that is not UTF-8 is rejected by leader and learner", async () => {
  const { cluster, learner } = await withLearner();
  const asking = (path: string, bytes: number[]): FakeCall =>
    new FakeCall(path, { "client-api-version": Buffer.from(bytes).toString("latin1") });
  const rejection = { code: 3, message: "etcdserver: invalid client api version" };
  for (const machine of [cluster.leader, learner]) {
    const local = { ...a, serializable: true };
    assert.deepEqual(machine.send(RANGE, RangeRequest, local, asking(RANGE, [0x33, 0xff])).status, rejection);
    assert.equal(machine.send(RANGE, RangeRequest, local, asking(RANGE, [0x33, 0xc3, 0xa9])).status!.code, 0);
  }
  assert.deepEqual(cluster.leader.openStream(WATCH, asking(WATCH, [0xc3])).call.status, rejection);
  const { call } = learner.openStream(WATCH, asking(WATCH, [0xc3]));
  cluster.settle();
  assert.deepEqual(call.status, LEARNER);
});

class Counted {
  readonly series = new Map<string, Counter>();
  readonly versions: ClientVersions = new ClientVersions((type, version) => {
    const name = `${type} ${version}`;
    assert.ok(!this.series.has(name), `the series of ${name} is made once`);
    const counter = new Counter();
    this.series.set(name, counter);
    return counter;
  });

  call(type: CallType, version?: string): boolean {
    return this.versions.admits(
      new FakeCall("/a/B", version === undefined ? {} : { "client-api-version": version }),
      type,
    );
  }

  get values(): Record<string, number> {
    return Object.fromEntries([...this.series].map(([name, { value }]) => [name, value]));
  }
}

test("calls are counted by type and client API version, or as unknown without a version", () => {
  const counted = new Counted();
  for (const version of ["3.7.1", "3.7.1", "3.6.0", "", undefined, undefined])
    assert.ok(counted.call("unary", version));
  assert.ok(counted.call("stream", "3.7.1"));
  assert.deepEqual(counted.values, {
    "unary 3.7.1": 2,
    "unary 3.6.0": 1,
    "unary ": 1,
    "unary unknown": 2,
    "stream 3.7.1": 1,
  });
});

test("a version that is not UTF-8 is rejected and not counted", () => {
  const counted = new Counted();
  const wire = (text: string): string => Buffer.from(text).toString("latin1");
  assert.ok(counted.call("unary", wire("drei·sieben")));
  assert.ok(!counted.call("unary", "3.7\xff"));
  assert.ok(!counted.call("unary", "3.7\xc3"));
  assert.deepEqual(counted.values, { "unary drei·sieben": 1 });
});

test("versions beyond the limit, and one that is too long, are counted together", () => {
  const counted = new Counted();
  for (let i = 0; i < 1000; i++) assert.ok(counted.call("unary", `1.${i}`));
  assert.ok(counted.call("unary", "9".repeat(1000)));
  assert.equal(counted.series.size, 65);
  assert.equal(counted.values["unary other"], 1000 - 64 + 1);
  counted.call("unary", "1.0");
  assert.equal(counted.values["unary 1.0"], 2);
  assert.ok(!counted.call("unary", "\xff"), "also then");
});
