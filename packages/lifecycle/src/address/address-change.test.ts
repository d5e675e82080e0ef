import assert from "node:assert/strict";
import { test } from "node:test";
import { identityOn, newDisk, OWN_URL } from "../identity/testing/identities.ts";
import { fenceCountFor, oldUrlsOf } from "./address-change.ts";

const OLD = "https://10.0.9.1:2380";

test("an address change needs enough voters that the old copy has no quorum, and any two changes share a voter", () => {
  const counts = [1, 2, 3, 4, 5, 6, 7].map((voterCount) => fenceCountFor(voterCount, true, false));
  assert.deepEqual(counts, [0, 1, 2, 2, 3, 3, 4]);
  for (const [otherCount, count] of counts.entries()) assert.ok(otherCount === 0 || 2 * count > otherCount);
});

test("with a witness, which would vote for the old copy, all three others of four voters must record a move", () => {
  assert.deepEqual(
    [1, 2, 3, 4, 5].map((voterCount) => fenceCountFor(voterCount, true, false, true)),
    [0, 1, 2, 3, 3],
  );
});

test("a confirmed move needs a quorum that includes the moving member", () => {
  assert.deepEqual(
    [1, 2, 3, 4, 5].map((voterCount) => fenceCountFor(voterCount, true, true)),
    [0, 1, 1, 2, 2],
  );
});

test("a member's address has changed if its recorded URL, or else its listed URL, differs, until the change is recorded", () => {
  const identity = identityOn(newDisk());
  const listedAt = (url: string): readonly string[] =>
    oldUrlsOf(identity, [{ id: 1n, peerUrls: [url], name: "", clientUrls: [], isLearner: false }]);
  assert.deepEqual([listedAt(OWN_URL), listedAt(OLD), oldUrlsOf(identity, [])], [[], [OLD], []]);
  identity.update({ incarnation: { number: 0, peerUrl: OLD, stage: "listed" } });
  assert.deepEqual(listedAt(OWN_URL), [OLD]);
  identity.update({ incarnation: { number: 1, peerUrl: OWN_URL, stage: "claimed" } });
  assert.deepEqual([listedAt(OLD), listedAt(OWN_URL)], [[OLD], [OWN_URL]]);
  identity.update({ incarnation: { number: 1, peerUrl: OWN_URL, stage: "recorded" } });
  assert.deepEqual(listedAt(OLD), []);
});
