/** A follower installs the leader's snapshot in a container that cannot hold its old keys and the new ones. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RangeRequest, RangeResponse } from "@quorate/api/messages";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { ALL_KEYS, SHORT_RAFT_LOG, type SmallCluster, smallCluster } from "./small-cluster.ts";

const KEY_COUNT = 750_000;

/** Resolves with the number of keys that the follower has after it has missed `work`. */
async function countAfterMissing(cluster: SmallCluster, work: () => Promise<unknown>): Promise<number> {
  const { process, calls } = await cluster.leaveOneBehind(work);

  const counting = { ...ALL_KEYS, countOnly: true };
  const { count } = await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, counting);
  assert.match(process.log, /too little memory to load the snapshot beside the old keys/);
  cluster.assertNoneKilled();
  return count;
}

test("a follower with 750,000 keys in 256 MiB installs a snapshot of them, and one of their deletion", {
  skip: withoutMemoryCgroups(),
  timeout: 540_000,
}, async (t) => {
  const cluster = await smallCluster(t, 256, { flags: [SHORT_RAFT_LOG] });
  await cluster.fill(KEY_COUNT);

  assert.equal(await countAfterMissing(cluster, async () => {}), KEY_COUNT);
  assert.equal(await countAfterMissing(cluster, () => cluster.deleteAll()), 0);
});
