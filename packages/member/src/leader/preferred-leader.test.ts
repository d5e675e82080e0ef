import assert from "node:assert/strict";
import { test } from "node:test";
import { AlarmAction, AlarmType } from "@quorate/api";
import {
  AlarmRequest,
  MemberAddRequest,
  MemberPromoteRequest,
  MemberRemoveRequest,
  MoveLeaderRequest,
  PutRequest,
} from "@quorate/api/messages";
import { MessageType } from "@quorate/raft";
import { put } from "../snapshots/testing/lagging-follower.ts";
import type { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, peerUrlOf, SimulatedCluster } from "../testing/simulated-cluster.ts";

type Scene = [SimulatedCluster, ClusterMachine, ClusterMachine, ClusterMachine];

/** Starts members with these priorities, of which the first one leads. The election timeout is one second. */
async function start(...priorities: number[]): Promise<Scene> {
  const cluster = await SimulatedCluster.serving(priorities.map((leaderPriority) => ({ leaderPriority })));
  const first = cluster.machines[0]!;
  if (cluster.leader !== first) {
    for (const { member } of cluster.followers) member.consensus.forgetLeader();
    first.member.consensus.campaign();
  }
  cluster.advance(500);
  assert.equal(cluster.leader.id, first.id);
  return [cluster, ...cluster.machines] as Scene;
}

/** Returns after how many seconds the machine leads, rounded to tens; null if it does not within the limit. */
function secondsUntilLeads(cluster: SimulatedCluster, { member }: ClusterMachine, limitSeconds = 30): number | null {
  for (let seconds = 1; seconds <= limitSeconds; seconds++) {
    cluster.advance(1000);
    if (member.consensus.isLeader) return 10 * Math.round(seconds / 10);
  }
  return null;
}

function isolate(cluster: SimulatedCluster, machine: ClusterMachine): void {
  cluster.partition(machine);
  cluster.advance(4000);
  cluster.reconnect(machine);
}

/** Returns a list that receives the time of each leadership transfer. With `areLost`, every transfer fails. */
function recordTransfers(cluster: SimulatedCluster, areLost = false): number[] {
  const timesMs: number[] = [];
  const { isLost } = cluster;
  const { consensus } = cluster.leader.member;
  const transfer = consensus.transferLeadership.bind(consensus);
  consensus.transferLeadership = (to) => {
    timesMs.push(cluster.platform.nowMs);
    transfer(to);
  };
  cluster.isLost = (message) => (areLost && message.type === MessageType.TimeoutNow) || isLost(message);
  return timesMs;
}

test("leadership moves to the highest priority in one transfer, and stays there", async () => {
  const [cluster, first, , best] = await start(0, 1, 2);
  const { term } = first.member.consensus;
  isolate(cluster, best);
  assert.equal(secondsUntilLeads(cluster, best), 10);
  cluster.advance(30_000);
  assert.equal(best.member.consensus.term, term + 1);
});

test("leadership moves to the preferred member while another member is down", async () => {
  const [cluster, , other, best] = await start(0, 0, 1);
  cluster.partition(other);
  assert.equal(secondsUntilLeads(cluster, best), 10);
});

test("an equal priority causes no transfer", async () => {
  const [cluster] = await start(2, 2, 1);
  const transfers = recordTransfers(cluster);
  cluster.advance(30_000);
  assert.deepEqual(transfers, []);
});

test("without priorities, heartbeat responses carry none", async () => {
  const [cluster] = await start(0, 0, 0);
  const seen = new Set<number>();
  cluster.isLost = ({ type, logTerm, commit }) => {
    if (type === MessageType.HeartbeatResp) seen.add(logTerm).add(commit);
    return false;
  };
  cluster.advance(1000);
  assert.deepEqual([...seen], [0]);
});

test("a member that keeps disconnecting never leads, and does not keep the next priority from leading", async () => {
  const [cluster, first, second, best] = await start(0, 1, 2);
  const { term } = first.member.consensus;
  for (let i = 0; i < 4; i++) {
    isolate(cluster, best);
    cluster.advance(8000);
  }
  assert.deepEqual([cluster.leader.id, second.member.consensus.term], [second.id, term + 1]);
});

test("the wait doubles each time the preferred leader fails, until it has been stable for long", async () => {
  const [cluster, best] = await start(1, 0, 0);
  const failAndWait = (): number | null => {
    isolate(cluster, best);
    return secondsUntilLeads(cluster, best, 100);
  };
  assert.deepEqual([failAndWait(), failAndWait(), failAndWait()], [10, 20, 40]);
  cluster.advance(1_800_000);
  assert.equal(failAndWait(), 10);
});

test("failed transfers are retried with backoff", async () => {
  // The second member has never led, so it starts without a failure.
  const [cluster] = await start(0, 1, 0);
  const timesMs = recordTransfers(cluster, true);
  cluster.advance(100_000);
  const gapsSeconds = timesMs.slice(1).map((ms, i) => Math.round((ms - timesMs[i]!) / 1000));
  assert.deepEqual(gapsSeconds, [12, 22, 42]);
});

for (const fails of [false, true]) {
  test(`every write at every member is applied once across a transfer that ${fails ? "fails" : "succeeds"}`, async () => {
    const [cluster, first, , best] = await start(0, 0, 1);
    const transfers = recordTransfers(cluster, fails);
    const { revision } = first.member.state.store;
    const calls: FakeCall[] = [];
    cluster.latencyMs = 20;
    cluster.advance(8500);
    assert.equal(transfers.length, 0);
    for (let i = 0; i < 200; i++) {
      for (const machine of cluster.machines)
        calls.push(machine.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("k") }));
      cluster.advance(10);
    }
    assert.equal(transfers.length, 1);
    cluster.advance(3000);
    assert.equal(cluster.leader.id, (fails ? first : best).id);
    assert.deepEqual([...new Set(calls.map(({ status }) => status?.code))], [0]);
    assert.equal(first.member.state.store.revision, revision + calls.length);
  });
}

const TROUBLES: Record<string, (cluster: SimulatedCluster, machine: ClusterMachine) => unknown> = {
  "is shutting down": (_, { member }) => member.prepareStop(1000, () => {}),
  "has a corrupt database": (_, { member }) => member.state.corruption.recall("this member's database is damaged"),
  "has a CORRUPT alarm": ({ leader }, { id }) =>
    leader.send("/etcdserverpb.Maintenance/Alarm", AlarmRequest, {
      action: AlarmAction.ACTIVATE,
      alarm: AlarmType.CORRUPT,
      memberID: id,
    }),
  "was removed": ({ leader }, { id }) =>
    leader.send("/etcdserverpb.Cluster/MemberRemove", MemberRemoveRequest, { ID: id }),
  "responds to heartbeats but stores no entries": (cluster, { id }) => {
    cluster.isLost = ({ type, to }) => type === MessageType.App && to === id;
    put(cluster, "missed");
  },
  "is connected but silent": (cluster, { id }) => {
    cluster.isLost = ({ from }) => from === id;
  },
  "reaches no quorum": (_, { member }) => Object.assign(member.network, { activeSinceMs: () => null }),
  "reaches only the leader": ({ leader }, { member }) =>
    Object.assign(member.network, { activeSinceMs: (id: bigint) => (id === leader.id ? 0 : null) }),
  "has a stalled WAL": (_, { member }) => Object.defineProperty(member.consensus, "savingSinceMs", { value: 0 }),
  "applies no entries": (_, { member }) => Object.defineProperty(member.consensus, "appliedIndex", { value: 1 }),
  "has a full volume": (_, { member }) => Object.defineProperty(member.volumes, "hasEnoughSpace", { value: false }),
};

for (const [trouble, cause] of Object.entries(TROUBLES)) {
  test(`a member that ${trouble} is passed over, also by a stopping leader`, async () => {
    const [cluster, first, best, second] = await start(1, 2, 1);
    cluster.advance(6000);
    cause(cluster, best);
    const transfers = recordTransfers(cluster);
    cluster.advance(20_000);
    assert.deepEqual(transfers, []);
    first.member.prepareStop(1000, () => {});
    cluster.settle();
    assert.equal(cluster.leader.id, second.id);
  });
}

test("a stopping leader hands over to the highest priority without a wait, and does not get leadership back", async () => {
  for (const others of [
    [1, 2],
    [2, 1],
  ]) {
    const [cluster, first] = await start(3, ...others);
    first.member.prepareStop(1000, () => {});
    cluster.settle();
    assert.equal(cluster.leader.settings.leaderPriority, 2);
    assert.equal(secondsUntilLeads(cluster, first), null);
  }
});

test("after move-leader, the preferred member stays a follower for five minutes", async () => {
  const [cluster, best, other] = await start(1, 0, 0);
  best.send("/etcdserverpb.Maintenance/MoveLeader", MoveLeaderRequest, { targetID: other.id });
  assert.equal(secondsUntilLeads(cluster, best, 400), 310);
});

test("a learner's priority counts from its promotion", async () => {
  const [cluster, first] = await start(0);
  first.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, { peerURLs: [peerUrlOf("m2")], isLearner: true });
  cluster.settle();
  const learner = await cluster.join("m2", { leaderPriority: 1 });
  const transfers = recordTransfers(cluster);
  cluster.advance(20_000);
  assert.deepEqual(transfers, []);
  first.send("/etcdserverpb.Cluster/MemberPromote", MemberPromoteRequest, { ID: learner.id });
  assert.equal(secondsUntilLeads(cluster, learner), 10);
});
