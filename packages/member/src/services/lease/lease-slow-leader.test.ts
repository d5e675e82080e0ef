/** Tests of renewals while the leader's quorum rounds, or the requests forwarded to it, take seconds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "@quorate/api/messages";
import { Message, MessageType } from "@quorate/raft";
import { AuthClient } from "../../testing/auth-client.ts";
import { type ClusterMachine, SimulatedCluster } from "../../testing/simulated-cluster.ts";
import type { FakeStream } from "../../testing/simulated-machine.ts";

const GRANT = "/etcdserverpb.Lease/LeaseGrant";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";

/** Starts three members, and grants leases with these TTLs and the IDs 1, 2, and so on. */
async function withLeases(...ttlsSeconds: number[]): Promise<SimulatedCluster> {
  return grantLeases(await SimulatedCluster.serving(3), ttlsSeconds);
}

/** Like {@link withLeases}, but the leader then commits nothing. With gray failover its followers would depose it. */
async function withStuckLeader(...ttlsSeconds: number[]): Promise<SimulatedCluster> {
  const cluster = grantLeases(await SimulatedCluster.serving(3, { grayFailover: false }), ttlsSeconds);
  cluster.isLost = ({ type }) => type === MessageType.App;
  return cluster;
}

function grantLeases(cluster: SimulatedCluster, ttlsSeconds: readonly number[]): SimulatedCluster {
  for (const [i, TTL] of ttlsSeconds.entries()) {
    cluster.call(cluster.leader, GRANT, LeaseGrantRequest, { ID: BigInt(i + 1), TTL }, LeaseGrantResponse);
  }
  return cluster;
}

/** Makes the leader's rounds take `roundMs`. It still hears from its followers in time, so it keeps leading. */
function slowRounds({ leader, platform }: SimulatedCluster, roundMs: number): void {
  const callbacks = leader.networkCallbacks!;
  leader.networkCallbacks = {
    ...callbacks,
    step: (message) => {
      if (message.type !== MessageType.HeartbeatResp) return callbacks.step(message);

      const withoutRound = new Message(message.type, message.to, message.from);
      withoutRound.term = message.term;
      callbacks.step(withoutRound);
      platform.after(roundMs, () => callbacks.step(message));
    },
  };
}

/** Delays the leader's responses to forwarded renewals by `delayMs`. */
function slowResponses({ leader, platform }: SimulatedCluster, delayMs: number): void {
  const { leaseKeepAlive } = leader.requests!;
  leader.requests!.leaseKeepAlive = (ids, done) =>
    leaseKeepAlive(ids, (outcome) => platform.after(delayMs, () => done(outcome)));
}

function keepAlive(stream: FakeStream, ...ids: number[]): FakeStream {
  for (const id of ids) stream.send(LeaseKeepAliveRequest, { ID: BigInt(id) });
  return stream;
}

function open(machine: ClusterMachine, ...ids: number[]): FakeStream {
  return keepAlive(machine.openStream(KEEP_ALIVE), ...ids);
}

/** Returns the new responses as text: lease 7 with a TTL of 60 s is "7:60". */
function responses(stream: FakeStream): string[] {
  return stream.received(LeaseKeepAliveResponse).map((each) => `${each.ID}:${each.TTL}`);
}

function run(cluster: SimulatedCluster, ms: number): void {
  cluster.settle();
  cluster.advance(ms);
}

function leaseCount(cluster: SimulatedCluster): number {
  return cluster.leader.member.state.lessor.count;
}

test("one round answers all renewals that arrived before it began, and no later one", async () => {
  const cluster = await withLeases(10, 20, 30);
  slowRounds(cluster, 2000);
  const stream = open(cluster.leader, 1, 99, 2);
  cluster.settle();
  keepAlive(stream, 3, 98);

  run(cluster, 2000);
  assert.deepEqual(responses(stream), ["1:10", "99:0", "2:20"]);
  run(cluster, 2000);
  assert.deepEqual(responses(stream), ["3:30", "98:0"]);
});

test("a deposed leader forwards the renewals that were waiting for its next round", async () => {
  const cluster = await withLeases(10, 20);
  const deposed = cluster.leader;
  run(cluster, 1000);
  cluster.isLost = ({ from }) => from === deposed.id;
  const inRound = open(deposed, 1);
  cluster.settle();
  const queued = open(deposed, 2);

  run(cluster, 5000);
  assert.deepEqual([responses(inRound), responses(queued)], [["1:10"], ["2:20"]]);
});

test("one round answers a forwarded batch, whose leases do not expire meanwhile", async () => {
  const cluster = await withLeases(5, 5);
  run(cluster, 4900);
  slowRounds(cluster, 2000);
  const outcomes: unknown[] = [];
  cluster.leader.requests!.leaseKeepAlive([99n, 1n, 98n, 2n], (outcome) => outcomes.push(outcome));

  run(cluster, 2000);
  assert.deepEqual(outcomes, [{ kind: "renewed", ttlSeconds: 0, furtherTtlsSeconds: [5, 0, 5] }]);
});

test("leases survive whose renewals are queued on a stream, at the leader or at a follower", async () => {
  for (const isForwarded of [false, true]) {
    const cluster = await withLeases(10, 10, 10);
    run(cluster, 8500);
    slowRounds(cluster, 3000);
    const stream = open(isForwarded ? cluster.followers[0]! : cluster.leader, 1, 2, 3);

    run(cluster, 9100);
    assert.equal(leaseCount(cluster), 3);
    assert.equal(responses(stream).length, 3);
  }
});

test("a lease outlives its TTL while its renewal waits, and is reported as alive", async () => {
  const cluster = await withLeases(2);
  const { leader } = cluster;
  const healthy = leader.networkCallbacks;
  slowRounds(cluster, 60_000);
  const stream = open(leader, 1);

  run(cluster, 4000);
  assert.deepEqual(responses(stream), []);
  assert.equal(leader.member.state.lessor.timeToLive(1n)!.remainingSeconds, 0);
  leader.networkCallbacks = healthy;
  run(cluster, 200);
  assert.deepEqual(responses(stream), ["1:2"]);
  run(cluster, 2500);
  assert.equal(leaseCount(cluster), 0);
});

test("a renewal that is queued behind an overdue lease gives its lease a whole TTL from its arrival", async () => {
  const cluster = await withStuckLeader(2, 3);
  run(cluster, 2900);
  const stream = open(cluster.leader, 1, 2);

  run(cluster, 2900);
  assert.deepEqual(responses(stream), []);
  assert.equal(cluster.leader.member.state.lessor.isOverdue(2n), false);
  run(cluster, 200);
  assert.equal(cluster.leader.member.state.lessor.isOverdue(2n), true);
});

test("a lease that is renewed behind an overdue one survives a revocation that takes longer than its TTL", async () => {
  for (const isForwarded of [false, true]) {
    const cluster = await withStuckLeader(2, 4);
    run(cluster, 2500);
    const stream = open(isForwarded ? cluster.followers[0]! : cluster.leader, 1);
    for (let i = 0; i < 3; i++) {
      keepAlive(stream, 2);
      run(cluster, 2000);
    }
    assert.deepEqual(responses(stream), []);

    cluster.isLost = () => false;
    run(cluster, 500);
    assert.deepEqual(responses(stream), ["1:0", "2:4", "2:4", "2:4"]);
  }
});

test("a lease expires after its renewal was cancelled or timed out", async () => {
  const cases = [
    { roundMs: 10, isCancelled: true, goneMs: 2500 },
    { roundMs: 60_000, isCancelled: false, goneMs: 7600 },
  ];
  for (const { roundMs, isCancelled, goneMs } of cases) {
    const cluster = await withLeases(2, 2);
    slowRounds(cluster, roundMs);
    const stream = open(cluster.leader, 1, 2);
    if (isCancelled) stream.call.cancel();

    run(cluster, goneMs);
    assert.deepEqual(responses(stream), []);
    assert.equal(stream.call.isOpen, false);
    assert.equal(cluster.leader.member.state.lessor.scheduledCount, 0);
  }
});

test("the renewals of other leases do not prolong a hold", async () => {
  const cluster = await withLeases(2, 60);
  slowRounds(cluster, 1000);
  const stream = open(cluster.leader, 1);
  for (let i = 0; i < 7; i++) {
    keepAlive(stream, 2);
    run(cluster, 500);
  }
  assert.equal(leaseCount(cluster), 1);
});

test("a caller without permission holds no lease", async () => {
  const cluster = await withLeases(5, 5);
  const { leader } = cluster;
  const stream = open(leader);
  new AuthClient({ send: leader.send.bind(leader), settle: () => cluster.settle() }).enable();
  run(cluster, 4900);
  slowRounds(cluster, 3000);
  keepAlive(stream, 1, 2);

  run(cluster, 600);
  assert.equal(stream.call.isOpen, true);
  assert.equal(leaseCount(cluster), 0);
});

test("a caller that does not read its responses holds no lease", async () => {
  const cluster = await withLeases(2);
  const stream = open(cluster.leader, 1);
  cluster.settle();
  stream.call.isReading = false;
  for (let sent = 1; sent === stream.call.messages.length; sent++) keepAlive(stream, 1);

  for (let i = 0; i < 5; i++) {
    keepAlive(stream, 1);
    run(cluster, 500);
  }
  assert.equal(leaseCount(cluster), 0);
});

test("the TTL holds from the request, although a new leader was elected during the round", async () => {
  const cluster = await withLeases(10);
  const old = cluster.leader;
  const [follower] = cluster.followers as [ClusterMachine];
  slowRounds(cluster, 5000);
  // The delayed responses to these heartbeats keep the old leader from stepping down.
  run(cluster, 5000);
  const stream = open(old, 1);
  cluster.settle();
  cluster.partition(old);

  run(cluster, 5000);
  assert.ok(follower.member.consensus.term > old.member.consensus.term);
  assert.deepEqual(responses(stream), ["1:10"]);
  run(cluster, 5000);
  assert.equal(follower.member.state.lessor.exists(1n), true);
});

test("a follower passes on slow responses, and a short lease does not hold up the others", async () => {
  const cluster = await withLeases(3, 10, 20);
  slowResponses(cluster, 3000);
  const stream = open(cluster.followers[0]!, 1, 2, 3);

  run(cluster, 6100);
  assert.deepEqual(responses(stream), ["1:3", "2:10", "3:20"]);
});

test("a forwarded request that hangs is sent again after an election timeout, with the renewals behind it", async () => {
  const cluster = await withLeases(10, 20);
  const { leader } = cluster;
  const healthy = leader.requests!;
  leader.requests = { ...healthy, leaseKeepAlive: () => {} };
  const stream = open(cluster.followers[0]!, 1, 2);
  cluster.settle();
  leader.requests = healthy;

  run(cluster, 1050);
  assert.deepEqual(responses(stream), ["1:10", "2:20"]);
});
