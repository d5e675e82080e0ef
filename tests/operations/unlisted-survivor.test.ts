/** A cluster runs beside a member that it does not list, and therefore never calls. Its status must report the split. */
import assert from "node:assert/strict";
import { globSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { readCachedMemberList } from "../../packages/host/src/recovery/recovery-target.ts";
import { type Cluster, type ClusterMember, withCluster } from "../harness/cluster.ts";
import { until } from "../harness/processes.ts";
import { dataOf, FLAGS, has, put, quorate, untilStatus } from "./commands.ts";

const REPLACED = /Possible split brain: .* a recovery has made its cluster in place of this one.* is unverified/;
const UNKNOWN = /Possible split brain: .* does not know it as a member.* is unverified.* was reinstalled/;
const LEFT_OUT = /Possible split brain: .* a member that a recovery left out/;

/** Grows the cluster to two, stops both, and starts the first with an empty disk. */
async function reinstallFirst(cluster: Cluster): Promise<[ClusterMember, ClusterMember]> {
  const [a, b] = [cluster.members[0]!, await cluster.add()];
  await put(b, "only");
  await until("b has cached both members", () => readCachedMemberList(dataOf(b))?.members.length === 2);
  await Promise.all([a, b].map((each) => each.end("SIGKILL")));
  a.wipe();
  await a.start();
  await a.untilHealthy();
  return [a, b];
}

test("a reinstalled member reports one that asks it to repair a corrupt database", () =>
  withCluster({ size: 1, flags: FLAGS }, async (cluster) => {
    const [a, b] = await reinstallFirst(cluster);
    for (const path of globSync(join(dataOf(b), "member/db*/manifest"))) writeFileSync(path, "corrupt");
    // The member exits when its repair has failed, and is restarted as by a service manager.
    const restarts = setInterval(() => b.hasExited && void b.start(), 500);
    await untilStatus(a, UNKNOWN).finally(() => clearInterval(restarts));
    assert.match(b.log, /the database is corrupt/);
  }));

test("a member that was reinstalled with etcd's flags stops for the one with the data, and reports that one's rescue", () =>
  withCluster({ size: 1, flags: FLAGS }, async (cluster) => {
    const [a, b] = await reinstallFirst(cluster);
    const rescue = (code: number, flag: string) => quorate(code, "cluster", "rescue", `--data-dir=${dataOf(b)}`, flag);
    assert.match(await rescue(1, "--dry-run"), /reinstalled instead.*stop its member/);

    await b.start();
    await until("the reinstalled member stops", () => a.hasExited);
    assert.match(a.log, /it began a new cluster with an empty disk/);
    await untilStatus(b, /does not serve clients: waiting for/);
    assert.match(await rescue(0, "--yes"), /Done: 1 of 1 voter/);
    assert.ok(await has(b, "only"));
    // While a member starts, it has WAL entries that it has not applied. If b saw them, it would record them as possible writes.
    b.pause();
    a.wipe();
    await a.start();
    await a.untilHealthy();
    b.resume();
    assert.doesNotMatch(await untilStatus(a, REPLACED), /cluster (replace|rejoin|remove)/);
    assert.match(await untilStatus(b, LEFT_OUT), /stop the old cluster's members/);
    await a.end("SIGKILL");
    await untilStatus(b, /Everything is well/);
  }));
