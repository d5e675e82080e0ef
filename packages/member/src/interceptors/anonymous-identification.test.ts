/** Quorate's client learns a member's IDs from an empty transaction, before it trusts that member with credentials. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TxnRequest, TxnResponse } from "@quorate/api/messages";
import { AuthClient } from "../testing/auth-client.ts";
import { SimulatedCluster } from "../testing/simulated-cluster.ts";

test("an unfit member answers an empty transaction without a token, and names itself and its cluster", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { leader } = cluster;
  const sick = cluster.followers[0]!;
  new AuthClient({ send: leader.send.bind(leader), settle: () => cluster.settle() }).enable();
  cluster.advance(500);
  cluster.partition(sick);
  cluster.advance(5000);
  assert.ok(sick.member.state.auth.isEnabled);
  assert.ok(sick.member.fitness.isRedirecting);

  const { header } = cluster.call(sick, "/etcdserverpb.KV/Txn", TxnRequest, {}, TxnResponse);
  assert.equal(header!.memberId, sick.id);
  assert.notEqual(header!.clusterId, 0n);
});
