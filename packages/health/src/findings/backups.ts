/**
 * Findings about scheduled backups: failed attempts, overdue backups, members that differ in encryption, and other clusters' backups at the destination.
 */
import { durationText } from "@quorate/platform/formats";
import { type BackupsReport, backupFlags, type LastBackup } from "../backup-reports.ts";
import { FINDINGS } from "../finding-table.ts";
import { backupSettingsOf, type ReportedMember } from "../report.ts";
import { shellQuote } from "../shell-quoting.ts";
import { type Finding, finding, namedReportsOf } from "./finding.ts";

interface BackupMember extends BackupsReport {
  readonly id: string;
  readonly name: string;
}

/** A backup counts as overdue this long after the next scheduled backup should have started. */
const GRACE_MS = 60_000;
const LIST = ["backup list"];

export function backupFindings(members: readonly ReportedMember[]): Finding[] {
  const backupMembers = backupMembersAmong(members);
  if (backupMembers.length === 0) return stoppedFindings(members);
  const last = lastOf(backupMembers);
  const overdue = overdueFindings(backupMembers, last);
  return [
    ...emptyStartFindings(backupMembers),
    ...(overdue.length > 0 ? overdue : pendingFindings(backupMembers, last)),
    ...lagFindings(backupMembers),
    ...encryptionFindings(backupMembers),
    ...backupMembers.flatMap((backupMember) => [
      ...failureFindings(backupMember, last),
      ...missingCaFindings(backupMember, last),
      ...removalFindings(backupMember),
    ]),
    ...[...new Set(backupMembers.map(({ place: destination }) => destination))].flatMap((destination) => [
      ...ownDiskFindings(destination, backupMembers),
      ...copyFindings(destination, backupMembers),
      ...unownedBackupFindings(destination, backupMembers),
    ]),
  ];
}

/** Returns a sentence about the last successful backup; "" if no reporting member has --backup-to. */
export function backupsText(members: readonly ReportedMember[]): string {
  const backupMembers = backupMembersAmong(members);
  return backupMembers.length === 0 ? "" : `${lastText(lastOf(backupMembers))}${storedText(backupMembers)}`;
}

function storedText(backupMembers: readonly BackupMember[]): string {
  const all = backupMembers.flatMap(({ continuous }) => continuous?.stored ?? []);
  const [newest] = all.sort((a, b) => b.revision - a.revision || a.ageMs - b.ageMs);
  return newest === undefined
    ? ""
    : ` The newest stored write is ${durationText(newest.ageMs)} old: revision ${newest.revision}.`;
}

/** The age of the newest stored write would not do, because it grows in an idle cluster too. */
function lagFindings(backupMembers: readonly BackupMember[]): Finding[] {
  const reports = backupMembers.flatMap(({ name, place, obstacle, continuous }) =>
    continuous === undefined ? [] : { name, place, obstacle, ...continuous },
  );
  // The writer knows best. A member that lags has fewer revisions, and would hide the others' lag.
  const judges = [reports.filter(({ isWriting }) => isWriting), reports.filter(({ obstacle }) => !obstacle), reports];
  const [best] = (judges.find(({ length }) => length > 0) ?? []).toSorted((a, b) => a.lagMs - b.lagMs);
  if (best === undefined || (best.problem === undefined && best.lagMs <= 2 * best.everyMs + GRACE_MS)) return [];
  const causes = reports.flatMap(({ name, place, problem }) =>
    problem === undefined ? [] : ` ${name} cannot store an increment in ${place}: ${problem}.`,
  );
  const since =
    best.lagMs > 0 ? `the writes of the last ${durationText(best.lagMs)}` : "the latest changes of leases or users";
  const effect = `A loss of all members would lose them.${causes.join("")}`;
  const brief = causes.length === 0 ? undefined : { advice: `A loss of all members would lose them.${causes[0]}` };
  return [finding("backup-lags", `Continuous backup has not stored ${since}.`, { effect, brief, ownCommands: LIST })];
}

/**
 * Reports that this cluster makes no scheduled backups, although it was created by disaster recovery from a cluster
 * that made them. The operator may have intended that, so the severity is "note", the lowest.
 */
function stoppedFindings(members: readonly ReportedMember[]): Finding[] {
  const settings = backupSettingsOf(members.map(({ report }) => report));
  if (settings === undefined || members.some(({ isLearner, report }) => !isLearner && report === null)) return [];
  const title = "This cluster makes no backups, although the one from which it was restored or rescued did.";
  return [finding("backups-stopped", title, { advice: `Restart the members with${backupFlags(settings)}` })];
}

function backupMembersAmong(members: readonly ReportedMember[]): BackupMember[] {
  return namedReportsOf(members).flatMap(({ id, name, backups }) =>
    backups === undefined ? [] : { ...backups, id, name },
  );
}

function lastOf(backupMembers: readonly BackupMember[]): LastBackup | undefined {
  return backupMembers.flatMap(({ last }) => last ?? []).sort((a, b) => a.ageMs - b.ageMs)[0];
}

function lastText(last: LastBackup | undefined): string {
  if (last === undefined) return "There is no good backup yet.";
  return `The last good backup is ${durationText(last.ageMs)} old: ${last.name}.`;
}

/** The cluster serves all the same, because the operator may have emptied it on purpose. */
function emptyStartFindings(backupMembers: readonly BackupMember[]): Finding[] {
  const all = backupMembers.flatMap((member) =>
    member.abandoned === undefined ? [] : { member, ...member.abandoned },
  );
  const [fullest] = all.sort((a, b) => b.revision - a.revision);
  if (fullest === undefined) return [];

  const { member, name, revision, hasSameId, isOnly } = fullest;
  const whose = hasSameId ? "with its ID" : "of an earlier cluster";
  const title = `This cluster began empty beside backups ${whose}: ${member.name} sees them up to revision ${revision} in ${member.place}.`;
  const identity = name.endsWith(".age") ? " --identity=FILE" : "";
  const clusterCommand = `restore ${shellQuote(`${member.place}/${name}`)} --to latest${identity}`;
  if (isOnly) return [finding("began-empty", title, { clusterCommand })];

  // The fullest history is only a guess, and the plan of its restore lists the others.
  const effect = "Other clusters have backups there too. The dry run lists them: choose one, and leave out --dry-run.";
  const brief = { advice: effect };
  return [finding("began-empty", title, { effect, brief, clusterCommand: `${clusterCommand} --dry-run` })];
}

/** Reports a copy, as from the rehearsal of a restore, that was started with the destination of its original. */
function copyFindings(destination: string, backupMembers: readonly BackupMember[]): Finding[] {
  if (!backupMembers.some((each) => each.place === destination && each.sharesWithOriginal === true)) return [];

  const title = `This cluster was restored from backups in ${destination}, and another cluster still backs up there.`;
  return [finding("backups-shared", title, { ownCommands: LIST })];
}

function overdueFindings(backupMembers: readonly BackupMember[], last: LastBackup | undefined): Finding[] {
  const everyMs = Math.min(...backupMembers.map((backupMember) => backupMember.everyMs));
  const waitedMs = last?.ageMs ?? Math.max(...backupMembers.map(({ watchedMs }) => watchedMs));
  if (waitedMs <= 2 * everyMs + GRACE_MS) return [];
  const title = `Backups are overdue: one should be made every ${durationText(everyMs)}.`;
  const sentences = [lastText(last), ...causesOfDelay(backupMembers)];
  const brief = { advice: sentences.slice(0, 2).join(" ") };
  return [finding("backup-overdue", title, { advice: sentences.join(" "), brief, ownCommands: LIST })];
}

/** A first backup that is under way is no fault, so that a script which starts a cluster can go on. Its failure is one. */
function pendingFindings(backupMembers: readonly BackupMember[], last: LastBackup | undefined): Finding[] {
  const hasFailed = backupMembers.some(({ failure }) => failure !== undefined);
  if (last !== undefined || hasFailed) return [];

  const isUnderWay = backupMembers.some(({ workingMs }) => workingMs !== undefined);
  const hasJustStarted = backupMembers.every(({ watchedMs }) => watchedMs <= GRACE_MS);
  const severity = isUnderWay || hasJustStarted ? "note" : "degraded";

  const title = `No backup to ${backupMembers[0]!.place} is known to have succeeded.`;
  const sentences = ["A loss of all members would lose the data.", ...causesOfDelay(backupMembers)];
  const brief = { advice: sentences.slice(0, 2).join(" ") };
  return [finding("backup-pending", title, { severity, advice: sentences.join(" "), brief })];
}

function causesOfDelay(backupMembers: readonly BackupMember[]): string[] {
  return backupMembers.flatMap(({ name, obstacle, workingMs }) => {
    if (workingMs !== undefined) return `${name} has been working on one for ${durationText(workingMs)}.`;
    return obstacle === undefined ? [] : `${name} makes none, because ${obstacle}.`;
  });
}

/** Reports members that do not encrypt backups although others do, or that encrypt them to other recipients. */
function encryptionFindings(backupMembers: readonly BackupMember[]): Finding[] {
  const recipientsOf = ({ settings }: BackupMember): string =>
    typeof settings?.encryptTo === "string" ? settings.encryptTo.split(",").sort().join() : "";
  const encrypting = backupMembers.find((each) => recipientsOf(each) !== "");
  if (encrypting === undefined) return [];
  return backupMembers.flatMap((backupMember) => {
    const { id: memberId, name } = backupMember;
    if (recipientsOf(backupMember) === recipientsOf(encrypting)) return [];
    if (recipientsOf(backupMember) !== "") {
      const title = `${name} and ${encrypting.name} encrypt backups to different recipients.`;
      const effect = "Which identity restores a backup depends on the member that made it.";
      return finding("backup-recipients-differ", title, { effect, memberId });
    }
    const title = `${name} has no --backup-encrypt-to, although ${encrypting.name} encrypts its backups.`;
    const effect = "Such a member leaves backups to the others.";
    return finding("backup-unencrypted", title, { effect, memberId, ownCommands: LIST });
  });
}

/**
 * Reports a member's failed backup attempt. If another member has made a backup since the failure, the severity is
 * lowered from "degraded" to "note".
 */
function failureFindings(
  { id, name, place: destination, failure }: BackupMember,
  last: LastBackup | undefined,
): Finding[] {
  if (failure === undefined) return [];
  const isCovered = last !== undefined && last.ageMs <= failure.ageMs;
  const title = `${name} cannot back up to ${destination}: ${failure.cause}.`;
  const remedy = /not enough memory|when memory runs out/.test(failure.cause)
    ? "Give the members more memory, or compact the history and delete keys."
    : FINDINGS["backup-fails"][1];
  const advice = isCovered
    ? "Another member made the backup instead. This member retries when the next backup is due."
    : `${remedy} The members retry automatically while a backup is due.`;
  const severity = isCovered ? "note" : "degraded";
  return [finding("backup-fails", title, { severity, advice, memberId: id, ownCommands: LIST })];
}

/** Reports that the cluster's last backup lacks the built-in CA, if this member made that backup. */
function missingCaFindings({ id, name, withoutCa }: BackupMember, last: LastBackup | undefined): Finding[] {
  if (last === undefined || withoutCa?.name !== last.name) return [];
  const title = `The last backup has all data, but ${name} could not add the CA: ${withoutCa.cause}.`;
  const advice = `After a restore of that backup on new machines, every client would need a new file. Check the directory "authority" in the data directory of ${name}.`;
  const full = `${advice} Another member makes the next backup, if one can.`;
  return [finding("backup-lacks-ca", title, { advice: full, brief: { advice }, memberId: id })];
}

/** A local destination may be intended, so this is a note. It also exposes a volume that was never mounted. */
function ownDiskFindings(destination: string, backupMembers: readonly BackupMember[]): Finding[] {
  const names = backupMembers
    .filter((each) => each.place === destination && each.isOnOwnDisk === true)
    .map(({ name }) => name);
  if (names.length === 0) return [];
  const title = `${destination} is on the system disk or the data disk of ${names.join(", ")}, and not on a volume of its own.`;
  return [finding("backups-on-own-disk", title, { effect: "Backups there are lost with that disk." })];
}

/**
 * Reports backups that the retention policy does not delete because they may belong to another cluster. Uses the most
 * recent listing of the backup destination that any member has made.
 */
function unownedBackupFindings(destination: string, backupMembers: readonly BackupMember[]): Finding[] {
  const listings = backupMembers.flatMap((backupMember) =>
    backupMember.place === destination ? (backupMember.kept ?? []) : [],
  );
  const [kept] = listings.sort((a, b) => a.ageMs - b.ageMs);
  if (kept === undefined || !(kept.count > 0)) return [];
  const amount = `${kept.count} ${kept.count === 1 ? "backup" : "backups"} (${Math.ceil(kept.sizeBytes / 1024 ** 2)} MiB)`;
  if (kept.isShared) {
    const title = `Another cluster with the same id, such as a clone, also backs up to ${destination}.`;
    const effect = `This cluster keeps ${amount} there that may be the other's.`;
    return [finding("backups-shared", title, { effect, ownCommands: LIST })];
  }

  // The note would advise deleting what may be the only copy of the data.
  if (backupMembers.some(({ abandoned }) => abandoned !== undefined)) return [];

  const title = `${destination} has ${amount} with this cluster's id that --backup-keep does not delete.`;
  const effect =
    "The members cannot tell that only this cluster owns them: they are from an earlier release, from another cluster with the same id, or from before a copy, a reboot or a rollback, and may have writes that it lacks.";
  return [finding("backups-kept", title, { effect, ownCommands: LIST })];
}

function removalFindings({ id, name, place: destination, removalProblem }: BackupMember): Finding[] {
  if (removalProblem === undefined) return [];
  const title = `${name} cannot remove expired backups from ${destination}: ${removalProblem}.`;
  return [finding("backups-pile-up", title, { memberId: id })];
}
