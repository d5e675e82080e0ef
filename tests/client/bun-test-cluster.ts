/** An application's test with a TestCluster, which bun.test.ts runs under `bun test`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { TestCluster } from "../../packages/library/src/testing.ts";

test("a write survives a partition and a crash", async () => {
  await using cluster = await TestCluster.start();
  const leader = await cluster.leader();
  await using store = connect(leader.clientUrl, { discover: false, timeout: "30s" });
  await store.put("greeting", "hello");

  await cluster.partition([leader]);
  assert.notEqual((await cluster.leader()).name, leader.name);
  await cluster.heal();

  await leader.kill();
  await leader.restart();
  assert.equal((await store.get("greeting")).value, "hello");
});
