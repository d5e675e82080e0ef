import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest, PutResponse } from "@quorate/api/messages";
import { SimulatedCluster } from "../testing/simulated-cluster.ts";

const MIB = 1024 * 1024;

test("members keep few large entries in memory, and the leader keeps more while a follower is inactive", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const write = (): void => {
    const request = { key: Buffer.from("k"), value: Buffer.alloc(MIB / 2) };
    for (let i = 0; i < 20; i++) {
      cluster.call(cluster.leader, "/etcdserverpb.KV/Put", PutRequest, request, PutResponse);
      cluster.advance(70);
    }
    cluster.advance(1000);
  };
  write();
  for (const { resources: parts } of cluster.followers) assert.ok(parts.logStorage.sizeBytes <= 8 * MIB);

  const away = cluster.followers[0]!;
  const { store } = away.member.state;
  cluster.partition(away);
  cluster.advance(2000);
  write();
  assert.ok(cluster.leader.resources.logStorage.sizeBytes > 10 * MIB);
  cluster.reconnect(away);
  cluster.advance(1000);
  assert.equal(away.member.state.store, store, "it needed no snapshot");
  assert.equal(store.revision, cluster.leader.member.state.store.revision);
  write();
  assert.ok(cluster.leader.resources.logStorage.sizeBytes <= 8 * MIB);
});
