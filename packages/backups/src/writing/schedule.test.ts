import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupsReport } from "@quorate/health";
import { backoffMsAfter, nextBackupMember, plaintextObstacle } from "./schedule.ts";

const HOUR_MS = 3_600_000;

/**
 * Returns which of the members a, b and c is next; they are passed out of ID order. Null stands for a member that is
 * unreachable or lacks --backup-to.
 */
function nextMemberOf(...told: readonly (Partial<BackupsReport> | null)[]): string | null {
  const usual = { place: "/backups", everyMs: HOUR_MS, watchedMs: 0, isReady: true };
  return nextBackupMember(
    told.flatMap((each, i) => (each === null ? [] : { id: "abc"[i]!, backups: { ...usual, ...each } })).reverse(),
  );
}

const last = (ageMs: number): Partial<BackupsReport> => ({ last: { name: "n", timeMs: 0, revision: 1, ageMs } });
const failed = (ageMs: number): Partial<BackupsReport> => ({ failure: { cause: "full", ageMs } });

test("the first backup is due immediately, from the member with the lowest ID", () => {
  assert.equal(nextMemberOf({}, {}, {}), "a");
});

test("a backup that any member knows of counts for all", () => {
  assert.equal(nextMemberOf({}, last(9 * HOUR_MS), last(HOUR_MS - 1)), null);
  assert.equal(nextMemberOf({}, last(9 * HOUR_MS), last(HOUR_MS)), "a");
});

test("another member takes over from one that is down or not ready", () => {
  assert.equal(nextMemberOf(null, {}, {}), "b");
  assert.equal(nextMemberOf(null, { isReady: false }, {}), "c");
  assert.equal(nextMemberOf({ isReady: false }), null);
});

test("members wait for a peer's running backup, but not forever", () => {
  assert.equal(nextMemberOf({}, { isReady: false, workingMs: HOUR_MS - 1 }), null);
  assert.equal(nextMemberOf({}, { isReady: false, workingMs: HOUR_MS }), "a");
});

test("a member whose backup lacked the CA makes the next one only if no other can", () => {
  const lacking = { withoutCa: { name: "n", cause: "no key" } };
  assert.equal(nextMemberOf(lacking, {}, {}), "b");
  assert.equal(nextMemberOf(failed(HOUR_MS), lacking), "b");
});

test("failing members take turns, after those that have not tried", () => {
  assert.equal(nextMemberOf(failed(10), {}, {}), "b");
  assert.equal(nextMemberOf(failed(10), failed(30), failed(20)), "b");
});

test("a member that failed before the last backup goes first for the next one", () => {
  assert.equal(nextMemberOf(last(HOUR_MS), {}, failed(HOUR_MS + 10)), "c");
});

test("no member waits for a peer whose own interval has not elapsed", () => {
  assert.equal(nextMemberOf({ everyMs: 24 * HOUR_MS }, last(HOUR_MS)), "b");
});

test("the backoff after failures doubles, up to 15 minutes or the interval", () => {
  assert.deepEqual(
    [1, 2, 3, 5000].map((count) => backoffMsAfter(count, HOUR_MS)),
    [5000, 10_000, 20_000, 900_000],
  );
  assert.equal(backoffMsAfter(3, 1000), 1000);
});

test("a member without --backup-encrypt-to makes no backup while another member encrypts, or might", () => {
  const backups = { place: "/b", everyMs: HOUR_MS, watchedMs: 0, isReady: false };
  const encrypting = { id: "b", backups: { ...backups, settings: { to: "/b", encryptTo: "age1" } } };
  assert.match(plaintextObstacle([encrypting], ["reported"], "n.db")!, /another member encrypts/);
  assert.match(plaintextObstacle([], ["foreign", "unreachable"], "n.db.age")!, /does not respond.* or is removed/);
  assert.equal(plaintextObstacle([{ id: "b", backups }], ["reported"], "n.db.age"), null);
  assert.equal(plaintextObstacle([], ["unreachable"], "n.db"), null);
});

test("a member that runs etcd does not keep backups from resuming when encryption is turned off", () => {
  assert.equal(plaintextObstacle([], ["reported", "foreign"], "n.db.age"), null);
});
