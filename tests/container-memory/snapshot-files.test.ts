/** The commands that save and inspect a snapshot, in the container of a member. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { MAIN } from "../harness/processes.ts";
import { smallCluster } from "./small-cluster.ts";

const OPTIONS = {
  skip: withoutMemoryCgroups() || (MAIN.endsWith(".ts") && "it needs the build, because stripping types takes memory"),
  timeout: 540_000,
};

test("in 256 MiB, 700,000 keys are saved beside the member, and inspecting them exits first", OPTIONS, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const cluster = await smallCluster(t, 256);
  const file = join(directory, "saved.db");

  await cluster.fill(300_000);
  await cluster.runInContainer("snapshot", "save", file);
  const status = await cluster.runInContainer("utl", "snapshot", "status", file, "-w", "json");
  assert.equal(JSON.parse(status.stdout).totalKey, 300_000);
  await cluster.runInContainer("utl", "hashkv", file);

  await cluster.fill(700_000);
  await cluster.runInContainer("snapshot", "save", file);
  assert.deepEqual(readdirSync(directory), ["saved.db"]);

  const shortage = { code: 1, stderr: /not enough memory beside the member.*\n.*outside the member's container/ };
  await assert.rejects(cluster.runInContainer("utl", "snapshot", "status", file), shortage);
  await assert.rejects(cluster.runInContainer("utl", "hashkv", file), shortage);

  // The member is now nearly full. Whether or not it exits first, no member is killed.
  await cluster.fill(770_000);
  await cluster.runInContainer("snapshot", "save", file).catch(({ stderr }) => {
    assert.match(stderr, /not enough memory beside the member/);
  });
  assert.deepEqual(readdirSync(directory), ["saved.db"]);

  await cluster.calls.put("still", "serving");
  cluster.assertNoneKilled();
});
