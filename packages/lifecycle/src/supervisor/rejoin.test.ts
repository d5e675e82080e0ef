import assert from "node:assert/strict";
import { test } from "node:test";
import { whenToRejoin } from "./rejoin.ts";

/** The members 1, 2, …: "L" follows a leader, "-" does not, "l" is a learner that does. */
function when(members: string, memberId = 1n): string {
  const views = [...members].map((each, i) => ({
    id: BigInt(i + 1),
    isLearner: each === "l",
    hasLeader: each !== "-",
  }));
  return whenToRejoin(memberId, views);
}

test("a member rejoins once a quorum of the other voters has a leader, and waits until then", () => {
  assert.deepEqual([when("-LL"), when("--LLL")], ["now", "now"]);
  assert.deepEqual([when("---"), when("--L"), when("--Ll")], ["later", "later", "later"]);
});

test("a removed member, and one without which there is no quorum, does not wait", () => {
  assert.deepEqual([when("LLL", 9n), when("-"), when("-l"), when("-L")], ["never", "never", "never", "never"]);
});

test("a member at another URL than its listed one does not issue itself a join token", () => {
  const views = [1n, 2n, 3n].map((id) => ({ id, isLearner: false, hasLeader: id !== 1n }));
  assert.deepEqual([whenToRejoin(1n, views), whenToRejoin(1n, views, true)], ["now", "never"]);
});

test("a member that has missed a rotation of the CA does not issue itself a join token", () => {
  const withOldKeyAt = (stale: bigint): string =>
    whenToRejoin(
      1n,
      [1n, 2n, 3n].map((id) => ({ id, isLearner: false, hasLeader: id !== 1n, hasOldCaKey: id === stale })),
    );
  assert.deepEqual([withOldKeyAt(1n), withOldKeyAt(2n)], ["never", "now"]);
});

test("one of two members gives up its files only while the other leads with the witness", () => {
  const beside = (hasLeader: boolean, isEngaged: boolean): string =>
    whenToRejoin(1n, [
      { id: 1n, isLearner: false, hasLeader: false },
      { id: 2n, isLearner: false, hasLeader, witness: { isEngaged } },
    ]);
  assert.deepEqual([beside(true, true), beside(true, false), beside(false, false)], ["now", "later", "later"]);
});

test("with a witness, one of two members waits for the other to start, unless the other lacks its writes", () => {
  const own = { id: 1n, isLearner: false, hasLeader: false };
  assert.equal(whenToRejoin(1n, [own, { ...own, id: 2n }], false, true), "later");
  assert.equal(whenToRejoin(1n, [own, { ...own, id: 2n, witness: { isEngaged: false, lacksWritesOf: "1" } }]), "never");
});
