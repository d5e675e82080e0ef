import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReportedMember } from "../report.ts";
import { diagnoseMembers, member, silent } from "../testing/reports.ts";

/** Each letter is the zone of one voter, and "-" is a voter without a zone. */
function titlesFor(zones: string, ...others: ReportedMember[]): string[] {
  const members = [...zones].map((zone, i) => member(i + 1, zone === "-" ? {} : { zone }));
  return diagnoseMembers([...members, ...others]).findings.flatMap(({ kind, title }) =>
    kind === "zone-quorum" ? title : [],
  );
}

test("each zone without which there is no quorum is named", () => {
  for (const zones of ["aab", "aa-"])
    assert.deepEqual(titlesFor(zones), ["Losing zone a (m1, m2) would stop writes: 2 of 3 votes are needed."]);
  assert.deepEqual(titlesFor("abab"), [
    "Losing zone a (m1, m3) or zone b (m2, m4) would stop writes: 3 of 4 votes are needed.",
  ]);
});

test("spread voters, unknown zones, learners and a single member cause no finding", () => {
  for (const zones of ["---", "a--", "abc", "aabbc", "a"]) assert.deepEqual(titlesFor(zones), [], zones);
  assert.deepEqual(titlesFor("ab", silent(3)), []);
  assert.deepEqual(titlesFor("abc", member(4, { zone: "a" }, { isLearner: true })), []);
});

test("an unreachable voter keeps the zone that another member remembers", () => {
  assert.deepEqual(titlesFor("a", silent(2), member(3, { zone: "b", peerZones: { a1: "c", a2: "a" } })), [
    "Losing zone a (m1, m2) would stop writes: 2 of 3 votes are needed.",
  ]);
});
