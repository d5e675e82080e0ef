import assert from "node:assert/strict";
import { test } from "node:test";
import { memberStatesOf, planOf } from "../membership-plan.ts";
import type { SeenObserver, UpstreamReport } from "../observer-reports.ts";
import { forPeerPort, observersOf, unlistedCount } from "../observer-status.ts";
import type { ReportedMember, SelfReport } from "../report.ts";
import { cluster, diagnoseMembers, kinds, member, NOW_MS, silent, titles } from "../testing/reports.ts";
import { ownObserverFindings } from "./observers.ts";

function seen(n: number, rest: Partial<SeenObserver> = {}): SeenObserver {
  const state = { source: "a2", entriesBehind: 0, behindMs: 0, isFetching: false, unreached: [] };
  const known = { id: `b${n}`, name: `o${n}`, clientUrls: [`http://o${n}:2379`], version: "1.0.0" };
  return { ...known, line: "open", silentMs: 100, appliedIndex: 100, ...state, ...rest };
}

function seeing(n: number, listed: readonly SeenObserver[]): ReportedMember {
  return member(n, { observers: { connectedCount: listed.filter(({ line }) => line === "open").length, listed } });
}

/** Returns three members, each with its own view of the observers, or else with the first view. */
function views(...all: readonly (readonly SeenObserver[])[]): ReportedMember[] {
  return [1, 2, 3].map((n) => seeing(n, all[n - 1] ?? all[0]!));
}

function own(rest: Partial<UpstreamReport>): SelfReport {
  const lines = [1, 2, 3].map((n) => ({ id: `a${n}`, name: `m${n}`, problem: "connection refused" }));
  return member(9, { id: "b1", isObserver: true, upstream: { ...seen(1), lines, ...rest } }).report!;
}

for (const [state, health, title] of [
  [{ line: "broken", silentMs: 9000 }, "degraded", "disconnected without a clean shutdown; it was last seen 9.0 s ago"],
  [
    { line: "broken", silentMs: 900_000 },
    "healthy",
    "disconnected without a clean shutdown; it was last seen 15 min ago",
  ],
  [{ silentMs: 4000 }, "degraded", "has been silent for 4.0 s"],
  [{ source: null, behindMs: 5000 }, "degraded", "follows no member, and has not kept up for 5.0 s"],
  [
    { entriesBehind: 2500, behindMs: 5000 },
    "degraded",
    "is 2,500 entries behind, and has not kept up for 5.0 s (replication lag)",
  ],
  [
    { isFetching: true, behindMs: 9000 },
    "healthy",
    "is fetching a database snapshot, because it is new or was lagging far behind",
  ],
  [{ unreached: ["a1", "a3"] }, "healthy", "does not reach m1, m3"],
] as const) {
  test(`the cluster is ${health}, and as safe as before, with an observer that ${title}`, () => {
    const diagnosis = diagnoseMembers(views([seen(1, state), seen(2)]));
    assert.deepEqual(titles(diagnosis), [`The observer o1 at o1:2379 ${title}.`]);
    assert.equal(diagnosis.health, health);
    assert.equal(diagnosis.findings[0]!.isAboutObserver, true);
    assert.deepEqual(diagnosis.quorum, { voters: 3, needed: 2, reachable: 3, survives: 1 });
  });
}

test("an observer that is starting or lags briefly causes no finding", () => {
  assert.deepEqual(
    kinds(diagnoseMembers(views([seen(1, { source: null }), seen(2, { entriesBehind: 9000, behindMs: 900 })]))),
    [],
  );
});

test("an observer is not blamed for members that are down or do not support observers", () => {
  const listed = [seen(1, { unreached: ["a2", "a3"] })];
  assert.deepEqual(kinds(diagnoseMembers([seeing(1, listed), member(2), silent(3)])), ["unreachable"]);
});

test("an observer's most recent report counts, whichever member received it", () => {
  const conditions = (...all: Partial<SeenObserver>[]): string[] =>
    observersOf(cluster(views(...all.map((each) => [seen(1, each)])))).map(({ condition }) => condition);
  assert.deepEqual(conditions({ line: "broken", silentMs: 0 }, { silentMs: 200 }), ["well"]);
  assert.deepEqual(conditions({ line: "broken", silentMs: 60_000 }, { line: "closed", silentMs: 5000 }), []);
  assert.deepEqual(conditions({ silentMs: 8000 }, { line: "closed", silentMs: 5000 }), []);
  assert.deepEqual(conditions({ line: "closed", silentMs: 60_000 }, { line: "broken", silentMs: 5000 }), ["gone"]);
});

test("many observers with the same problem share one finding", () => {
  const listed = Array.from({ length: 40 }, (_, i) => seen(i + 1, { silentMs: 5000 }));
  assert.deepEqual(titles(diagnoseMembers(views(listed))), [
    "40 observers are silent: o1 at o1:2379, o2 at o2:2379, o3 at o3:2379 and 37 more.",
  ]);
});

test("a report with the most observers and the longest names fits the peer port's limit, and keeps the unhealthy observers", () => {
  for (const name of ["observer", "\u0001".repeat(4000), "語".repeat(1300)]) {
    const listed = [...Array.from({ length: 511 }, (_, i) => seen(i, { name })), seen(999, { silentMs: 5000 })];
    const report = forPeerPort(seeing(1, listed).report!);
    assert.ok(Buffer.byteLength(JSON.stringify(report)) < 48 * 1024);
    const relayed = cluster([member(1, report)]);
    const observers = observersOf(relayed);
    assert.equal(observers[0]!.name, "o999");
    assert.equal(observers.length + unlistedCount(relayed, observers), 512);
  }
});

test("a partitioned observer reports its own partition, and advises no rescue", () => {
  const report = own({ source: null, behindMs: 20_000 });
  const [found, ...more] = ownObserverFindings(report, NOW_MS);
  assert.match(found!.title, /^The observer o1 .* follows no member, .* does not reach m1 \(connection refused\), m2 /);
  assert.deepEqual(more, []);
  const diagnosis = diagnoseMembers(
    [1, 2, 3].map((n) => silent(n)),
    { askedObservers: [report], isSeenByObserver: true },
  );
  assert.equal(diagnosis.health, "unknown");
  assert.ok(diagnosis.findings.every(({ clusterCommand }) => clusterCommand === undefined));
});

test("members that only the queried observer cannot reach count for the quorum, with no advice to replace them", () => {
  const seenWith = (clockAheadMs?: number) => {
    const links = ["a1", "a3"].map((id) => ({
      id,
      isCut: false,
      ...(clockAheadMs === undefined ? {} : { clockAheadMs }),
    }));
    return diagnoseMembers([silent(1), member(2, { links }), silent(3)], { isSeenByObserver: true });
  };
  assert.deepEqual(titles(seenWith(0)), ["The observer that was asked does not reach m1, m3, while other members do."]);
  assert.equal(seenWith(0).leadership, "m1 leads 3 voting members; the cluster survives 1 failure.");
  assert.equal(seenWith().health, "unknown");
});

test("among etcd members, which send no reports on their peer ports, an observing learner's view of the leader counts", () => {
  const etcd = member(1, {}, { kind: "foreign", report: null, etcdVersion: "3.7.1" });
  assert.deepEqual(kinds(diagnoseMembers([etcd, member(2, { isObserver: true }, { isLearner: true })])), []);
});

test("an observing learner gets no advice to be promoted, and no plan promotes it", () => {
  const observer = member(4, { isObserver: true, leader: null, term: 1, version: "9" }, { isLearner: true });
  const members = [member(1), member(2), member(3), observer];
  assert.deepEqual(kinds(diagnoseMembers(members)), []);
  assert.deepEqual(planOf(memberStatesOf(cluster(members)), { toAdd: observer.peerUrls, toRemove: [] }), {
    steps: [],
    refusal: "m4 is an observer, and cannot be promoted unless it is started without --observer",
  });
});

test("an observer that has resynced under a new ID is not reported as gone, unless its name is the default", () => {
  const kindsWith = (name: string) =>
    kinds(diagnoseMembers(views([seen(1, { name, line: "broken", silentMs: 9000 }), seen(1, { name, id: "c1" })])));
  assert.deepEqual(kindsWith("o1"), []);
  assert.deepEqual(kindsWith("default"), ["observer-gone"]);
});
