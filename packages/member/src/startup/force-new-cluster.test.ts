import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemberAddRequest,
  MemberAddResponse,
  MemberRemoveRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
} from "@quorate/api/messages";
import { encodeChange } from "@quorate/membership";
import { ManualPlatform } from "@quorate/platform/simulated";
import { decodeConfChange, Entry, EntryType, encodeConfChange, index, term } from "@quorate/raft";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import type { SimulatedMachine } from "../testing/simulated-machine.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { forcedEntries, type Survivor, usableWitness } from "./force-new-cluster.ts";

const PUT = "/etcdserverpb.KV/Put";
const RANGE = "/etcdserverpb.KV/Range";
const everything = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const pair = (key: string): { key: Buffer; value: Buffer } => ({ key: Buffer.from(key), value: Buffer.from("v") });

function force(machine: SimulatedMachine, forceNewCluster = true): void {
  machine.settings = { ...machine.settings, forceNewCluster };
}

/** Restarts one machine of a cluster on its own platform, where no peer responds. */
async function startAlone(
  machine: SimulatedMachine,
  survivors: readonly Survivor[] = [],
  hooks: { onForcing?: () => void } = {},
): Promise<() => void> {
  const platform = new ManualPlatform();
  const opening = machine.openOver({ clock: platform, timers: platform, survivors, ...hooks });
  opening.catch(() => {});
  for (let i = 0; i < 100; i++) {
    machine.disk.runPending();
    await Promise.resolve();
  }
  (await opening)!.start();
  const settle = (): void => {
    while (platform.runTurn() || machine.disk.pendingCount > 0 || machine.databases.step()) machine.disk.runPending();
  };
  settle();
  return settle;
}

function memberCount({ member }: SimulatedMachine): number {
  return member.state.membership.members().length;
}

// covers: MB-11 (etcd#20339, etcd#20896)
test("a member whose cluster is gone continues alone with every acknowledged write", async () => {
  const cluster = await SimulatedCluster.serving(3);
  for (const key of ["a", "b", "c"]) cluster.call(cluster.leader, PUT, PutRequest, pair(key), PutResponse);
  const [machine] = cluster.followers as [ClusterMachine];
  machine.crash();
  force(machine);
  const settle = await startAlone(machine);
  assert.deepEqual(
    machine.member.state.membership.members().map(({ id }) => id),
    [machine.id],
  );
  const put = machine.send(PUT, PutRequest, pair("d"));
  const range = machine.send(RANGE, RangeRequest, everything);
  settle();
  assert.equal(put.status!.code, 0);
  const { kvs } = RangeResponse.decode(range.messages[0]!, 0, range.messages[0]!.length);
  assert.deepEqual(kvs.map(({ key }) => String(key)).slice(0, 3), ["a", "b", "c"]);
});

// covers: MB-11
test("a sole voter that added a member just before it crashed does not have that member in its new cluster", async () => {
  const simulated = await SimulatedMember.serving();
  const request = { peerURLs: ["http://absent:2380"] };
  simulated.call("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, request, MemberAddResponse);
  // The change is applied, but neither storage nor the WAL's commit index records that.
  simulated.crash();
  force(simulated);
  await simulated.boot();
  assert.deepEqual(
    simulated.member.state.membership.members().map(({ id }) => id),
    [simulated.member.id],
  );
  simulated.call(PUT, PutRequest, pair("a"), PutResponse);
});

test("a sole voter loses no acknowledged write, even if it had a learner", async () => {
  const simulated = await SimulatedMember.serving();
  const request = { peerURLs: ["http://absent:2380"], isLearner: true };
  simulated.call("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, request, MemberAddResponse);
  for (const key of ["a", "b"]) simulated.call(PUT, PutRequest, pair(key), PutResponse);
  simulated.crash();
  force(simulated);
  await simulated.boot();
  const { kvs } = simulated.call(RANGE, RangeRequest, everything, RangeResponse);
  assert.equal(kvs.length, 2);
});

test("a member whose WAL contains its own removal is rejected, and is left unchanged", async () => {
  const cluster = await SimulatedCluster.serving(3, { strictReconfigCheck: false });
  const machine = cluster.leader;
  cluster.partition(machine);
  machine.send("/etcdserverpb.Cluster/MemberRemove", MemberRemoveRequest, { ID: machine.id });
  cluster.settle();
  machine.crash();
  force(machine);
  await assert.rejects(startAlone(machine), /its WAL contains its own removal.*quorate cluster rescue/);
  force(machine, false);
  await startAlone(machine);
  assert.equal(memberCount(machine), 3);
});

test("a membership change in the WAL that every member rejects is ignored", async () => {
  const simulated = await SimulatedMember.serving({ settings: { strictReconfigCheck: false } });
  const add = (url: string, isLearner: boolean) =>
    simulated.call(
      "/etcdserverpb.Cluster/MemberAdd",
      MemberAddRequest,
      { peerURLs: [url], isLearner },
      MemberAddResponse,
    );
  add("http://absent:2380", true);
  // Removing the last voter is always rejected.
  simulated.send("/etcdserverpb.Cluster/MemberRemove", MemberRemoveRequest, { ID: simulated.member.id });
  simulated.settle();
  simulated.crash();
  force(simulated);
  await simulated.boot();
  assert.equal(memberCount(simulated), 1);
});

// covers: MB-19
test("while another member is running, the start is rejected and no member is removed", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [machine, other] = cluster.followers as [ClusterMachine, ClusterMachine];
  // These writes are in the WAL, but not flushed yet.
  for (const key of ["a", "b", "c"]) cluster.call(cluster.leader, PUT, PutRequest, pair(key), PutResponse);
  machine.crash();
  force(machine);
  const member = machine.member.state.membership.member(other.id)!;
  const url = member.peerUrls[0]!;
  await assert.rejects(startAlone(machine, [{ member, url, revision: 812 }]), (error: Error) => {
    assert.match(
      error.message,
      new RegExp(
        `are still running: ${member.name} at ${url}, with revision 812 \\(this one has revision between 1 and 8\\)`,
      ),
    );
    return true;
  });
  force(machine, false);
  await startAlone(machine);
  assert.equal(memberCount(machine), 3);
});

// covers: MB-19
test("a flag that is left in place takes effect once, and again only after a start without it", async () => {
  const simulated = new SimulatedMember();
  const add = (url: string): void => {
    const request = { peerURLs: [url], isLearner: true };
    simulated.call("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, request, MemberAddResponse);
    simulated.crash();
  };
  force(simulated);
  // The first start has no members to remove, but still uses up the flag.
  await simulated.boot();
  add("http://absent:2380");
  await simulated.boot();
  assert.equal(memberCount(simulated), 2);
  simulated.crash();

  force(simulated, false);
  await simulated.boot();
  simulated.crash();
  force(simulated);
  await simulated.boot();
  assert.equal(memberCount(simulated), 1);
  add("http://lost:2380");
  await simulated.boot();
  assert.equal(memberCount(simulated), 2);
});

// covers: MB-11
test("the new cluster's first entries remove all others, learners too, and add this member if it is missing", () => {
  const member = (id: bigint, isLearner = false) => ({ id, isLearner, peerUrls: [], name: "", clientUrls: [] });
  const changes = (...members: ReturnType<typeof member>[]): unknown[] =>
    forcedEntries({ self: 5n, members, term: term(4), lastIndex: 9 }).map((entry) => {
      const { type, nodeId, context } = decodeConfChange(entry.data);
      return [entry.term, entry.index, type, nodeId, Buffer.from(context).toString()];
    });
  assert.deepEqual(changes(member(7n), member(5n), member(3n, true)), [
    [4, 10, 1, 3n, ""],
    [4, 11, 1, 7n, ""],
  ]);
  assert.deepEqual(changes(member(7n)), [
    [4, 10, 0, 5n, '{"id":5,"peerURLs":["http://localhost:2380"]}'],
    [4, 11, 1, 7n, ""],
  ]);
  assert.deepEqual(changes(member(7n), member(5n, true)), [
    [4, 10, 0, 5n, '{"id":5,"peerURLs":null,"isPromote":true}'],
    [4, 11, 1, 7n, ""],
  ]);
  assert.deepEqual(changes(member(5n)), []);
});

test("a forced member continues without the witness of its cluster", async () => {
  const cluster = await SimulatedCluster.serving(2);
  cluster.addWitness();
  const [machine] = cluster.followers as [ClusterMachine];
  machine.crash();
  force(machine);
  await startAlone(machine);
  const { state, consensus } = machine.member;
  assert.deepEqual([state.membership.witness, state.confState.voters, consensus.isLeader], [null, [machine.id], true]);
});

test("a crash while the old witness is being fenced leaves the old cluster as it was", async () => {
  const cluster = await SimulatedCluster.serving(2);
  cluster.addWitness();
  const [machine] = cluster.followers as [ClusterMachine];
  machine.crash();
  force(machine);
  const crash = (): never => assert.fail("crashed");
  await assert.rejects(startAlone(machine, [], { onForcing: crash }), /crashed/);
  force(machine, false);
  await startAlone(machine);
  assert.equal(memberCount(machine), 2);
  assert.notEqual(machine.member.state.membership.witness, null);
});

test("a witness counts from the entry that adds it until its removal is known to be committed", async () => {
  const { state } = (await SimulatedCluster.serving(2)).leader.member;
  const witness = { id: 9n, location: "/share", voterCount: 2, sequence: 0 };
  const flushed = state.backend.flushedIndex;
  const entries = [encodeChange({ kind: "addWitness", witness }), encodeChange({ kind: "remove", id: 9n })].map(
    (change, at) =>
      new Entry(EntryType.ConfChange, term(2), index(flushed + 1 + at), encodeConfChange({ id: 0n, ...change })),
  );
  const found = (count: number, committedCount: number) =>
    usableWitness(state, entries.slice(0, count), flushed + committedCount, 1);
  assert.deepEqual(
    [found(0, 0), found(1, 0), found(2, 0), found(2, 1), found(2, 2)],
    [null, witness, witness, witness, null],
  );
});

// covers: MB-21 (etcd#22685)
test("a member whose database is ahead of its WAL is rejected, and no file is changed", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [machine] = cluster.followers as [ClusterMachine];
  const { disk } = machine;
  const files = (): [string, Uint8Array][] => disk.paths().map((path) => [path, Uint8Array.from(disk.contents(path))]);
  const oldWal = files().filter(([path]) => path.endsWith(".wal"));
  cluster.call(cluster.leader, PUT, PutRequest, pair("a"), PutResponse);
  cluster.advance(2000);
  machine.crash();
  for (const [path, bytes] of oldWal) disk.damage(path, 0, bytes);
  const before = files();
  force(machine);
  await assert.rejects(startAlone(machine), { kind: "WalCorrupt", message: /index \d+ is known/ });
  assert.deepEqual(files(), before);
});
