import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeJoinToken } from "./join-token.ts";
import { planEntry, planStart, promotersOf, type StartFacts, type StartPlan } from "./start-plan.ts";

const fingerprint = Buffer.alloc(16, 1);
const tokenOf = (memberId: bigint, authority = fingerprint): string =>
  encodeJoinToken({ memberId, replaces: 0n, untilMs: 0, authority, peers: ["a:1"] }, authority);
const [FIRST, SECOND] = [tokenOf(1n), tokenOf(2n)];
const NO_FILES: StartFacts["ca"] = {
  exists: false,
  hasKey: false,
  hasRun: false,
  invitation: null,
  knows: (ca) => ca.equals(fingerprint),
};
const ADMITTED = { ...NO_FILES, exists: true, invitation: FIRST };
const VOTER = { ...NO_FILES, exists: true, hasKey: true, hasRun: true };

function plan(ca: StartFacts["ca"], more: Partial<StartFacts> = {}): StartPlan {
  return planStart({ hasWal: false, ca, token: null, hasSecret: false, ...more });
}

test("a member with a WAL resumes, unless it began with etcd's flags or its token is from another cluster", () => {
  for (const more of [{}, { token: FIRST }, { hasSecret: true }])
    assert.equal(plan(VOTER, { hasWal: true, ...more }).kind, "resume");
  assert.equal(plan(NO_FILES, { hasWal: true }).kind, "rejectOtherFlags");
  assert.equal(plan(VOTER, { hasWal: true, token: tokenOf(1n, Buffer.alloc(16, 2)) }).kind, "rejectForeignToken");
});

test("only a machine that has never been admitted or run a member may bootstrap", () => {
  for (const ca of [NO_FILES, { ...VOTER, hasRun: false }]) {
    assert.equal(plan(ca).kind, "bootstrapUnlessDialed");
    assert.deepEqual(plan(ca, { hasSecret: true }), { kind: "discover", knowsCluster: false });
  }
  assert.equal(plan(VOTER).kind, "rejectLostData");
  assert.equal(plan(ADMITTED).kind, "resume");
  for (const ca of [VOTER, ADMITTED])
    assert.deepEqual(plan(ca, { hasSecret: true }), { kind: "discover", knowsCluster: true });
});

test("a token is redeemed once, and only one that the member has issued for itself is a fallback", () => {
  assert.equal(plan(ADMITTED, { token: ` ${FIRST}\n`, hasSecret: true }).kind, "resume");
  const redeem = { kind: "redeemToken", token: SECOND, hasFallback: false };
  for (const ca of [NO_FILES, ADMITTED, VOTER]) assert.deepEqual(plan(ca, { token: SECOND }), redeem);
  assert.deepEqual(plan({ ...VOTER, invitation: FIRST }, { token: SECOND }), { ...redeem, hasFallback: true });
});

test("an empty WAL overrules the stored token", () => {
  assert.equal(planEntry(null, null), "bootstrap");
  assert.equal(planEntry(null, FIRST), "join");
  assert.equal(planEntry({ kind: "new", memberId: 1n }, FIRST), "bootstrap");
  assert.equal(planEntry({ kind: "join", memberId: 1n }, FIRST), "join");
  for (const token of [null, SECOND]) assert.equal(planEntry({ kind: "join", memberId: 1n }, token), "awaitLeader");
});

test("a learner requests promotion from voters before the non-voters in its join token", () => {
  const voters = ["https://a:1", "https://b:1"].map((url) => ({ peerUrls: [url] }));
  assert.deepEqual(promotersOf(["gone:1"], voters), ["a:1", "b:1", "gone:1"]);
  assert.deepEqual(promotersOf(["gone:1", "b:1"], voters), ["b:1", "a:1", "gone:1"]);
});
