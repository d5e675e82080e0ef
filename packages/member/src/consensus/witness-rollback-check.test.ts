import assert from "node:assert/strict";
import { test } from "node:test";
import { index, Message, MessageType, newWitnessRecord, term } from "@quorate/raft";
import { isBarredVote, withRollbackCheck } from "./witness-rollback-check.ts";

/** Starts member 1 in term 5 with a log that ends at index 20. By default, it has released the witness at that index. */
function started(fields: object) {
  const released = { term: term(5), vote: 1n, leader: 1n, leaderTerm: term(5), lastIndex: index(20) };
  const record = { ...newWitnessRecord({ clusterId: 7n, witnessId: 9n }), ...released, ...fields };
  const consensus = { leader: 0n, term: term(5), lastEntry: { term: term(5), index: index(20) } };
  const storage = withRollbackCheck(
    { read: (done) => done(record), compareAndSwap: () => {} },
    { id: 1n, commitsAlone: true },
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
