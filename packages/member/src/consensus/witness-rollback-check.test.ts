import assert from "node:assert/strict";
import { test } from "node:test";
import { index, Message, MessageType, newWitnessRecord, term } from "@quorate/raft";
import { isBarredVote, withRollbackCheck } from "./witness-rollback-check.ts";

/** Starts member 1 in term 5 with a log that ends at index 20. By default, it has released the witness at that index. */
function started(fields: object, commitsAlone = true) {
  const released = { term: term(5), vote: 1n, leader: 1n, leaderTerm: term(5), lastIndex: index(20) };
  const record = { ...newWitnessRecord({ clusterId: 7n, witnessId: 9n }), ...released, ...fields };
  const consensus = { leader: 0n, term: term(5), lastEntry: { term: term(5), index: index(20) } };
  const storage = withRollbackCheck(
    { read: (done) => done(record), compareAndSwap: () => {} },
    { id: 1n, commitsAlone },
    consensus,
  );
  const canRead = (): boolean => {
    const results: unknown[] = [];
    storage.read((result) => results.push(result));
    return results[0] === record;
  };
  return { record, consensus, canRead };
}

test("a member cannot use a witness that has recorded a vote, a term or an index which the member has lost", () => {
  for (const fields of [{ term: 6 }, { term: 7, vote: 2n, leaderTerm: 6 }, { lastIndex: 21 }])
    assert.ok(!started(fields).canRead());
});

test("neither lagging behind another leader nor this process's own writes count as an old copy", () => {
  for (const fields of [{}, { lastIndex: null }, { term: 6, vote: 2n, leader: 2n, leaderTerm: 6, lastIndex: 30 }]) {
    const { record, canRead } = started(fields);
    assert.ok(canRead());
    Object.assign(record, { term: 8, vote: 1n });
    assert.ok(canRead());
  }
});

test("an old copy can use the witness again once it has an entry of the current leader", () => {
  const { consensus, canRead } = started({ term: 6 });
  Object.assign(consensus, { term: 7, leader: 2n });
  assert.ok(!canRead());
  consensus.lastEntry = { term: term(7), index: index(40) };
  assert.ok(canRead());
});

test("before its first read of the record, a member grants no vote, but rejects a shorter log", () => {
  const witnessStatus = {
    problem: "unchecked",
    error: null,
    isEngaged: false,
    sequence: 0,
    lacksEntriesOf: null,
  } as const;
  const isBarred = (at: number): boolean =>
    isBarredVote(Object.assign(new Message(MessageType.PreVote, 1n, 2n), { logTerm: 5, index: at }), {
      ...started({}).consensus,
      witnessStatus,
    });
  assert.deepEqual([19, 20, 21].map(isBarred), [false, true, true]);
});

test("a recorded index proves nothing if a later leader may have replaced the entries", () => {
  assert.ok(started({ lastIndex: 21 }, false).canRead());
  assert.ok(started({ leaderTerm: 4, lastIndex: 21 }).canRead());
});

test("a member that has caught up stays trusted when it loses its leader", () => {
  const { consensus, canRead } = started({ term: 6 });
  Object.assign(consensus, { term: 7, leader: 2n, lastEntry: { term: 7, index: 40 } });
  assert.ok(canRead());
  consensus.leader = 0n;
  assert.ok(canRead());
});

test("a read without a record is passed on, and does not end the check", () => {
  for (const failure of [null, "corrupt", new Error("EIO")] as const) {
    const { record, consensus } = started({ term: 6 });
    const stored = [failure, record];
    const storage = withRollbackCheck(
      { read: (done) => done(stored.shift()!), compareAndSwap: () => {} },
      { id: 1n, commitsAlone: true },
      consensus,
    );
    const results: unknown[] = [];
    while (stored.length > 0) storage.read((result) => results.push(result));
    assert.deepEqual(results, [failure, "old data"]);
  }
});

test("an old copy drops all election messages, an unchecked member those that elect, and any other member none", () => {
  const { App, PreVote, PreVoteResp, Vote, VoteResp } = MessageType;
  const barringProblems = (type: MessageType, fields: object) =>
    (["old data", "unchecked", "unreachable", "missing", "rolled back", null] as const).filter((problem) =>
      isBarredVote(Object.assign(new Message(type, 1n, 2n), fields), {
        ...started({}).consensus,
        witnessStatus: { problem, error: null, isEngaged: false, sequence: 0, lacksEntriesOf: null },
      }),
    );
  assert.deepEqual(barringProblems(App, { logTerm: 5, index: 20 }), []);
  for (const type of [PreVote, Vote]) {
    assert.deepEqual(barringProblems(type, { logTerm: 6, index: 19 }), ["old data", "unchecked"]);
    assert.deepEqual(barringProblems(type, { logTerm: 4, index: 21 }), ["old data"]);
  }
  for (const type of [PreVoteResp, VoteResp]) {
    assert.deepEqual(barringProblems(type, { reject: false }), ["old data", "unchecked"]);
    assert.deepEqual(barringProblems(type, { reject: true }), ["old data"]);
  }
});
