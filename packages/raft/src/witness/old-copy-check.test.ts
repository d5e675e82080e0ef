import assert from "node:assert/strict";
import { test } from "node:test";
import { Message, MessageType } from "../message.ts";
import { index, term } from "../types.ts";
import { OldCopyCheck } from "./old-copy-check.ts";
import { newWitnessRecord, withLeader } from "./record.ts";

const RELEASED = withLeader(newWitnessRecord({ clusterId: 7n, witnessId: 9n }), 1n, term(5), index(20));

/** Starts member 1 with a log that ends at index 20 of term 5. `read` gives it a variant of its own release at that index. */
function started({ storedTerm = 5, voters = [1n, 2n, 9n] } = {}) {
  const raft = { id: 1n, voters, lead: 0n, term: term(storedTerm), lastEntryId: { term: term(5), index: index(20) } };
  const check = new OldCopyCheck(raft);
  const read = (fields: object): boolean => {
    check.update({ ...RELEASED, ...fields });
    return check.isOldCopy;
  };
  const follow = (lead: bigint, term: number, lastTerm: number): boolean => {
    Object.assign(raft, { lead, term, lastEntryId: { term: lastTerm, index: 40 } });
    check.update(null);
    return check.isOldCopy;
  };
  return { check, read, follow };
}

test("a recorded vote, term or index that the member lacks proves an old copy", () => {
  assert.ok(started().read({ term: 6 }));
  assert.ok(started({ voters: [1n, 2n, 3n, 4n, 9n] }).read({ term: 7, vote: 2n, leaderTerm: 6 }));
  assert.ok(started().read({ lastIndex: 21 }));
});

test("an engagement proves an old copy even if the copy's stored term has risen since", () => {
  assert.ok(started({ storedTerm: 8 }).read({ term: 6, leaderTerm: 6, lastIndex: null }));
});

test("the entries that a recorded vote required prove an old copy, even if its stored term has risen since", () => {
  const vote = { term: 6, vote: 1n, leader: 2n };
  assert.ok(started({ storedTerm: 8 }).read({ ...vote, lastIndex: 21 }));
  assert.ok(!started({ storedTerm: 8 }).read({ ...vote, lastIndex: 20 }));
});

test("neither lagging behind another leader nor this process's own writes count as an old copy", () => {
  for (const fields of [{}, { lastIndex: null }, { term: 6, vote: 2n, leader: 2n, leaderTerm: 6, lastIndex: 30 }]) {
    const { read } = started();
    assert.deepEqual([read(fields), read({ term: 8 })], [false, false]);
  }
});

test("a recorded index proves nothing if a later leader may have replaced the entries", () => {
  assert.ok(!started({ voters: [1n, 2n, 3n, 4n, 9n] }).read({ lastIndex: 21 }));
  assert.ok(!started().read({ leaderTerm: 4, lastIndex: 21 }));
});

test("a recorded index proves an old copy once the WAL's replay has left two members", () => {
  const voters = [1n, 2n, 9n, 3n];
  const { read } = started({ voters });
  assert.ok(!read({ lastIndex: 21 }));
  voters.pop();
  assert.ok(read({}));
});

test("a member stays an old copy until it has an entry of a current leader that it has not deposed", () => {
  const { read, follow } = started();
  assert.ok(!follow(2n, 5, 5) && read({ term: 6 }) && read({}));
  assert.deepEqual([follow(2n, 5, 5), follow(2n, 7, 6), follow(0n, 7, 7)], [true, true, true]);
  assert.deepEqual([follow(2n, 7, 7), follow(0n, 8, 7), read({ term: 6 })], [false, false, false]);
});

test("a member that has caught up before its first read is no old copy", () => {
  const { read, follow } = started();
  assert.deepEqual([follow(2n, 7, 7), follow(0n, 8, 7), read({ term: 6 })], [false, false, false]);
});

test("an old copy drops election messages and deposed leaders, and a starting member all but the requests that it rejects", () => {
  const { App, PreVote, PreVoteResp, Vote, VoteResp } = MessageType;
  const droppedBy = (type: MessageType, fields: object) =>
    ["old", "unchecked", "intact"].filter((state) => {
      const { check, read } = started();
      if (state === "old") read({ term: 6 });
      return check.mustDrop(Object.assign(new Message(type, 1n, 2n), { term: 6 }, fields), state === "unchecked");
    });
  assert.deepEqual(droppedBy(App, { logTerm: 5, index: 20 }), ["unchecked"]);
  assert.deepEqual(droppedBy(App, { term: 5 }), ["old", "unchecked"]);
  for (const type of [PreVote, Vote]) {
    assert.deepEqual(droppedBy(type, { logTerm: 6, index: 19 }), ["old", "unchecked"]);
    assert.deepEqual(droppedBy(type, { logTerm: 5, index: 20 }), ["old", "unchecked"]);
    assert.deepEqual(droppedBy(type, { logTerm: 5, index: 19 }), ["old"]);
    assert.deepEqual(droppedBy(type, { logTerm: 4, index: 21 }), ["old"]);
  }
  for (const type of [PreVoteResp, VoteResp]) {
    assert.deepEqual(droppedBy(type, { reject: false }), ["old", "unchecked"]);
    assert.deepEqual(droppedBy(type, { reject: true }), ["old", "unchecked"]);
  }
});

test("a member that has just got a witness keeps following its leader", () => {
  const { check, follow } = started();
  follow(2n, 5, 5);
  assert.ok(!check.mustDrop(new Message(MessageType.App, 1n, 2n), true));
});

test("a running member is an old copy once the record names it as the leader of entries that it lacks", () => {
  const { read } = started();
  assert.deepEqual([read({}), read({ term: 6, leaderTerm: 6, lastIndex: null })], [false, true]);
});
