import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BYTES } from "@quorate/platform";
import { Entry, EntryType, type HardState, type Index, type Term } from "@quorate/raft";
import type { LogReading } from "@quorate/wal/log-reading";
import { areOfDifferentClusters, withDonatedEntries } from "./donor-wal-merge.ts";

/** `terms` has the term of each entry from index 1 on, or "-" for a lost entry. */
function logOf(terms: string, commit: number, term: number = Number(terms.at(-1))): LogReading {
  const entries = [...terms].flatMap((each, at) =>
    each === "-" ? [] : new Entry(EntryType.Normal, Number(each) as Term, (at + 1) as Index, NO_BYTES),
  );
  const hardState = { term, commit } as HardState;
  return { corruptions: [], metadata: null, entries, hardState, mark: null, lastIndex: terms.length, gaps: [] };
}

const CASES: [claim: string, own: LogReading, donor: LogReading, result: string][] = [
  ["fills a gap before an entry of the same term", logOf("1--11", 0), logOf("111", 0), "11111"],
  ["fills a gap with entries that both know to be committed", logOf("1--33", 3), logOf("122", 3), "12233"],
  ["does not fill a gap with a deposed leader's entries", logOf("1--33", 5), logOf("122", 1), "1--33"],
  ["continues a log that is a prefix of its own", logOf("11", 1), logOf("1122", 1), "1122"],
  ["does not continue a log whose end it has replaced", logOf("111", 1), logOf("1222", 4), "111"],
  ["does not put old entries where those of a later term may be lost", logOf("11--", 2, 2), logOf("1111", 2), "11--"],
];

for (const [claim, own, donor, result] of CASES) {
  test(`a donor ${claim}`, () => {
    const { entries, lastIndex } = withDonatedEntries(own, donor);
    const terms = Array.from(
      { length: lastIndex },
      (_, at) => entries.find(({ index }) => index === at + 1)?.term ?? "-",
    );
    assert.equal(terms.join(""), result);
  });
}

test("logs that have committed different terms at one index belong to different clusters", () => {
  assert.equal(areOfDifferentClusters(logOf("11-13", 5), logOf("1222", 4)), true);
  assert.equal(areOfDifferentClusters(logOf("11-13", 5), logOf("1222", 1)), false);
});
