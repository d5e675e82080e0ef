import assert from "node:assert/strict";
import { test } from "node:test";
import type { DatabaseState } from "@quorate/mvcc/salvage";
import type { LogReading } from "@quorate/wal/log-reading";
import { contiguousEntriesAfter, contradicts, gapsAfter } from "./wal-alignment.ts";

/** `terms` has the term of each entry by its index. */
function logOf(terms: Readonly<Record<number, number>>, lastIndex: number): LogReading {
  const entries = Object.entries(terms).map(([index, term]) => ({ index: Number(index), term }));
  return { entries, gaps: [], lastIndex } as unknown as LogReading;
}

test("a WAL contradicts a state only if its terms cannot share a history with the state's last entry", () => {
  const state = { appliedIndex: 5, appliedTerm: 2 } as DatabaseState;
  const contradicting = [4, 5, 6].flatMap((index) =>
    [1, 2, 3].filter((term) => contradicts(logOf({ [index]: term }, index), state)).map((term) => `${index}/${term}`),
  );
  assert.deepEqual(contradicting, ["4/3", "5/1", "5/3", "6/1"]);
});

test("gaps are found before, between and after the entries, and a contiguous run stops at the first", () => {
  const log = logOf({ 3: 1, 4: 1, 7: 1 }, 9);
  const gaps = (index: number): string[] => gapsAfter(log, index).map((gap) => `${gap.firstIndex}-${gap.lastIndex}`);
  assert.deepEqual([gaps(1), gaps(5), gaps(9)], [["2-2", "5-6", "8-9"], ["6-6", "8-9"], []]);
  assert.deepEqual(
    [1, 2, 6].map((index) => contiguousEntriesAfter(log, index).map((entry) => entry.index)),
    [[], [3, 4], [7]],
  );
});
