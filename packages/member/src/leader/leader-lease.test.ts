/** A leader whose clock may stand still, and rounds that the test answers. */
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
  /** Under way. */
  readonly rounds: ReadWaiter[] = [];
  readonly leaderLease: LeaderLease;

  constructor() {
    const clock = { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs + this.wallAheadMs };
    this.leaderLease = new LeaderLease(this, { clock, electionTicks: 10, heartbeatMs: HEARTBEAT_MS });
  }

  confirmLeadership(waiter: ReadWaiter): void {
    this.rounds.push(waiter);
  }

  /** As the member does: doubt first, then raft's clock goes on. */
  tickAfter(ms: number): void {
    this.nowMs += ms;
    this.leaderLease.tick();
    this.lastTickMs = this.nowMs;
  }

  /** What `confirm` said by now. */
  asked(): boolean[] {
    const heard: boolean[] = [];
    this.leaderLease.confirm((isLeader) => heard.push(isLeader));
    return heard;
  }
}

test("a leader whose clock ticks is believed at once, one that leads no more is not", () => {
  const leader = new Leader();
  for (let i = 0; i < 10; i++) leader.tickAfter(HEARTBEAT_MS);
  assert.deepEqual(leader.asked(), [true]);
  leader.role = Role.Follower;
  assert.deepEqual(leader.asked(), [false]);
  assert.equal(leader.rounds.length, 0);
});

// covers: LE-01 (etcd#16822), LE-02
test("after a pause ticks alone restore nothing, a round among the members does", () => {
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

test("a round that fails leaves the doubt, and the next tick begins another", () => {
  const leader = new Leader();
  leader.tickAfter(10 * HEARTBEAT_MS);
  leader.rounds.shift()!.readFailed("Timeout");
  assert.equal(leader.leaderLease.isTrustedLeader, false);
  leader.tickAfter(HEARTBEAT_MS);
  assert.equal(leader.rounds.length, 1);
});

test("the doubt ends with the leadership, and a pause in the next one raises it anew though a round is under way", () => {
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

test("a leader that ticks in time renews only for half an election timeout from the start of a round that confirmed it", () => {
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

test("a pause that only the wall clock shows ends the renewals, as does a wall clock that is set back", () => {
  for (const wallAheadMs of [501, -501]) {
    const leader = new Leader();
    leader.leaderLease.confirmWithQuorum(() => {});
    leader.rounds.shift()!.readReady();
    assert.equal(leader.leaderLease.mayRenew(), true);
    leader.wallAheadMs = wallAheadMs;
    assert.equal(leader.leaderLease.mayRenew(), false);
  }
});
