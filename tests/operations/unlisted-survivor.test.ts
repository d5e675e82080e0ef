/** A cluster runs beside a member that it does not list, and therefore never calls. Its status must report the split. */
import assert from "node:assert/strict";
import { globSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { BuiltInCa } from "../../packages/server/src/pki/built-in-ca.ts";
import { readCachedMemberList } from "../../packages/server/src/recovery/recovery-target.ts";
import { type Cluster, type ClusterMember, withCluster } from "../harness/cluster.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { runQuorate, until } from "../harness/processes.ts";
import { type Machine, Machines } from "./simulated-machines.ts";

const REPLACED = /Possible split brain: .* a recovery has made its cluster in place of this one.* is unverified/;
const UNKNOWN = /Possible split brain: .* does not know it as a member.* is unverified.* was reinstalled/;
const LEFT_OUT = /Possible split brain: .* a member that a recovery left out/;
const WELL = /Everything is well/;

async function untilStatus(at: ClusterMember | Machine, text: RegExp): Promise<string> {
  let status = "";
  return until(`status says ${text}`, async () => {
    const { stdout } = await ("type" in at
      ? at.type("cluster", "status").end()
      : runQuorate(["cluster", "status", `--endpoints=${at.clientUrl}`]));
    status = stdout.replace(/\s+/g, " ");
    return text.test(status) && status;
  }).catch((cause) => assert.fail(`${cause}: ${status}`));
}

test("old voters report a rescued member that they have revoked", { skip: withoutNamespaces() }, async (t) => {
  const machines = new Machines();
  t.after(() => machines.dispose());
  const [survivor, ...old] = [await machines.add(), await machines.add(), await machines.add()] as const;
  await machines.during(async () => {
    await survivor.serve(["--address", survivor.address]).untilLogged(/ready to serve client requests/);
    const ca = new BuiltInCa(join(survivor.dataDirectory, "authority"));
    for (const each of old) {
      const token = ca.invite([`https://${survivor.address}:2380`], Date.now() + 3_600_000);
      await each.serve(["--address", each.address, "--join", token]).untilLogged(/this member votes now/);
    }
    await survivor.kill();
    for (const command of [`remove ${survivor.address}`, "certificates --rotate-ca"]) {
      const words = command.split(" ");
      await until(command, async () => (await old[0].type("cluster", ...words, "--yes").end()).code === 0);
    }
    for (const each of old) await each.kill();
    await survivor.run("cluster rescue --yes");
    await survivor.serve().untilLogged(/ready to serve client requests/);
    await survivor.run("put side new");
    for (const each of old) each.serve();
    assert.doesNotMatch(await untilStatus(old[0], REPLACED), /cluster (replace|rejoin|remove)/);
    await untilStatus(survivor, LEFT_OUT);
    await old[1].run("put side old");
    await survivor.kill();
    await untilStatus(old[0], WELL);
  });
});

/** Grows the cluster to two, stops both, and starts the first with an empty disk. Also returns the second's directory. */
async function reinstallFirst(cluster: Cluster): Promise<[ClusterMember, ClusterMember, string]> {
  const [a, b] = [cluster.members[0]!, await cluster.add()];
  const data = join(b.directory, "data");
  await until("b has cached both members", () => readCachedMemberList(data)?.members.length === 2);
  await Promise.all([a, b].map((each) => each.end("SIGKILL")));
  a.wipe();
  await a.start();
  await a.untilHealthy();
  return [a, b, data];
}

test("a reinstalled member reports one that asks it to repair a corrupt database", () =>
  withCluster({ size: 1 }, async (cluster) => {
    const [a, b, data] = await reinstallFirst(cluster);
    for (const path of globSync(join(data, "member/db*/manifest"))) writeFileSync(path, "corrupt");
    // The member exits when its repair has failed, and is restarted as by a service manager.
    const restarts = setInterval(() => b.hasExited && void b.start(), 500);
    await untilStatus(a, UNKNOWN).finally(() => clearInterval(restarts));
    assert.match(b.log, /the database is corrupt/);
  }));

test("a member that was reinstalled with etcd's flags reports the one with the data, before and after its rescue", () =>
  withCluster({ size: 1 }, async (cluster) => {
    const [a, b, data] = await reinstallFirst(cluster);
    await b.start();
    assert.doesNotMatch(await untilStatus(a, UNKNOWN), /cluster (replace|rejoin|remove)/);

    await Promise.all([a, b].map((each) => each.end("SIGKILL")));
    assert.equal((await runQuorate(["cluster", "rescue", "--yes", `--data-dir=${data}`])).code, 0);
    await b.start();
    await b.untilHealthy();
    await a.start();
    await untilStatus(a, REPLACED);
    await untilStatus(b, LEFT_OUT);
    await a.end("SIGKILL");
    await untilStatus(b, WELL);
  }));
