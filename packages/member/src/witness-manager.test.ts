import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemberAddRequest,
  MemberAddResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
  PutRequest,
  RangeRequest,
  RangeResponse,
} from "@quorate/api/messages";
import { index, MessageType, newWitnessRecord, RawNode, term, type WitnessRecord } from "@quorate/raft";
import { type ClusterMachine, peerUrlOf, SimulatedCluster } from "./testing/simulated-cluster.ts";
import { WitnessManager } from "./witness-manager.ts";

const RANGE = "/etcdserverpb.KV/Range";
const REMOVE = "/etcdserverpb.Cluster/MemberRemove";

/** Two voters, or `size`, with a witness. `a` is the leader. */
async function withWitness(size = 2, settings = {}) {
  const cluster = await SimulatedCluster.serving(size, settings);
  const witness = cluster.addWitness();
  cluster.advance(6000);
  /** Returns true if the put is acknowledged before any time passes. */
  const put = (machine: ClusterMachine, key = "k"): boolean => {
    const call = machine.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(key) });
    cluster.settle();
    return call.status?.code === 0;
  };
  /** Makes a linearizable read. */
  const has = (machine: ClusterMachine, key: string): boolean =>
    cluster.call(machine, RANGE, RangeRequest, { key: Buffer.from(key) }, RangeResponse).kvs.length === 1;
  const cutOff = (machine: ClusterMachine): void => {
    cluster.partition(machine);
    cluster.advance(3000);
  };
  const remove = (ID: bigint) =>
    cluster.call(cluster.leader, REMOVE, MemberRemoveRequest, { ID }, MemberRemoveResponse);
  const add = (name: string): Promise<ClusterMachine> => {
    const request = { peerURLs: [peerUrlOf(name)] };
    cluster.call(cluster.leader, "/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, request, MemberAddResponse);
    return cluster.join(name);
  };
  return { cluster, witness, a: cluster.leader, b: cluster.followers[0]!, put, has, cutOff, remove, add };
}

const statusOf = ({ member }: ClusterMachine) => member.consensus.witnessStatus!;

test("while both members are up, no request uses the witness, and its outage is only reported", async () => {
  const { cluster, witness, a, b, put, has } = await withWitness();
  assert.ok(put(a));
  assert.deepEqual([statusOf(a).problem, statusOf(b).problem], [null, null]);
  for (const machine of [a, b]) machine.witnessLink = () => {};
  cluster.advance(8000);
  assert.deepEqual([statusOf(a).problem, statusOf(b).problem], ["unreachable", "unreachable"]);
  assert.ok(put(b, "later") && has(a, "later"));
  assert.equal(witness.record!.sequence, 0);
});

for (const preVote of [true, false]) {
  test(`each member can fail in turn, and writes resume within 3 s (pre-vote: ${preVote})`, async () => {
    const { cluster, a, b, put, has, cutOff } = await withWitness(2, { preVote });
    assert.ok(put(a, "0"));
    for (const [i, victim] of [b, a, b, b, a].entries()) {
      const survivor = victim === a ? b : a;
      cutOff(victim);
      assert.ok(has(survivor, `${i}`) && put(survivor, `${i + 1}`));
      cluster.reconnect(victim);
      cluster.advance(15_000);
      assert.equal(statusOf(cluster.leader).isEngaged, false);
    }
  });
}

test("two sites of two members survive the loss of the leader's site", async () => {
  const { cluster, a, b, put, has, cutOff } = await withWitness(4);
  cutOff(b);
  assert.ok(put(a, "before") && !statusOf(a).isEngaged);
  cutOff(a);
  assert.ok(has(cluster.leader, "before") && put(cluster.leader));
});

test("if the members lose only each other, the leader continues and the follower serves no linearizable read", async () => {
  const { cluster, a, b, put, has } = await withWitness();
  const before = a.member.consensus.term;
  cluster.isLost = () => true;
  cluster.advance(3500);
  assert.throws(() => has(b, "k"), /waits/);
  cluster.advance(6500);
  assert.ok(put(a) && a.member.consensus.term === before);
  assert.throws(() => has(b, "k"), /waits/);
  assert.ok(b.member.fitness.isRedirecting);
});

test("a follower that responds but stores nothing does not block writes", async () => {
  const { cluster, a, put, has } = await withWitness();
  cluster.isLost = ({ type }) => type === MessageType.AppResp;
  assert.equal(put(a), false);
  cluster.advance(3000);
  assert.ok(has(a, "k"));
});

test("a failover completes on storage that takes 700 ms for each operation", async () => {
  const { cluster, a, b, put, cutOff } = await withWitness();
  b.witnessLink = ({ execute }) => cluster.platform.after(700, () => execute()());
  cutOff(a);
  cluster.advance(3000);
  assert.ok(put(b));
});

test("a member that missed writes does not lead, and the member that has them does", async () => {
  const { cluster, a, b, put, has, cutOff } = await withWitness();
  cutOff(b);
  assert.ok(put(a));
  cluster.partition(a);
  cluster.reconnect(b);
  cluster.advance(30_000);
  assert.equal(b.member.leadership.lastElectedMs, null);
  cluster.reconnect(a);
  cluster.advance(3000);
  assert.ok(has(b, "k"));
});

test("nothing is committed on an engagement whose response was lost", async () => {
  const { cluster, witness, a, b, put, cutOff } = await withWitness();
  a.witnessLink = ({ execute, fail, isWrite }) =>
    cluster.platform.nextTurn(() => {
      const respond = execute();
      (isWrite ? fail : respond)();
    });
  cutOff(b);
  assert.equal(witness.record!.lastIndex, null);
  assert.equal(put(a), false);
});

test("a release that arrives after the next engagement has no effect", async () => {
  const { cluster, witness, a, b, put, cutOff } = await withWitness();
  cutOff(b);
  const late: (() => void)[] = [];
  a.witnessLink = ({ execute, fail, isWrite }) => {
    if (isWrite) late.push(execute);
    cluster.platform.nextTurn(isWrite ? fail : () => execute()());
  };
  cluster.reconnect(b);
  cluster.advance(4000);
  assert.ok(late.length > 0 && !statusOf(a).isEngaged);
  cluster.partition(b);
  cluster.advance(700);
  a.witnessLink = null;
  cluster.advance(300);
  assert.ok(put(a));
  for (const execute of late) execute();
  assert.equal(witness.record!.lastIndex, null);
});

const BAD_RECORDS: [string, (record: WitnessRecord) => WitnessRecord | null][] = [
  ["missing", () => null],
  ["foreign", (record) => ({ ...record, clusterId: 5n })],
  ["foreign", (record) => ({ ...record, witnessId: 5n })],
  ["corrupt", (record) => ({ ...record, term: term(0) })],
  ["rolled back", newWitnessRecord],
];
for (const [i, [problem, replace]] of BAD_RECORDS.entries()) {
  test(`a record that is ${problem} gives no vote and is not overwritten (${i})`, async () => {
    const { cluster, witness, a, b, cutOff } = await withWitness();
    // This member learns of the record's later versions only from the Raft log.
    b.witnessLink = () => {};
    cutOff(b);
    cluster.reconnect(b);
    cluster.advance(5000);
    const bad = replace(witness.record!);
    witness.record = bad;
    b.witnessLink = null;
    cutOff(a);
    cluster.advance(10_000);
    assert.deepEqual([statusOf(b).problem, b.member.leadership.lastElectedMs, witness.record], [problem, null, bad]);
  });
}

test("an engaged leader continues while the storage is down, and stops if the record is lost", async () => {
  const { cluster, witness, a, b, put, cutOff } = await withWitness();
  cutOff(b);
  a.witnessLink = () => {};
  cluster.advance(20_000);
  assert.ok(put(a));
  witness.record = null;
  a.witnessLink = null;
  cluster.advance(3000);
  assert.equal(put(a), false);
});

test("neither the leader nor the witness can be removed while the other member is down", async () => {
  const { witness, a, b, cutOff, remove } = await withWitness();
  cutOff(b);
  for (const id of [a.id, witness.record!.witnessId]) assert.throws(() => remove(id), /unhealthy cluster/);
});

test("an engaged leader's own removal waits for the other member, which then leads", async () => {
  const { cluster, a, b, put, has, cutOff, remove } = await withWitness(2, { strictReconfigCheck: false });
  cutOff(b);
  assert.ok(put(a));
  assert.throws(() => remove(a.id), /waits/);
  cluster.reconnect(b);
  cluster.advance(500);
  assert.ok(b.member.state.membership.isRemoved(a.id));
  cutOff(a);
  assert.ok(has(b, "k") && put(b));
});

test("a dead member is replaced, and the witness protects the new one", async () => {
  const { cluster, a, b, put, has, cutOff, remove, add } = await withWitness();
  cutOff(b);
  remove(b.id);
  assert.ok(put(a));
  const c = await add("m3");
  cluster.advance(40_000);
  cutOff(a);
  assert.ok(has(c, "k") && put(c));
});

test("a witness is replaced by removing it and adding another", async () => {
  const { cluster, witness, a, b, put, cutOff, remove } = await withWitness();
  remove(witness.record!.witnessId);
  const next = cluster.addWitness();
  cutOff(a);
  assert.ok(put(b));
  assert.deepEqual([witness.record!.sequence, next.record!.leader], [0, b.id]);
});

test("a third voter retires the witness, once all three are up", async () => {
  const { cluster, a, b, add } = await withWitness();
  await add("m3");
  cluster.partition(b);
  cluster.advance(40_000);
  assert.notEqual(a.member.state.membership.witness, null);
  cluster.reconnect(b);
  cluster.advance(40_000);
  for (const { member } of cluster.machines) {
    assert.deepEqual([member.consensus.witnessStatus, member.state.confState.voters.length], [null, 3]);
  }
  assert.deepEqual(cluster.retiredLocations, ["memory"]);
});

test("a member that returns after the log was compacted catches up from a snapshot, and can then lead", async () => {
  const { cluster, a, b, put, has, cutOff } = await withWitness(2, { snapshotCount: 5, snapshotCatchupEntries: 1 });
  cutOff(b);
  for (let i = 0; i < 50; i++) {
    assert.ok(put(a, `${i}`));
    cluster.advance(500);
  }
  const before = b.member.state.state;
  cluster.reconnect(b);
  cluster.advance(5000);
  assert.notEqual(b.member.state.state, before, "a snapshot has replaced the state");
  cutOff(a);
  assert.ok(has(b, "49"));
});

test("of four members, a follower can lead with the votes of the witness and of the leader that engaged it", async () => {
  const { cluster, a, b, put, has, cutOff } = await withWitness(4);
  for (const machine of cluster.followers.slice(1)) cutOff(machine);
  assert.ok(put(a));
  cluster.isLost = ({ type, from }) => from === a.id && (type === MessageType.PreVote || type === MessageType.Vote);
  a.member.consensus.transferLeadership(b.id);
  cluster.advance(5000);
  assert.ok(b.member.consensus.isLeader && has(b, "k"));
});

test("of four members, the leader is not removed while it has the witness engaged", async () => {
  const { cluster, a, cutOff, remove } = await withWitness(4, { strictReconfigCheck: false });
  const away = cluster.followers.slice(1);
  for (const machine of away) cutOff(machine);
  a.witnessLink = () => {};
  cluster.reconnect(away[0]!);
  cluster.advance(10_000);
  assert.throws(() => remove(a.id), /proposal dropped/);
  a.witnessLink = null;
  cluster.advance(5000);
  remove(a.id);
  cutOff(a);
  assert.ok(cluster.leader.member.state.membership.isRemoved(a.id));
});

test("an engaged leader is not removed in the tick in which it has added a third voter", async () => {
  const { cluster, a, b, cutOff, remove } = await withWitness(2, { strictReconfigCheck: false });
  cutOff(b);
  cluster.reconnect(b);
  a.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, { peerURLs: [peerUrlOf("m3")] });
  cluster.settle();
  assert.equal(a.member.state.membership.voters().length, 3);
  assert.throws(() => remove(a.id), /proposal dropped/);
});

test("an engaged witness cannot be removed while its storage is down", async () => {
  const { cluster, witness, a, b, cutOff, remove } = await withWitness();
  cutOff(b);
  a.witnessLink = () => {};
  cluster.advance(10_000);
  assert.throws(() => remove(witness.record!.witnessId), /unhealthy cluster/);
});

test("an observer's linearizable reads continue without either member, and none is served through the deposed one", async () => {
  const { cluster, a, b, put, has, cutOff } = await withWitness();
  const [observer, stranded] = [await cluster.observe("o1"), await cluster.observe("o2")];
  stranded.unreached.add(b);
  cluster.advance(3000);
  assert.ok(put(a, "0") && has(observer, "0") && has(stranded, "0"));

  cluster.isLost = () => true;
  b.member.consensus.campaign();
  cluster.advance(50);
  assert.ok(a.member.consensus.isLeader && b.member.consensus.isLeader, "both lead, in different terms");
  assert.throws(() => has(stranded, "0"), /waits/);
  cluster.isLost = () => false;

  for (const [i, [victim, survivor]] of (
    [
      [a, b],
      [b, a],
    ] as const
  ).entries()) {
    cluster.advance(15_000);
    cutOff(victim);
    cluster.advance(3000);
    assert.ok(put(survivor, `k${i}`) && has(observer, `k${i}`));
    cluster.reconnect(victim);
  }
});

test("a former leader releases the witness only once the end of its log is durable", async (t) => {
  const { cluster, witness, a, b, cutOff } = await withWitness(4);
  for (const machine of cluster.followers.slice(1)) cutOff(machine);
  const unstable = t.mock.getter(RawNode.prototype, "hasUnstableEntries", () => true);
  cutOff(b);
  assert.deepEqual([a.member.consensus.isLeader, witness.record!.lastIndex], [false, null]);
  unstable.mock.restore();
  cluster.advance(3000);
  assert.equal(witness.record!.lastIndex, a.member.consensus.lastEntry.index);
});

test("a member that committed alone and lost its disk does not elect the member that lacks its writes", async () => {
  const { cluster, a, b, put, cutOff } = await withWitness();
  cutOff(b);
  assert.ok(put(a));
  const wiped = await cluster.wipe(a);
  cluster.reconnect(b);
  cluster.advance(30_000);
  assert.deepEqual(
    [wiped.id, wiped.member.leadership.lastElectedMs, b.member.leadership.lastElectedMs],
    [a.id, null, null],
  );
});

test("a member that the record shows to be an old copy neither votes nor is elected, even if the storage then fails", async () => {
  const cluster = await SimulatedCluster.serving(2);
  const [a, b] = [cluster.leader, cluster.followers[0]!];
  for (const machine of [a, b]) machine.witnessLink = () => {};
  const witness = cluster.addWitness();
  witness.record = {
    ...witness.record!,
    term: term(9),
    vote: b.id,
    leader: b.id,
    leaderTerm: term(9),
    lastIndex: null,
  };
  cluster.isLost = () => true;
  cluster.advance(5000);
  for (const machine of [a, b]) machine.witnessLink = null;
  cluster.advance(5000);
  for (const machine of [a, b]) machine.witnessLink = () => {};
  cluster.isLost = () => false;
  cluster.advance(30_000);
  assert.throws(() => cluster.leader, /the cluster has a leader/);
  assert.deepEqual(
    [a.member.consensus.term, b.member.consensus.term],
    [9, 2],
    "the old copy keeps the term that exposes it",
  );
});

test("a member that reads an exact copy of an idle record notices that within about five minutes", async () => {
  const { cluster, witness, a, b } = await withWitness();
  const copy = witness.record;
  b.witnessLink = ({ execute }) => {
    const real = witness.record;
    witness.record = copy;
    cluster.platform.nextTurn(execute());
    witness.record = real;
  };
  cluster.advance(310_000);
  assert.deepEqual([statusOf(a).problem, statusOf(b).problem, witness.record!.sequence], [null, "rolled back", 1]);
});

test("only the leader refreshes the record, once in five minutes, and changes only its sequence number", async () => {
  const { cluster, witness, b, cutOff } = await withWitness();
  cutOff(b);
  b.witnessLink = ({ execute }) => cluster.platform.nextTurn(() => execute()());
  const before = witness.record!;
  cluster.advance(280_000);
  assert.deepEqual(witness.record, before);
  cluster.advance(60_000);
  assert.deepEqual(witness.record, { ...before, sequence: before.sequence + 1 });
});

test("a refresh that fails is repeated after a read", async () => {
  const { cluster, witness, a } = await withWitness();
  a.witnessLink = ({ execute, fail, isWrite }) => cluster.platform.nextTurn(isWrite ? fail : () => execute()());
  cluster.advance(310_000);
  assert.equal(witness.record!.sequence, 0);
  a.witnessLink = null;
  cluster.advance(10_000);
  assert.equal(witness.record!.sequence, 1);
});

test("two members that have never read the record elect a leader while the storage hangs", async () => {
  const cluster = await SimulatedCluster.serving(2);
  for (const machine of cluster.machines) machine.witnessLink = () => {};
  cluster.addWitness();
  cluster.isLost = () => true;
  cluster.advance(3000);
  assert.throws(() => cluster.leader, /the cluster has a leader/);
  cluster.isLost = () => false;
  cluster.advance(3000);
  assert.equal(statusOf(cluster.leader).problem, "unreachable");
});

test("an old copy stays barred until it has an entry of the new leader, even if its storage hangs", async () => {
  const cluster = await SimulatedCluster.serving(2);
  const [a, b] = [cluster.leader, cluster.followers[0]!];
  for (const machine of [a, b]) machine.witnessLink = () => {};
  const witness = cluster.addWitness();
  witness.record = { ...witness.record!, term: term(9), vote: b.id };
  cluster.isLost = () => true;
  cluster.advance(5000);
  b.witnessLink = null;
  cluster.advance(5000);
  b.witnessLink = () => {};
  a.witnessLink = null;
  cluster.isLost = ({ type }) => type === MessageType.App;
  cluster.advance(10_000);
  assert.deepEqual([b.member.consensus.leader, statusOf(b).problem], [a.id, "old data"]);
  cluster.isLost = () => false;
  cluster.advance(5000);
  assert.equal(statusOf(b).problem, "unreachable");
});

test("a recorded index exposes an old copy after four voters have shrunk to two", async () => {
  const { cluster, witness, a, remove } = await withWitness(4);
  for (const { id } of cluster.followers.slice(1)) remove(id);
  cluster.partition(a);
  cluster.advance(3000);
  const leaderTerm = term(a.member.consensus.term);
  const record = { ...witness.record!, leader: a.id, leaderTerm, lastIndex: index(999) };
  const storage = { read: (done: (record: WitnessRecord) => void) => cluster.platform.nextTurn(() => done(record)) };
  // As at a start, the member sets up its witness while it knows no leader.
  const { state, consensus, options } = a.member;
  new WitnessManager({ state, consensus, openWitness: () => storage } as never, options).membershipChanged();
  cluster.advance(1000);
  assert.equal(statusOf(a).problem, "old data");
});

test("another cluster's record does not make an intact member an old copy", async () => {
  const cluster = await SimulatedCluster.serving(2);
  for (const machine of cluster.machines) machine.witnessLink = () => {};
  const witness = cluster.addWitness();
  witness.record = { ...witness.record!, clusterId: 5n, term: term(9), vote: cluster.leader.id };
  for (const machine of cluster.machines) machine.witnessLink = null;
  cluster.advance(5000);
  assert.deepEqual(
    cluster.machines.map((each) => statusOf(each).problem),
    ["foreign", "foreign"],
  );
});

test("a new leader engages the witness only when an entry of its term is durable", async (t) => {
  const { cluster, witness, a, b, put } = await withWitness();
  const heldDisk = t.mock.getter(b.disk, "pendingCount", function (this: object) {
    return b.member.consensus.leadsInRaft ? 0 : Reflect.get(Object.getPrototypeOf(this), "pendingCount", this);
  });
  cluster.partition(a);
  for (let i = 0; i < 30 && !b.member.consensus.leadsInRaft; i++) cluster.advance(100);
  cluster.advance(400);
  assert.deepEqual([witness.record!.vote, witness.record!.leader], [b.id, 0n]);
  heldDisk.mock.restore();
  cluster.advance(200);
  assert.ok(put(b));
});

for (const victim of ["leader", "follower"]) {
  test(`storage that has become slow is reported, and writes still resume when the ${victim} fails`, async () => {
    const { cluster, a, b, put } = await withWitness();
    for (const machine of [a, b]) {
      machine.witnessLink = ({ execute, isWrite }) =>
        void cluster.platform.after(isWrite ? 1300 : 900, () => execute()());
    }
    cluster.advance(5000);
    assert.equal(statusOf(b).isSlow, false);
    cluster.advance(7000);
    assert.deepEqual([statusOf(a).isSlow, statusOf(b).isSlow], [true, true]);
    const [failing, survivor] = victim === "leader" ? [a, b] : [b, a];
    failing.witnessLink = null;
    cluster.partition(failing);
    cluster.advance(20_000);
    assert.ok(put(survivor));
    survivor.witnessLink = null;
    cluster.advance(6000);
    assert.equal(statusOf(survivor).isSlow, false);
  });
}

for (const size of [2, 4]) {
  test(`half of ${size} voters take over although their disks are slow`, async (t) => {
    const { cluster, a } = await withWitness(size);
    const survivors = cluster.followers.slice(0, size / 2);
    for (const machine of survivors) {
      const { wal } = machine.resources;
      const save = wal.save.bind(wal);
      t.mock.method(wal, "save", (...args: Parameters<typeof save>) =>
        cluster.platform.after(810, () => save(...args)),
      );
      machine.witnessLink = ({ execute }) => void cluster.platform.after(120, () => execute()());
    }
    const before = a.member.consensus.lastEntry.index;
    for (const machine of cluster.machines) if (!survivors.includes(machine)) cluster.partition(machine);
    cluster.advance(30_000);
    assert.ok(survivors.every(({ member }) => member.consensus.commitIndex > before));
  });
}

test("a leader that has the witness's vote and cannot engage it steps down within two election timeouts", async () => {
  const { cluster, witness, a, b } = await withWitness();
  b.witnessLink = ({ execute }) => {
    if (witness.record!.vote !== b.id) cluster.platform.nextTurn(() => execute()());
  };
  cluster.partition(a);
  for (let i = 0; i < 30 && !b.member.consensus.leadsInRaft; i++) cluster.advance(100);
  assert.ok(b.member.consensus.leadsInRaft);
  cluster.advance(2000);
  assert.ok(!b.member.consensus.leadsInRaft);
});

test("an old copy does not confirm a deposed leader's reads to an observer", async () => {
  const cluster = await SimulatedCluster.serving(2);
  const [a, b] = [cluster.leader, cluster.followers[0]!];
  const observer = await cluster.observe("o");
  cluster.advance(5000);
  const reads = (): boolean => {
    const call = observer.send(RANGE, RangeRequest, { key: Buffer.from("k") });
    cluster.advance(50);
    return call.status?.code === 0;
  };
  const held: (() => () => void)[] = [];
  a.witnessLink = () => {};
  b.witnessLink = ({ execute }) => void held.push(execute);
  const witness = cluster.addWitness();
  for (let i = 0; i < 20; i++) assert.ok(reads());
  witness.record = { ...witness.record!, term: term(9), vote: b.id };
  held[0]!()();
  assert.deepEqual([statusOf(b).problem, reads()], ["old data", false]);
});
