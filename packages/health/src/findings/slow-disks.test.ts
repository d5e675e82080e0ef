import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReportedMember, WriteTimes } from "../report.ts";
import { diagnoseMembers, kinds, member, silent, titles } from "../testing/reports.ts";

function each(ms: number): Partial<WriteTimes> {
  return { lastMs: [ms, ms, ms, ms, ms] };
}

function writing(n: number, log: Partial<WriteTimes> = {}, database: Partial<WriteTimes> = {}): ReportedMember {
  const fast = { lastMs: [2, 2, 2, 2, 2], idleMs: 0, pendingMs: 0, stallsMs: [] };
  return member(n, { writes: { log: { ...fast, ...log }, database: { ...fast, ...database } } });
}

test("a slow WAL leads to advice to transfer leadership to the fastest voter, or to replace a follower", () => {
  const seen = diagnoseMembers([writing(1, each(1500)), writing(2, each(8)), writing(3)]);
  assert.equal(seen.health, "degraded");
  assert.deepEqual(titles(seen), [
    "The WAL of m1, the leader, takes 1.5 s for each write; the other members take 2.0 ms: its disk is slow.",
  ]);
  assert.deepEqual(seen.findings[0]!.commands, ["move-leader a3 --endpoints=http://m1:2379"]);
  assert.equal(
    diagnoseMembers([writing(1), writing(2, each(1500)), writing(3)]).findings[0]!.clusterCommand,
    "replace m2",
  );
});

test("a slow disk is found without others to compare with, and when all are slow", () => {
  assert.deepEqual(titles(diagnoseMembers([writing(1, each(500))])), [
    "The WAL of m1 takes 500 ms for each write: its disk is slow.",
  ]);
  const { findings } = diagnoseMembers([1, 2, 3].map((n) => writing(n, each(700))));
  assert.deepEqual(
    findings.map(({ severity, ownCommands, commands }) => [severity, ownCommands, commands]),
    Array(3).fill(["degraded", ["top --since 5m"], undefined]),
  );
});

test("a moderately slow disk degrades the cluster if the other members' disks are ten times as fast", () => {
  assert.equal(diagnoseMembers([writing(1), writing(2), writing(3, each(100))]).health, "degraded");
  const alike = diagnoseMembers([writing(1, each(20)), writing(2, each(20)), writing(3, each(100))]);
  assert.deepEqual([alike.health, kinds(alike)], ["healthy", ["slow-disk"]]);
});

test("a member is not singled out beside slower ones, and a note says that the cluster is in no danger", () => {
  const slower = { lastMs: [4200, 4200, 4200] };
  assert.deepEqual(
    kinds(diagnoseMembers([writing(1, {}, each(2700)), writing(2, {}, slower), writing(3, {}, slower)])),
    [],
  );
  const [note] = diagnoseMembers([writing(1, {}, each(2700))]).findings;
  assert.equal(note!.title, "The database of m1 takes 2.7 s for each write.");
  assert.match(note!.advice!, /^That is slow, but no danger yet\./);
  assert.equal(
    titles(diagnoseMembers([writing(1, each(600)), writing(2, each(900)), writing(3, each(900))]))[0],
    "The WAL of m1, the leader, takes 600 ms for each write; the other members take 900 ms: their disks are slow too.",
  );
});

test("a few slow writes, as at a start on a busy machine, are no finding", () => {
  for (const lastMs of [[], [3000, 3000], [900, 900, 3], [900, 900, 3, 900, 3], [300, 300, 300, 300, 3]]) {
    assert.deepEqual(kinds(diagnoseMembers([writing(1), writing(2), writing(3, { lastMs })])), [], String(lastMs));
  }
});

test("a disk is slow from its third slow write on, and one fast write does not clear it", () => {
  for (const lastMs of [
    [3, 3, 900, 900, 900],
    [900, 900, 900, 900, 3],
  ]) {
    assert.equal(diagnoseMembers([writing(1, { lastMs })]).health, "degraded", String(lastMs));
  }
});

test("stalls between fast writes are a note", () => {
  const seen = diagnoseMembers([writing(1, { stallsMs: [1000, 2300, 1100] })]);
  assert.equal(seen.health, "healthy");
  assert.match(titles(seen)[0]!, /has stalled in the last five minutes, for up to 2.3 s/);
});

test("an idle member is judged by its last writes, and after an hour that is a note", () => {
  const idle = (idleMs: number) => diagnoseMembers([writing(1, { ...each(1500), idleMs })]);
  assert.match(titles(idle(600_000))[0]!, /took 1.5 s for each of its last writes, 10 min ago/);
  assert.deepEqual([idle(600_000).health, idle(3_600_000).health], ["degraded", "healthy"]);
});

test("the database has higher latency thresholds than the WAL, and a member has one finding for both", () => {
  assert.deepEqual(kinds(diagnoseMembers([writing(1, {}, each(900))])), []);
  assert.match(
    titles(diagnoseMembers([writing(1, each(100), each(12_000))])).join(),
    /^The database of m1 takes 12.0 s[^,]*$/,
  );
});

test("a hanging WAL costs the safety margin, and the cluster is down if the other voters are not a quorum", () => {
  const hanging = writing(3, { pendingMs: 7000 });
  assert.deepEqual(titles(diagnoseMembers([writing(1), writing(2), hanging])), [
    "The WAL of m3 has been waiting for its disk for 7.0 s.",
    "The cluster has no safety margin: without m3, 2 of 3 voting members keep up, and 2 are needed.",
  ]);
  assert.deepEqual(kinds(diagnoseMembers([writing(1), writing(2), hanging, writing(4), writing(5)])), ["disk-hangs"]);
  assert.equal(diagnoseMembers([writing(1), silent(2), hanging]).health, "down");
});
