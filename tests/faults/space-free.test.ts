/** `quorate space free` while a voter is cut off from its peers, and still answers clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterMember, withCluster } from "../harness/cluster.ts";
import { NamespacedNetwork, withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand, runQuorate, sleep, until } from "../harness/processes.ts";

const OPTIONS = { skip: withoutNamespaces(), timeout: 120_000 };
/** Longer than the default of --command-timeout. */
const LONG_ELECTION_MS = 7000;

interface Partition {
  readonly network: NamespacedNetwork;
  readonly leader: ClusterMember;
  readonly follower: ClusterMember;
  readonly command: RunningCommand;
}

/** Runs the command beside an isolated voter, and `meanwhile` with it. It must name that voter alone, and succeed. */
async function assertFrees(
  flags: readonly string[],
  meanwhile?: (partition: Partition) => Promise<void>,
): Promise<void> {
  const network = new NamespacedNetwork();
  await withCluster({ size: 3, network }, async (cluster) => {
    const leader = await cluster.leader();
    const [isolated, follower] = cluster.members.filter((member) => member !== leader) as [
      ClusterMember,
      ClusterMember,
    ];
    await leader.calls.put("logs/1", "x");

    for (const other of [leader, follower]) network.cutBothWays(isolated.host, other.host);
    await until("the isolated voter has no leader", async () => (await isolated.status()).leader === 0n);

    // `runQuorate` would replace the ten minutes for which the command waits for a compaction.
    const args = [MAIN, "space", "free", "logs/", "--yes", `--endpoints=${leader.clientUrl}`, ...flags];
    using command = new RunningCommand(NODE, args);
    await meanwhile?.({ network, leader, follower, command });
    await command.untilLineStartsWith("Writes work");

    const unchecked = command.printed.filter((line) => line.includes("has no leader, so it is not checked"));
    assert.deepEqual(
      unchecked.map((line) => line.split(" ")[0]),
      [isolated.name],
    );
    assert.equal(await leader.calls.get("logs/1"), undefined);
  });
}

test("it names a voter that has no leader, and does not wait for its compaction", OPTIONS, () => assertFrees([]));

test("it does so with a short --command-timeout too", OPTIONS, () => assertFrees(["--command-timeout=4s"]));

test("it waits out a long election among the other voters", OPTIONS, () =>
  assertFrees([], async ({ network, leader, follower, command }) => {
    await command.untilLineStartsWith("Compacted at");
    // The command polls the isolated voter for at least five seconds, and is past its first calls after one.
    await sleep(1000);

    network.cutBothWays(leader.host, follower.host);
    await sleep(LONG_ELECTION_MS);
    network.reconnect(leader.host, follower.host);
    network.reconnect(follower.host, leader.host);
  }),
);

test("it advises no further delete because of a voter that has not compacted yet", OPTIONS, async () => {
  const network = new NamespacedNetwork();
  // The isolated voter names its leader until its election timeout, and so only seems to lag.
  const flags = ["--election-timeout=30000", "--quota-backend-bytes=4000000", "--auto-disarm-nospace=false"];
  await withCluster({ size: 3, network, flags }, async (cluster) => {
    const leader = await cluster.leader();
    const lagging = await cluster.follower();
    await leader.calls.put("tmp/1", "x");
    await assert.rejects(async () => {
      for (let i = 0; i < 1000; i++) await leader.calls.put(`logs/${i}`, "x".repeat(100_000));
    }, /database space exceeded/);
    await until("the follower is full too", async () => (await lagging.status()).errors.length > 0);

    const free = (...args: string[]) =>
      runQuorate(["space", "free", ...args, "--yes", `--endpoints=${leader.clientUrl}`]);
    for (const other of cluster.members) if (other !== lagging) network.cutBothWays(lagging.host, other.host);
    const tooLittle = await free("tmp/", "--command-timeout=5s");
    assert.match(tooLittle.stderr, /Free another prefix/, "the other voters have compacted, and are still full");

    const { code, stderr } = await free("logs/", "--command-timeout=5s");
    assert.match(stderr, new RegExp(`${lagging.name} has not finished the compaction.*"quorate space free --history"`));
    assert.equal(code, 1);

    network.heal();
    const resumed = await free("--history");
    assert.match(resumed.stdout, /Writes work/, resumed.stderr);
  });
});
