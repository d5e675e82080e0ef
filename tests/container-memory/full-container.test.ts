/** Members whose containers fill up refuse what would get them killed, and can be freed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { smallCluster } from "./small-cluster.ts";

const OPTIONS = { skip: withoutMemoryCgroups(), timeout: 540_000 };

test("three members that fill 256 MiB each raise NOSPACE, and still delete all keys at once", OPTIONS, async (t) => {
  const cluster = await smallCluster(t, 256);

  await assert.rejects(cluster.fill(2_000_000), /database space exceeded/);
  t.diagnostic(`the alarm came at ${cluster.keyCount()} keys`);
  assert.ok(cluster.keyCount() > 750_000);

  await cluster.restartOne();
  assert.equal(await cluster.deleteAll(), cluster.keyCount());
  await cluster.freeSpace("--history");
  await cluster.assertEmptyAndAlive();
});

test(
  "a member that starts beyond its budget serves, refuses a large or endless delete, and is freed in parts",
  OPTIONS,
  async (t) => {
    const cluster = await smallCluster(t, 512, { names: ["a"] });
    await cluster.fill(1_150_000);

    const calls = await cluster.restartOne({ limitMiB: 256 });
    await calls.put("still", "serving");

    await assert.rejects(cluster.deleteAll(), /too little memory to delete so many keys at once/);

    const deleteInPages = async (): Promise<void> => {
      for (let end = 5000; end < cluster.keyCount(); end += 5000) await cluster.deleteBefore(end);
    };
    await assert.rejects(deleteInPages(), /too little memory to delete so many keys at once/);

    await cluster.freeSpace("big/");
    await cluster.assertEmptyAndAlive();
  },
);
