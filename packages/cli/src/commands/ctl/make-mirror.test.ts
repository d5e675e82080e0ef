import assert from "node:assert/strict";
import { test } from "node:test";
import type { Cluster } from "@quorate/client/cluster";
import { isSameCluster } from "./make-mirror.ts";

/** A fake cluster that has only a cluster ID and leases. */
class FakeCluster {
  readonly leases: Set<bigint> = new Set();
  readonly clusterId: bigint;
  granted = 0n;

  constructor(clusterId: bigint) {
    this.clusterId = clusterId;
  }

  async call({ path }: { path: string }, { ID = 0n }: { ID?: bigint }): Promise<object> {
    const header = { clusterId: this.clusterId };
    if (path.endsWith("/LeaseTimeToLive")) return { header, TTL: this.leases.has(ID) ? 600 : -1 };
    if (path.endsWith("/LeaseRevoke")) this.leases.delete(ID);
    else this.leases.add(++this.granted + 70n);
    return { header, ID: this.granted + 70n };
  }
}

function same(source: FakeCluster, destination: FakeCluster): Promise<boolean> {
  const [one, other] = [source, destination].map((each) => each as unknown as Cluster);
  return isSameCluster(one!, other!, (_side, act) => act());
}

test("two connections to one cluster are detected by a temporary lease, not by the cluster ID alone", async () => {
  const cluster = new FakeCluster(7n);
  assert.equal(await same(cluster, cluster), true);
  assert.deepEqual([cluster.granted, cluster.leases.size], [1n, 0]);
  assert.equal(await same(cluster, new FakeCluster(7n)), false);
  const other = new FakeCluster(8n);
  assert.equal(await same(cluster, other), false);
  assert.equal(other.granted, 0n);
});
