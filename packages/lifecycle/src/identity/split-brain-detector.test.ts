import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import { property } from "@quorate/platform/testing";
import {
  CALLERS_MAX,
  type CallerSummary,
  callerSummaryIn,
  type OwnCluster,
  SplitDetector,
  type Summary,
  type Unfenced,
} from "./split-brain-detector.ts";

const memberOf = (n: number, hasRun = true): Member => ({
  id: BigInt(n),
  name: `m${n}`,
  peerUrls: [`https://m${n}:2380`],
  clientUrls: hasRun ? [`https://m${n}:2379`] : [],
  isLearner: false,
});
const THREE: OwnCluster = {
  clusterId: 0xan,
  historyNonce: 7n,
  memberId: 2n,
  members: [1, 2, 3].map((n) => memberOf(n)),
  removedIds: [4n],
  isLeader: true,
  revision: 9,
  lineage: null,
};
const LONE: OwnCluster = { ...THREE, clusterId: 0xbn, memberId: 1n, members: [memberOf(1)], revision: 1 };
const CALLER: CallerSummary = {
  clusterId: "a",
  memberCount: 3,
  hasWrites: true,
  peerUrl: "https://m2:2380",
  claimedUrl: "https://m1:2380",
};

/** A member with a split-brain detector. `there` responds at the addresses of its disconnected peers. */
class Side {
  readonly detector: SplitDetector;
  readonly warnings: string[] = [];
  disconnected: readonly Member[] = [];
  unfenced: readonly Unfenced[] = [];
  there: (summary: CallerSummary) => Summary | null = () => null;
  nowMs = 0;

  constructor(own: OwnCluster) {
    this.detector = new SplitDetector({
      own: () => own,
      disconnected: () => this.disconnected,
      unfenced: () => this.unfenced,
      exchange: async (summary) => this.there(summary),
      electionTimeoutMs: 1000,
      clock: { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs },
      log: Object.assign(Object.create(silentLog), { warn: (text: string) => this.warnings.push(text) }),
    });
  }
}

function meeting(own: OwnCluster, other: OwnCluster): [Side, Side] {
  const [caller, called] = [new Side(own), new Side(other)];
  caller.disconnected = [own.members[0]!];
  caller.there = (summary) => called.detector.answer(summary);
  return [caller, called];
}

test("one exchange reveals the split brain to both sides, and both clear it once it is resolved", async () => {
  const [many, lone] = meeting(THREE, LONE);
  await many.detector.check();
  const place = { peerUrl: "https://m1:2380", claimedUrl: "https://m1:2380" };
  assert.deepEqual(many.detector.foreignClusters, [
    { clusterId: "b", memberCount: 1, hasWrites: false, ...place, isCaller: false },
  ]);
  assert.deepEqual(lone.detector.foreignClusters, [{ ...CALLER, isCaller: true }]);
  await many.detector.check();
  assert.deepEqual([many.warnings.length, lone.warnings.length], [1, 1]);
  many.there = () => null;
  await many.detector.check();
  lone.nowMs += 10_000;
  assert.deepEqual([many.detector.foreignClusters, lone.detector.foreignClusters], [[], []]);
});

test("a disconnected member of the same cluster is not a split brain", async () => {
  const sides = meeting(THREE, { ...THREE, memberId: 1n });
  await sides[0].detector.check();
  assert.deepEqual(
    sides.flatMap(({ detector }) => detector.foreignClusters),
    [],
  );
});

test("both sides learn that a restore created one of them, which does not probe the addresses of members that it still expects", async () => {
  const lineage = { replaces: ["a"], successors: { "2": "5" } };
  const [old, restored] = meeting(THREE, { ...LONE, lineage });
  await old.detector.check();
  assert.deepEqual(
    [old, restored].map(({ detector }) => detector.foreignClusters[0]?.lineage),
    ["successor", "predecessor"],
  );
  restored.disconnected = [memberOf(5, false)];
  restored.there = () => assert.fail("it has asked");
  await restored.detector.check();
});

test("a flood of senders exhausts neither memory nor the log output", () => {
  const { detector, warnings } = new Side(LONE);
  for (let i = 100; i < 1000; i++) detector.answer({ ...CALLER, clusterId: i.toString(16) });
  assert.deepEqual([detector.foreignClusters.length, warnings.length], [CALLERS_MAX, 1]);
});

property(
  "a caller's summary is read as it was sent, and a changed one brings no text for a shell or a terminal",
  (round) => {
    const text = JSON.stringify(CALLER);
    assert.deepEqual(callerSummaryIn(text), { ...CALLER, isSuccessor: false });
    for (const bad of ["", "null", "[]", JSON.stringify({ ...CALLER, claimedUrl: "https://m1:2380; rm x" })])
      assert.equal(callerSummaryIn(bad), null);
    for (const chance of round.cases(500)) {
      const read = callerSummaryIn(chance.mutatedText(text));
      assert.match(Object.values(read ?? {}).join(""), /^[\w.:/[\]-]*$/);
    }
  },
);

test("only a leader reports a caller with its cluster ID, and only one that has never been its member", () => {
  const isReported = (caller: Partial<CallerSummary>, own: Partial<OwnCluster> = {}): boolean => {
    const { detector } = new Side({ ...THREE, ...own });
    detector.answer({ ...CALLER, ...caller });
    return detector.foreignClusters.length > 0;
  };
  const peerUrl = "https://m5:2380";
  assert.ok(isReported({ memberId: "5" }));
  assert.ok(isReported({ peerUrl }, { removedIds: [] }), "without a member ID");
  assert.ok(!isReported({ peerUrl }), "removed, and without a member ID");
  assert.ok(!isReported({ memberId: "5" }, { isLeader: false }));
  assert.ok(!isReported({ memberId: "4" }), "removed");
  assert.ok(!isReported({ memberId: "3", peerUrl }), "moved");
  assert.equal(callerSummaryIn(JSON.stringify({ ...CALLER, memberId: "x" })), null);
});

test("a recovered cluster and an unfenced one report each other, unless it is a copy or they are unrelated", async () => {
  for (const [why, clusterId, memberId, count] of [
    ["the original was removed", "a", "4", 1],
    ["the original is disconnected", "a", "3", 1],
    ["the original runs", "a", "1", 0],
    ["the address was reused", "c", "4", 0],
  ] as const) {
    const [recovered, old] = meeting(LONE, THREE);
    const counts = () => [recovered, old].map(({ detector }) => detector.foreignClusters.length);
    recovered.disconnected = [];
    recovered.unfenced = [{ claimedUrl: "https://m2:2380", clusterId, memberId }];
    old.disconnected = [memberOf(3)];
    await recovered.detector.check();
    assert.deepEqual(counts(), [count, count], why);
    recovered.there = () => null;
    old.nowMs += 10_000;
    await recovered.detector.check();
    assert.deepEqual(counts(), [0, 0], why);
  }
});

test("two clusters with one ID report each other if their histories' nonces differ, and only then", async () => {
  for (const [historyNonce, count] of [
    [8n, 1],
    [7n, 0],
    [0n, 0],
  ] as const) {
    const sides = meeting(THREE, { ...THREE, memberId: 1n, historyNonce });
    await sides[0].detector.check();
    for (const { detector } of sides)
      assert.equal(detector.foreignClusters.filter(({ isOtherHistory }) => isOtherHistory).length, count);
  }
});
