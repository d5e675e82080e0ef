/** `space free` gets no physical compaction on a full volume, yet a full container needs finished ones. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { until } from "../harness/processes.ts";
import { Volume, withoutVolumes } from "../harness/volume.ts";
import { smallCluster } from "./small-cluster.ts";

test("a member whose container and volume are both full is freed by one command", {
  skip: withoutMemoryCgroups() || withoutVolumes(),
  timeout: 540_000,
}, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  const volume = new Volume(directory);
  const cluster = await smallCluster(t, 256, { names: ["a"], directory });
  t.after(() => {
    volume.dispose();
    rmSync(directory, { recursive: true });
  });

  await assert.rejects(cluster.fill(2_000_000), /database space exceeded/);
  const { bavail, bsize } = statfsSync(directory);
  const filler = join(directory, "filler");
  execFileSync("fallocate", ["--length", String(bavail * bsize - 40 * 1024 * 1024), filler]);
  const status = () => cluster.run("cluster", "status").catch((error) => error);
  await until("the volume is full", async () => /volume of the data directory/.test((await status()).stdout));

  const { stdout, stderr } = await cluster.run("space", "free", "big/", "--yes").catch((error) => error);
  assert.match(stdout, /Deleting in parts.*Deleted [\d,]+ keys/s, stdout + stderr);
  await cluster.assertEmptyAndAlive();
});
