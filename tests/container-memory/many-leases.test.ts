/** Members whose containers fill up with leases keep the memory for their expiry, and for a snapshot. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaseRevokeRequest, LeaseRevokeResponse } from "@quorate/api/messages";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { until } from "../harness/processes.ts";
import type { Calls } from "../harness/rpc.ts";
import { grant } from "./growth.ts";
import { keyOf, SHORT_RAFT_LOG, smallCluster } from "./small-cluster.ts";

test("three members that fill 256 MiB each with leased keys survive the end of all leases at once", {
  skip: withoutMemoryCgroups(),
  timeout: 540_000,
}, async (t) => {
  const cluster = await smallCluster(t, 256);
  const { calls } = cluster;
  const leases: bigint[] = [];
  const fillWithLeases = async (): Promise<void> => {
    while (cluster.keyCount() < 2_000_000) {
      const ID = await grant(calls);
      leases.push(ID);
      await cluster.fill(cluster.keyCount() + 5000, ID);
    }
  };

  await assert.rejects(fillWithLeases(), /database space exceeded/);
  t.diagnostic(`the alarm came at ${cluster.keyCount()} keys`);
  assert.ok(cluster.keyCount() > 450_000);

  // A leader proposes the same entries for leases that expire together.
  await Promise.all(leases.map((lease) => revoke(calls, lease)));
  await cluster.assertEmptyAndAlive();
});

test("three members in 256 MiB each send a snapshot of 150,000 keys with a lease each, and raise NOSPACE when more fill them", {
  skip: withoutMemoryCgroups(),
  timeout: 540_000,
}, async (t) => {
  const cluster = await smallCluster(t, 256, { flags: [SHORT_RAFT_LOG] });
  const { calls } = cluster;
  const leases: bigint[] = [];
  const putLeasedKey = async (): Promise<void> => {
    const lease = await grant(calls);
    leases.push(lease);
    await calls.put(keyOf(leases.length), "v".repeat(32), { lease });
  };
  const fillWithLeases = async (count: number): Promise<void> => {
    while (leases.length < count) await Promise.all(Array.from({ length: 125 }, putLeasedKey));
  };

  await fillWithLeases(150_000);
  const { process } = await cluster.leaveOneBehind(async () => {});
  await until("the follower has a snapshot", () => process.log.includes("applied snapshot"));

  await assert.rejects(fillWithLeases(2_000_000), /database space exceeded/);
  t.diagnostic(`the alarm came at ${leases.length} leases`);

  // A leader proposes at most 500 expiries at a time.
  while (leases.length > 0) await Promise.all(leases.splice(-500).map((lease) => revoke(calls, lease)));
  await cluster.assertEmptyAndAlive();
});

function revoke(calls: Calls, ID: bigint): Promise<unknown> {
  return calls.unary("etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, LeaseRevokeResponse, { ID });
}
