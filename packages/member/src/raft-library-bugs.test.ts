/**
 * Replays scenarios in which other Raft libraries were reported to diverge or stall. Each test fails with the mutant
 * for its report (sim/mutants/raft-library-bugs.ts), which shows that the mutant is a real bug and which events the simulator
 * must produce.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemberRemoveRequest, PutRequest, PutResponse } from "@quorate/api/messages";
import { type Message, MessageType } from "@quorate/raft";
import { type ClusterMachine, SimulatedCluster } from "./testing/simulated-cluster.ts";

const PUT = "/etcdserverpb.KV/Put";
const REMOVE = "/etcdserverpb.Cluster/MemberRemove";
const WRITE = { key: Buffer.from("key"), value: Buffer.from("value") };
/** Long enough for several elections. */
const RECOVERY_MS = 8000;

function put(cluster: SimulatedCluster, machine: ClusterMachine): void {
  cluster.call(machine, PUT, PutRequest, WRITE, PutResponse);
}

function heal(cluster: SimulatedCluster): void {
  cluster.isLost = () => false;
  cluster.advance(RECOVERY_MS);
}

function assertEqualRevisions({ machines }: SimulatedCluster): void {
  const revisions = machines.map(({ member }) => member.state.store.revision);
  assert.equal(new Set(revisions).size, 1, `the members are at revisions ${revisions}`);
}

// hashicorp/raft#695
test("a write that arrives in the same turn as the next leader's heartbeat is applied by all members or by none", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const old = cluster.leader;
  const missed: Message[] = [];
  cluster.isLost = (message) => message.to === old.id && missed.push(message) > 0;
  old.member.consensus.transferLeadership(cluster.followers[0]!.id);
  cluster.advance(300);
  assert.equal(old.member.consensus.isLeader, true);

  old.send(PUT, PutRequest, WRITE);
  old.networkCallbacks!.step(missed.find(({ type }) => type === MessageType.Heartbeat)!);
  heal(cluster);
  assertEqualRevisions(cluster);
});

// hashicorp/raft#696
test("a leader that stepped down while its transferee was catching up accepts writes when it is re-elected", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const old = cluster.leader;
  const successor = cluster.followers[0]!;
  cluster.isLost = () => true;
  old.send(PUT, PutRequest, WRITE);
  cluster.settle();
  // Raft aborts a transfer after an election timeout, so it is requested again until the leader loses its quorum.
  for (let i = 0; i < 30 && old.member.consensus.isLeader; i++) {
    old.member.consensus.transferLeadership(successor.id);
    cluster.advance(100);
  }
  assert.equal(old.member.consensus.isLeader, false);
  heal(cluster);

  cluster.leader.member.consensus.transferLeadership(old.id);
  cluster.advance(300);
  assert.equal(cluster.leader.id, old.id);
  put(cluster, old);
});

// hashicorp/raft#697
test("a follower whose conflicting log extends beyond a snapshot accepts the entries after the snapshot", async () => {
  const cluster = await SimulatedCluster.serving(3, { snapshotCatchupEntries: 1 });
  const old = cluster.leader;
  cluster.partition(old);
  for (let i = 0; i < 30; i++) old.send(PUT, PutRequest, WRITE);
  cluster.advance(RECOVERY_MS);
  for (let i = 0; i < 5; i++) put(cluster, cluster.leader);
  cluster.advance(3000);

  // Add latency, so that a leader and a follower that reject each other forever cannot keep the clock from advancing.
  cluster.latencyMs = 10;
  const replaced = old.member.state.state;
  cluster.reconnect(old);
  cluster.advance(1000);
  assert.ok(old.member.state.state !== replaced, "a snapshot was installed");
  cluster.leader.send(PUT, PutRequest, WRITE);
  cluster.advance(3000);
  assertEqualRevisions(cluster);
});

// databendlabs/openraft#1796
test("two voters elect a leader although one has the longer log and the other the later term", async () => {
  const cluster = await SimulatedCluster.serving(2);
  const [longer, later] = [cluster.leader, cluster.followers[0]!];
  cluster.isLost = ({ type }) => type !== MessageType.TimeoutNow;
  longer.member.consensus.transferLeadership(later.id);
  // By then the leader has aborted the transfer, but has not yet lost its quorum.
  cluster.advance(1200);
  longer.send(PUT, PutRequest, WRITE);
  cluster.advance(3000);
  assert.ok(longer.member.consensus.lastEntry.index > later.member.consensus.lastEntry.index);
  assert.ok(later.member.consensus.term > longer.member.consensus.term);

  heal(cluster);
  put(cluster, later);
});

// databendlabs/openraft#2080
test("three of five voters elect a leader although one of them still receives the old leader's heartbeats", async () => {
  const cluster = await SimulatedCluster.serving(5);
  const old = cluster.leader;
  const [bridge, isolated] = cluster.followers as [ClusterMachine, ClusterMachine];
  cluster.partition(isolated);
  cluster.isLost = ({ from, to }) => [from, to].includes(old.id) && ![from, to].includes(bridge.id);
  cluster.advance(RECOVERY_MS);
  put(cluster, bridge);
});

// databendlabs/openraft#2091
test("a leader of two that stepped down before its own removal was committed is elected again, and completes it", async () => {
  const cluster = await SimulatedCluster.serving(2, { strictReconfigCheck: false });
  const [leaving, staying] = [cluster.leader, cluster.followers[0]!];
  cluster.isLost = () => true;
  leaving.send(REMOVE, MemberRemoveRequest, { ID: leaving.id });
  cluster.advance(3000);
  assert.equal(leaving.member.consensus.isLeader, false);

  heal(cluster);
  assert.equal(leaving.isRemoved, true);
  put(cluster, staying);
});
