/** etcd and the releases without witness support are kept out while a cluster has a witness, and admitted afterwards. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { it } from "node:test";
import {
  type Cluster,
  type ClusterMember,
  LONG_RAFT_LOG,
  type Program,
  THIS_PROGRAM,
  withCluster,
} from "../harness/cluster.ts";
import { NODE, RunningCommand, runQuorate, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { filesIn } from "./file-hashes.ts";
import { release, withoutReleases } from "./release-builder.ts";

/** The last release without witness support. */
const EARLIER = "f942494b";
const UNSUPPORTED = /the cluster has a witness, which etcd and earlier Quorate releases do not support/;
const ADMITTED = /the data holds no witness any more/;
const LATER_FORMAT = /has format .*quorate-storage 3.*this program reads/;
/** The database is flushed only on demand, so no step may depend on a periodic flush. */
const FLAGS = ["--backend-batch-interval=1h", "--strict-reconfig-check=false", LONG_RAFT_LOG];
const skip = withoutReleases(EARLIER) || without("etcd 3.7");

it("a witness keeps etcd and an earlier release out until it is removed", { skip, timeout: 300_000 }, async () => {
  const earlier: Program = [NODE, release(EARLIER), "serve"];
  await withCluster({ size: 2, flags: FLAGS }, async (cluster) => {
    const [a, b] = await stopWithWitness(cluster, "SIGKILL");
    await assertDataRefused(b, earlier);
    for (const member of [a, b]) await startWith(member, THIS_PROGRAM);
    await cluster.untilHealthy();

    const joiner = await cluster.add({ program: earlier });
    await assertExits(joiner, UNSUPPORTED);
    const etcdLogStart = joiner.log.length;
    await startWith(joiner, [pathOf("etcd")]);
    await assertExits(joiner, UNSUPPORTED, etcdLogStart);
    await untilLogged(a, /rejected a peer without witness support/);
    const observer = await cluster.observe([], earlier);
    await untilLogged(observer, UNSUPPORTED);
    await until("a write succeeds", () =>
      a.calls.put("key", "value").then(
        () => true,
        () => false,
      ),
    );

    await changeWitness(cluster, "--remove");
    for (const member of [a, b]) await untilLogged(member, ADMITTED);
    await joiner.start();
    await cluster.untilHealthy();
    await b.end("SIGKILL");
    await startWith(b, earlier);
    for (const each of [joiner, b, observer]) {
      await each.untilHealthy();
      assert.equal(await each.calls.get("key", { serializable: true }), "value");
    }
  });
});

it("an earlier release refuses a database with a witness until --force-new-cluster has removed it", {
  skip,
  timeout: 300_000,
}, async () => {
  const earlier: Program = [NODE, release(EARLIER), "serve"];
  await withCluster({ size: 2 }, async (cluster) => {
    const [member] = await stopWithWitness(cluster, "SIGTERM");
    await assertDataRefused(member, earlier);
    await startWith(member, THIS_PROGRAM, ["--force-new-cluster"]);
    await untilLogged(member, ADMITTED);
    await member.end("SIGKILL");
    await startWith(member, earlier);
    await member.untilHealthy();
  });
});

/** Adds a witness to a cluster of two, and returns the stopped members. The first one was the last to run. */
async function stopWithWitness(cluster: Cluster, signal: NodeJS.Signals): Promise<[ClusterMember, ClusterMember]> {
  const [a, b] = cluster.members as [ClusterMember, ClusterMember];
  const location = join(a.directory, "witness");
  mkdirSync(location);
  await changeWitness(cluster, location);
  for (const member of [b, a]) await member.end(signal);
  return [a, b];
}

/** Neither a start, nor --force-new-cluster, nor a rescue by `earlier` changes the stopped member's files. */
async function assertDataRefused(member: ClusterMember, earlier: Program): Promise<void> {
  const data = join(member.directory, "data");
  const files = filesIn(data);
  for (const flags of [[], ["--force-new-cluster"]]) {
    const logStart = member.log.length;
    await startWith(member, earlier, flags);
    await assertExits(member, LATER_FORMAT, logStart);
  }
  const rescue = new RunningCommand(NODE, [release(EARLIER), "cluster", "rescue", `--data-dir=${data}`, "--yes"]);
  assert.notEqual((await rescue.end()).code, 0);
  assert.match(rescue.output, LATER_FORMAT);
  assert.deepEqual(filesIn(data), files);
}

async function changeWitness({ running }: Cluster, argument: string): Promise<void> {
  const endpoints = `--endpoints=${running.map(({ clientUrl }) => clientUrl)}`;
  const { code, stderr } = await runQuorate(["cluster", "witness", argument, endpoints]);
  assert.equal(code, 0, stderr);
}

function startWith(member: ClusterMember, program: Program, flags: readonly string[] = []): Promise<void> {
  member.program = program;
  return member.start(flags);
}

async function assertExits(member: ClusterMember, reason: RegExp, logStart = 0): Promise<void> {
  await until(`${member.name} exits`, () => member.hasExited);
  assert.equal((await member.ended()).code, 1);
  assert.match(member.log.slice(logStart), reason);
}

async function untilLogged(member: ClusterMember, text: RegExp): Promise<void> {
  await until(`${member.name} logs ${text}`, () => text.test(member.log));
}
