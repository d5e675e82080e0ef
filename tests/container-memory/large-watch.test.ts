/** Watchers of a revision that does not fit into a small container are cancelled, and the member survives them. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { smallCluster, watchOutcome } from "./small-cluster.ts";

const OPTIONS = { skip: withoutMemoryCgroups(), timeout: 540_000 };
const CANCELLED = /too little memory for the watch events/;
const NO_PUT = 0;

async function filledMember(t: TestContext, keyCount: number, valueBytes: number) {
  const cluster = await smallCluster(t, 256, { names: ["a"], valueBytes });
  await cluster.fill(keyCount);
  const startRevision = (await cluster.calls.put("other")) + 1;
  return { cluster, startRevision };
}

test("a prev_kv watcher that comes back right after a restart is cancelled again", OPTIONS, async (t) => {
  const { cluster, startRevision } = await filledMember(t, 100_000, 2000);
  const request = { startRevision, prevKv: true };

  const live = watchOutcome(cluster.calls, request);
  await cluster.deleteAll();
  assert.match(await live, CANCELLED);

  const calls = await cluster.restartOne();
  for (let i = 0; i < 3; i++) assert.match(await watchOutcome(calls, request), CANCELLED);
  await cluster.assertEmptyAndAlive();
});

test("watchers with different options get all events of a revision or are cancelled", OPTIONS, async (t) => {
  const { cluster, startRevision } = await filledMember(t, 300_000, 32);
  const variants = [{}, { prevKv: true }, { filters: [NO_PUT] }, { prevKv: true, filters: [NO_PUT] }];

  const watches = variants.map((variant) => watchOutcome(cluster.calls, { startRevision, ...variant }));
  await cluster.deleteAll();
  for (const outcome of await Promise.all(watches)) {
    if (outcome !== "300000 events") assert.match(outcome, CANCELLED);
  }
  await cluster.assertEmptyAndAlive();
});
