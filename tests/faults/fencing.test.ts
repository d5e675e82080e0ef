/** The members of a cluster that a restore has replaced stop taking writes, also if they are a majority on a slow link. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { Writer } from "../days/machines.ts";
import { type ClusterMember, withCluster } from "../harness/cluster.ts";
import { RelayedNetwork } from "../harness/network.ts";
import { runQuorate, until } from "../harness/processes.ts";

const SLOW = { delayMs: 700, jitterMs: 0, stallShare: 0, stallMs: 0 };

test("old members are fenced over a link whose round trip takes longer than any question may", (t) => {
  const network = new RelayedNetwork();
  return withCluster({ size: 3, network }, async (cluster) => {
    const [restored, ...old] = cluster.members as [ClusterMember, ...ClusterMember[]];
    const writer = new Writer(cluster.members.map(({ clientUrl }) => clientUrl));
    t.after(() => writer.stop());
    await writer.untilWritten();
    const backup = join(restored.directory, "backup.db");
    await runQuorate(["ctl", "snapshot", "save", backup, `--endpoints=${restored.clientUrl}`]);
    await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
    const data = join(restored.directory, "data");
    const restore = await runQuorate(["cluster", "restore", backup, `--data-dir=${data}`, "--yes"]);
    assert.equal(restore.code, 0, restore.stderr);
    await Promise.all(old.map((member) => member.start()));
    await Promise.all(old.map((member) => member.untilHealthy()));
    await writer.untilWritten();

    network.weather = SLOW;
    await restored.start();
    await until("the old members have exited", () => old.every(({ hasEnded }) => hasEnded));
    for (const { log } of old) assert.match(log, /the cluster was restored at .* and goes on without this member/);
    await restored.untilHealthy();
    // A response of an old member may be on its way.
    await writer.untilWritten();
    writer.restored(restore.stdout);
    await writer.verify(t);
  });
});
