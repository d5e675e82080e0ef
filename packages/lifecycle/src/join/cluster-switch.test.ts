import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/membership";
import type { CachedMemberList } from "../directory/member-list-cache.ts";
import { withDismissal, withOpen } from "../disaster-recovery/unmerged-ledger.ts";
import { dismissalOf, mayBeOfCopy } from "../disaster-recovery/unmerged-writes.ts";
import { awaitedIdentity, heldText, switchProblem, switchRequestIn, unmergedOfLeft } from "./cluster-switch.ts";
import { BadJoinToken } from "./join-token.ts";

const HERE = "http://m1:2380";
const memberAt = (url: string, id: bigint, hasRun = true): Member => ({
  id,
  name: "",
  peerUrls: [url],
  clientUrls: hasRun ? ["http://m:2379"] : [],
  isLearner: false,
});
const LONE: CachedMemberList = { clusterId: 1n, memberId: 1n, members: [memberAt(HERE, 1n)], replaces: [] };

test("only the sole member of a cluster may leave it, for a cluster that admits members in the same way", () => {
  const [token, urls] = [{ token: "q1-" }, switchRequestIn("http://m2:2380, http://m3:2380")];
  assert.deepEqual(urls, { peerUrls: ["http://m2:2380", "http://m3:2380"] });
  assert.throws(() => switchRequestIn("m2"), BadJoinToken);
  assert.deepEqual([switchProblem(LONE, token, true), switchProblem(LONE, urls, false)], [null, null]);
  assert.match(switchProblem(LONE, token, false)!, /started with etcd's flags/);
  assert.match(switchProblem(LONE, urls, true)!, /started with --address/);
  assert.equal(switchProblem(LONE, urls, true, true), null);
  assert.match(switchProblem(null, token, true)!, /cannot be read/);
  const two = { ...LONE, members: [...LONE.members, memberAt("http://m9:2380", 9n)] };
  assert.match(switchProblem(two, token, true)!, /other members \(http:\/\/m9:2380\)/);
});

test("a member accepts an ID in another cluster only if no member list shows that ID as started", () => {
  const awaiting = { clusterId: 2n, members: [memberAt("http://m2:2380", 4n, false), memberAt(HERE, 7n, false)] };
  assert.deepEqual(awaitedIdentity([awaiting], LONE, [HERE]), { clusterId: 2n, memberId: 7n });
  assert.equal(awaitedIdentity([awaiting, { clusterId: 2n, members: [memberAt(HERE, 7n)] }], LONE, [HERE]), null);
  assert.equal(awaitedIdentity([{ ...awaiting, clusterId: 1n }], LONE, [HERE]), null);
});

test("the data of a cluster that is left is reported, unless it is known to hold no change", () => {
  const empty = { revision: 1, lastEntry: { term: 2, index: 4 }, committedAuthVersion: 2 };
  const recordOf = (copy: typeof empty | null) => unmergedOfLeft(copy, LONE, HERE, 0);
  assert.equal(recordOf(empty), null);
  assert.partialDeepStrictEqual(recordOf({ ...empty, revision: 2 }), { clusterId: "1", peerUrl: HERE, revision: 2 });
  assert.equal(recordOf({ ...empty, committedAuthVersion: 4 })!.hasAuthChanges, true);
  assert.equal(recordOf(null)!.lastEntry.index, 0);
});

test("a dismissal does not hide the writes of a later split, whose cluster has the same ID and as many changes", () => {
  const copy = { revision: 2, lastEntry: { term: 2, index: 5 }, committedAuthVersion: 2 };
  const [first, second] = [1000, 2000].map((atMs) => unmergedOfLeft(copy, LONE, HERE, atMs)!);
  const ledger = { open: [], dismissed: [first!] };
  assert.deepEqual([withOpen(ledger, first!).open, withOpen(ledger, second!).open], [[], [second]]);
});

test("the writes of two splits whose clusters have the same ID are reported, merged and dismissed apart", () => {
  const copy = { revision: 2, lastEntry: { term: 2, index: 5 }, committedAuthVersion: 2 };
  const records = [1000, 2000].map((atMs) => ({
    ...unmergedOfLeft(copy, LONE, HERE, atMs)!,
    forRoot: { directory: `/data/aside/${atMs}-split` },
  }));
  const ledger = records.reduce(withOpen, { open: [], dismissed: [] });
  assert.deepEqual(ledger.open, records);
  const isOf = (path: string) => records.map((each) => mayBeOfCopy(each, { ...copy, path }));
  assert.deepEqual(isOf("/mnt/aside/2000-split"), [false, true]);
  assert.deepEqual(withDismissal(ledger, dismissalOf(records[1]!, 2)).open, [records[0]]);
});

test("changes are counted by revisions, unless a restore has skipped some", () => {
  assert.deepEqual(
    [
      heldText(1, LONE),
      heldText(2, LONE),
      heldText(8, LONE),
      heldText(null, LONE),
      heldText(5000, { replaces: ["a"] }),
    ],
    ["no change of any key", "1 change", "7 changes", "an unknown number of changes", "keys up to revision 5000"],
  );
});
