import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterIdOf, idText } from "@quorate/membership";
import {
  areRivals,
  bootstrapHistory,
  type History,
  type HistoryView,
  restoredHistoryId,
  type Use,
  yieldsTo,
} from "./history.ts";

const FORK = {
  formerId: "c",
  removedIds: ["2"],
  removedUrls: [""],
  upTo: { term: 2, index: 9 },
  uncommittedCount: 0,
  authVersion: 2,
};
const FIRST = bootstrapHistory(0xcn);
const RESTORED: History = { id: "a1", by: "restore", atMs: 1000, formerUrls: [] };
const FORCED: History = { id: "a2", by: "force", atMs: 2000, formerUrls: [], fork: FORK };

function view(history: History | null, use: Use = "used", more: Partial<HistoryView> = {}): HistoryView {
  return { clusterId: "c", memberId: "2", replaces: [], history, claim: {}, use, hasLeader: true, ...more };
}

test("a forced start or restore without client writes never stops a cluster, and yields to one that has a leader", () => {
  for (const mistake of [RESTORED, FORCED]) {
    assert.equal(yieldsTo(view(FIRST), view(mistake, "unused")), false);
    assert.equal(yieldsTo(view(mistake, "unused"), view(FIRST)), true);
    assert.equal(yieldsTo(view(mistake, "unused"), view(FIRST, "used", { hasLeader: false })), false);
  }
});

test("of two used histories the earlier yields, whether or not the later has a leader", () => {
  assert.equal(yieldsTo(view(RESTORED), view(FORCED, "used", { hasLeader: false })), true);
  assert.equal(yieldsTo(view(FORCED), view(RESTORED)), false);
  assert.equal(yieldsTo(view(null), view(FORCED)), true);
});

test("two histories never yield to each other, however old their knowledge is, and one yields once both have leaders", () => {
  const histories = [FIRST, RESTORED, FORCED, { ...FORCED, id: "a3" }];
  const usesOf = ({ by }: History): Use[] => (by === "bootstrap" ? ["used"] : ["unused", "undecided", "used"]);
  for (const a of histories)
    for (const b of histories.filter((each) => each !== a))
      for (const useA of usesOf(a))
        for (const useB of usesOf(b)) {
          // A history that has yielded unused stays unused. A used one may have been seen in any state.
          const seen = (history: History, use: Use): Use[] => (use === "used" ? usesOf(history) : [use]);
          const aMayYield = seen(b, useB).some((use) => yieldsTo(view(a, useA), view(b, use)));
          const bMayYield = seen(a, useA).some((use) => yieldsTo(view(b, useB), view(a, use)));
          const name = `${a.id} ${useA}, ${b.id} ${useB}`;
          assert.ok(!(aMayYield && bMayYield), name);
          if (useA !== "undecided" && useB !== "undecided") assert.ok(aMayYield || bMayYield, name);
        }
});

test("a member without a history is the rival only of a forced start that has removed it", () => {
  assert.equal(areRivals(view(null), view(FORCED)), true);
  assert.equal(areRivals(view(null, "used", { memberId: "3" }), view(FORCED)), false);
  assert.equal(areRivals(view(null), view(RESTORED)), false);
  assert.equal(areRivals(view(FORCED), view(FORCED)), false);
});

test("clusters with different IDs are rivals only if both replace the same one", () => {
  const of = (clusterId: string, ...replaces: string[]): HistoryView => view(RESTORED, "used", { clusterId, replaces });
  assert.equal(areRivals(of("1", "c"), of("2", "c")), true);
  assert.equal(areRivals(of("3", "1", "c"), of("2", "c")), true);
  assert.equal(areRivals(of("3", "1", "c"), of("1", "c")), false);
  assert.equal(areRivals(of("1", "c"), of("2", "d")), false);
});

test("restores of different revisions have different IDs, none of them the bootstrap's", () => {
  const ids = [0, 1, 2, 2 ** 53 - 1].map((revision) => restoredHistoryId(0xcn, revision));
  assert.equal(new Set([...ids, FIRST.id]).size, 5);
});

test("a forced start after an earlier recovery counts as used against a history from before that one", () => {
  const again = view({ ...FORCED, fork: { ...FORK, formerId: RESTORED.id } }, "unused");
  assert.deepEqual([yieldsTo(again, view(FIRST)), yieldsTo(view(FIRST), again)], [false, true]);
  assert.deepEqual([yieldsTo(again, view(RESTORED)), yieldsTo(view(RESTORED), again)], [true, false]);
});

/** Member `memberId` of a bootstrapped history, in which these members have started. */
function bootstrapped(memberId: string, nonce: string, startedIds: string[], hasLeader = true): HistoryView {
  return view(FIRST, "used", { memberId, claim: { nonce }, startedIds, hasLeader });
}

test("a sole member that has bootstrapped again yields to the history that knew it, with or without a leader", () => {
  const second = bootstrapped("1", "bb", ["1"]);
  for (const hasLeader of [true, false]) {
    const first = bootstrapped("2", "aa", ["1", "2", "3"], hasLeader);
    assert.deepEqual([yieldsTo(second, first), yieldsTo(first, second)], [true, false]);
  }
});

test("several members that have bootstrapped again yield only to a leader", () => {
  const second = bootstrapped("1", "bb", ["1", "2"]);
  const first = bootstrapped("3", "aa", ["1", "2", "3", "4", "5"]);
  const forgotten = { ...first, hasLeader: false };
  assert.deepEqual(
    [yieldsTo(second, first), yieldsTo(second, forgotten), yieldsTo(forgotten, second)],
    [true, false, false],
  );
});

test("a quorum that has bootstrapped again does not yield to a paused leader of the first cluster", () => {
  const second = bootstrapped("1", "bb", ["1", "2"]);
  const staleLeader = bootstrapped("3", "aa", ["1", "2", "3"]);
  assert.deepEqual([yieldsTo(second, staleLeader), yieldsTo(staleLeader, second)], [false, false]);
});

test("of two bootstraps that have both seen the other's member start, neither yields", () => {
  const [one, other] = [bootstrapped("1", "aa", ["1", "2", "3"]), bootstrapped("3", "bb", ["1", "2", "3"])];
  assert.deepEqual([areRivals(one, other), yieldsTo(one, other), yieldsTo(other, one)], [true, false, false]);
});

test("a founder that has bootstrapped again yields to the cluster that has removed it", () => {
  const clusterId = idText(clusterIdOf([1n]));
  const second = { ...bootstrapped("1", "bb", ["1"]), clusterId };
  const first = { ...bootstrapped("2", "aa", ["2", "3"]), clusterId };
  assert.deepEqual([yieldsTo(second, first), yieldsTo(first, second)], [true, false]);
});

test("a restored cluster without writes does not yield to a second bootstrap of its member", () => {
  const second = bootstrapped("1", "bb", ["1"]);
  const restored = view(RESTORED, "unused", { claim: { nonce: "aa" }, startedIds: ["1", "2"] });
  assert.deepEqual([yieldsTo(second, restored), yieldsTo(restored, second)], [true, false]);
});

test("a lagging member of the same history is no rival of a member that it does not know yet", () => {
  const lagging = bootstrapped("1", "aa", ["1", "2"]);
  assert.equal(areRivals(lagging, bootstrapped("3", "aa", ["1", "2", "3"])), false);
  assert.equal(areRivals(lagging, view(FIRST, "used", { memberId: "3", startedIds: ["1", "2", "3"] })), false);
});
