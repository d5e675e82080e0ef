import assert from "node:assert/strict";
import { test } from "node:test";
import type { Loss } from "@quorate/member/salvage";
import {
  type Candidate,
  type Gathered,
  goesOnWithout,
  planRecovery,
  preferredTo,
  rankCopies,
} from "./recovery-plan.ts";
import type { RunningPeer } from "./surviving-members.ts";

function member(n: number, isLearner = false) {
  return { id: BigInt(n), name: "_abcde"[n]!, peerUrls: [`http://${n}:2380`], clientUrls: [], isLearner };
}

function listOf(count: number, memberId = 1n) {
  return { clusterId: 7n, memberId, replaces: [], members: [1, 2, 3, 4, 5].slice(0, count).map((n) => member(n)) };
}

function copy(memberId: bigint, term: number, index: number, more: Partial<Candidate> = {}): Candidate {
  const path = `copy${memberId}`;
  const known = { roster: listOf(3, memberId), memberIds: [1n, 2n, 3n], foundedAs: null, isAuthEnabled: false };
  const log = { lastEntry: { term, index }, revision: index, committedAuthVersion: 2 };
  return { path, snapshotPath: path, writtenMs: 0, ...known, ...log, ...more };
}

/** By default, the copy of member a is the only one of three members, and ends at entry 60 of term 3. */
function plan(more: Partial<Gathered<Candidate>> = {}) {
  const defaults = { backup: null, copies: [copy(1n, 3, 60)], old: listOf(3), own: member(1), running: [], nowMs: 0 };
  return planRecovery({ ...defaults, ...more });
}

function peer(n: number, report: object | null): RunningPeer {
  return { member: member(n), url: `http://${n}:2380`, report } as RunningPeer;
}

const IDLE = { leader: null, lastEntry: { term: 3, index: 60 }, revision: 60 };

test("copies are ranked by term, then by index, then by date", () => {
  const order = [copy(1n, 3, 60, { writtenMs: 1 }), copy(2n, 3, 60), copy(3n, 3, 50), copy(4n, 2, 900)];
  assert.deepEqual(rankCopies(order.toReversed()), order);
  assert.equal(plan({ copies: order.toReversed() }).copy, order[0]);
});

test("a copy with another cluster id, other members, another recovery or a lower revision at a later entry is foreign", () => {
  const own = copy(1n, 2, 20);
  const bestWith = (more: Partial<Candidate>) => rankCopies([own, copy(2n, 3, 30, { roster: null, ...more })])[0]!;
  assert.equal(bestWith({}).path, "copy2");
  for (const more of [
    { roster: { ...own.roster!, clusterId: 8n } },
    { memberIds: [9n] },
    { foundedAs: "8" },
    { revision: 19 },
  ]) {
    assert.throws(() => bestWith(more), /copy2 is of another cluster than copy1, or from before a restore/);
  }
});

test("a rescue is refused while a running member has newer data, may have newer data, or follows a leader", () => {
  const planWith = (report: object | null) => () => plan({ running: [peer(2, report)] });
  assert.deepEqual([planWith(IDLE)().along, planWith(IDLE)().left], [[member(2)], [member(3)]]);
  assert.throws(planWith({ ...IDLE, lastEntry: { term: 3, index: 61 } }), /b at .* has newer data/);
  assert.throws(planWith({ ...IDLE, leader: "3" }), /follows a leader/);
  for (const report of [null, { leader: null }]) assert.throws(planWith(report), /does not report its last log entry/);
});

test("a rescue asks to be repeated if the member here has received entries since its files were read", () => {
  const running = [peer(1, { ...IDLE, lastEntry: { term: 4, index: 61 } })];
  assert.throws(() => plan({ running }), /a at .* is the member here, .*: run the command again/);
  assert.equal(plan({ running, copies: [copy(1n, 4, 61)] }).copy.lastEntry.index, 61);
});

test("a named backup is taken although newer data runs, and the plan says what it discards", () => {
  const backup = copy(9n, 1, 5, { roster: null });
  const planned = plan({ backup, running: [peer(2, { ...IDLE, leader: "2", revision: 70 })] });
  assert.deepEqual([planned.by, planned.copy, planned.along], ["restore", backup, [member(2)]]);
  assert.match(planned.losses.join(), /reached revision 70. All writes after revision \d+ are discarded/);
});

test("an observer in the member list is neither taken along nor turned away", () => {
  const { along, left } = plan({ running: [peer(2, { ...IDLE, isObserver: true })] });
  assert.deepEqual([along, left], [[], [member(3)]]);
});

test("writes could be missing exactly if the voters whose data was not read form a quorum", () => {
  const lossOf = (old: ReturnType<typeof listOf>, ...seenIds: bigint[]): string =>
    plan({ old, copies: seenIds.map((id) => copy(id, 3, 60)) }).losses.join();
  assert.match(lossOf(listOf(3), 1n), /^What b and c acknowledged .* after revision 60/);
  assert.match(lossOf(listOf(5), 1n, 2n), /could be missing/);
  const withLearner = { ...listOf(4), members: [...listOf(4).members, member(5, true)] };
  assert.match(lossOf(withLearner, 1n, 5n), /^What b and c and d acknowledged/);
  const complete = [lossOf(listOf(3), 1n, 2n), lossOf(listOf(2), 1n), lossOf(withLearner, 1n, 2n)];
  for (const text of [...complete, lossOf(listOf(5), 1n, 2n, 3n)])
    assert.match(text, /no acknowledged write is missing/);
});

test("an unread observer that has applied more entries than the best copy contains is reported", () => {
  const lossOf = (appliedIndex: number): string =>
    plan({
      old: listOf(2),
      unread: [
        { name: "near", appliedIndex: 50 },
        { name: "far", appliedIndex },
      ],
    }).losses.join();
  assert.match(lossOf(61), /^The observer "far" has applied entry 61[^,]*, so it has writes that this copy lacks/);
  assert.doesNotMatch(lossOf(61), /no acknowledged write is missing/);
  assert.doesNotMatch(lossOf(60), /observer/);
});

test("a lossy salvage ranks below another member's copy that is newer, or equally new with less data loss", () => {
  const lossOf = (keyCount: number) =>
    ({ entries: [], unnamed: [], keys: { size: keyCount }, uncertainKeys: [], expiredKeys: [] }) as unknown as Loss;
  const [less, more] = [
    { ...copy(1n, 3, 60), loss: lossOf(1) },
    { ...copy(2n, 3, 60), loss: lossOf(2) },
  ];
  assert.equal(preferredTo(more, [more, less]), less);
  assert.equal(preferredTo(less, [more, less]), undefined);
  const intact = copy(3n, 3, 60);
  assert.equal(preferredTo(less, [intact, less]), intact);
  assert.equal(
    preferredTo(less, [copy(3n, 3, 59), copy(1n, 3, 61), copy(3n, 3, 61, { roster: null }), less]),
    undefined,
  );
  const lossless = { ...less, loss: null };
  assert.equal(preferredTo(lossless, [copy(3n, 3, 61), lossless]), undefined);
});

test("a cluster continues without a member if it has superseded that member, or has a leader and does not list it", () => {
  const answer = { isSuperseded: false, hasLeader: true, members: [{ id: 2n }] };
  assert.equal(goesOnWithout(1n, answer), true);
  assert.equal(goesOnWithout(0n, { isSuperseded: true, hasLeader: false, members: null }), true);
  for (const id of [0n, 2n]) assert.equal(goesOnWithout(id, answer), false);
  for (const more of [{ hasLeader: false }, { members: null }])
    assert.equal(goesOnWithout(1n, { ...answer, ...more }), false);
});
