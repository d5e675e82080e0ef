import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest } from "@quorate/api/messages";
import { MessageType } from "@quorate/raft";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";

// covers: RA-24 (etcd#22607)
test("the appends of one batch reach a follower in order, each of them once", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  const callbacks = follower.networkCallbacks!;
  const indexes: number[] = [];
  let appends = 0;
  follower.networkCallbacks = {
    ...callbacks,
    step: (message) => {
      if (message.type === MessageType.App && message.entries.length > 0) {
        appends++;
        indexes.push(...message.entries.map(({ index }) => index));
      }
      callbacks.step(message);
    },
  };
  // No two of these entries fit in one message.
  const request = { key: Buffer.from("k"), value: Buffer.alloc(600_000) };
  for (let i = 0; i < 4; i++) cluster.leader.send("/etcdserverpb.KV/Put", PutRequest, request);
  cluster.settle();
  assert.equal(appends, 4);
  assert.deepEqual(
    indexes.map((index) => index - indexes[0]!),
    [0, 1, 2, 3],
  );
});
