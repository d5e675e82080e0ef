import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { firstRevision } from "./first-revision.ts";

const NOW = Date.UTC(2026, 11, 26);
const HOUR = 3_600_000;
const YEAR = 365 * 24 * HOUR;

const restored = (nowMs: number, ...copies: { revision: number; writtenMs: number }[]) =>
  firstRevision({ copies, reported: [] }, nowMs);

test("a member that runs tells the latest revision, and the new cluster begins a billion above it", () => {
  assert.equal(firstRevision({ copies: [{ revision: 7, writtenMs: NOW - YEAR }], reported: [90, 80] }, NOW), 1e9 + 90);
});

test("a restore into members that were started empty is ahead of a lost cluster that had been restored before", () => {
  const backup = { revision: 20_000, writtenMs: NOW - 2 * HOUR };
  const into = (...reported: number[]) => firstRevision({ copies: [backup], reported, backupRevision: 20_000 }, NOW);
  assert.ok(into(1, 1, 1) > restored(NOW - HOUR, backup));
  assert.equal(into(19_999, 20_000), 1e9 + 20_000);
});

test("with files alone the revision has at most 14 digits, whatever the clock shows", () => {
  const backup = { revision: 20_000, writtenMs: NOW - HOUR };
  assert.ok(restored(NOW, backup) < 1e13);
  for (const year of [1970, 2025, 2036, 2060, 2099, 9999]) {
    const revision = restored(Date.UTC(year, 0), backup);
    assert.ok(Number.isInteger(revision) && revision >= 1e9 + 20_000 && revision < 1e14, `${revision} in ${year}`);
  }
});

test("a restore of any backup is ahead of a cluster that was restored before and has written 100,000 times a second since", () => {
  const backup = fc.record({
    revision: fc.nat({ max: 1e9 }),
    writtenMs: fc.oneof(fc.constant(0), fc.double({ min: NOW - YEAR / 2, max: NOW + YEAR, noNaN: true })),
  });
  const check = fc.property(backup, backup, fc.integer({ min: 1, max: 20 * YEAR }), (first, second, laterMs) => {
    assert.ok(restored(NOW + laterMs, second) >= restored(NOW, first) + laterMs * 100);
  });
  fc.assert(check, { seed: 1 });
});

test("two restores of one backup differ, also if its revision was raised far by hand", () => {
  for (const revision of [5, 5e13, 1.8e15]) {
    const backup = { revision, writtenMs: NOW - HOUR };
    assert.ok(restored(NOW, backup) >= revision + 1e9);
    assert.ok(restored(NOW + 1000, backup) >= restored(NOW, backup) + 100_000);
  }
});

test("a drill that restores an old backup over the last drill's data every day does not add the raises up", () => {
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
