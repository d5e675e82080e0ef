/**
 * Tests of leadership transfer, Status and Hash, and of downgrades: which are rejected, and their effect on every
 * member.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { DowngradeAction } from "@quorate/api";
import {
  DowngradeRequest,
  DowngradeResponse,
  HashKVRequest,
  HashKVResponse,
  MemberAddRequest,
  MemberRemoveRequest,
  MoveLeaderRequest,
  PutRequest,
  StatusRequest,
  StatusResponse,
} from "@quorate/api/messages";
import { type ClusterMachine, peerUrlOf, SimulatedCluster } from "../../testing/simulated-cluster.ts";
import { SimulatedMember } from "../../testing/simulated-member.ts";

const MOVE = "/etcdserverpb.Maintenance/MoveLeader";

function status(cluster: SimulatedCluster, machine: ClusterMachine) {
  return cluster.call(machine, "/etcdserverpb.Maintenance/Status", StatusRequest, {}, StatusResponse);
}

test("MoveLeader transfers leadership to a voter, and responds without a header once that voter leads", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const old = cluster.leader;
  const [target] = cluster.followers as [ClusterMachine];
  const call = old.send(MOVE, MoveLeaderRequest, { targetID: target.id });
  cluster.advance(1000);
  assert.deepEqual([call.status, call.messages[0]!.length], [{ code: 0, message: "" }, 0]);
  assert.equal(cluster.leader, target);
  for (const machine of cluster.machines) assert.equal(status(cluster, machine).leader, target.id);
});

test("a transfer to the leader itself succeeds", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const call = cluster.leader.send(MOVE, MoveLeaderRequest, { targetID: cluster.leader.id });
  assert.equal(call.status!.code, 0);
});

test("only the leader can transfer leadership, and only to a voter", async () => {
  const cluster = await SimulatedCluster.serving(3);
  cluster.advance(6000);
  const [follower] = cluster.followers as [ClusterMachine];
  const notLeader = follower.send(MOVE, MoveLeaderRequest, { targetID: follower.id });
  assert.deepEqual(notLeader.status, { code: 9, message: "etcdserver: not leader" });
  cluster.leader.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, {
    peerURLs: [peerUrlOf("m4")],
    isLearner: true,
  });
  cluster.settle();
  const learner = cluster.leader.member.state.membership.learners()[0]!;
  for (const targetID of [99n, 0n, learner.id]) {
    const call = cluster.leader.send(MOVE, MoveLeaderRequest, { targetID });
    assert.deepEqual(call.status, { code: 9, message: "etcdserver: bad leader transferee" });
  }
});

test("a transfer to a member that does not take over fails at the request timeout", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [gone] = cluster.followers as [ClusterMachine];
  cluster.partition(gone);
  const call = cluster.leader.send(MOVE, MoveLeaderRequest, { targetID: gone.id });
  cluster.advance(6900);
  assert.equal(call.status, null);
  cluster.advance(200);
  const message = "etcdserver: request timed out, leader transfer took too long";
  assert.deepEqual(call.status, { code: 2, message });
});

test("writes are rejected immediately during a leadership transfer, and accepted again after it has failed", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [gone] = cluster.followers as [ClusterMachine];
  const { leader } = cluster;
  cluster.advance(6000);
  cluster.partition(gone);
  leader.send(MOVE, MoveLeaderRequest, { targetID: gone.id });
  cluster.advance(100);
  const dropped = { code: 2, message: "raft proposal dropped" };
  const put = leader.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a") });
  const remove = leader.send("/etcdserverpb.Cluster/MemberRemove", MemberRemoveRequest, { ID: gone.id });
  cluster.settle();
  assert.deepEqual([put.status, remove.status], [dropped, dropped]);
  cluster.advance(1000);
  const later = leader.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a") });
  cluster.settle();
  assert.equal(later.status!.code, 0);
});

test("a partitioned member reports that it has no leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  cluster.partition(follower);
  cluster.advance(3000);
  const { leader, errors, isLearner } = status(cluster, follower);
  assert.deepEqual([leader, errors, isLearner], [0n, ["etcdserver: no leader"], false]);
});

// covers: RA-19 (etcd#8975)
test("a write without a leader or quorum fails with etcd's error at the request timeout", async () => {
  const put = { key: Buffer.from("a"), value: Buffer.from("1") };
  const cluster = await SimulatedCluster.serving(3);
  const [follower, other] = cluster.followers as [ClusterMachine, ClusterMachine];
  const { leader } = cluster;
  cluster.advance(5000);
  cluster.partition(follower);
  cluster.advance(3000);
  const leaderless = follower.send("/etcdserverpb.KV/Put", PutRequest, put);
  cluster.partition(other);
  cluster.advance(100);
  const alone = leader.send("/etcdserverpb.KV/Put", PutRequest, put);
  cluster.advance(8000);
  assert.deepEqual(leaderless.status, { code: 4, message: "context deadline exceeded" });
  // The member has stepped down by then, so it cannot attribute the timeout to a failed leader or connection.
  assert.deepEqual(alone.status, { code: 14, message: "etcdserver: request timed out" });
});

test("a hash reports the revision that it covers, despite concurrent writes", async () => {
  const simulated = await SimulatedMember.serving();
  const put = (): void => {
    simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("k") });
  };
  for (let i = 0; i < 1500; i++) put();
  simulated.settle();
  const call = simulated.send("/etcdserverpb.Maintenance/HashKV", HashKVRequest, {});
  assert.equal(call.status, null);
  put();
  simulated.settle();
  const { header, hashRevision } = HashKVResponse.decode(call.messages[0]!);
  assert.deepEqual([header!.revision, hashRevision, simulated.member.state.store.revision], [1501, 1501, 1502]);
});

const DOWNGRADE = "/etcdserverpb.Maintenance/Downgrade";
const STATUS = "/etcdserverpb.Maintenance/Status";
const { VALIDATE, ENABLE, CANCEL } = DowngradeAction;

/** Sends a Downgrade request, and returns the version in the response or the error message. */
function ask(cluster: SimulatedCluster, action: number, version = "", machine = cluster.leader): string {
  try {
    return cluster.call(machine, DOWNGRADE, DowngradeRequest, { action, version }, DowngradeResponse).version;
  } catch (error) {
    return (error as Error).message;
  }
}

function stateOf(cluster: SimulatedCluster, machine: ClusterMachine): string {
  const { storageVersion, downgradeInfo } = cluster.call(machine, STATUS, StatusRequest, {}, StatusResponse);
  const { enabled, targetVersion } = downgradeInfo!;
  return `${machine.member.state.membership.clusterVersion} ${storageVersion} ${enabled} ${targetVersion}`.trim();
}

test("only the next lower minor version is a valid downgrade target, with etcd's errors", async () => {
  const cluster = await SimulatedCluster.serving(1);
  const invalid = "3: etcdserver: invalid downgrade target version";
  const table: [version: string, answer: string][] = [
    ["3.6", "3.7"],
    ["3.6.4", "3.7"],
    ["3.7.0", invalid],
    ["3.5", invalid],
    ["2.6", invalid],
    ["4.6", invalid],
    ["", "3: etcdserver: wrong downgrade target version format"],
    ["v3.6", "3: etcdserver: wrong downgrade target version format"],
  ];
  for (const [version, answer] of table) assert.equal(ask(cluster, VALIDATE, version), answer, version);
  for (const [version, answer] of table.slice(2)) assert.equal(ask(cluster, ENABLE, version), answer, version);
  assert.equal(ask(cluster, 7, "3.6"), "2: etcdserver: unknown method");
  assert.equal(stateOf(cluster, cluster.leader), "3.7.0 3.7.0 false");
});

// covers: LI-06
test("a downgrade lowers the cluster version and every storage version, and cancelling raises them again", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  assert.equal(ask(cluster, ENABLE, "3.6", follower), "3.7");
  cluster.advance(200);
  for (const machine of cluster.machines) assert.equal(stateOf(cluster, machine), "3.7.0 3.7.0 true 3.6.0");
  for (const action of [VALIDATE, ENABLE]) {
    assert.equal(ask(cluster, action, "3.6"), "9: etcdserver: cluster has a downgrade job in progress");
  }
  cluster.advance(5000);
  for (const machine of cluster.machines) assert.equal(stateOf(cluster, machine), "3.6.0 3.6.0 true 3.6.0");
  // The version stays at the target, however long it takes.
  cluster.advance(20_000);
  for (const machine of cluster.machines) assert.equal(stateOf(cluster, machine), "3.6.0 3.6.0 true 3.6.0");
  assert.equal(ask(cluster, VALIDATE, "3.5"), "9: etcdserver: cluster has a downgrade job in progress");

  assert.equal(ask(cluster, CANCEL), "3.6");
  cluster.advance(200);
  assert.equal(stateOf(cluster, follower), "3.6.0 3.6.0 false");
  cluster.advance(5000);
  for (const machine of cluster.machines) assert.equal(stateOf(cluster, machine), "3.7.0 3.7.0 false");
});

test("cancelling succeeds if no downgrade is in progress", async () => {
  const cluster = await SimulatedCluster.serving(1);
  assert.equal(ask(cluster, CANCEL), "3.7");
  assert.equal(stateOf(cluster, cluster.leader), "3.7.0 3.7.0 false");
});

test("the cluster version stays while a member is unreachable or is not one minor version above the target", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [silent, old] = cluster.followers as [ClusterMachine, ClusterMachine];
  cluster.partition(silent);
  assert.equal(ask(cluster, ENABLE, "3.6"), "3.7");
  cluster.advance(9000);
  assert.equal(stateOf(cluster, cluster.leader), "3.7.0 3.7.0 true 3.6.0");
  cluster.reconnect(silent);
  old.serverVersion = "3.6.14";
  cluster.advance(9000);
  assert.equal(stateOf(cluster, cluster.leader), "3.7.0 3.7.0 true 3.6.0");
});

test("a peer can query whether a downgrade is in progress", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const responses = (): string[] => {
    const fieldsOf: string[] = [];
    for (const machine of cluster.machines) {
      machine.requests!.downgradeEnabled((outcome) => fieldsOf.push(JSON.stringify(outcome)));
    }
    cluster.settle();
    return fieldsOf;
  };
  const of = (isEnabled: boolean): string => JSON.stringify({ kind: "answered", isEnabled });
  assert.deepEqual(responses(), [of(false), of(false), of(false)]);
  ask(cluster, ENABLE, "3.6");
  cluster.advance(200);
  assert.deepEqual(responses(), [of(true), of(true), of(true)]);
});

test("a downgrade in progress and the storage version survive a restart", async () => {
  const simulated = await SimulatedMember.serving();
  const call = (action: number): void => {
    simulated.call(DOWNGRADE, DowngradeRequest, { action, version: "3.6" }, DowngradeResponse);
  };
  const state = (): string => {
    const { storageVersion, downgradeInfo } = simulated.call(STATUS, StatusRequest, {}, StatusResponse);
    return `${storageVersion} ${downgradeInfo?.enabled} ${downgradeInfo?.targetVersion}`;
  };
  call(ENABLE);
  simulated.advance(5000);
  simulated.crash();
  await simulated.boot();
  assert.equal(state(), "3.6.0 true 3.6.0");
  assert.equal(simulated.stop(), null);
  await simulated.boot();
  assert.equal(state(), "3.6.0 true 3.6.0");
  call(CANCEL);
  simulated.advance(5000);
  assert.equal(state(), "3.7.0 false ");
});

// covers: ST-17
test("a database written by a newer server is rejected and left unchanged", async () => {
  const simulated = await SimulatedMember.serving();
  const { backend } = simulated.member.state;
  backend.put("meta", Buffer.from("storageVersion"), Buffer.from("3.8.0"));
  backend.applied(backend.appliedIndex, backend.appliedTerm);
  assert.equal(simulated.stop(), null);
  await assert.rejects(
    simulated.boot(),
    /the database has storage version 3\.8\.0, this server supports versions up to 3\.7\.0/,
  );
});
