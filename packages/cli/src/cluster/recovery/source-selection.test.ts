import assert from "node:assert/strict";
import { test } from "node:test";
import type { Copy, RunningPeer } from "@quorate/server/recovery";
import { missingText, newerObserverText, ranked, rejectIfNewerMemberRuns } from "./source-selection.ts";

const member = (n: number) => ({ id: BigInt(n), name: "_abcde"[n]!, peerUrls: [], clientUrls: [], isLearner: false });
const cachedMembers = (count: number, clusterId = 7n) => ({
  clusterId,
  memberId: 1n,
  replaces: [],
  members: [1, 2, 3, 4, 5].slice(0, count).map(member),
});
const copy = (path: string, term: number, index: number, more: Partial<Copy> = {}): Copy => {
  return {
    path,
    snapshotPath: path,
    foundedAs: null,
    committedAuthVersion: 2,
    isAuthEnabled: false,
    roster: cachedMembers(3),
    memberIds: [1n, 2n, 3n],
    lastEntry: { term, index },
    revision: index,
    writtenMs: 0,
    ...more,
  };
};

test("a later term outranks a longer log, whose last writes may never have been acknowledged", () => {
  const copies = [copy("deposed", 2, 900), copy("older", 3, 50), copy("newest", 3, 60)];
  assert.deepEqual(
    ranked(copies, copies[0]!).map(({ path }) => path),
    ["newest", "older", "deposed"],
  );
});

test("a copy from another cluster is rejected instead of ranked", () => {
  const own = copy("own", 1, 1);
  assert.throws(
    () => ranked([own, copy("x", 9, 9, { roster: cachedMembers(3, 8n) })], own),
    /x is of another cluster than own/,
  );
  assert.throws(
    () => ranked([own, copy("y", 9, 9, { roster: null, memberIds: [9n] })], own),
    /y is of another cluster/,
  );
});

test("a backup from before a restore does not count as newer, although its log was longer", () => {
  const backup = copy("backup", 4, 48, { roster: null });
  const restored = copy("own", 2, 17, { revision: 1_000_000_051 });
  for (const own of [restored, { ...restored, revision: 20, foundedAs: "8" }]) {
    assert.throws(() => ranked([own, backup], own), /backup is of another cluster than own, or from before a restore/);
  }
  const behind = copy("own", 4, 30);
  assert.equal(ranked([behind, backup], behind)[0], backup);
});

test("no copy is chosen while a running member has newer data, may have newer data, or follows a leader", () => {
  const best = copy("own", 3, 60);
  const running = (report: object | null) => [{ member: member(2), url: "http://b:2380", report } as RunningPeer];
  rejectIfNewerMemberRuns(running({ leader: null, lastEntry: { term: 3, index: 60 } }), best);
  assert.throws(
    () => rejectIfNewerMemberRuns(running({ leader: null, lastEntry: { term: 3, index: 61 } }), best),
    /b at .* has newer data/,
  );
  assert.throws(() => rejectIfNewerMemberRuns(running(null), best), /does not report its last log entry/);
  assert.throws(() => rejectIfNewerMemberRuns(running({ leader: null }), best), /does not report its last log entry/);
  assert.throws(
    () => rejectIfNewerMemberRuns(running({ leader: "3", lastEntry: { term: 1, index: 1 } }), best),
    /follows a leader/,
  );
});

test("writes could be missing exactly if the members whose data was not read form a quorum", () => {
  const best = copy("own", 3, 60);
  assert.match(missingText(cachedMembers(3), [1n], best)!, /^What b and c acknowledged .* after revision 60/);
  assert.match(missingText(cachedMembers(5), [1n, 2n], best)!, /could be missing/);
  for (const [count, seen] of [
    [3, [1n, 2n]],
    [2, [1n]],
    [4, [1n, 2n]],
    [5, [1n, 2n, 3n]],
  ] as const) {
    assert.match(missingText(cachedMembers(count), seen, best)!, /no acknowledged write is missing/);
  }
});

test("an observer that has applied more entries than the best copy contains is reported", () => {
  const listed = [
    { name: "near", appliedIndex: 50 },
    { name: "far", appliedIndex: 60 },
  ];
  const running = [{ member: member(1), url: "", report: { observers: { listed } } }] as unknown as RunningPeer[];
  assert.match(newerObserverText(running, copy("own", 3, 55))!, /^The observer "far" has applied entry 60/);
  assert.equal(newerObserverText(running, copy("own", 3, 60)), null);
  assert.equal(newerObserverText([], copy("own", 3, 55)), null);
});
