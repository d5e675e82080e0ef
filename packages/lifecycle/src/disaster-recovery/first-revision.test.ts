import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { firstRevision, isClockBehind } from "./first-revision.ts";

const NOW = Date.UTC(2026, 11, 26);
const HOUR = 3_600_000;
const YEAR = 365 * 24 * HOUR;

const restored = (nowMs: number, ...copies: { revision: number; writtenMs: number }[]) =>
  firstRevision({ copies, reported: [] }, nowMs);

test("members that were started empty do not keep the first revision below a lost cluster's, however much they have written", () => {
  const backup = { revision: 20_000, writtenMs: NOW - 2 * HOUR };
  const reached = restored(NOW - HOUR, backup) + 1e8;
  for (const revision of [1, 19_999, 20_000, 20_001, 2e9]) {
    const first = firstRevision({ copies: [backup], reported: [revision, revision] }, NOW);
    assert.ok(first > reached && first < 1e13, `${first} with members at ${revision}`);
  }
});

test("a member that is ahead of the clock puts the new cluster a billion above its revision", () => {
  const copies = [{ revision: 7, writtenMs: 0 }];
  assert.equal(firstRevision({ copies, reported: [5e13, 80] }, NOW), 5e13 + 1e9);
  for (const nowMs of [0, Date.UTC(2026, 0, 1, 0, 0, 1)])
    assert.equal(firstRevision({ copies, reported: [90, 80] }, nowMs), 1e9 + 90);
});

test("a restore from files is ahead of a cluster that was restored several times in the minutes before", () => {
  const backup = { revision: 20_000, writtenMs: NOW - HOUR };
  let revision = backup.revision;
  for (let minute = 0; minute < 5; minute++)
    revision = firstRevision({ copies: [backup], reported: [revision] }, NOW + minute * 60_000) + 1e6;
  assert.ok(restored(NOW + 5 * 60_000, backup) > revision);
});

test("with files alone the revision has at most 14 digits, whatever the clock shows", () => {
  const backup = { revision: 20_000, writtenMs: NOW - HOUR };
  assert.ok(restored(NOW, backup) < 1e13);
  for (const year of [1970, 2025, 2036, 2060, 2099, 9999]) {
    const revision = restored(Date.UTC(year, 0), backup);
    assert.ok(Number.isInteger(revision) && revision >= 1e9 + 20_000 && revision < 1e14, `${revision} in ${year}`);
  }
});

test("a restore of any backup is ahead of a cluster that was restored before and has written 100,000 times a second since", async () => {
  const backup = fc.record({
    revision: fc.nat({ max: 1e9 }),
    writtenMs: fc.oneof(fc.constant(0), fc.double({ min: NOW - YEAR / 2, max: NOW + YEAR, noNaN: true })),
  });
  const check = fc.property(backup, backup, fc.integer({ min: 1, max: 20 * YEAR }), (first, second, laterMs) => {
    assert.ok(restored(NOW + laterMs, second) >= restored(NOW, first) + laterMs * 100);
  });
  await fc.assert(check, { seed: 1 });
});

test("two restores of one backup differ, also if its revision was raised far by hand", () => {
  for (const revision of [5, 5e13, 1.8e15]) {
    const backup = { revision, writtenMs: NOW - HOUR };
    assert.ok(restored(NOW, backup) >= revision + 1e9);
    assert.ok(restored(NOW + 1000, backup) >= restored(NOW, backup) + 100_000);
  }
});

test("a daily drill that restores an old backup over the previous drill's data does not accumulate revision bumps", () => {
  const backup = { revision: 5, writtenMs: NOW - YEAR / 2 };
  let own = { revision: 5, writtenMs: NOW };
  for (let day = 1; day <= 1000; day++) {
    const nowMs = NOW + day * 24 * HOUR;
    const revision = restored(nowMs, backup, own);
    assert.ok(revision > own.revision);
    own = { revision, writtenMs: nowMs };
  }
  assert.ok(own.revision < 2e13, `${own.revision}`);
});

test("a cluster that the last release restored stays ahead of what that release may have restored since", () => {
  const backup = { revision: (NOW - YEAR) * 1000, writtenMs: NOW - HOUR };
  assert.ok(restored(NOW, backup) >= NOW * 1000);
});

test("a clock is known to be behind if it shows a time before 2026, or well before a copy was written", () => {
  const writtenAt = (writtenMs: number) => [{ revision: 5, writtenMs }];
  assert.equal(isClockBehind(writtenAt(NOW - HOUR), NOW), false);
  assert.equal(isClockBehind(writtenAt(NOW + HOUR / 2), NOW), false);
  assert.equal(isClockBehind(writtenAt(NOW + 2 * HOUR), NOW), true);
  assert.equal(isClockBehind(writtenAt(0), NOW - 2 * YEAR), true);
});
