import assert from "node:assert/strict";
import { test } from "node:test";
import type { Lineage } from "./lineage.ts";
import { type NewClusterOptions, newCluster } from "./new-cluster.ts";
import { hasRescuedMore, rescuePointOf, rescuePointsOf, withCaller } from "./unmerged-writes.ts";

const OWN = { id: 1n, name: "m1", peerUrls: ["https://m1:2380"], clientUrls: [], isLearner: false };
const OLD = { clusterId: 0xc1n, memberId: 1n, members: [OWN, { ...OWN, id: 4n, peerUrls: [] }], replaces: [] };
const COPY = {
  snapshotPath: "",
  roster: OLD,
  memberIds: [1n, 2n, 4n],
  foundedAs: null,
  lastEntry: { term: 5, index: 200 },
  revision: 150,
  committedAuthVersion: 1,
  isAuthEnabled: false,
};
const FORCED = {
  formerUrls: ["https://m2:2380"],
  unusedAtRevision: 100,
  fork: {
    formerId: "c1",
    removedIds: ["2"],
    removedUrls: ["https://m2:2380"],
    upTo: { term: 2, index: 110 },
    uncommittedCount: 1,
    authVersion: 1,
  },
};
/** A sender whose WAL is beyond the fork, but shorter than the rescued WAL. */
const CALLER = {
  clusterId: "c1",
  peerUrl: "https://m2:2380",
  revision: 105,
  lastEntry: { term: 3, index: 116 },
  appliedIndex: 116,
  authVersion: 1,
};

function rescue(more: Partial<NewClusterOptions>, lastId = 0x10n): { lineage: Lineage; formerUrls: readonly string[] } {
  const options = { by: "rescue", copy: COPY, old: OLD, own: OWN, along: [], revision: 5000, ...more } as const;
  const { rows, origin } = newCluster(options, () => ++lastId, 1).contents;
  return { lineage: JSON.parse(Buffer.from(rows![0]!.value!).toString()), formerUrls: origin!.formerUrls };
}

/** Rescues the cluster of `lineage` again, from a snapshot. */
function rescueAgain(lineage: Lineage, replaces = lineage.replaces): Lineage {
  const copy = { ...COPY, roster: null, rescuePoints: rescuePointsOf(lineage) };
  return rescue({ copy, old: { ...OLD, clusterId: BigInt(`0x${lineage.clusterId}`), replaces } }, 0x20n).lineage;
}

test("after a forced start and a rescue, the members that the forced start has removed are compared with the fork", () => {
  const { lineage, formerUrls } = rescue({ forced: FORCED });
  for (const each of [lineage, rescueAgain(lineage)]) {
    const sharedWith = (memberId: string, lastEntry = CALLER.lastEntry): unknown[] =>
      withCaller([], each, { ...CALLER, memberId, lastEntry }).map(({ cause, rescue }) => [cause, rescue.shared]);
    assert.deepEqual(sharedWith("2"), [["force", 99]]);
    assert.deepEqual(sharedWith("2", FORCED.fork.upTo), []);
    assert.deepEqual(sharedWith("9"), [["force", 0]]);
    assert.deepEqual(sharedWith("4"), []);
  }
  assert.deepEqual(formerUrls, FORCED.formerUrls);
  // `cluster merge` would conclude from a rescue point that a shorter WAL has nothing to merge.
  assert.equal(rescuePointOf(lineage), undefined);
  assert.equal(hasRescuedMore({ ...lineage, upTo: CALLER.lastEntry }, { ...lineage, isForked: true }), true);
});

test("a rescue keeps the earlier rescues of the clusters that it replaces, and no others", () => {
  const { lineage } = rescue({});
  assert.deepEqual(rescueAgain(lineage).earlierRescues, [rescuePointOf(lineage)]);
  assert.deepEqual(rescueAgain(lineage, []).earlierRescues, []);
});
