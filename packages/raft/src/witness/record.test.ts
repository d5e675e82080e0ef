import assert from "node:assert/strict";
import { test } from "node:test";
import { index, term } from "../types.ts";
import { type Candidate, isWellFormed, newWitnessRecord, withLeader, withVote } from "./record.ts";

const [A, B] = [1n, 2n];
const fresh = newWitnessRecord({ clusterId: 7n, witnessId: 9n });
const engaged = withLeader(fresh, A, term(3), null);
const released = withLeader(engaged, A, term(3), index(10));

function candidate(id: bigint, inTerm: number, [lastTerm, lastIndex]: [number, number]): Candidate {
  return {
    id,
    term: term(inTerm),
    lastEntry: { term: term(lastTerm), index: index(lastIndex) },
    hasRemoved: () => false,
  };
}

test("the witness votes for one candidate per term, and in no earlier term", () => {
  const voted = withVote(fresh, candidate(A, 5, [1, 1]))!;
  assert.deepEqual(voted, { ...fresh, sequence: 1, term: 5, vote: A });
  assert.equal(withVote(voted, candidate(B, 5, [4, 9])), null);
  assert.equal(withVote(voted, candidate(A, 4, [1, 1])), null);
  assert.equal(withVote(voted, candidate(A, 5, [1, 1]))?.sequence, 2);
  assert.equal(withVote(voted, candidate(B, 6, [1, 1]))?.vote, B);
});

test("an engaged witness votes only for its leader, a log of a later term, or a member that removed the leader", () => {
  assert.equal(withVote(engaged, candidate(B, 5, [3, 1_000_000])), null);
  assert.equal(withVote(engaged, candidate(A, 5, [2, 1]))?.vote, A);
  assert.equal(withVote(engaged, candidate(B, 5, [4, 1]))?.vote, B);
  assert.equal(withVote(engaged, { ...candidate(B, 5, [3, 1]), hasRemoved: (id) => id === A })?.vote, B);
});

test("a released witness votes for a candidate that has the last acknowledged entry", () => {
  assert.equal(withVote(released, candidate(B, 4, [2, 99])), null);
  assert.equal(withVote(released, candidate(B, 4, [3, 9])), null);
  assert.equal(withVote(released, candidate(B, 4, [3, 10]))?.vote, B);
});

test("a vote does not end an engagement", () => {
  assert.equal(withVote(withVote(engaged, candidate(A, 4, [3, 5]))!, candidate(B, 5, [3, 5])), null);
});

test("a record that no member writes is not well-formed", () => {
  assert.ok([fresh, engaged, released].every(isWellFormed));
  for (const fields of [{ term: term(2) }, { leader: 0n }, { sequence: -1 }, { sequence: Number.NaN }]) {
    assert.equal(isWellFormed({ ...released, ...fields }), false);
  }
});
