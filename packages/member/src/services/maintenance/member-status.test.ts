import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterMachine, SimulatedCluster } from "../../testing/simulated-cluster.ts";
import { memberStatusOf } from "./member-status.ts";

/** Starts the read of a health check, and returns the list to which its outcomes are added. */
function probe({ member }: ClusterMachine, { isSerializable = false } = {}): (string | null)[] {
  const outcomes: (string | null)[] = [];
  const status = memberStatusOf(member, { render: () => "", checked: () => {} });
  status.probeRead(isSerializable, (problem) => outcomes.push(problem));
  return outcomes;
}

test("an unfit member fails waiting and new health checks with the cause, but no serializable one", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const follower = cluster.followers[0]!;
  const unfit = ["this member is unfit: it hears from no leader"];
  cluster.isLost = ({ to }) => to === follower.id;
  cluster.advance(3000);
  const waiting = probe(follower);
  cluster.advance(2000);
  assert.deepEqual([waiting, probe(follower), probe(follower, { isSerializable: true })], [unfit, unfit, [null]]);

  cluster.isLost = () => false;
  cluster.advance(3000);
  const later = probe(follower);
  cluster.settle();
  assert.deepEqual([waiting, later], [unfit, [null]]);
});

test("a member that is as slow as the others passes once its read completes", async () => {
  const cluster = await SimulatedCluster.serving(3);
  cluster.isLost = () => true;
  cluster.advance(4500);
  const machine = cluster.machines.find(({ member }) => member.fitness.report.verdict === "impaired")!;
  const waiting = probe(machine);
  cluster.advance(200);
  cluster.isLost = () => false;
  cluster.advance(4000);
  assert.deepEqual(waiting, [null]);
});

test("a member that has long had no leader says so without waiting for a timeout", async () => {
  const cluster = await SimulatedCluster.serving(3);
  cluster.isLost = () => true;
  cluster.advance(8000);
  const outcomes = probe(cluster.machines[0]!);
  cluster.advance(100);
  assert.deepEqual(outcomes, ["this member cannot serve: it hears from no leader"]);
});

test("with the feature gate off, an unfit member passes once its read completes", async () => {
  const cluster = await SimulatedCluster.serving(3, { grayFailover: false });
  const follower = cluster.followers[0]!;
  cluster.isLost = ({ to }) => to === follower.id;
  cluster.advance(5000);
  assert.equal(follower.member.fitness.report.verdict, "unfit");

  const waiting = probe(follower);
  cluster.advance(200);
  cluster.isLost = () => false;
  cluster.advance(3000);
  assert.deepEqual(waiting, [null]);
});
