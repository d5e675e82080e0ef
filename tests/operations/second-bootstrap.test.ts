/** Machines lose their disks and start with their old flags, which bootstrap the same cluster ID a second time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { initialClusterOf } from "@quorate/local-cluster/member-flags";
import { type Cluster, type ClusterMember, type Program, THIS_PROGRAM, withCluster } from "../harness/cluster.ts";
import { NODE, runQuorate, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { LAST_RELEASE, release, withoutReleases } from "../upgrades/release-builder.ts";
import { at, dataOf, FLAGS, oneLine, quorate, untilReported, untilStatus } from "./commands.ts";

const lastRelease = (): Program => [NODE, release(LAST_RELEASE), "serve"];

async function get(member: ClusterMember, key: string): Promise<string> {
  return (await quorate(0, "ctl", "get", key, "--print-value-only", at(member))).trim();
}

async function historyAt(member: ClusterMember): Promise<string> {
  const status = () => runQuorate(["cluster", "status", "--write-out=json", at(member)]);
  return JSON.parse(await untilReported(status, /"history": ?"\w+-\w+"/)).history;
}

/** Grows the cluster from one member to three, and writes `owner=alice`. */
async function grow(cluster: Cluster): Promise<[ClusterMember, ClusterMember, ClusterMember]> {
  const a = cluster.members[0]!;
  const b = await cluster.add({ program: a.program });
  await cluster.untilHealthy();
  const c = await cluster.add({ program: a.program });
  await cluster.untilHealthy();
  await a.calls.put("owner", "alice");
  return [a, b, c];
}

/** Starts these members with empty disks, and lets them acknowledge writes. */
async function bootstrapAgain(...members: ClusterMember[]): Promise<void> {
  for (const member of members) {
    await member.end("SIGKILL");
    member.wipe();
    member.program = THIS_PROGRAM;
  }
  for (const member of members) await member.start();
  for (const member of members) await member.untilHealthy();
  await members[0]!.calls.put("owner", "bob");
  await members[0]!.calls.put("only-there", "kept");
}

async function bootstrapBesidePaused(a: ClusterMember, ...peers: ClusterMember[]): Promise<void> {
  for (const peer of peers) peer.pause();
  await bootstrapAgain(a);
  for (const peer of peers) peer.resume();
}

/** Merges the writes of {@link bootstrapAgain} into the cluster of `survivor`, where `owner` is a conflict. */
async function merge(second: ClusterMember, survivor: ClusterMember): Promise<void> {
  const command = ["cluster", "merge", `--data-dir=${dataOf(second)}`, at(survivor), "--yes"];
  assert.match(await quorate(1, ...command), /put +owner +bob +\(conflict/);
  assert.deepEqual([await get(survivor, "owner"), await get(survivor, "only-there")], ["alice", "kept"]);

  await quorate(0, ...command, "--overwrite");
  assert.equal(await get(survivor, "owner"), "bob");
}

test("a first member that has lost its disk stops when its peers reach it, is named, merged and replaced", () =>
  withCluster({ size: 1, flags: FLAGS }, async (cluster) => {
    const [a, b, c] = await grow(cluster);
    await bootstrapBesidePaused(a, b, c);

    await until("the second cluster stops", () => a.hasExited);
    assert.match(a.log, /it began a new cluster with an empty disk/);
    await cluster.untilHealthy();
    assert.deepEqual([await get(b, "owner"), await get(c, "owner")], ["alice", "alice"]);
    assert.match(await untilStatus(b, /lost its disk began a second cluster/), new RegExp(`held by ${a.peerUrl}`));

    await a.start();
    await until("the member refuses to start", () => a.hasExited);
    await merge(a, b);

    const replacement = quorate(0, "cluster", "replace", a.name, at(b), "--yes");
    await until("the replacement is awaited", async () =>
      /unstarted/.test(await quorate(0, "ctl", "member", "list", at(b))),
    );
    a.joins(initialClusterOf(cluster.members), "existing");
    await a.start();
    assert.match(await replacement, /Done: 3 of 3 voters answer/);
    await untilStatus(a, /Everything is well/);
    assert.equal(await historyAt(a), await historyAt(b));
  }));

test("a first member that was removed before it lost its disk is another history, and its old cluster stops it", () =>
  withCluster({ size: 1, flags: FLAGS }, async (cluster) => {
    const [a, b, c] = await grow(cluster);
    await cluster.remove(a);
    await until("the removed member exits", () => a.hasExited);
    await cluster.untilHealthy();
    const first = await historyAt(b);

    for (const peer of [b, c]) peer.pause();
    await bootstrapAgain(a);
    assert.notEqual(await historyAt(a), first);
    for (const peer of [b, c]) peer.resume();

    await until("the second cluster stops", () => a.hasExited);
    await untilStatus(b, /lost its disk began a second cluster/);
    await merge(a, b);
    await untilStatus(b, /Everything is well/);
  }));

test("a test restore on the machine of the removed first member does not stop the cluster", () =>
  withCluster({ size: 1, flags: FLAGS }, async (cluster) => {
    const [a, b, c] = await grow(cluster);
    const snapshot = `${dataOf(b)}.db`;
    await quorate(0, "snapshot", "save", snapshot, at(b));
    await cluster.remove(a);
    await until("the removed member exits", () => a.hasExited);

    for (const peer of [b, c]) await peer.end("SIGTERM");
    a.wipe();
    const names = [`--name=${a.name}`, `--initial-cluster=${initialClusterOf([a])}`];
    const urls = `--initial-advertise-peer-urls=${a.peerUrl}`;
    await quorate(0, "utl", "snapshot", "restore", snapshot, `--data-dir=${dataOf(a)}`, ...names, urls);
    await a.start();
    await a.untilHealthy();
    await a.calls.put("owner", "drill");

    // A member calls that address as soon as it is ready.
    for (const peer of [b, c]) await peer.start();
    await untilStatus(b, /Everything is well/);
    await b.calls.put("after", "1");
    assert.deepEqual([await get(b, "owner"), await get(c, "after"), await get(a, "owner")], ["alice", "1", "drill"]);
  }));

test("one of three members that has lost its disk does not vote, although no peer responded at its start", () =>
  withCluster({ size: 3, flags: FLAGS }, async (cluster) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await cluster.lead(a);
    await c.end("SIGKILL");
    await a.calls.put("owner", "alice");
    await Promise.all([a, b].map((each) => each.end("SIGKILL")));

    const earlierLength = a.log.length;
    a.wipe();
    await a.start();
    await until("the member has bootstrapped", () => /is starting a new election/.test(a.log.slice(earlierLength)));
    await c.start();
    await until("the member exits", () => a.hasExited);
    assert.match(a.log, /log lacks entries that it had confirmed/);

    await b.start();
    await cluster.untilHealthy();
    assert.deepEqual([await get(b, "owner"), await get(c, "owner")], ["alice", "alice"]);
  }));

test("two of three members that have lost their disks never mix with the third, and status names it", () =>
  withCluster({ size: 3, flags: FLAGS }, async (cluster) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await cluster.lead(c);
    await c.calls.put("owner", "alice");
    await c.calls.put("only-before", "kept");
    c.pause();
    await bootstrapAgain(a, b);
    c.resume();

    assert.match(await untilStatus(a, /has this cluster's ID, and data of another history/), new RegExp(c.peerUrl));
    const both = await runQuorate(["cluster", "status", `--endpoints=${a.clientUrl},${c.clientUrl}`]);
    assert.notEqual(both.code, 0);
    assert.match(oneLine(both.stdout), /belongs to another cluster/);
    assert.deepEqual([await get(a, "owner"), await get(b, "owner"), await get(a, "only-before")], ["bob", "bob", ""]);

    await c.end("SIGTERM");
    await quorate(1, "cluster", "merge", `--data-dir=${dataOf(c)}`, at(a), "--yes");
    assert.deepEqual([await get(a, "owner"), await get(a, "only-before")], ["bob", "kept"]);
  }));

test(
  "a cluster that began with the last release gets an identity once it is upgraded",
  { skip: withoutReleases(LAST_RELEASE) },
  () =>
    withCluster({ size: 1, flags: FLAGS, program: lastRelease() }, async (cluster) => {
      const [a, b, c] = await grow(cluster);
      const restart = async (member: ClusterMember, program: Program): Promise<void> => {
        await member.end("SIGTERM");
        member.program = program;
        await member.start();
        await cluster.untilHealthy();
      };
      for (const member of [a, b, c]) await restart(member, THIS_PROGRAM);
      const history = await historyAt(a);

      await restart(b, lastRelease());
      await b.calls.put("owner", "alice");
      await restart(b, THIS_PROGRAM);
      assert.deepEqual([await historyAt(b), await historyAt(c)], [history, history]);

      await bootstrapBesidePaused(a, b, c);
      await until("the second cluster stops", () => a.hasExited);
      await untilStatus(b, /lost its disk began a second cluster/);
    }),
);

for (const [peers, skip, programOf] of [
  ["the last release", withoutReleases(LAST_RELEASE), lastRelease],
  ["etcd", without("etcd 3.6"), (): Program => [pathOf("etcd")]],
] as const) {
  test(`a first member that has lost its disk stops serving when a leader of ${peers} reaches it`, { skip }, () =>
    withCluster({ size: 1, flags: FLAGS, program: programOf() }, async (cluster) => {
      const [a, b, c] = await grow(cluster);
      await bootstrapBesidePaused(a, b, c);

      await until("the second cluster stops", () => /waits until \\?"quorate cluster merge/.test(a.log));
      assert.notEqual((await runQuorate(["ctl", "get", "owner", at(a), "--command-timeout=1s"])).code, 0);
      await b.untilHealthy();
      assert.equal(await get(b, "owner"), "alice");
      await merge(a, b);
    }),
  );
}
