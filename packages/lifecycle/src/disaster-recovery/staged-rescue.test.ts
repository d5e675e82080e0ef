import assert from "node:assert/strict";
import { test } from "node:test";
import { hasLiveLeader, isRescueObsolete } from "./staged-rescue.ts";

const DOWN = { isLearner: false, isReachable: false, hasLeader: false };
const UP = { ...DOWN, isReachable: true };

test("a staged rescue is obsolete once a quorum of voters answers, or any member has a leader", () => {
  assert.equal(isRescueObsolete([DOWN, DOWN, UP, { ...UP, isLearner: true }]), false);
  assert.equal(isRescueObsolete([DOWN, UP, UP]), true);
  assert.equal(isRescueObsolete([DOWN, DOWN, { ...UP, hasLeader: true }]), true);
});

test("a leader counts only while the member is connected to it, or is that leader", () => {
  const network = { activeSinceMs: (id: bigint) => (id === 2n ? 0 : null) };
  const leaders = [0n, 1n, 2n, 3n].map((leader) => ({ consensus: { isLeader: leader === 1n, leader }, network }));
  assert.deepEqual(
    leaders.map((member) => hasLiveLeader(member as never)),
    [false, true, true, false],
  );
});
