/** Tests of observers with simulated members, over in-memory replication streams. */

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  AlarmRequest,
  AlarmResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  MemberAddRequest,
  MemberAddResponse,
  MemberListRequest,
  MemberListResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
  type ObserverHello,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { Message, MessageType } from "@quorate/raft";
import { type ClusterMachine, peerUrlOf, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { containsPosition, positionOf } from "./divergence-check.ts";

const PUT = "/etcdserverpb.KV/Put";
const RANGE = "/etcdserverpb.KV/Range";
const KEY = Buffer.from("k");
/** Options that compact the Raft log quickly, so that a lagging observer needs a database transfer. */
const SHORT_RAFT_LOG = { snapshotCatchupEntries: 2, snapshotCount: 2 };

async function observed(settings = {}, memberCount = 3) {
  const cluster = await SimulatedCluster.serving(memberCount, settings, { snapshotHoldMs: 0 });
  const observer = await cluster.observe("o1");
  cluster.advance(300);
  assert.ok(observer.isReady);
  return { cluster, observer };
}

function put(cluster: SimulatedCluster, machine: ClusterMachine, value: string) {
  return cluster.call(machine, PUT, PutRequest, { key: KEY, value: Buffer.from(value) }, PutResponse);
}

function get(cluster: SimulatedCluster, machine: ClusterMachine, serializable = false) {
  const { kvs } = cluster.call(machine, RANGE, RangeRequest, { key: KEY, serializable }, RangeResponse);
  return Buffer.from(kvs[0]?.value ?? []).toString();
}

function sourceOf(cluster: SimulatedCluster, observer: ClusterMachine) {
  return cluster.machines.find(({ id }) => id === observer.member.upstream!.sourceId)!;
}

function watch(cluster: SimulatedCluster, machine: ClusterMachine) {
  const stream = machine.openStream("/etcdserverpb.Watch/Watch");
  stream.send(WatchRequest, { createRequest: { key: KEY } });
  cluster.settle();
  return () =>
    stream.received(WatchResponse).flatMap(({ events }) => events.map(({ kv }) => Buffer.from(kv!.value).toString()));
}

test("an observer serves writes, leases and linearizable reads, and is in no member's configuration", async () => {
  const { cluster, observer } = await observed();
  const events = watch(cluster, observer);
  assert.equal(put(cluster, observer, "1").header?.memberId, observer.id);
  assert.equal(get(cluster, cluster.leader), "1");
  const grant = "/etcdserverpb.Lease/LeaseGrant";
  const { ID } = cluster.call(observer, grant, LeaseGrantRequest, { TTL: 60 }, LeaseGrantResponse);
  const ttl = "/etcdserverpb.Lease/LeaseTimeToLive";
  assert.equal(cluster.call(observer, ttl, LeaseTimeToLiveRequest, { ID }, LeaseTimeToLiveResponse).grantedTTL, 60);
  put(cluster, cluster.leader, "2");
  assert.equal(get(cluster, observer), "2");
  assert.deepEqual(events(), ["1", "2"]);
  const list = "/etcdserverpb.Cluster/MemberList";
  assert.equal(cluster.call(observer, list, MemberListRequest, {}, MemberListResponse).members.length, 3);
  assert.equal(cluster.leader.member.consensus.progress.length, 3);
  assert.deepEqual(
    cluster.leader.member.replicationSender.observers.map(({ name }) => name),
    ["o1"],
  );
});

test("observers spread over the followers, and switch away from a source that becomes the leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const observers = [];
  for (let i = 0; i < 8; i++) observers.push(await cluster.observe(`o${i}`));
  cluster.advance(300);
  assert.deepEqual(new Set(observers.map((each) => sourceOf(cluster, each))), new Set(cluster.followers));
  const [next] = cluster.followers;
  cluster.leader.member.consensus.transferLeadership(next!.id);
  cluster.advance(300);
  assert.equal(cluster.leader, next);
  assert.ok(observers.every((each) => cluster.followers.includes(sourceOf(cluster, each))));
});

test("a member never reports its old leader for a term that it has just entered", async () => {
  const { cluster, observer } = await observed();
  const [follower, candidate] = cluster.followers as [ClusterMachine, ClusterMachine];
  const { term } = observer.member.consensus;
  const refusal = new Message(MessageType.AppResp, follower.id, candidate.id);
  refusal.term = (term + 1) as typeof refusal.term;
  cluster.isLost = () => true;
  follower.member.consensus.step(refusal);
  follower.member.replicationSender.broadcastStatus();
  cluster.settle();
  assert.equal(observer.member.consensus.term, term);
});

test("a linearizable read waits for the source, then for another source, and never returns stale data", async () => {
  const { cluster, observer } = await observed();
  const events = watch(cluster, observer);
  const source = sourceOf(cluster, observer);
  // The source still receives heartbeats, so only its replication lag disqualifies it.
  cluster.isLost = ({ to, entries }) => to === source.id && entries.length > 0;
  put(cluster, cluster.leader, "new");
  const read = observer.send(RANGE, RangeRequest, { key: KEY });
  cluster.advance(500);
  assert.equal(read.status, null);
  assert.equal(get(cluster, observer, true), "");
  cluster.advance(2000);
  assert.equal(RangeResponse.decode(read.messages[0]!).count, 1);
  assert.notEqual(sourceOf(cluster, observer), source);
  assert.deepEqual(events(), ["new"]);
});

test("an observer's linearizable read needs no message between the members", async () => {
  const { cluster, observer } = await observed();
  put(cluster, cluster.leader, "new");
  cluster.advance(10);
  cluster.isLost = () => true;
  assert.equal(get(cluster, observer), "new");
});

test("an observer that reaches only a deposed leader and its last follower serves no linearizable read", async () => {
  const { cluster, observer } = await observed({}, 5);
  put(cluster, cluster.leader, "old");
  cluster.advance(10);
  const old = cluster.leader;
  const [last, ...others] = cluster.followers as [ClusterMachine, ...ClusterMachine[]];
  const isOld = (id: bigint) => id === old.id || id === last.id;
  for (const machine of others) observer.unreached.add(machine);
  cluster.isLost = ({ from, to }) => isOld(from) !== isOld(to);
  for (const { member } of others) member.consensus.forgetLeader();
  others[0]!.member.consensus.campaign();
  cluster.settle();
  put(cluster, others[0]!, "new");
  assert.ok(old.member.consensus.isLeader);
  assert.throws(() => get(cluster, observer), /waits/);
});

test("an observer that loses its followers during a quorum read retries at the leader alone", async () => {
  const { cluster, observer } = await observed();
  put(cluster, cluster.leader, "new");
  cluster.advance(10);
  for (const machine of cluster.followers) observer.unreached.add(machine);
  const read = observer.send(RANGE, RangeRequest, { key: KEY });
  cluster.advance(600);
  assert.equal(read.status?.code, 0);
});

test("an observer that cannot reach the leader writes and reads through a follower", async () => {
  const { cluster, observer } = await observed();
  observer.unreached.add(cluster.leader);
  cluster.advance(1100);
  put(cluster, observer, "through");
  assert.equal(get(cluster, observer), "through");
});

test("a write lost in a leader failure is applied exactly once under the next leader", async () => {
  const { cluster, observer } = await observed();
  cluster.partition(cluster.leader);
  const call = observer.send(PUT, PutRequest, { key: KEY, value: KEY });
  cluster.advance(4000);
  assert.equal(call.status?.code, 0);
  assert.equal(cluster.call(observer, RANGE, RangeRequest, { key: KEY }, RangeResponse).kvs[0]?.version, 1);
});

test("a partitioned observer serves its local data, rejects other requests, and catches up by a database transfer", async () => {
  const { cluster, observer } = await observed(SHORT_RAFT_LOG);
  const events = watch(cluster, observer);
  put(cluster, observer, "0");
  const fetchCount = observer.fetchCount;
  cluster.partition(observer);
  const read = observer.send(RANGE, RangeRequest, { key: KEY });
  cluster.advance(11_000);
  assert.equal(read.status?.code, 14);
  assert.equal(observer.member.consensus.leader, 0n);
  const values = Array.from({ length: 20 }, (_, i) => `${i + 1}`);
  for (const value of values) put(cluster, cluster.leader, value);
  cluster.advance(1000);
  assert.equal(get(cluster, observer, true), "0");
  cluster.reconnect(observer);
  cluster.advance(3000);
  assert.equal(observer.fetchCount, fetchCount + 1);
  assert.equal(get(cluster, observer), "20");
  assert.deepEqual(events(), ["0", ...values]);
});

test("an observer tries each member in turn as a database donor, including the leader", async () => {
  const cluster = await SimulatedCluster.serving(3, SHORT_RAFT_LOG, { snapshotHoldMs: 0 });
  for (let i = 0; i < 20; i++) put(cluster, cluster.leader, `${i}`);
  cluster.advance(1000);
  for (const { requests } of cluster.followers) {
    requests!.database = (_wish, done) => done({ kind: "failed", message: "no space left on device" });
  }
  const observer = await cluster.observe("o1");
  cluster.advance(2000);
  assert.equal(observer.fetchCount, 1);
  assert.equal(get(cluster, observer), "19");
});

for (const [name, snapshotHoldMs, observerCount] of [
  ["for longer than the member waits for a follower", 1000, 1],
  ["while the member gives a newer one to another", 30_000, 2],
] as const) {
  // covers: SN-05
  test(`an observer that loads a database ${name} needs no second transfer`, async () => {
    const cluster = await SimulatedCluster.serving(1, SHORT_RAFT_LOG, { snapshotHoldMs });
    const write = (ms: number): void => {
      for (let i = 0; i < ms / 100; i++) {
        put(cluster, cluster.leader, "v");
        cluster.advance(100);
      }
    };
    write(2000);
    const observers = [];
    for (let i = 0; i < observerCount; i++) {
      cluster.readingMs = 4000;
      observers.push(await cluster.observe(`o${i}`));
      write(2000);
    }
    write(8000);
    for (const { fetchCount, isReady } of observers)
      assert.deepEqual({ fetchCount, isReady }, { fetchCount: 1, isReady: true });
    assert.equal(cluster.leader.member.replicationSender.neededIndex, cluster.leader.member.consensus.appliedIndex);
  });
}

test("an observer stays with a source whose entries take seconds to arrive", async () => {
  const { cluster, observer } = await observed();
  cluster.partition(observer);
  cluster.advance(11_000);
  observer.streamBytesPerSecond = 100_000;
  cluster.reconnect(observer);
  cluster.advance(4000);
  const sources = new Set([observer.member.upstream!.sourceId]);
  put(cluster, cluster.leader, "v".repeat(1_000_000));
  for (let i = 0; i < 150; i++) {
    put(cluster, cluster.leader, "small");
    cluster.advance(100);
    sources.add(observer.member.upstream!.sourceId);
  }
  assert.equal(get(cluster, observer, true), "small");
  assert.equal(sources.size, 1);
});

test("an observer reports lag while its only member's status is queued after entries", async () => {
  const { cluster, observer } = await observed({}, 1);
  cluster.partition(observer);
  cluster.advance(11_000);
  observer.streamBytesPerSecond = 100_000;
  cluster.reconnect(observer);
  cluster.advance(4000);
  const upstream = observer.member.upstream!;
  put(cluster, cluster.leader, "v".repeat(1_000_000));
  cluster.advance(7000);
  assert.deepEqual([upstream.entriesBehind, upstream.behindMs > 3000], [1, true]);
  cluster.advance(5000);
  assert.deepEqual([upstream.entriesBehind, upstream.behindMs], [0, 0]);
});

test("observers started together from copies of one data directory each get their own response", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const copies = [await cluster.observe("o1"), await cluster.observe("o1")];
  cluster.advance(300);
  const grant = "/etcdserverpb.Lease/LeaseGrant";
  const calls = copies.map((each) => each.send(grant, LeaseGrantRequest, { ID: 7n, TTL: 60 }));
  cluster.settle();
  assert.deepEqual(
    calls.map(({ status }) => status?.code),
    [0, 9],
  );
});

test("an observer that has lost all members tries the seeds as they change", async () => {
  const { cluster, observer } = await observed({}, 1);
  const first = cluster.leader;
  observer.seeds = [peerUrlOf("gone")];
  observer.unreached.add(first);
  cluster.advance(6000);
  const add = "/etcdserverpb.Cluster/MemberAdd";
  cluster.call(first, add, MemberAddRequest, { peerURLs: [peerUrlOf("m2")] }, MemberAddResponse);
  await cluster.join("m2");
  observer.seeds = [peerUrlOf("gone"), peerUrlOf("m2")];
  cluster.advance(6000);
  put(cluster, observer, "found");
});

test("a member sends at most one window to an observer that stores nothing, and keeps accepting writes", async () => {
  const { cluster, observer } = await observed({}, 1);
  const { member } = cluster.leader;
  const before = member.consensus.appliedIndex;
  cluster.partition(observer);
  for (let i = 0; i < 20; i++) put(cluster, cluster.leader, "v".repeat(500_000));
  assert.ok(member.replicationSender.neededIndex - before <= 9);
  cluster.advance(11_000);
  assert.deepEqual(member.replicationSender.observers, []);
  assert.equal(member.replicationSender.neededIndex, Number.POSITIVE_INFINITY);
});

test("an observer follows the cluster through the replacement of every member", async () => {
  const { cluster, observer } = await observed({}, 1);
  const first = cluster.leader;
  cluster.advance(6000);
  const add = "/etcdserverpb.Cluster/MemberAdd";
  cluster.call(observer, add, MemberAddRequest, { peerURLs: [peerUrlOf("m2")] }, MemberAddResponse);
  const second = await cluster.join("m2");
  cluster.advance(6000);
  first.member.consensus.transferLeadership(second.id);
  cluster.advance(6000);
  cluster.call(
    observer,
    "/etcdserverpb.Cluster/MemberRemove",
    MemberRemoveRequest,
    { ID: first.id },
    MemberRemoveResponse,
  );
  cluster.advance(1000);
  put(cluster, observer, "after");
  assert.equal(sourceOf(cluster, observer), second);
});

test("the members' quota applies to writes through an observer, and the observer's own quota does not", async () => {
  const cluster = await SimulatedCluster.serving(3, { quotaBytes: 300_000 });
  const observer = await cluster.observe("o1", { quotaBytes: 1000 });
  cluster.advance(300);
  put(cluster, observer, "v".repeat(200_000));
  assert.throws(() => put(cluster, observer, "v".repeat(200_000)), /database space exceeded/);
  const alarms = () =>
    cluster.call(observer, "/etcdserverpb.Maintenance/Alarm", AlarmRequest, {}, AlarmResponse).alarms;
  assert.deepEqual(
    alarms().map(({ memberID }) => memberID),
    [cluster.leader.id],
  );
  cluster.call(observer, "/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: KEY }, DeleteRangeResponse);
  cluster.advance(1000);
  assert.deepEqual(alarms(), []);
});

test("an observer with a different learner limit than the cluster accepts no entry, and names the flag", async () => {
  const cluster = await SimulatedCluster.serving(3, { maxLearners: 3 });
  const observer = await cluster.observe("o1", { maxLearners: 1 });
  cluster.advance(3000);
  assert.match(observer.failure?.message ?? "", /--max-learners=3/);
  assert.equal(observer.member.consensus.appliedIndex, 0);
});

for (const [name, putCount] of [
  ["fewer entries", 1],
  ["as many entries", 5],
  ["more entries", 9],
] as const) {
  test(`an observer accepts nothing from a cluster that was re-created with the same ID and has ${name}`, async () => {
    const { cluster, observer } = await observed({}, 1);
    for (let i = 0; i < 5; i++) put(cluster, cluster.leader, "old");
    const again = await SimulatedCluster.serving(1);
    again.advance(5);
    for (let i = 0; i < putCount; i++) put(again, again.leader, "new");
    cluster.partition(observer);
    cluster.advance(11_000);
    cluster.machines[0] = again.leader;
    cluster.reconnect(observer);
    const read = observer.send(RANGE, RangeRequest, { key: KEY });
    for (let i = 0; i < 80; i++) {
      cluster.advance(100);
      again.advance(100);
    }
    assert.equal((observer.failure as { kind?: string } | null)?.kind, "ObserverDiverged");
    assert.notEqual(read.status?.code, 0);
    assert.equal(get(cluster, observer, true), "old");
  });
}

test("an observer that is ahead of a re-created cluster detects that through a follower", async () => {
  const { cluster, observer } = await observed();
  cluster.leader.member.consensus.transferLeadership(cluster.followers[0]!.id);
  cluster.advance(300);
  for (let i = 0; i < 5; i++) put(cluster, cluster.leader, "old");
  const again = await SimulatedCluster.serving(3);
  cluster.partition(observer);
  cluster.advance(11_000);
  cluster.isLost = () => true;
  cluster.machines.splice(0, 3, ...again.machines);
  observer.unreached.add(again.leader);
  cluster.reconnect(observer);
  for (let i = 0; i < 80; i++) {
    cluster.advance(100);
    again.advance(100);
  }
  assert.equal((observer.failure as { kind?: string } | null)?.kind, "ObserverDiverged");
});

test("a history with more new revisions than new entries does not contain an observer's position", async () => {
  const { cluster, observer } = await observed({}, 1);
  put(cluster, observer, "1");
  const historyOf = ({ resources: deps, member }: ClusterMachine) => ({
    logStorage: deps.logStorage,
    state: member.state,
  });
  const position = positionOf(historyOf(observer), observer.member.consensus.lastEntry);
  for (let i = 0; i < 3; i++) put(cluster, cluster.leader, "2");
  const history = historyOf(cluster.leader);
  assert.ok(containsPosition(history, position));
  const { backend, store } = history.state;
  const raised = { ...history, state: { backend, store: { revision: store.revision + 1000 } } };
  assert.ok(!containsPosition(raised, position));
});

test("a learner started as an observer serves the requests that other learners reject", async () => {
  const cluster = await SimulatedCluster.serving(1, { observes: true });
  cluster.advance(6000);
  const request = { peerURLs: [peerUrlOf("m2")], isLearner: true };
  cluster.call(cluster.leader, "/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, request, MemberAddResponse);
  const learner = await cluster.join("m2");
  cluster.advance(2000);
  put(cluster, learner, "v");
  assert.equal(get(cluster, learner), "v");
  assert.ok(learner.member.isLearner);
});

test("a diverged observer reports the entries that it got from the old members after it met the new history", async () => {
  const { cluster, observer } = await observed();
  put(cluster, observer, "old");
  let reportedIndex = 0;
  const observerDiverged = ({ position }: ObserverHello): void => {
    reportedIndex = position!.index;
  };
  const again = await SimulatedCluster.serving(3, {}, { observerDiverged });
  const advance = (): void => {
    for (let i = 0; i < 80; i++) for (const each of [cluster, again]) each.advance(100);
  };
  const forced = again.machines.find(({ id }) => id === cluster.followers[0]!.id)!;
  again.advance(5);
  for (let i = 0; i < 5; i++) put(again, again.leader, "new");
  cluster.partition(observer);
  cluster.advance(11_000);
  cluster.isLost = ({ from, to }) => from === forced.id || to === forced.id;
  cluster.machines[again.machines.indexOf(forced)] = forced;
  cluster.reconnect(observer);
  advance();
  assert.equal(reportedIndex, observer.member.consensus.lastEntry.index);
  put(cluster, observer, "later");
  for (const each of cluster.machines) if (each !== forced) observer.unreached.add(each);
  advance();
  assert.equal((observer.failure as { kind?: string } | null)?.kind, "ObserverDiverged");
  assert.equal(reportedIndex, observer.member.consensus.lastEntry.index);
});
