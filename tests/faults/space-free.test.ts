/** `quorate space free` while a voter is cut off from its peers, and still answers clients. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { withCluster } from "../harness/cluster.ts";
import { NamespacedNetwork, withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, WAIT_TIMEOUT_MS } from "../harness/processes.ts";

test("it names a voter that has no leader, and does not wait for its compaction", {
  skip: withoutNamespaces(),
  timeout: 120_000,
}, async () => {
  const network = new NamespacedNetwork();
  await withCluster({ size: 3, network }, async (cluster) => {
    const leader = await cluster.leader();
    const isolated = await cluster.follower();
    await leader.calls.put("logs/1", "x");
    for (const other of cluster.members) if (other !== isolated) network.cutBothWays(isolated.host, other.host);

    // `runQuorate` would replace the ten minutes for which the command waits for a compaction.
    const args = [MAIN, "space", "free", "logs/", "--yes", `--endpoints=${leader.clientUrl}`];
    const { stdout, stderr } = spawnSync(NODE, args, { encoding: "utf8", timeout: WAIT_TIMEOUT_MS });

    assert.match(stdout, new RegExp(`${isolated.name} has no leader, so it is not checked.*Writes work`, "s"), stderr);
    assert.equal(await leader.calls.get("logs/1"), undefined);
  });
});
