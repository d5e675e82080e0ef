import assert from "node:assert/strict";
import { test } from "node:test";
import { parseRetention } from "../../../host/src/config/backups.ts";
import { type Backup, backupName, backupOf } from "../format/backup-names.ts";
import { type ClusterPosition, expiredOf, latestOf } from "./retention.ts";

const HOUR_MS = 3_600_000;
const START_MS = Date.UTC(2026, 0, 1);

function at(hour: number, revision = hour + 1, clusterId = "c1"): Backup {
  return backupOf(backupName({ timeMs: START_MS + hour * HOUR_MS, revision, clusterId }))!;
}

function seenAt(hour: number, revision = 1e9): ClusterPosition {
  return { clusterId: "c1", revision, nowMs: START_MS + hour * HOUR_MS };
}

/** Returns the backups that remain after making one in each of these hours. */
function after(hours: readonly number[], keep: string, before: readonly Backup[] = []): Backup[] {
  let kept = [...before];
  for (const hour of hours) {
    kept.push(at(hour));
    const expired = expiredOf(kept, seenAt(hour), parseRetention(keep), HOUR_MS);
    kept = kept.filter((each) => !expired.includes(each));
  }
  return kept;
}

const hoursOf = (backups: readonly Backup[]): number[] => backups.map(({ timeMs }) => (timeMs - START_MS) / HOUR_MS);
const range = (first: number, count: number, step = 1): number[] =>
  Array.from({ length: count }, (_, i) => first + i * step);

test("24h,30d keeps all of the last day, and the last one of each of thirty days", () => {
  assert.deepEqual(hoursOf(after(range(0, 40 * 24), "24h,30d")), [
    ...range(10 * 24 + 23, 29, 24),
    ...range(39 * 24, 24),
  ]);
});

test("a third retention span keeps older backups", () => {
  const hours = hoursOf(after(range(0, 28 * 24), "1h,2d,4w"));
  assert.deepEqual(hours, [7 * 24 - 1, 14 * 24 - 1, 21 * 24 - 1, 27 * 24 - 1, 28 * 24 - 1]);
});

test("a year without backups, or a clock jump of a year, expires no more than one extra day would", () => {
  const before = after(range(0, 40 * 24), "24h,30d");
  const left = after([405 * 24], "24h,30d", before);
  assert.deepEqual(hoursOf(before.filter((each) => !left.includes(each))), [10 * 24 + 23, 39 * 24]);
});

test("the latest backup is always kept, regardless of its age and the retention", () => {
  assert.deepEqual(hoursOf(expiredOf([at(0), at(1)], seenAt(9999), parseRetention("1s"), HOUR_MS)), [0]);
});

test("backups of another cluster, of a future revision, or with a future date are ignored and never expire", () => {
  const strangers = [at(0, 1, "c2"), at(9, 9, "c2"), at(1, 500), at(99, 3)];
  const all = [...strangers, at(2), at(3)];
  assert.deepEqual(expiredOf(all, seenAt(10, 100), parseRetention("1h"), HOUR_MS), [at(2)]);
  assert.deepEqual(latestOf(all, seenAt(10, 100)), at(3));
  assert.equal(latestOf(strangers, seenAt(10, 100)), null);
});

test("after the clock was set back, the latest backup is the one with the highest revision", () => {
  const all = [at(5, 50), at(6, 60), at(4, 70)];
  assert.deepEqual(latestOf(all, seenAt(6)), at(4, 70));
  assert.deepEqual(expiredOf(all, seenAt(6), parseRetention("1s"), HOUR_MS), [at(5, 50)]);
});
