import assert from "node:assert/strict";
import { test } from "node:test";
import type { Loss } from "@quorate/member/salvage";
import {
  type Candidate,
  goesOnWithout,
  objectionOf,
  preferredTo,
  rankCopies,
  unseenQuorum,
} from "./rescue-source-selection.ts";

function copy(memberId: bigint, term: number, index: number, more: Partial<Candidate> = {}): Candidate {
  const memberList = { clusterId: 7n, memberId, replaces: [], members: [] };
  return {
    roster: memberList,
    memberIds: [1n, 2n],
    foundedAs: null,
    lastEntry: { term, index },
    revision: index,
    writtenMs: 0,
    ...more,
  };
}

test("copies are ranked by term, then by index, then by date", () => {
  const order = [copy(1n, 3, 60, { writtenMs: 1 }), copy(2n, 3, 60), copy(3n, 3, 50), copy(4n, 2, 900)];
  assert.deepEqual(rankCopies(order.toReversed(), order[3]!), { order, foreign: undefined });
});

test("a copy with another cluster id, other members, another recovery or a lower revision at a later entry is foreign", () => {
  const own = copy(1n, 2, 20);
  const foreignWith = (more: Partial<Candidate>) =>
    rankCopies([own, copy(2n, 3, 30, { roster: null, ...more })], own).foreign;
  assert.equal(foreignWith({}), undefined);
  for (const more of [
    { roster: { ...own.roster!, clusterId: 8n } },
    { memberIds: [9n] },
    { foundedAs: "8" },
    { revision: 19 },
  ]) {
    assert.equal(foreignWith(more)?.lastEntry.index, 30);
  }
});

test("a running member objects unless it has no leader and its log is known to be no newer", () => {
  const best = copy(1n, 3, 60);
  assert.equal(objectionOf({ leader: null, lastEntry: best.lastEntry }, best), null);
  assert.equal(objectionOf({ leader: null, lastEntry: { term: 3, index: 61 } }, best), "newerLog");
  assert.equal(objectionOf({ leader: "2", lastEntry: best.lastEntry }, best), "hasLeader");
  for (const report of [null, { leader: null }]) assert.equal(objectionOf(report, best), "unknownLog");
});

test("writes may be missing exactly if the unseen voters are a quorum", () => {
  const members = [1n, 2n, 3n, 4n, 5n].map((id) => ({
    id,
    name: "",
    peerUrls: [],
    clientUrls: [],
    isLearner: id === 5n,
  }));
  assert.equal(unseenQuorum(members, [1n, 2n]), null);
  assert.deepEqual(unseenQuorum(members, [1n, 5n]), members.slice(1, 4));
});

test("a lossy salvage ranks below another member's copy that is newer, or equally new with less data loss", () => {
  const lossOf = (keyCount: number) =>
    ({ entries: [], unnamed: [], keys: { size: keyCount }, uncertainKeys: [], expiredKeys: [] }) as unknown as Loss;
  const [less, more] = [
    { ...copy(1n, 3, 60), loss: lossOf(1) },
    { ...copy(2n, 3, 60), loss: lossOf(2) },
  ];
  assert.equal(preferredTo(more, [], [more, less]), less);
  assert.equal(preferredTo(less, [], [more, less]), undefined);
  const intact = copy(3n, 3, 60);
  assert.equal(preferredTo(less, [intact], [less]), intact);
  assert.equal(
    preferredTo(less, [copy(3n, 3, 59), copy(1n, 3, 61), copy(3n, 3, 61, { roster: null })], [less]),
    undefined,
  );
  const lossless = { ...less, loss: null };
  assert.equal(preferredTo(lossless, [copy(3n, 3, 61)], [lossless]), undefined);
});

test("a cluster continues without a member if it has superseded that member, or has a leader and does not list it", () => {
  const answer = { isSuperseded: false, hasLeader: true, members: [{ id: 2n }] };
  assert.equal(goesOnWithout(1n, answer), true);
  assert.equal(goesOnWithout(0n, { isSuperseded: true, hasLeader: false, members: null }), true);
  for (const id of [0n, 2n]) assert.equal(goesOnWithout(id, answer), false);
  for (const more of [{ hasLeader: false }, { members: null }])
    assert.equal(goesOnWithout(1n, { ...answer, ...more }), false);
});
