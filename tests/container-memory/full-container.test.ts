/** Members whose containers fill up refuse what would get them killed, and can be freed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { smallCluster } from "./small-cluster.ts";

test("three members that fill 256 MiB each raise NOSPACE, refuse a large or endless delete, restart, and are freed in parts", {
  skip: withoutMemoryCgroups(),
  timeout: 540_000,
}, async (t) => {
  const cluster = await smallCluster(t, 256);

  await assert.rejects(cluster.fill(2_000_000), /database space exceeded/);
  t.diagnostic(`the alarm came at ${cluster.keyCount()} keys`);
  assert.ok(cluster.keyCount() > 1_000_000);

  await assert.rejects(cluster.deleteAll(), /too little memory to delete so many keys at once/);

  const deleteInPages = async (): Promise<void> => {
    for (let end = 5000; end < cluster.keyCount(); end += 5000) await cluster.deleteBefore(end);
  };
  await assert.rejects(deleteInPages(), /too little memory to delete so many keys at once/);

  await cluster.restartOne();
  await cluster.freeSpace("big/");
  await cluster.assertEmptyAndAlive();
});
