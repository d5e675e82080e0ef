import assert from "node:assert/strict";
import { test } from "node:test";
import { leaderOf, type RaftStatus } from "./member-probes.ts";

const all = (): boolean => true;

/** Members m1, m2, … by whom they follow, by number; 0 for nobody. */
function raftStatuses(leaders: readonly number[], terms: readonly number[] = leaders.map(() => 2)): RaftStatus[] {
  return leaders.map((leader, i) => ({ name: `m${i + 1}`, id: `${i + 1}`, leader: `${leader}`, term: terms[i]! }));
}

test("a member leads if a majority that it reaches follows it in its term", () => {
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

test("a leader that is paused or cut off does not lead, though others still name it", () => {
  const withoutM2 = raftStatuses([2, 2, 2]).filter(({ name }) => name !== "m2");
  assert.equal(leaderOf(withoutM2, 2, all), undefined);
  assert.equal(
    leaderOf(raftStatuses([2, 2, 2]), 2, (a, b) => a === b || (a !== "m2" && b !== "m2")),
    undefined,
  );
});
