/** The members of a cluster that a restore or a rescue has replaced stop taking writes, also if they are a majority on a slow link. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { type ClusterMember, withCluster } from "../harness/cluster.ts";
import { RelayedNetwork } from "../harness/network.ts";
import { runQuorate, until } from "../harness/processes.ts";
import { Writer } from "../operations/simulated-machines.ts";

const SLOW = { delayMs: 700, jitterMs: 0, stallShare: 0, stallMs: 0 };

test("old members are fenced over a link whose round trip exceeds the request timeout", (t) => {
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

    network.conditions = SLOW;
    await restored.start();
    await until("the old members have exited", () => old.every(({ hasExited: hasEnded }) => hasEnded));
    for (const { log } of old) assert.match(log, /the cluster was restored at .* and goes on without this member/);
    await restored.untilHealthy();
    // A response of an old member may be on its way.
    await writer.untilWritten();
    writer.restored(restore.stdout);
    await writer.verify(t);
  });
});

test("members that are partitioned behind proxies during a rescue are fenced over a slow link, and status names their writes", (t) => {
  const network = new RelayedNetwork();
  return withCluster({ size: 3, network }, async (cluster) => {
    const [rescued, ...old] = cluster.members as [ClusterMember, ...ClusterMember[]];
    const writer = new Writer(
      old.map(({ clientUrl }) => clientUrl),
      { discover: false },
    );
    t.after(() => writer.stop());
    await writer.untilWritten();
    // This partitions the member that restarts from the other two, which keep their open connections to each other.
    await rescued.end("SIGTERM");
    network.unreachable = cluster.members.map(({ host }) => host);
    const rescue = await runQuorate(["cluster", "rescue", `--data-dir=${join(rescued.directory, "data")}`, "--yes"]);
    assert.equal(rescue.code, 0, rescue.stderr);
    await rescued.start();
    await rescued.untilHealthy();
    const store = connect(rescued.clientUrl);
    t.after(() => store.close());
    await store.put("side", "new");
    await writer.untilWritten();

    network.conditions = { ...SLOW, delayMs: 250 };
    network.unreachable = [];
    await until("the old members have exited", () => old.every(({ hasExited: hasEnded }) => hasEnded));
    for (const { log } of old) assert.match(log, /the cluster was rescued at .* and goes on without this member/);
    const endpoints = `--endpoints=${rescued.clientUrl}`;
    const status = await runQuorate(["cluster", "status", endpoints]);
    const holder = /On the machine of (\S+),/.exec(status.stdout.replace(/\s+/g, " "))?.[1];
    const data = join(old.find(({ peerUrl }) => peerUrl === holder)!.directory, "data");
    const merge = await runQuorate(["cluster", "merge", `--data-dir=${data}`, endpoints, "--yes"]);
    assert.equal(merge.code, 0, merge.stderr);
    await writer.verifyAt(store);
  });
});
