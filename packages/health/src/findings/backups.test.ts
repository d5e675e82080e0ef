import assert from "node:assert/strict";
import { test } from "node:test";
import { type BackupsReport, backupSettingsIn } from "../backup-reports.ts";
import type { ReportedMember } from "../report.ts";
import { diagnoseMembers, kinds, member, silent } from "../testing/reports.ts";
import { backupsText } from "./backups.ts";
import { sentencesOf } from "./finding.ts";

const HOUR_MS = 3_600_000;

/** Three members, of which the first ones have --backup-to. */
function members(...reported: readonly Partial<BackupsReport>[]): ReportedMember[] {
  const usual = { place: "/b", everyMs: HOUR_MS, watchedMs: 0, isReady: true };
  return [0, 1, 2].map((i) =>
    member(i + 1, reported[i] === undefined ? {} : { backups: { ...usual, ...reported[i] } }),
  );
}

const last = (hours: number): Partial<BackupsReport> => ({
  last: { name: `b${hours}`, timeMs: 0, revision: 1, ageMs: hours * HOUR_MS },
});

test("there are no backup findings if backups are not configured", () => {
  assert.equal(backupsText(members()), "");
});

test("the last good backup is the youngest that any member knows of", () => {
  const all = members(last(9), last(1));
  assert.equal(backupsText(all), "The last good backup is 60 min old: b1.");
  assert.deepEqual(kinds(diagnoseMembers(all)), []);
});

test("backups are overdue after two intervals, with each member's reason", () => {
  assert.deepEqual(kinds(diagnoseMembers(members(last(2)))), []);
  const { health, findings } = diagnoseMembers(
    members({ ...last(3), workingMs: HOUR_MS }, { obstacle: "it is behind" }),
  );
  assert.equal(health, "degraded");
  assert.equal(
    sentencesOf(findings[0]!),
    "Backups are overdue: one should be made every 60 min. The last good backup is 3 h old: b3. m1 has been working on one for 60 min. m2 makes none, because it is behind.",
  );
});

test("a missing first backup is a note while it is under way, and otherwise a fault", () => {
  const cases: [Partial<BackupsReport>, string][] = [
    [{}, "healthy"],
    [{ watchedMs: HOUR_MS, workingMs: HOUR_MS }, "healthy"],
    [{ watchedMs: HOUR_MS, obstacle: "it is behind" }, "degraded"],
  ];
  for (const [reported, health] of cases) {
    const diagnosis = diagnoseMembers(members(reported));
    assert.deepEqual([kinds(diagnosis), diagnosis.health], [["backup-pending"], health]);
  }
});

test("a first backup that never comes is overdue too", () => {
  assert.deepEqual(kinds(diagnoseMembers(members({ watchedMs: 3 * HOUR_MS }))), ["backup-overdue"]);
});

test("a failed backup is reported with its cause, and degrades the cluster until another member has made one", () => {
  const failed = { ...last(1), failure: { cause: "ENOSPC", ageMs: 1000 } };
  const { health, findings } = diagnoseMembers(members(failed));
  assert.deepEqual([health, findings[0]!.title], ["degraded", "m1 cannot back up to /b: ENOSPC."]);
  const covered = diagnoseMembers(members(failed, last(0)));
  assert.deepEqual([covered.health, kinds(covered)], ["healthy", ["backup-fails"]]);
});

test("expired backups that cannot be removed are worth a note", () => {
  assert.deepEqual(kinds(diagnoseMembers(members({ ...last(0), removalProblem: "403" }))), ["backups-pile-up"]);
});

test("backups that may be another cluster's are counted once, by the latest listing", () => {
  const kept = { count: 3, sizeBytes: 5 * 1024 ** 2, isShared: false, ageMs: 9 };
  const { health, findings } = diagnoseMembers(members({ ...last(0), kept }, { kept }));
  assert.deepEqual(
    [health, ...findings.map(({ title }) => title)],
    ["healthy", "/b has 3 backups (5 MiB) with this cluster's id that --backup-keep does not delete."],
  );
  assert.deepEqual(
    kinds(diagnoseMembers(members({ ...last(0), kept }, { kept: { ...kept, count: 0, ageMs: 1 } }))),
    [],
  );
  assert.deepEqual(kinds(diagnoseMembers(members({ ...last(0), kept: { ...kept, isShared: true } }))), [
    "backups-shared",
  ]);
});

test("a backup that fails for lack of memory is not blamed on its destination", () => {
  const { findings } = diagnoseMembers(
    members({ failure: { cause: "not enough memory: it needs about 90 MiB", ageMs: 0 } }),
  );
  assert.match(findings[0]!.advice!, /^Give the members more memory/);
});

test("a restored cluster without backups is shown its predecessor's flags, until a member makes backups", () => {
  const restored = member(1, { predecessorBackups: { to: "/my backups", every: "15m", keep: "24h,30d" } });
  const [stopped] = diagnoseMembers([restored]).findings;
  assert.equal(stopped!.kind, "backups-stopped");
  assert.match(stopped!.advice!, /--backup-to '\/my backups' --backup-every 15m --backup-keep 24h,30d$/);
  const backupMember = member(2, { backups: { place: "/b", everyMs: 1000, watchedMs: 0, isReady: true } });
  for (const other of [backupMember, silent(2)])
    assert.ok(!kinds(diagnoseMembers([restored, other])).includes("backups-stopped"));
});

test("settings from a file are ignored unless each is one line of text", () => {
  const settings = { to: "/b", every: "1h", keep: "1d" };
  assert.deepEqual(backupSettingsIn(JSON.stringify(settings)), settings);
  for (const json of ["", "null", "{}", JSON.stringify({ ...settings, to: "/b\nreboot" })]) {
    assert.equal(backupSettingsIn(json), undefined);
  }
});

test("members that differ in --backup-encrypt-to are reported", () => {
  const to = (encryptTo: string): Partial<BackupsReport> => ({ ...last(0), settings: { to: "/b", encryptTo } });
  assert.deepEqual(kinds(diagnoseMembers(members(to("a,b"), to("b,a")))), []);
  assert.deepEqual(
    diagnoseMembers(members(to("a,b"), to("a"))).findings.map(({ kind, title, memberId }) => [kind, title, memberId]),
    [["backup-recipients-differ", "m2 and m1 encrypt backups to different recipients.", "a2"]],
  );
  const { health, findings } = diagnoseMembers(members({}, to("a")));
  assert.equal(health, "degraded");
  assert.match(sentencesOf(findings[0]!), /^m1 has no --backup-encrypt-to, although m2 encrypts its backups/);
});

test("a backup without the CA is reported until there is a later backup", () => {
  const lacking = { ...last(1), withoutCa: { name: "b1", cause: "it does not have the CA key" } };
  const { health, findings } = diagnoseMembers(members(lacking));
  assert.equal(health, "degraded");
  assert.match(sentencesOf(findings[0]!), /^The last backup has all data, but m1 could not add the CA: it does not/);
  assert.deepEqual(kinds(diagnoseMembers(members(lacking, last(0)))), []);
});

test("backups on the members' own disks are one note", () => {
  const local = { ...last(1), isOnOwnDisk: true };
  const { findings } = diagnoseMembers(members(local, last(1), local));
  assert.deepEqual(
    findings.map(({ severity, kind }) => [severity, kind]),
    [["note", "backups-on-own-disk"]],
  );
  assert.match(findings[0]!.title, /disk of m1, m3,/);
});
