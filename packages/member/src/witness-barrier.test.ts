import assert from "node:assert/strict";
import { test } from "node:test";
import { DowngradeAction } from "@quorate/api";
import { DowngradeRequest, MemberRemoveRequest, MemberRemoveResponse } from "@quorate/api/messages";
import { encodeChange } from "@quorate/membership";
import { Entry, EntryType, encodeConfChange, index, term } from "@quorate/raft";
import { SimulatedCluster } from "./testing/simulated-cluster.ts";
import { WitnessBarrier } from "./witness-barrier.ts";

test("each member requires witness support until it has applied the removal and truncated its Raft log", async () => {
  const cluster = await SimulatedCluster.serving(2);
  const [a, b] = [cluster.leader, cluster.followers[0]!];
  const required = (): boolean[] => [a, b].map(({ member }) => member.requiresWitnessSupport);
  assert.deepEqual(required(), [false, false]);
  cluster.addWitness();
  cluster.advance(6000);
  assert.deepEqual(required(), [true, true]);
  const ID = a.member.state.membership.witness!.id;
  cluster.call(a, "/etcdserverpb.Cluster/MemberRemove", MemberRemoveRequest, { ID }, MemberRemoveResponse);
  const removalIndex = a.member.consensus.appliedIndex;
  assert.deepEqual(required(), [true, true]);
  cluster.advance(1000);
  assert.deepEqual(required(), [false, false]);
  for (const { member } of [a, b]) assert.ok(member.walWriter.markerIndex >= removalIndex);
});

test("a cluster with a witness rejects etcd's downgrade", async () => {
  const cluster = await SimulatedCluster.serving(2);
  cluster.addWitness();
  cluster.advance(6000);
  for (const action of [DowngradeAction.VALIDATE, DowngradeAction.ENABLE]) {
    const call = cluster.leader.send("/etcdserverpb.Maintenance/Downgrade", DowngradeRequest, {
      action,
      version: "3.6",
    });
    cluster.settle();
    assert.match(call.status!.message, /cannot downgrade a cluster with a witness/);
  }
});

test("the barrier is raised as soon as an entry that describes a witness enters the WAL", () => {
  const barrier = new WitnessBarrier({ state: { membership: { witness: null } } } as never);
  const witness = { id: 9n, location: "/share", voterCount: 2, sequence: 0 };
  const data = encodeConfChange({ id: 1n, ...encodeChange({ kind: "addWitness", witness }) });

  barrier.beforeSave([new Entry(EntryType.Normal, term(2), index(5), data)]);
  assert.equal(barrier.isRaised, false);

  barrier.beforeSave([new Entry(EntryType.ConfChange, term(2), index(5), data)]);
  assert.equal(barrier.isRaised, true);
});
