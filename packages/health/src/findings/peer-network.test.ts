import assert from "node:assert/strict";
import { test } from "node:test";
import type { Link, ReportedMember } from "../report.ts";
import { diagnoseMembers, kinds, member, titles } from "../testing/reports.ts";

/** Returns members 1 to `count`, each with its probe results for the others. */
function linked(count: number, linkOf: (from: number, to: number) => Partial<Link>): ReportedMember[] {
  const all = Array.from({ length: count }, (_, i) => i + 1);
  return all.map((from) => {
    const links = all.filter((to) => to !== from).map((to) => ({ id: `a${to}`, isCut: false, ...linkOf(from, to) }));
    return member(from, { electionTimeoutMs: 1000, links });
  });
}

function withClocks(...clocksMs: number[]): string[] {
  const members = linked(clocksMs.length, (from, to) => ({ clockAheadMs: clocksMs[to - 1]! - clocksMs[from - 1]! }));
  return diagnoseMembers(members).findings.flatMap(({ kind, title }) => (kind === "clock" ? title : []));
}

test("the clock that differs from the majority is reported, whichever member measured it", () => {
  assert.deepEqual(withClocks(0, 400, 1000), []);
  assert.deepEqual(withClocks(-300_000, 0, 0), ["The clock of m1 is 5 min behind the other members'."]);
  assert.deepEqual(withClocks(0, 0, 2500), ["The clock of m3 is 2.5 s ahead of the other members'."]);
});

test("without a majority of clocks that agree, the two farthest apart are named", () => {
  assert.deepEqual(withClocks(3000, 0), ["The clock of m1 is 3.0 s ahead of that of m2."]);
  assert.deepEqual(withClocks(0, 5000, 10_000), ["The clock of m3 is 10.0 s ahead of that of m1."]);
});

test("round trips are compared with the election timeout, and the advice has suitable flags", () => {
  const far = (ms: number) => diagnoseMembers(linked(3, (from, to) => ({ roundTripMs: from + to === 5 ? ms : 1 })));
  assert.deepEqual(kinds(far(100)), []);
  assert.deepEqual([far(150).health, kinds(far(150))], ["healthy", ["round-trip"]]);
  assert.equal(far(280).health, "degraded");
  assert.deepEqual(titles(far(280)), [
    "A round trip between m2 and m3 takes 280 ms, too long for the election timeout of 1.0 s.",
  ]);
  assert.match(far(280).findings[0]!.advice!, /--heartbeat-interval=300 --election-timeout=3000\. At most double/);
  assert.deepEqual(
    kinds(diagnoseMembers(linked(3, (from) => ({ roundTripMs: from === 1 ? 900 : 1 })))),
    [],
    "one side is busy",
  );
});

test("two members that cannot reach each other are a network partition, which costs the safety margin if one is the leader", () => {
  const cut = (isCut: (from: number, to: number) => boolean) =>
    kinds(diagnoseMembers(linked(3, (from, to) => ({ isCut: isCut(from, to) }))));
  assert.deepEqual(
    cut((from, to) => from + to === 5),
    ["cut-off"],
  );
  assert.deepEqual(
    cut((from, to) => from + to === 4),
    ["cut-off", "no-margin"],
  );
  assert.deepEqual(
    cut((_, to) => to === 3),
    [],
    "it has just come back",
  );
});
