import assert from "node:assert/strict";
import { test } from "node:test";
import { decideMove, type MoveDecision, type Occupant, type Sighting, sightingOf } from "./move.ts";

const ABSENT: Sighting = { kind: "absent" };

/** Member 1 of `voterCount` voters moves. `seen`: the sightings of members 1, 2 and so on. */
function decide(voterCount: number, seen: readonly Sighting[], isConfirmed = false): MoveDecision {
  const members = Array.from({ length: voterCount }, (_, i) => ({ id: BigInt(i + 1), isLearner: false }));
  const sightings = new Map(seen.map((each, i) => [BigInt(i + 1), each]));
  return decideMove({ memberId: 1n, members, sightings, isConfirmed });
}

test("a member moves exactly when the voters that have not answered leave its original without a quorum", () => {
  for (let voters = 1; voters <= 7; voters++) {
    for (let answering = 1; answering <= voters; answering++) {
      const seen = Array<Sighting>(answering).fill(ABSENT);
      const hasQuorum = 2 * answering > voters;
      const originalMayHaveQuorum = voters > 1 && 2 * (voters - answering + 1) > voters;
      assert.equal(
        decide(voters, seen).kind === "move",
        hasQuorum && !originalMayHaveQuorum,
        `${answering} of ${voters}`,
      );
      assert.equal(decide(voters, seen, true).kind === "move", hasQuorum, `${answering} of ${voters}, confirmed`);
    }
  }
});

test("one member that finds the original outweighs all others and the operator", () => {
  const seen: Sighting[] = [ABSENT, ABSENT, { kind: "unidentified", url: "a" }, ABSENT, { kind: "runs", url: "b" }];
  assert.deepEqual(decide(5, seen, true), { kind: "reject", url: "b" });
  assert.deepEqual(decide(5, seen.slice(0, 4), true), { kind: "waitForOldUrl", url: "a" });
});

test("a voter that cannot reach the new URL does not count, and neither does a learner", () => {
  const waiting = { kind: "waitForVoters", count: 1, missing: [3n], isQuorum: true };
  assert.deepEqual(decide(3, [ABSENT, ABSENT, { kind: "unreachable" }]), waiting);
  const members = [1n, 2n, 3n, 4n].map((id) => ({ id, isLearner: id === 4n }));
  const sightings = new Map([1n, 2n, 4n].map((id) => [id, ABSENT]));
  assert.deepEqual(decideMove({ memberId: 1n, members, sightings, isConfirmed: false }), waiting);
});

test("only another process with the same ids is the original", () => {
  const claim = { clusterId: 5n, memberId: 1n, peerUrl: "new" };
  const at = (more: Partial<Extract<Occupant, { kind: "member" }>>): string =>
    sightingOf(claim, new Map([["old", { kind: "member", ...claim, peerUrl: "old", isStarted: true, ...more }]])).kind;
  assert.deepEqual([at({}), at({ peerUrl: null }), at({ isStarted: false })], ["runs", "runs", "runs"]);
  assert.deepEqual(
    [at({ peerUrl: "new" }), at({ memberId: 2n }), at({ clusterId: 6n })],
    ["absent", "absent", "absent"],
  );
  assert.deepEqual(sightingOf(claim, new Map([["old", { kind: "unidentified" }]])), {
    kind: "unidentified",
    url: "old",
  });
});
