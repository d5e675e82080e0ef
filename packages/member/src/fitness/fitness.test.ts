/** Members that judge themselves and their leader, and what their clients get. The election timeout is one second. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KNOWS_UNFIT, UNFIT_REFUSAL } from "@quorate/api";
import {
  AuthenticateRequest,
  LeaseGrantRequest,
  LockRequest,
  MoveLeaderRequest,
  PutRequest,
  RangeRequest,
  StatusRequest,
  TxnRequest,
} from "@quorate/api/messages";
import { MessageType } from "@quorate/raft";
import { advanceMembershipChange } from "../services/cluster/membership-change.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { ServiceDelay } from "./service-delay.ts";

const PUT = "/etcdserverpb.KV/Put";
const RANGE = "/etcdserverpb.KV/Range";
const TXN = "/etcdserverpb.KV/Txn";
const LOCK = "/v3lockpb.Lock/Lock";
const LOGIN = "/etcdserverpb.Auth/Authenticate";
const WATCH = "/etcdserverpb.Watch/Watch";
const REFUSED = { code: 14, message: UNFIT_REFUSAL };
/** The metadata of a client that is refused. redirection.test.ts has the other clients. */
const MOVES_ON = { [KNOWS_UNFIT]: "true" };
const key = Buffer.from("k");

function callOf(path: string): FakeCall {
  return new FakeCall(path, MOVES_ON);
}

function put(machine: ClusterMachine): FakeCall {
  return machine.send(PUT, PutRequest, { key }, callOf(PUT));
}

function read(machine: ClusterMachine, serializable = false): FakeCall {
  return machine.send(RANGE, RangeRequest, { key, serializable }, callOf(RANGE));
}

/** Writes at every member five times a second, and returns the calls. */
function load(cluster: SimulatedCluster, seconds: number): FakeCall[] {
  const calls: FakeCall[] = [];
  for (let i = 0; i < 5 * seconds; i++) {
    calls.push(...cluster.machines.map((machine) => put(machine)));
    cluster.advance(200);
  }
  return calls;
}

function slowLinksOf(cluster: SimulatedCluster, { id }: ClusterMachine, oneWayMs: number): void {
  cluster.linkDelayMs = (from, to) => (from === id || to === id ? oneWayMs : 0);
}

/** Returns a cluster, and a follower of it that has a leader and is unfit. */
async function withUnfit(): Promise<[SimulatedCluster, ClusterMachine]> {
  const cluster = await SimulatedCluster.serving(3);
  const sick = cluster.followers[0]!;
  slowLinksOf(cluster, sick, 700);
  load(cluster, 8);
  assert.partialDeepStrictEqual(sick.member.fitness.report, { verdict: "unfit", cause: "replication" });
  return [cluster, sick];
}

test("a member that is cut off refuses writes without proposing them, ends its watches, and serves again once healed", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const sick = cluster.followers[0]!;
  const watch = sick.openStream(WATCH, callOf(WATCH)).call;
  cluster.partition(sick);
  cluster.advance(3500);
  assert.ok(watch.isOpen);

  cluster.advance(1000);
  assert.deepEqual([watch.status, put(sick).status, sick.member.proposals.count], [REFUSED, REFUSED, 0]);

  cluster.reconnect(sick);
  cluster.advance(1500);
  const again = put(sick);
  cluster.settle();
  assert.equal(again.status?.code, 0);
});

test("a follower that gets heartbeats but no entries ends its watches, although no request waits there", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const sick = cluster.followers[0]!;
  const watch = sick.openStream(WATCH, callOf(WATCH)).call;
  cluster.isLost = ({ to, type }) => to === sick.id && type === MessageType.App;
  put(cluster.leader);
  cluster.advance(9000);
  assert.deepEqual(watch.status, REFUSED);
});

test("an unfit member still serves serializable reads and its status", async () => {
  const [cluster, sick] = await withUnfit();
  const codesOf = (serializable: boolean) => [
    read(sick, serializable).status?.code,
    sick.send(TXN, TxnRequest, { success: [{ requestRange: { key, serializable } }] }, callOf(TXN)).status?.code,
  ];
  assert.deepEqual([...codesOf(true), ...codesOf(false)], [0, 0, 14, 14]);

  const status = sick.send("/etcdserverpb.Maintenance/Status", StatusRequest, {});
  cluster.settle();
  assert.equal(status.status?.code, 0);
});

test("a lock that has written its key is not refused when its member becomes unfit", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const sick = cluster.followers[0]!;
  const [, waiting] = [12, 60].map((TTL) => {
    cluster.leader.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: BigInt(TTL), TTL });
    cluster.settle();
    const call = sick.send(LOCK, LockRequest, { name: key, lease: BigInt(TTL) }, callOf(LOCK));
    cluster.settle();
    return call;
  });
  slowLinksOf(cluster, sick, 700);
  load(cluster, 20);
  assert.deepEqual([sick.member.fitness.isRedirecting, waiting!.status?.code], [true, 0]);
});

test("a read's wait for the round before its own counts toward the delay", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const sick = cluster.followers[0]!;
  slowLinksOf(cluster, sick, 400);
  for (let i = 0; i < 80; i++) {
    read(sick);
    cluster.advance(100);
  }
  assert.notEqual(sick.member.counters.requestsRedirected, 0);
});

test("a follower that answers heartbeats but no appends does not get its backlog again with each", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const sick = cluster.followers[0]!;
  cluster.partition(sick);
  for (let i = 0; i < 50; i++) put(cluster.leader);
  cluster.advance(300);

  const entryCounts: number[] = [];
  cluster.isLost = ({ from, to, type, reject, entries }) => {
    if (to === sick.id && type === MessageType.App) entryCounts.push(entries.length);
    return from === sick.id && type === MessageType.AppResp && !reject;
  };
  cluster.reconnect(sick);
  cluster.advance(1000);
  assert.deepEqual(entryCounts.slice(-5), [1, 1, 1, 1, 1]);

  cluster.isLost = () => false;
  cluster.advance(200);
  assert.equal(sick.member.state.store.revision, cluster.leader.member.state.store.revision);
});

test("the leader's own plan does not remove a sound voter beside an unfit one", async () => {
  const [cluster] = await withUnfit();
  const change = { toAdd: [], toRemove: [cluster.followers[1]!.id.toString(16)] };
  const outcomes: object[] = [];
  advanceMembershipChange(cluster.leader.member, change, (outcome) => outcomes.push(outcome));
  assert.match(JSON.stringify(outcomes), /"not yet".*writes would wait for/);
});

test("an unfit member does not count as fit because its vitals stop arriving", async () => {
  const [cluster, sick] = await withUnfit();
  cluster.partition(sick);
  cluster.advance(4000);
  assert.ok(cluster.leader.member.fitness.isImpaired(sick.id));
});

test("an unfit member that is elected serves at once, because its better peer may be the leader that failed", async () => {
  const [cluster, sick] = await withUnfit();
  const { leader } = cluster;
  const other = cluster.followers[1]!;
  cluster.linkDelayMs = () => 0;
  while (sick.member.consensus.lastEntry.index < leader.member.consensus.lastEntry.index) cluster.advance(10);
  assert.ok(sick.member.fitness.isRedirecting);

  leader.send("/etcdserverpb.Maintenance/MoveLeader", MoveLeaderRequest, { targetID: sick.id });
  cluster.settle();
  assert.deepEqual([sick.member.consensus.isLeader, other.member.consensus.leader], [true, sick.id]);

  const calls = [put(sick)];
  cluster.advance(200);
  calls.push(put(sick));
  cluster.settle();
  assert.deepEqual(
    calls.map(({ status }) => status?.code),
    [0, 0],
  );
});

test("the followers depose a slow leader in one election, and apply each write that was not refused once", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { leader: slow, followers } = cluster;
  const { term } = slow.member.consensus;
  const { revision } = slow.member.state.store;
  slowLinksOf(cluster, slow, 400);
  const calls = load(cluster, 8);
  cluster.advance(3000);

  assert.notEqual(cluster.leader.id, slow.id);
  for (const { member } of followers) {
    assert.deepEqual([member.consensus.term, member.counters.leadersDeposed], [term + 1, 1]);
    assert.equal(member.counters.requestsRedirected, 0);
    assert.equal(member.state.store.revision - revision, calls.filter(({ status }) => status?.code === 0).length);
  }
});

test("followers that lack CPU time themselves do not depose a leader that lacks it", async (t) => {
  const cluster = await SimulatedCluster.serving(3);
  const { leader } = cluster;
  t.mock.getter(ServiceDelay.prototype, "isStarved", () => true);
  const pausesOften = t.mock.getter(ServiceDelay.prototype, "pausesOften", () => true);
  slowLinksOf(cluster, leader, 400);
  load(cluster, 8);
  assert.equal(cluster.leader.id, leader.id);

  pausesOften.mock.restore();
  load(cluster, 8);
  assert.notEqual(cluster.leader.id, leader.id);
});

test("a second slow leader is only suspected, and a deposed one with a priority does not return at once", async () => {
  const cluster = await SimulatedCluster.serving([{ leaderPriority: 1 }, {}, {}]);
  cluster.advance(15_000);
  slowLinksOf(cluster, cluster.leader, 400);
  load(cluster, 8);
  cluster.linkDelayMs = () => 0;
  cluster.advance(30_000);
  const second = cluster.leader;
  assert.notEqual(second.id, cluster.machines[0]!.id);

  slowLinksOf(cluster, second, 400);
  load(cluster, 10);
  assert.equal(cluster.leader.id, second.id);
  assert.ok(cluster.followers.every(({ member }) => member.fitness.report.suspectsLeader));
});

const HARMLESS: Record<string, (cluster: SimulatedCluster) => void> = {
  "every link is slow": (cluster) => Object.assign(cluster, { linkDelayMs: () => 400 }),
  "the leader is 150 ms away": (cluster) => slowLinksOf(cluster, cluster.leader, 150),
  "a follower is 300 ms away": (cluster) => slowLinksOf(cluster, cluster.followers[0]!, 300),
};

for (const [situation, arrange] of Object.entries(HARMLESS)) {
  test(`nobody is refused or deposed when ${situation}`, async () => {
    const cluster = await SimulatedCluster.serving(3);
    const { term } = cluster.leader.member.consensus;
    arrange(cluster);
    const calls: FakeCall[] = [];
    for (let i = 0; i < 75; i++) {
      for (const machine of cluster.machines) calls.push(put(machine), read(machine));
      cluster.advance(200);
    }
    cluster.advance(3000);
    assert.ok(calls.every(({ status }) => status?.code === 0));
    assert.equal(cluster.leader.member.consensus.term, term);
  });
}

test("a leader that is 180 ms away is not suspected, although each read waits for the round before its own", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { leader, followers } = cluster;
  slowLinksOf(cluster, leader, 180);
  for (let i = 0; i < 500; i++) {
    for (const machine of followers) read(machine);
    cluster.advance(20);
    assert.ok(followers.every(({ member }) => !member.fitness.report.suspectsLeader));
  }
  assert.equal(cluster.leader.id, leader.id);
});

test("under a slow leader, the only follower with clients does not send them to an idle one", async () => {
  const cluster = await SimulatedCluster.serving(3, { preVote: false });
  const busy = cluster.followers[0]!;
  slowLinksOf(cluster, cluster.leader, 400);
  for (let i = 0; i < 75; i++) {
    read(busy);
    cluster.advance(200);
  }
  assert.deepEqual([busy.member.fitness.report.verdict, busy.member.counters.requestsRedirected], ["impaired", 0]);
});

test("a member that stops work while it is unfit no longer refuses logins", async () => {
  const [, sick] = await withUnfit();
  sick.member.stopWork();
  const login = sick.send(LOGIN, AuthenticateRequest, { name: "u" }, callOf(LOGIN));
  assert.notEqual(login.status?.message, UNFIT_REFUSAL);
});

test("a follower with a full volume blames its disk", async () => {
  const cluster = await SimulatedCluster.serving(3);
  for (const { member } of cluster.followers)
    Object.defineProperty(member.volumes, "walFreeBytes", { get: () => 0, set() {} });
  load(cluster, 5);
  assert.partialDeepStrictEqual(cluster.followers[0]!.member.fitness.report, { cause: "disk", suspectsLeader: false });
});

test("one failed probe does not make a leader suspected", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const { network, fitness } = cluster.followers[0]!.member;
  const { probe } = network;
  network.probe = (id, request, done) => {
    if (id !== cluster.leader.id) return probe(id, request, done);
    network.probe = probe;
    cluster.platform.nextTurn(() => done({ kind: "failed" }));
  };
  cluster.advance(9000);
  assert.deepEqual([network.probe, fitness.report.suspectsLeader], [probe, false]);
});

test("a distant follower stops testing itself after a stall", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const far = cluster.followers[0]!;
  slowLinksOf(cluster, far, 300);
  cluster.partition(far);
  cluster.advance(1500);
  cluster.reconnect(far);
  cluster.advance(15_000);
  const { count } = far.member.consensus.readRounds;
  cluster.advance(5000);
  assert.deepEqual([count > 0, far.member.consensus.readRounds.count], [true, count]);
});

test("with the feature gate off, members report their judgment and do not act on it", async () => {
  const cluster = await SimulatedCluster.serving(3, { grayFailover: false });
  const { leader, followers } = cluster;
  slowLinksOf(cluster, leader, 400);
  load(cluster, 8);
  assert.equal(cluster.leader.id, leader.id);
  assert.ok(followers[0]!.member.fitness.report.suspectsLeader);

  slowLinksOf(cluster, followers[0]!, 700);
  load(cluster, 10);
  assert.partialDeepStrictEqual(followers[0]!.member.fitness.report, { verdict: "unfit", isRedirecting: false });
  assert.ok(put(followers[0]!).isOpen);
});
