/** Tests of users and tokens in a cluster: when each member learns of a login on another member. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS, PermissionType } from "@quorate/api";
import {
  AuthUserDeleteRequest,
  AuthUserDeleteResponse,
  MemberAddRequest,
  MemberPromoteRequest,
  PutRequest,
  RangeRequest,
} from "@quorate/api/messages";
import { AuthClient, callWith } from "../../testing/auth-client.ts";
import type { FakeCall } from "../../testing/fake-call.ts";
import { type ClusterMachine, peerUrlOf, SimulatedCluster } from "../../testing/simulated-cluster.ts";
import type { MachineSettings } from "../../testing/simulated-machine.ts";

const RANGE = "/etcdserverpb.KV/Range";
const PUT = "/etcdserverpb.KV/Put";
const k = Buffer.from("k");

/** Returns a client for the Auth service of one machine of a cluster. */
function usersOf(cluster: SimulatedCluster, machine: ClusterMachine, token: string | null = null): AuthClient {
  const send: ClusterMachine["send"] = (path, type, request, call) => machine.send(path, type, request, call);
  return new AuthClient({ send, settle: () => cluster.settle() }, token);
}

/** Starts a cluster with auth enabled and a user u who may read k. Also returns root's token. */
async function guarded(size: number, settings: Partial<MachineSettings> = {}): Promise<[SimulatedCluster, AuthClient]> {
  const cluster = await SimulatedCluster.serving(size, settings);
  const users = usersOf(cluster, cluster.leader);
  users.addRole("r", [{ key: "k", permType: PermissionType.READ }]);
  users.add("u");
  users.grant("u", "r");
  users.enable();
  return [cluster, users];
}

function read(cluster: SimulatedCluster, machine: ClusterMachine, token: string, serializable = false): FakeCall {
  const call = machine.send(RANGE, RangeRequest, { key: k, serializable }, callWith(RANGE, token));
  cluster.settle();
  return call;
}

// covers: AU-02
test("a token is valid on every member, whichever member issued it", async () => {
  const [cluster] = await guarded(3);
  for (const machine of cluster.machines) {
    const token = usersOf(cluster, machine).logIn("u");
    for (const other of cluster.machines) assert.equal(read(cluster, other, token).status!.message, "");
  }
});

test("a member that has not applied a login yet waits for it before it checks the token", async () => {
  const [cluster, users] = await guarded(3);
  const [follower] = cluster.followers as [ClusterMachine];
  cluster.partition(follower);
  const token = users.logIn("u");
  const call = read(cluster, follower, token, true);
  assert.equal(call.status, null);
  cluster.reconnect(follower);
  cluster.advance(500);
  assert.equal(call.status!.message, "");
});

test("auth changes made while a linearizable read waits for ReadIndex apply to that read", async () => {
  const [cluster, users] = await guarded(3);
  const [follower] = cluster.followers as [ClusterMachine];
  const token = users.logIn("u");
  cluster.partition(follower);
  const waiting = read(cluster, follower, token);
  assert.equal(waiting.status, null);
  users.call("UserDelete", AuthUserDeleteRequest, { name: "u" }, AuthUserDeleteResponse);
  cluster.reconnect(follower);
  cluster.advance(1000);
  assert.equal(waiting.status!.message, ERRORS.InvalidAuthToken.message);
});

// covers: SN-13 (etcd#13206), AP-02, AP-11
test("a snapshot installs its users, and invalidates the tokens of users that it lacks", async () => {
  const [cluster, users] = await guarded(3, { snapshotCount: 10, snapshotCatchupEntries: 1 });
  const [follower] = cluster.followers as [ClusterMachine];
  const token = users.logIn("u");
  assert.equal(read(cluster, follower, token).status!.message, "");
  cluster.partition(follower);
  cluster.advance(3000);
  users.call("UserDelete", AuthUserDeleteRequest, { name: "u" }, AuthUserDeleteResponse);
  users.add("v");
  users.grant("v", "r");
  for (let i = 0; i < 3000; i++) {
    cluster.leader.send(PUT, PutRequest, { key: k, value: k }, callWith(PUT, users.token));
  }
  cluster.advance(1000);
  const { auth: old } = follower.member.state;
  cluster.reconnect(follower);
  for (let i = 0; i < 100 && follower.member.state.auth === old; i++) cluster.advance(100);
  assert.notEqual(follower.member.state.auth, old, "a snapshot was installed");
  cluster.advance(1000);
  assert.equal(follower.member.state.auth.revision, cluster.leader.member.state.auth.revision);
  assert.equal(read(cluster, follower, token).status!.message, ERRORS.InvalidAuthToken.message);
  const fresh = usersOf(cluster, follower).logIn("v");
  for (const machine of cluster.machines) assert.equal(read(cluster, machine, fresh).status!.message, "");
});

// covers: MB-14 (etcd#20874)
test("a promotion forwarded by a follower succeeds only for an administrator", async () => {
  const [cluster, users] = await guarded(2, { strictReconfigCheck: false });
  const [follower] = cluster.followers as [ClusterMachine];
  const add = "/etcdserverpb.Cluster/MemberAdd";
  const request = { peerURLs: [peerUrlOf("m9")], isLearner: true };
  cluster.leader.send(add, MemberAddRequest, request, callWith(add, users.token));
  cluster.settle();
  const joined = await cluster.join("m9");
  cluster.advance(10_000);
  const { id } = joined.member;
  const promote = (machine: ClusterMachine, token: string | null): string => {
    const path = "/etcdserverpb.Cluster/MemberPromote";
    const call = machine.send(path, MemberPromoteRequest, { ID: id }, callWith(path, token));
    cluster.advance(1000);
    return call.status?.message ?? "waits";
  };
  assert.equal(promote(follower, users.logIn("u")), ERRORS.PermissionDenied.message);
  // The leader checks the permission itself, even if the follower did not.
  for (const token of [null, "bad", users.logIn("u")]) {
    let outcome = "";
    cluster.leader.requests!.promote(id, token, (each) => {
      outcome = each.kind;
    });
    cluster.advance(1000);
    assert.equal(outcome, "failed", `with token ${token}`);
  }
  assert.equal(joined.member.isLearner, true);
  assert.equal(promote(follower, users.token), "");
  assert.equal(joined.member.isLearner, false);
});
