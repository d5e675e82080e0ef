import assert from "node:assert/strict";
import { test } from "node:test";
import { leaderOf, type RaftStatus } from "./member-probes.ts";

const all = (): boolean => true;

/** Returns the Raft status of members m1, m2, …, given the number of each one's leader; 0 means no leader. */
function raftStatuses(leaders: readonly number[], terms: readonly number[] = leaders.map(() => 2)): RaftStatus[] {
  return leaders.map((leader, i) => ({ name: `m${i + 1}`, id: `${i + 1}`, leader: `${leader}`, term: terms[i]! }));
}

test("a member is the leader if a quorum that it can reach follows it in its term", () => {
  assert.equal(leaderOf(raftStatuses([2, 2, 2]), 2, all)?.name, "m2");
  assert.equal(leaderOf(raftStatuses([2, 2, 0]), 2, all)?.name, "m2");
  assert.equal(leaderOf(raftStatuses([0, 2, 0]), 2, all)?.name, undefined);
  assert.equal(leaderOf(raftStatuses([2, 2, 3], [2, 2, 3]), 2, all)?.name, "m2");
  assert.equal(
    leaderOf(raftStatuses([2, 2, 2], [3, 2, 3]), 2, all)?.name,
    undefined,
    "the others have gone on to another term",
  );
});

test("a paused or partitioned leader does not count as the leader, although others still name it", () => {
  const withoutM2 = raftStatuses([2, 2, 2]).filter(({ name }) => name !== "m2");
  assert.equal(leaderOf(withoutM2, 2, all), undefined);
  assert.equal(
    leaderOf(raftStatuses([2, 2, 2]), 2, (a, b) => a === b || (a !== "m2" && b !== "m2")),
    undefined,
  );
});
