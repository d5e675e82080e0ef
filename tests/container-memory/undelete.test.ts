/** An undelete that runs in the container of a member, while that member replicates with two others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { MAIN } from "../harness/processes.ts";
import { smallCluster } from "./small-cluster.ts";

const OPTIONS = {
  skip: withoutMemoryCgroups() || (MAIN.endsWith(".ts") && "it needs the build, because stripping types takes memory"),
  timeout: 540_000,
};

test("200,000 keys are undeleted beside one of three members in 256 MiB each", OPTIONS, async (t) => {
  const cluster = await smallCluster(t, 256);
  await cluster.fill(200_000);
  assert.equal(await cluster.deleteAll(), 200_000);

  const undeleted = await cluster.runInContainer("undelete", "big/", "--since=1h", "--yes");
  assert.match(undeleted.stdout, /Put back 200,000 keys/);

  const counted = await cluster.run("get", "big/", "--prefix", "--count-only", "-w", "fields");
  assert.match(counted.stdout, /"Count" : 200000/);
  cluster.assertNoneKilled();
});
