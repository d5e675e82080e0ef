import assert from "node:assert/strict";
import { test } from "node:test";
import { donorsOf, waitsForDonors } from "./donors.ts";

test("donors come from the cached member list, else from the flags, and none has the member's own id or address", () => {
  const members = [1n, 2n, 3n].map((id) => ({
    id,
    name: "",
    peerUrls: [`url${id}`],
    clientUrls: [],
    isLearner: false,
  }));
  const flags = [{ peerUrls: ["url2"] }, { peerUrls: ["flag"] }];
  assert.deepEqual(donorsOf({ memberId: 1n, members }, flags, ["url2"]), [["url3"]]);
  for (const memberList of [null, { memberId: 1n, members: [] }])
    assert.deepEqual(donorsOf(memberList, flags, ["url2"]), [["flag"]]);
  assert.deepEqual(donorsOf({ memberId: 1n, members: members.slice(0, 1) }, flags, ["url1"]), []);
});

test("only a member that has no alternative waits for a donor without a deadline", () => {
  const facts = { canRun: false, forcesNewCluster: false, hasSecret: false };
  assert.equal(waitsForDonors(facts), true);
  for (const name of Object.keys(facts)) assert.equal(waitsForDonors({ ...facts, [name]: true }), false, name);
});
