/** Members whose containers fill up with leases keep the memory for their expiry, and for a snapshot. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse } from "@quorate/api/messages";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { until } from "../harness/processes.ts";
import { SHORT_RAFT_LOG, smallCluster } from "./small-cluster.ts";

test("three members that fill 256 MiB each with leased keys survive the end of all leases at once", {
  skip: withoutMemoryCgroups(),
  timeout: 540_000,
}, async (t) => {
  const cluster = await smallCluster(t, 256);
  const { calls } = cluster;
  const leases: bigint[] = [];
  const fillWithLeases = async (): Promise<void> => {
    while (cluster.keyCount() < 2_000_000) {
      const grant = { TTL: 3600 };
      const { ID } = await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, grant);
      leases.push(ID);
      await cluster.fill(cluster.keyCount() + 5000, ID);
    }
  };

  await assert.rejects(fillWithLeases(), /database space exceeded/);
  t.diagnostic(`the alarm came at ${cluster.keyCount()} keys`);
  assert.ok(cluster.keyCount() > 500_000);

  // A leader proposes the same entries for leases that expire together.
  const revoke = (ID: bigint) =>
    calls.unary("etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, LeaseRevokeResponse, { ID });
  await Promise.all(leases.map(revoke));
  await cluster.assertEmptyAndAlive();
});

test("three members in 256 MiB each send a snapshot of 120,000 leases, and raise NOSPACE when more fill them", {
  skip: withoutMemoryCgroups(),
  timeout: 540_000,
}, async (t) => {
  const cluster = await smallCluster(t, 256, { flags: [SHORT_RAFT_LOG] });
  const { calls } = cluster;
  let leaseCount = 0;
  const grant = async (): Promise<void> => {
    await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, { TTL: 3600 });
    leaseCount++;
  };
  const fillWithLeases = async (count: number): Promise<void> => {
    while (leaseCount < count) await Promise.all(Array.from({ length: 125 }, grant));
  };

  await fillWithLeases(120_000);
  const { process } = await cluster.leaveOneBehind(async () => {});
  await until("the follower has a snapshot", () => process.log.includes("applied snapshot"));

  await assert.rejects(fillWithLeases(2_000_000), /database space exceeded/);
  t.diagnostic(`the alarm came at ${leaseCount} leases`);
  await cluster.assertEmptyAndAlive();
});
