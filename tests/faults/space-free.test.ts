/** `quorate space free` while a voter is cut off from its peers, and still answers clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterMember, withCluster } from "../harness/cluster.ts";
import { NamespacedNetwork, withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand, sleep, until } from "../harness/processes.ts";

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
