/** Members apply a large delete or revocation within the memory limit of a small container. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse } from "@quorate/api/messages";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { smallCluster, watchOutcome } from "./small-cluster.ts";

const OPTIONS = { skip: withoutMemoryCgroups(), timeout: 540_000 };
const isSlow = (process.env.QUORATE_SLOW_TESTS ?? "") !== "";

async function deleteAtOnce(t: TestContext, limitMiB: number, keyCount: number): Promise<void> {
  const cluster = await smallCluster(t, limitMiB);
  await cluster.fill(keyCount);

  const startRevision = (await cluster.calls.put("other")) + 1;
  const liveWatch = watchOutcome(cluster.calls, { startRevision });
  assert.equal(await cluster.deleteAll(), keyCount);

  // The events do not fit, neither at once nor when the client comes back for them.
  assert.match(await liveWatch, /too little memory for the watch events/);
  assert.match(await watchOutcome(cluster.calls, { startRevision }), /too little memory for the watch events/);

  await assert.rejects(
    cluster.run("undelete", "big/", "--since=1h", "--yes"),
    /too little memory .* use longer prefixes/,
  );

  await cluster.restartOne();
  await cluster.freeSpace("--history");
  await cluster.assertEmptyAndAlive();
}

test("three members in 256 MiB each delete 750,000 keys at once, restart, and free the history", OPTIONS, (t) =>
  deleteAtOnce(t, 256, 750_000),
);

test(
  "three members in 512 MiB each do the same with 1.7 million keys",
  { ...OPTIONS, skip: isSlow ? OPTIONS.skip : "takes minutes; QUORATE_SLOW_TESTS=1 runs it" },
  (t) => deleteAtOnce(t, 512, 1_700_000),
);

test("three members in 256 MiB each revoke a lease of 450,000 keys, and restart", OPTIONS, async (t) => {
  const cluster = await smallCluster(t, 256);
  const { calls } = cluster;
  const { ID } = await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, {
    TTL: 3600,
  });
  await cluster.fill(450_000, ID);

  await calls.unary("etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, LeaseRevokeResponse, { ID });
  await cluster.restartOne();
  await cluster.assertEmptyAndAlive();
});
