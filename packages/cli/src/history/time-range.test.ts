import assert from "node:assert/strict";
import { test } from "node:test";
import { coveringOf } from "@quorate/backups/catalog/reading-plan";
import { readFlags } from "../command/parser.ts";
import { boundariesOf, PERIOD_FLAGS, periodOf, positionInPeriod } from "./time-range.ts";

const NOON = Date.parse("2026-12-24T12:00:00Z");
const boundaries = (...args: string[]) => boundariesOf(readFlags(PERIOD_FLAGS, args).values, NOON + 3_600_000);

/**
 * The time of each revision from 2 on, in seconds after noon; null is a write through etcd. One member's clock is slow.
 */
const STAMPS = [-9, null, -5, null, 3, -1, null, 10.5, null, 20].map((second, i) => {
  return { revision: i + 2, timeMs: second === null ? 0 : NOON + second * 1000, user: "", address: "", request: "put" };
});

const reader = {
  async moment(timeMs: number) {
    const revisionBefore = STAMPS.findLast((each) => each.timeMs > 0 && each.timeMs < timeMs)?.revision ?? 0;
    const revisionAfter = STAMPS.find((each) => each.timeMs >= timeMs)?.revision ?? 0;
    const firstRevisionSince = Math.min(revisionBefore + 1, revisionAfter || Number.MAX_VALUE);
    return { header: undefined, compactRevision: 0, revisionBefore, revisionAfter, firstRevisionSince };
  },
};

async function places(...args: string[]): Promise<string> {
  const period = await periodOf(reader, boundaries(...args), 11);
  const signs = { inside: "+", outside: ".", unsure: "?" };
  return STAMPS.map((stamp) => signs[positionInPeriod(period, stamp.revision, stamp)]).join("");
}

test("a revision is in a period by its own time or, if it has none, by its neighbors' times", async () => {
  assert.equal(await places("--since=11:59:57Z"), "...?++++++");
  assert.equal(await places("--since=12:00:01Z", "--until=12:00:10Z"), "....+.++?.");
  assert.equal(await places("--since=12:30Z"), "..........");
  assert.equal(await places("--since=3", "--until=5"), ".+++......");
  assert.equal(await places("--revision=5"), "...+......");
});

test("--until includes the whole span that it names, and leaves the period open if that span is not over", async () => {
  assert.equal(await places("--since=2", "--until=2026-12-24Z"), "++++++++++");
  assert.equal(await places("--since=2", "--until=12:00Z"), "++++++++++");
  assert.equal(await places("--since=2", "--until=11:59Z"), "++++.+....");
  assert.equal(await places("--since=2", "--until=12:00:10.000Z"), "++++++?...");
  const day = { since: { timeMs: NOON - 36 * 3_600_000 }, until: { timeMs: NOON - 12 * 3_600_000 - 1 } };
  assert.deepEqual(boundaries("--since", "2026-12-23Z", "--until", "2026-12-23Z"), day);
  for (const until of ["now", "today", "2026-12"])
    assert.deepEqual(boundaries("--since", "-6h", "--until", until).until, {});
});

test("a later time of day in --until means today if the period starts after that time yesterday", () => {
  const at = (day: number, hour: number): number => new Date(2026, 11, day, hour).getTime();
  const at3pm = (...args: string[]) => boundariesOf(readFlags(PERIOD_FLAGS, args).values, at(24, 15));
  assert.deepEqual(at3pm("--since=9am", "--until=5pm"), { since: { timeMs: at(24, 9) }, until: {} });
  assert.deepEqual(at3pm("--since=10pm", "--until=4pm"), { since: { timeMs: at(23, 22) }, until: {} });
  assert.deepEqual(at3pm("--since=1h", "--until=17:00").until, {});
  assert.deepEqual(at3pm("--since=9am", "--until=2pm").until, { timeMs: at(24, 14) + 59_999 });
  assert.deepEqual(at3pm("--since=4pm", "--until=5pm").until, { timeMs: at(23, 17) + 59_999 });
  assert.throws(() => at3pm("--since=2pm", "--until=9am"), /ends before it begins/);
  assert.throws(() => at3pm("--since=9am", "--until=yesterday 5pm"), /ends before it begins/);
});

test("a number means a Unix time or a date if the store has no such revision", async () => {
  const seconds = NOON / 1000;
  assert.equal(await places(`--since=${seconds + 1}`, `--until=${seconds + 10}`), "....+.++?.");
  assert.equal(await places(`--since=${NOON + 1000}`, "--until=9"), "....+.++..");
  assert.equal(await places("--since=2", "--until=20261222"), "..........");
  assert.equal(await places("--since=2", "--until=999999"), "++++++++++");
  await assert.rejects(places(`--since=${seconds + 1}`, `--until=${seconds - 1}`), /ends before it begins/);
  const sinceAt = async (typed: string, revision: number) =>
    (await periodOf(reader, boundaries("--since", typed), revision)).since;
  assert.deepEqual(await sinceAt(`${seconds}`, seconds + 5000), { revision: seconds });
  assert.deepEqual(await sinceAt(`@${seconds}`, seconds + 5000), { timeMs: NOON });
  assert.deepEqual(await sinceAt(`${seconds}`, 1798265941591001), { timeMs: NOON });
});

test("the large revisions of a restored cluster are accepted, but none beyond 2^53", () => {
  const revision = 1798265941591001;
  assert.deepEqual(boundaries(`--revision=${revision}`), { since: { revision }, until: { revision } });
  assert.deepEqual(boundaries("--since=7", `--until=${revision}`), { since: { revision: 7 }, until: { revision } });
  assert.throws(() => boundaries("--revision=9007199254740993"), /--revision takes/);
});

test("invalid periods are rejected", async () => {
  assert.throws(() => boundaries(), /say from when on/);
  assert.throws(() => boundaries("--since=0200"), /takes a time/);
  assert.throws(() => boundaries("--since=1m", "--until=1h"), /ends before it begins/);
  assert.throws(() => boundaries("--revision=9-7"), /ends before it begins/);
  assert.throws(() => boundaries("--revision=7", "--since=1h"), /takes the place/);
  await assert.rejects(places("--since=13"), /in the future: the store is at 11/);
  await assert.rejects(
    periodOf({ moment: async () => null }, boundaries("--since=1h"), 11),
    /records no revision times/,
  );
});

test("backups are read from the last one before the period to the first one that covers all compacted revisions", async () => {
  const backups = [1, 2, 4, 6, 8, 10].map((revision) => ({ revision, timeMs: 0 }));
  const covering = async (compactRevision: number, ...args: string[]): Promise<number[]> => {
    const period = await periodOf(reader, boundaries(...args), 11);
    return coveringOf(backups, period, compactRevision).map(({ revision }) => revision);
  };
  assert.deepEqual(await covering(7, "--since=4"), [2, 4, 6, 8]);
  assert.deepEqual(await covering(11, "--revision=5"), [4, 6]);
  assert.deepEqual(await covering(11, "--since=11"), [10]);
});
