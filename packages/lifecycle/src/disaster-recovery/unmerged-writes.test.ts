import assert from "node:assert/strict";
import { test } from "node:test";
import type { UnmergedWrites } from "@quorate/health";
import { bootstrapHistory, type History, type HistoryView } from "../identity/history.ts";
import {
  coverageOf,
  dismissalOf,
  hasRescuedMore,
  positionIn,
  recordsOfCopy,
  UNMERGED_MAX,
  unmergedOfRival,
  withCaller,
  withoutMerged,
  withRecord,
} from "./unmerged-writes.ts";

const revisions = { shared: 100, rescued: 103, first: 5000, sharedAuthVersion: 6 };
const ANY = { peerUrl: "", leftAtMs: 0, forkId: "" };
const LINEAGE = { replaces: ["c1", "c0"], upTo: { term: 2, index: 110 }, revisions };
const CALLER = {
  clusterId: "c1",
  peerUrl: "https://m2:2380",
  revision: 900,
  lastEntry: { term: 3, index: 920 },
  appliedIndex: 920,
  authVersion: 6,
};

test("a member whose WAL extends beyond the rescued WAL is recorded, even if its revision is below the rescued one", () => {
  const record = {
    clusterId: "c1",
    peerUrl: CALLER.peerUrl,
    lastEntry: CALLER.lastEntry,
    upTo: LINEAGE.upTo,
    rescue: revisions,
  };
  assert.deepEqual(withCaller([], LINEAGE, CALLER), [{ ...record, revision: 900 }]);
  const diverged = { ...CALLER, revision: 101, lastEntry: { term: 3, index: 109 } };
  assert.deepEqual(withCaller([], LINEAGE, diverged), [{ ...record, revision: 101, lastEntry: diverged.lastEntry }]);
});

test("a member that has restarted is recorded before it has applied the writes in its WAL", () => {
  const restarted = { ...CALLER, revision: 100, lastEntry: { term: 2, index: 111 }, appliedIndex: 107 };
  assert.deepEqual(
    withCaller([], LINEAGE, restarted).map(({ lastEntry }) => lastEntry),
    [restarted.lastEntry],
  );
});

test("a member that has changed only users or roles is recorded", () => {
  const [record] = withCaller([], LINEAGE, { ...CALLER, revision: 100, authVersion: 7 });
  assert.equal(record?.hasAuthChanges, true);
});

test("only a copy whose WAL is as up to date as the holder's has all of its writes", () => {
  const [record] = withCaller([], LINEAGE, CALLER);
  assert.equal(coverageOf(LINEAGE.upTo, record!), "none");
  assert.equal(coverageOf({ term: 2, index: 5000 }, record!), "part");
  assert.equal(coverageOf({ term: 3, index: 919 }, record!), "part");
  assert.equal(coverageOf(CALLER.lastEntry, record!), "all");
});

test("nothing is recorded for a member without additional writes, for an earlier cluster, or after a restore", () => {
  assert.deepEqual(withCaller([], LINEAGE, { ...CALLER, revision: 103, lastEntry: LINEAGE.upTo }), []);
  assert.deepEqual(withCaller([], LINEAGE, { ...CALLER, revision: 100 }), []);
  assert.deepEqual(withCaller([], LINEAGE, { ...CALLER, clusterId: "c0" }), []);
  assert.deepEqual(withCaller([], { replaces: ["c1"] }, CALLER), []);
});

test("each holder has one record with its highest revision, until a merge has reached that", () => {
  const first = withCaller([], LINEAGE, CALLER);
  assert.equal(withCaller(first, LINEAGE, { ...CALLER, revision: 800 }), first);
  const later = withCaller(first, LINEAGE, { ...CALLER, revision: 950 });
  const both = withCaller(later, LINEAGE, { ...CALLER, peerUrl: "https://m3:2380" });
  const revisionsOf = (known: readonly UnmergedWrites[]): number[] => known.map(({ revision }) => revision);
  assert.deepEqual(revisionsOf(both), [950, 900]);
  assert.deepEqual(revisionsOf(withoutMerged(both, { ...ANY, clusterId: "c1", revision: 900 })), [950]);
  assert.deepEqual(revisionsOf(withoutMerged(both, { ...ANY, clusterId: "c0", revision: 2000 })), [950, 900]);
});

test("senders cannot grow the list without limit, and malformed positions are rejected", () => {
  let known: readonly UnmergedWrites[] = [];
  for (let i = 0; i < 2 * UNMERGED_MAX; i++) known = withCaller(known, LINEAGE, { ...CALLER, peerUrl: `m${i}` });
  assert.equal(known.length, UNMERGED_MAX);
  assert.deepEqual(positionIn("900,3,920,919,7"), {
    revision: 900,
    lastEntry: { term: 3, index: 920 },
    appliedIndex: 919,
    authVersion: 7,
  });
  for (const text of ["", "1,2,3,4", "1,2,3,4,5,6", "-1,2,3,3,2", "1e3,2,3,3,2", "9007199254740993,2,3,3,2"])
    assert.equal(positionIn(text), null);
});

function viewOf(history: History, clusterId = "c1"): HistoryView {
  return { clusterId, memberId: "1", replaces: [], history, claim: {}, use: "used", hasLeader: true };
}

test("a second forced start records the members that the first has left behind, however short their WALs are", () => {
  const fork = { removedIds: [], removedUrls: [], upTo: { term: 9, index: 2000 }, uncommittedCount: 0, authVersion: 6 };
  const forcedFrom = (formerId: string): HistoryView =>
    viewOf({ id: "f2", by: "force", atMs: 2, formerUrls: [], unusedAtRevision: 1900, fork: { ...fork, formerId } });
  const first = viewOf(bootstrapHistory(0xc1n));
  assert.equal(unmergedOfRival(forcedFrom("c1"), first, CALLER), null);
  const record = unmergedOfRival(forcedFrom("f1"), first, CALLER);
  assert.deepEqual([record?.rescue.shared, record?.revision], [0, 900]);
});

test("a rescue that nobody has written to holds writes unless its rival was rescued from the same or a later WAL", () => {
  const later = { ...LINEAGE, upTo: { term: 2, index: 111 } };
  const restored = { replaces: LINEAGE.replaces };
  assert.equal(hasRescuedMore(later, LINEAGE), true);
  assert.equal(hasRescuedMore(LINEAGE, restored), true);
  assert.equal(hasRescuedMore({ ...LINEAGE, replaces: ["c2", "c1", "c0"] }, later), true);
  assert.equal(hasRescuedMore(LINEAGE, LINEAGE), false);
  assert.equal(hasRescuedMore(LINEAGE, later), false);
  assert.equal(hasRescuedMore(restored, LINEAGE), false);
});

test("after --force-new-cluster, a merge closes only the records of holders that share the copy's history", () => {
  const urlOf = (id: number): string => `https://m${id}:2380`;
  const recordOf = (id: number, upTo: UnmergedWrites["upTo"]): UnmergedWrites => ({
    ...CALLER,
    peerUrl: urlOf(id),
    upTo,
    rescue: revisions,
    cause: "force",
  });
  // Member 1 continues, 2 and 3 were excluded, and 4 and 5 were also started with --force-new-cluster.
  const unrelated = { term: 0, index: 0 };
  const known = [recordOf(2, LINEAGE.upTo), recordOf(3, LINEAGE.upTo), recordOf(4, unrelated), recordOf(5, unrelated)];
  const endedBy = (id: bigint, at: number, currentIds = ["1"]): string[] => {
    const members = [{ id, name: "", peerUrls: [urlOf(at)], clientUrls: [], isLearner: false }];
    return recordsOfCopy(known, { clusterId: 0xc1n, memberId: id, members }, currentIds).map(({ peerUrl }) => peerUrl);
  };
  const observer = { clusterId: 0xc1n, memberId: 9n, members: [] };
  const observed = { ...recordOf(9, unrelated), lastEntry: { term: 7, index: 8 } };
  assert.deepEqual(recordsOfCopy([...known, observed], observer, ["1"], observed.lastEntry), [observed]);
  assert.deepEqual(recordsOfCopy([...known, observed], observer, ["1"], { term: 7, index: 7 }), []);
  const later = { term: 99, index: 999 };
  assert.deepEqual(recordsOfCopy(known, observer, ["1"], later), [], "an observer of the running cluster");
  const named = { ...observed, holderId: "9" };
  assert.deepEqual(recordsOfCopy([...known, named], observer, ["1"], later), [named]);
  assert.deepEqual(endedBy(1n, 1), []);
  assert.deepEqual(endedBy(2n, 2), [urlOf(2), urlOf(3)]);
  assert.deepEqual(endedBy(4n, 4), [urlOf(4)]);
  // The holder's machine has rejoined as member 6, with the data of the cluster.
  assert.deepEqual(endedBy(6n, 2, ["1", "6"]), []);
  const removed = { clusterId: 0xc1n, memberId: 6n, members: [{ id: 6n, peerUrls: [urlOf(2)] }] } as never;
  const { upTo } = known.find(({ peerUrl }) => peerUrl === urlOf(2))!;
  assert.deepEqual(recordsOfCopy(known, removed, ["1"], later, upTo), [], "and has been removed since");
  const early = { term: 1, index: 1 };
  const members = [2, 3].map((at) => ({ id: BigInt(at + 4), peerUrls: [urlOf(at)] }));
  const withPeer = { clusterId: 0xc1n, memberId: 6n, members } as never;
  assert.equal(recordsOfCopy(known, withPeer, ["1"], later, early).length, 2, "an earlier fork");
  assert.equal(recordsOfCopy(known, removed, ["1"], later, early).length, 1, "a lagging member's own fork");
  assert.deepEqual(withoutMerged(known, dismissalOf(known[2]!, 900)), known.toSpliced(2, 1));
});

test("a member that an earlier rescue has left out is compared with that rescue", () => {
  const earlier = { clusterId: "c0", upTo: { term: 1, index: 7 }, rescue: revisions };
  const [record] = withCaller([], { ...LINEAGE, earlierRescues: [earlier] }, { ...CALLER, clusterId: "c0" });
  assert.deepEqual([record?.clusterId, record?.upTo], ["c0", earlier.upTo]);
});

test("each forced start that leaves a machine out has its own record, which only that member's directory closes", () => {
  const recordOf = (holderId: string, index: number): UnmergedWrites => ({
    ...CALLER,
    cause: "force",
    holderId,
    upTo: { term: 2, index },
    rescue: revisions,
  });
  const [first, second] = [recordOf("2", 110), recordOf("6", 120)];
  const known = withRecord([first], second);
  const closedBy = (id: bigint, records = known) =>
    recordsOfCopy(
      records,
      { clusterId: 0xc1n, memberId: id, members: [{ id, peerUrls: [CALLER.peerUrl] }] } as never,
      [],
    );
  assert.deepEqual([closedBy(2n), closedBy(6n), closedBy(7n)], [[first], [second], []]);
  assert.deepEqual(withoutMerged(known, dismissalOf(second, 900)), [first]);
  // Member 2 calls again after the second start, which does not know where it diverged.
  const again = recordOf("2", 0);
  assert.deepEqual(closedBy(2n, withRecord(known, again)), [first, again]);
});

test("a directory that a forced start has left out closes no record of the rescue that followed", () => {
  const fork = { keptIds: ["6"], removedIds: ["2"], upTo: { term: 1, index: 50 }, shared: 40, authVersion: 6 };
  const known = withCaller([], { ...LINEAGE, fork }, { ...CALLER, memberId: "6" });
  const closedBy = (id: bigint) => {
    const members = [{ id, name: "", peerUrls: [CALLER.peerUrl], clientUrls: [], isLearner: false }];
    return recordsOfCopy(known, { clusterId: 0xc1n, memberId: id, members }, ["1"], { term: 9, index: 2000 });
  };
  assert.deepEqual([closedBy(2n).length, closedBy(6n).length], [0, 1]);
});

test("the records of two forced starts differ in their times", () => {
  const fork = {
    formerId: "c1",
    removedIds: [],
    removedUrls: [],
    upTo: LINEAGE.upTo,
    uncommittedCount: 0,
    authVersion: 6,
  };
  const leftAtMsOf = (atMs: number) => {
    const own = viewOf({ id: `f${atMs}`, by: "force", atMs, formerUrls: [], unusedAtRevision: 100, fork });
    return unmergedOfRival(own, viewOf(bootstrapHistory(0xc1n)), CALLER)!.leftAtMs;
  };
  assert.deepEqual([1, 2].map(leftAtMsOf), [1, 2]);
});

test("a directory that was forced after it was left out closes no other member's record", () => {
  const fork = { ...CALLER, cause: "force", upTo: LINEAGE.upTo, rescue: revisions } as const;
  const known = ["2", "3"].map((holderId) => ({ ...fork, holderId }));
  const closedIfListing = (index: number, ...ids: bigint[]) => {
    const copy = { clusterId: 0xc1n, memberId: 2n, members: ids.map((id) => ({ id, peerUrls: [] })) };
    return recordsOfCopy(known, copy as never, [], undefined, { term: 2, index });
  };
  for (const index of [50, 120]) assert.deepEqual(closedIfListing(index, 2n), [known[0]]);
  assert.deepEqual(closedIfListing(50, 2n, 3n), known);
});

test("a directory that was forced after a rescue left it out closes no record of writes that it lacks", () => {
  const recordOf = (peerUrl: string, index: number) =>
    withCaller([], LINEAGE, { ...CALLER, peerUrl, lastEntry: { term: 2, index } })[0]!;
  const [own, ahead, behind] = [recordOf("a", 200), recordOf("b", 150), recordOf("c", 120)];
  const members = [{ id: 2n, name: "", peerUrls: ["a"], clientUrls: [], isLearner: false }];
  const closedIfForkedAt = (index: number) =>
    recordsOfCopy([own, ahead, behind], { clusterId: 0xc1n, memberId: 2n, members }, [], undefined, { term: 2, index });
  assert.deepEqual([100, LINEAGE.upTo.index, 120].map(closedIfForkedAt), [[own], [own], [own, behind]]);
});
