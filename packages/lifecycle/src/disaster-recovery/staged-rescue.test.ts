import assert from "node:assert/strict";
import { test } from "node:test";
import { hasLiveLeader, isRescueObsolete } from "./staged-rescue.ts";

test("a staged rescue is obsolete once a quorum of voters answers, or any member has a leader", () => {
  const members = [1n, 2n, 3n, 4n].map((id) => ({ id, name: "", peerUrls: [], clientUrls: [], isLearner: id === 4n }));
  const up = (at: number, leader: string | null = null) => ({
    member: members[at]!,
    url: "",
    report: { leader } as never,
  });
  assert.equal(isRescueObsolete(members, [up(2), up(3)]), false);
  assert.equal(isRescueObsolete(members, [up(1), up(2)]), true);
  assert.equal(isRescueObsolete(members, [up(2, "1")]), true);
});

test("a leader counts only while the member is connected to it, or is that leader", () => {
  const network = { activeSinceMs: (id: bigint) => (id === 2n ? 0 : null) };
  const leaders = [0n, 1n, 2n, 3n].map((leader) => ({ consensus: { isLeader: leader === 1n, leader }, network }));
  assert.deepEqual(
    leaders.map((member) => hasLiveLeader(member as never)),
    [false, true, true, false],
  );
});
