/** `quorate space free` in a cluster that also has a member of etcd. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, STABLE_LEADER } from "./harness/cluster.ts";
import { runQuorate } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

const VALUE = "x".repeat(100_000);

test("on an etcd endpoint, it finds a member that can report usage, and defragments the etcd member", {
  skip: without("etcd 3.6"),
}, async (t) => {
  const cluster = await Cluster.make({ size: 2, flags: ["--quota-backend-bytes=4000000", STABLE_LEADER] });
  t.after(() => cluster.dispose());
  const etcd = cluster.members[0]!;
  etcd.program = [pathOf("etcd")];
  await Promise.all(cluster.members.map((member) => member.start()));
  await cluster.untilHealthy();
  await assert.rejects(async () => {
    for (let i = 0; i < 1000; i++) await etcd.calls.put(`logs/${i}`, VALUE);
  }, /database space exceeded/);
  const { code, stdout, stderr } = await runQuorate([
    "space",
    "free",
    "logs/",
    "--yes",
    `--endpoints=${etcd.clientUrl}`,
  ]);
  assert.equal(code, 0, stdout + stderr);
  assert.match(stdout + stderr, /WRITTEN.*Defragmented m1\.\n(?!Defragmented).*Writes work/s);
  await etcd.calls.put("again", VALUE);
});
