/** etcd is kept out while a cluster has a witness, and admitted afterwards. The last release shares such a cluster. */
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
import { NODE, runQuorate, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { LAST_RELEASE, release, withoutReleases } from "./release-builder.ts";

const UNSUPPORTED = /the cluster has a witness, which etcd/;
const ADMITTED = /the data holds no witness any more/;
/** The database is flushed only on demand, so no step may depend on a periodic flush. */
const FLAGS = ["--backend-batch-interval=1h", "--strict-reconfig-check=false", LONG_RAFT_LOG];

it("a witness keeps etcd out until it is removed", { skip: without("etcd 3.7"), timeout: 300_000 }, () =>
  withCluster({ size: 2, flags: FLAGS }, async (cluster) => {
    const [a, b] = await stopWithWitness(cluster);
    for (const member of [a, b]) await member.start();
    await cluster.untilHealthy();

    const joiner = await cluster.add({ program: [pathOf("etcd")] });
    await assertExits(joiner, UNSUPPORTED);
    await untilLogged(a, /rejected a peer without witness support/);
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
    assert.equal(await joiner.calls.get("key"), "value");
  }),
);

it("this release and the last one add a witness together, and open each other's data", {
  skip: withoutReleases(LAST_RELEASE),
  timeout: 300_000,
}, async () => {
  const last: Program = [NODE, release(LAST_RELEASE), "serve"];
  await withCluster({ size: 1, flags: FLAGS }, async (cluster) => {
    await cluster.promote(await cluster.add({ isLearner: true, program: last }));
    const [a, b] = await stopWithWitness(cluster);

    await startWith(a, last);
    await startWith(b, THIS_PROGRAM);
    await cluster.untilHealthy();
    await a.calls.put("key", "value");
    assert.equal(await b.calls.get("key"), "value");

    await changeWitness(cluster, "--remove");
    for (const member of [a, b]) await untilLogged(member, ADMITTED);
    await changeWitness(cluster, join(a.directory, "witness"));
  });
});

/** Adds a witness to a cluster of two, and returns the killed members. The first one was the last to run. */
async function stopWithWitness(cluster: Cluster): Promise<[ClusterMember, ClusterMember]> {
  const [a, b] = cluster.members as [ClusterMember, ClusterMember];
  const location = join(a.directory, "witness");
  mkdirSync(location);
  await changeWitness(cluster, location);
  for (const member of [b, a]) await member.end("SIGKILL");
  return [a, b];
}

async function changeWitness({ running }: Cluster, argument: string): Promise<void> {
  const endpoints = `--endpoints=${running.map(({ clientUrl }) => clientUrl)}`;
  const { code, stderr } = await runQuorate(["cluster", "witness", argument, endpoints]);
  assert.equal(code, 0, stderr);
}

function startWith(member: ClusterMember, program: Program): Promise<void> {
  member.program = program;
  return member.start();
}

async function assertExits(member: ClusterMember, reason: RegExp): Promise<void> {
  await until(`${member.name} exits`, () => member.hasExited);
  assert.equal((await member.ended()).code, 1);
  assert.match(member.log, reason);
}

async function untilLogged(member: ClusterMember, text: RegExp): Promise<void> {
  await until(`${member.name} logs ${text}`, () => text.test(member.log));
}
