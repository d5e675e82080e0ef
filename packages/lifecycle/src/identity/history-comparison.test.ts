import assert from "node:assert/strict";
import { test } from "node:test";
import { rivalAmong } from "./history-comparison.ts";
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";

const URL = "https://m1:2380";
const EMPTY = { clusterId: "a", replaces: [] };

function answer(more: Partial<Profile> = {}): InquiryOutcome {
  const from = { clusterId: "b", replaces: ["c"], hasLeader: true, claim: { peerUrl: URL }, ...more };
  return { kind: "answered", answer: { from: from as Profile } };
}

test("a learner is stranded only if another recovered cluster with a leader answers, and its own does not", () => {
  assert.equal(rivalAmong(EMPTY, true, [answer(), { kind: "unreachable" }]), URL);
  for (const outcomes of [
    [answer(), answer({ clusterId: "a" })],
    [answer(), { kind: "unsupported" } as const],
    [answer({ hasLeader: false })],
    [answer({ replaces: [] })],
    [answer({ replaces: ["a"] })],
  ])
    assert.equal(rivalAmong(EMPTY, true, outcomes), null);
});

test("a voter is stranded only if both clusters replace the same one", () => {
  assert.equal(rivalAmong(EMPTY, false, [answer()]), null);
  assert.equal(rivalAmong({ clusterId: "a", replaces: ["c"] }, false, [answer()]), URL);
  assert.equal(rivalAmong({ clusterId: "a", replaces: ["b", "c"] }, false, [answer()]), null);
});
