import assert from "node:assert/strict";
import { test } from "node:test";
import { MemberStanding } from "@quorate/api/messages";
import { QuorumRead, quorumAmong } from "./quorum-read.ts";

const context = Buffer.from("this");
const ofLeader = (voters: bigint[]) => ({ context, term: 5, commitIndex: 42, voters });
const ofFollower = (term: number) => ({ context, term, commitIndex: 0, voters: [] });

test("the leader's commit index is confirmed by a majority in its term, in any order of responses", () => {
  const read = new QuorumRead(context);
  assert.equal(read.record(2n, ofFollower(5)), null);
  assert.equal(read.record(3n, ofFollower(5)), null);
  assert.equal(read.record(1n, ofLeader([1n, 2n, 3n, 4n])), 42);
  assert.equal(new QuorumRead(context).record(1n, ofLeader([1n])), 42);
});

test("other terms, other reads, non-voters and repeated responses do not count toward the majority", () => {
  const read = new QuorumRead(context);
  assert.equal(read.record(1n, ofLeader([1n, 2n, 3n, 4n])), null);
  assert.equal(read.record(2n, ofFollower(5)), null);
  assert.equal(read.record(2n, ofFollower(5)), null);
  assert.equal(read.record(3n, ofFollower(6)), null);
  assert.equal(read.record(9n, ofFollower(5)), null);
  assert.equal(read.record(4n, { ...ofFollower(5), context: Buffer.from("that") }), null);
  assert.equal(read.record(4n, ofFollower(5)), 42);
});

test("a leader that was removed does not count itself", () => {
  const read = new QuorumRead(context);
  assert.equal(read.record(1n, ofLeader([2n, 3n])), null);
  assert.equal(read.record(2n, ofFollower(5)), null);
  assert.equal(read.record(3n, ofFollower(5)), 42);
});

test("a quorum read is sent only if the leader and a majority of the voters are connected", () => {
  const to = (id: bigint) => ({
    status: { ...MemberStanding.zero(), id },
  });
  const asked = (...led: ReturnType<typeof to>[]) => quorumAmong(led, 1n, [1n, 2n, 3n]).map(({ status }) => status.id);
  assert.deepEqual(asked(to(1n), to(2n), to(4n)), [1n, 2n]);
  assert.deepEqual(asked(to(2n), to(3n)), []);
  assert.deepEqual(asked(to(1n), to(1n), to(4n)), []);
});
