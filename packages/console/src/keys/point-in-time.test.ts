import assert from "node:assert/strict";
import { test } from "node:test";
import { findKept, findPast, type HistoryCalls, momentOfTime } from "./point-in-time.ts";

const NOW_MS = 1_000_000;

/** A store that has the revisions from `oldest` to `newest`. By default revision n was made n seconds after 1970 began. */
function store(oldest: number, newest: number, timeOf = (revision: number): number | null => revision * 1000) {
  const known = (revisions: readonly number[]) =>
    revisions.flatMap((revision): [number, number][] => {
      const timeMs = revision >= Math.max(oldest, 2) && revision <= newest ? timeOf(revision) : null;
      return timeMs === null ? [] : [[revision, timeMs]];
    });
  const calls: HistoryCalls = {
    times: async (revisions) => new Map(known(revisions)),
    bounds: async (timeMs) => {
      const all = known(Array.from({ length: newest + 1 }, (_, revision) => revision));
      const revisionBefore = all.findLast(([, each]) => each < timeMs)?.[0] ?? 0;
      const since = all.find(([, each]) => each >= timeMs)?.[0] ?? Number.MAX_VALUE;
      return { revisionBefore, firstRevisionSince: Math.min(revisionBefore + 1, since), oldest, newest };
    },
  };
  return calls;
}

async function outcome(calls: HistoryCalls, moment: string): Promise<string> {
  const past = await findPast(calls, moment, NOW_MS);
  return past.kind === "found" ? `${past.isExact ? "" : "about "}${past.revision}` : past.kind;
}

test("a point in time resolves to the last revision before it, or to the reason why there is none", async () => {
  const expected = {
    "10": "10",
    "20": "20",
    "9": "compacted",
    "21": "future",
    "1798265941591001": "future",
    [momentOfTime(15_500)]: "15",
    [momentOfTime(NOW_MS)]: "20",
    [momentOfTime(NOW_MS + 1)]: "future",
    [momentOfTime(9500)]: "compacted",
    "1970-01-01T01:00:12.5+01:00": "12",
    "1970-01-01T00:00:15": "malformed",
    "1970-13-01T00:00:15Z": "malformed",
    "0": "malformed",
    "99999999999999999999": "malformed",
  };
  for (const [moment, wanted] of Object.entries(expected)) {
    assert.equal(await outcome(store(10, 20), moment), wanted, moment);
  }
  assert.equal(await outcome(store(1, 20), "1969-01-01T00:00Z"), "unknown");
});

test("times that are unknown or out of order are not passed off as exact", async () => {
  const upgraded = store(10, 20, (revision) => (revision < 15 ? null : revision * 1000));
  assert.equal(await outcome(upgraded, momentOfTime(12_500)), "unknown");
  assert.equal(await outcome(upgraded, "12"), "12");
  const mixed = store(1, 20, (revision) => (revision === 13 ? null : revision * 1000));
  assert.equal(await outcome(mixed, momentOfTime(13_500)), "about 12");
  const skewed = store(1, 20, (revision) => (revision === 11 ? 18_000 : revision * 1000));
  assert.equal(await outcome(skewed, momentOfTime(13_500)), "about 13");
});

test("while the cluster is unavailable, a revision can be resolved but a time cannot", async () => {
  const alone = { ...store(1, 20), bounds: async () => null };
  assert.equal(await outcome(alone, "12"), "12");
  await assert.rejects(outcome(alone, momentOfTime(12_500)), /only while the cluster answers/);
});

test("the first known time is found among a billion revisions with a few calls", async () => {
  const newest = 1_000_000_000;
  for (const first of [2, 3, 33, 123_456_789, newest, newest + 1]) {
    const calls = store(1, newest, (revision) => (revision < first ? null : revision));
    let count = 0;
    const times: HistoryCalls["times"] = (revisions) => {
      count++;
      return calls.times(revisions);
    };
    const { firstTimed } = await findKept({ ...calls, times }, { oldest: 1, newest });
    assert.deepEqual(firstTimed, first > newest ? null : { revision: first, timeMs: first });
    assert.ok(count <= 8, `${count} calls`);
  }
});
