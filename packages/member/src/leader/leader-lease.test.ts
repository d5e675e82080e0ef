/** Tests a leader whose ticks may pause, with ReadIndex rounds that the test completes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Role } from "@quorate/raft";
import type { ReadWaiter } from "../consensus/read-index-batcher.ts";
import { LeaderLease } from "./leader-lease.ts";

const HEARTBEAT_MS = 100;

class Leader {
  nowMs = 1000;
  wallAheadMs = 0;
  lastTickMs = 1000;
  role: Role = Role.Leader;
  /** The rounds in progress. */
  readonly rounds: ReadWaiter[] = [];
  readonly leadershipRounds = { count: 0, confirmed: { number: 0, startedMs: 0, startedWallMs: 0 } };
  readonly leaderLease: LeaderLease;

  constructor() {
    const clock = { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs + this.wallAheadMs };
    this.leaderLease = new LeaderLease(this, { clock, electionTicks: 10, heartbeatMs: HEARTBEAT_MS });
  }

  confirmLeadership(waiter: ReadWaiter): void {
    const number = ++this.leadershipRounds.count;
    const start = { number, startedMs: this.nowMs, startedWallMs: this.nowMs + this.wallAheadMs };
    const readReady = (): void => {
      this.leadershipRounds.confirmed = start;
      waiter.readReady();
    };
    this.rounds.push({ ...waiter, readReady });
  }

  /** Ticks in the same order as Member: the leader lease first, then Raft. */
  tickAfter(ms: number): void {
    this.nowMs += ms;
    this.leaderLease.tick();
    this.lastTickMs = this.nowMs;
  }

  /** Returns the results that `confirm` has delivered so far. */
  asked(): boolean[] {
    const heard: boolean[] = [];
    this.leaderLease.confirm((isLeader) => heard.push(isLeader));
    return heard;
  }
}

test("a leader whose ticks are on time is trusted immediately, and a deposed one is not", () => {
  const leader = new Leader();
  for (let i = 0; i < 10; i++) leader.tickAfter(HEARTBEAT_MS);
  assert.deepEqual(leader.asked(), [true]);
  leader.role = Role.Follower;
  assert.deepEqual(leader.asked(), [false]);
  assert.equal(leader.rounds.length, 0);
});

// covers: LE-01 (etcd#16822), LE-02
test("after a pause, only a quorum's confirmation restores trust, not ticks alone", () => {
  const leader = new Leader();
  leader.nowMs += 3 * HEARTBEAT_MS + 1;
  assert.equal(leader.leaderLease.isTrustedLeader, false);
  leader.tickAfter(0);
  leader.tickAfter(HEARTBEAT_MS);
  assert.equal(leader.leaderLease.isTrustedLeader, false);
  assert.equal(leader.rounds.length, 1, "one round at a time");
  const heard = leader.asked();
  assert.deepEqual(heard, [], "who asks meanwhile waits for a round that began later");
  leader.rounds.shift()!.readReady();
  assert.equal(leader.leaderLease.isTrustedLeader, true);
  leader.rounds.shift()!.readReady();
  assert.deepEqual(heard, [true]);
});

test("a failed round leaves the leader unconfirmed, and the next tick starts another", () => {
  const leader = new Leader();
  leader.tickAfter(10 * HEARTBEAT_MS);
  leader.rounds.shift()!.readFailed("Timeout");
  assert.equal(leader.leaderLease.isTrustedLeader, false);
  leader.tickAfter(HEARTBEAT_MS);
  assert.equal(leader.rounds.length, 1);
});

test("losing leadership resets the state, and a pause in the next term needs confirmation again even if a round is in progress", () => {
  const leader = new Leader();
  leader.tickAfter(10 * HEARTBEAT_MS);
  leader.role = Role.Follower;
  leader.leaderLease.deposed();
  leader.role = Role.Leader;
  assert.equal(leader.leaderLease.isTrustedLeader, true);
  leader.tickAfter(10 * HEARTBEAT_MS);
  assert.equal(leader.leaderLease.isTrustedLeader, false);
  leader.rounds.shift()!.readFailed("LeaderChanged");
  assert.equal(leader.leaderLease.isTrustedLeader, false);
});

test("a leader with timely ticks renews leases only for half an election timeout from the start of a confirming round", () => {
  const leader = new Leader();
  assert.equal(leader.leaderLease.mayRenew(), false);
  leader.leaderLease.confirmWithQuorum(() => {});
  leader.tickAfter(HEARTBEAT_MS);
  leader.rounds.shift()!.readReady();
  const answers = Array.from({ length: 5 }, () => {
    leader.tickAfter(HEARTBEAT_MS);
    return leader.leaderLease.mayRenew();
  });
  assert.deepEqual(answers, [true, true, true, true, false]);
  assert.equal(leader.rounds.length, 1, "the next round was begun in time, and nobody has answered it");
});

test("renewals stop after a pause that only the wall clock shows, and after the wall clock is set back", () => {
  for (const wallAheadMs of [501, -501]) {
    const leader = new Leader();
    leader.leaderLease.confirmWithQuorum(() => {});
    leader.rounds.shift()!.readReady();
    assert.equal(leader.leaderLease.mayRenew(), true);
    leader.wallAheadMs = wallAheadMs;
    assert.equal(leader.leaderLease.mayRenew(), false);
  }
});
