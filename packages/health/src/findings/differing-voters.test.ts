import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReportedMember, SelfReport } from "../report.ts";
import { diagnoseMembers, member, titles } from "../testing/reports.ts";

/** Members 1 to `voterCount` vote in these applied indexes, and the rest of the three are learners. */
function configured(voterCount: number, fromIndex: number, toIndex: number): Partial<SelfReport> {
  const ids = ["a1", "a2", "a3"];
  const configuration = { voters: ids.slice(0, voterCount), learners: ids.slice(voterCount), fromIndex, toIndex };
  return { configuration, appliedIndex: toIndex, lastEntry: { term: 2, index: toIndex } };
}

/** The members that are not given report no configuration. */
function conflictOf(...given: ReportedMember[]): string | undefined {
  const members = [1, 2, 3].map((n) => given.find(({ name }) => name === `m${n}`) ?? member(n));
  return titles(diagnoseMembers(members))
    .find((title) => title.includes("lists of voters differ"))
    ?.split(": ")[1];
}

test("members with different voters at the same index are reported", () => {
  assert.equal(
    conflictOf(member(1, configured(2, 50, 100)), member(2, configured(3, 100, 120))),
    "m1 has m1, m2, but m2 has m1, m2, m3.",
  );
});

test("a member that has not applied a change yet is not reported", () => {
  assert.equal(conflictOf(member(1, configured(3, 101, 120)), member(2, configured(2, 50, 100))), undefined);
  assert.equal(conflictOf(member(1, configured(1, 1, 100)), member(2, configured(2, 101, 101))), undefined);
  const follower = { ...configured(1, 1, 100), leader: "a2" };
  assert.equal(conflictOf(member(1, follower), member(2, { ...configured(3, 110, 120), leader: "a2" })), undefined);
});

test("an etcd member that votes where another member has it as a learner is reported, unless it is at another index", () => {
  const etcdAt = (appliedIndex: number): ReportedMember => member(3, { isLearner: false, appliedIndex });
  assert.equal(conflictOf(member(1, configured(2, 50, 100)), etcdAt(100)), "m1 has m1, m2, but m3 votes too.");
  for (const index of [0, 101]) assert.equal(conflictOf(member(1, configured(2, 50, 100)), etcdAt(index)), undefined);
});

test("a sole voter is reported if one of its learners leads, however far their logs have diverged", () => {
  assert.equal(
    conflictOf(member(1, configured(1, 50, 60)), member(2, { leader: "a2" })),
    "m1 has m1, but m2 leads too.",
  );
});

test("a member whose member list contradicts its Raft configuration is reported", () => {
  const configuration = { ...configured(3, 1, 100).configuration!, isListedOtherwise: true } as const;
  assert.equal(conflictOf(member(1, { configuration })), "m1 has m1, m2, m3 in Raft, and others in its member list.");
});
