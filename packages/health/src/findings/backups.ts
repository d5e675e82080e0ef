/** Findings about the backups that members make by themselves: attempts that fail, backups that are overdue, and other clusters' backups. */
import { type BackupsReport, backupFlags, type LastBackup } from "../backup-reports.ts";
import { backupSettingsOf, type ReportedMember } from "../report.ts";
import { durationText, type Finding, finding, toldBy } from "./finding.ts";

interface Maker extends BackupsReport {
  readonly id: string;
  readonly name: string;
}

/** A backup is overdue when the one after it should have begun, and this much later. */
const GRACE_MS = 60_000;
const LIST = ["backup list"];

export function aboutBackups(members: readonly ReportedMember[]): Finding[] {
  const makers = makersAmong(members);
  if (makers.length === 0) return aboutStopped(members);
  const last = lastOf(makers);
  return [
    ...aboutOverdue(makers, last),
    ...makers.flatMap((maker) => [...aboutFailure(maker, last), ...aboutRemoval(maker)]),
    ...[...new Set(makers.map(({ place }) => place))].flatMap((place) => aboutKept(place, makers)),
  ];
}

/** When the last good backup was, in a sentence; "" if no member that answers has --backup-to. */
export function backupsText(members: readonly ReportedMember[]): string {
  const makers = makersAmong(members);
  return makers.length === 0 ? "" : lastText(lastOf(makers));
}

/** No member that has reported makes backups. It is a note, because the operator may want that. */
function aboutStopped(members: readonly ReportedMember[]): Finding[] {
  const settings = backupSettingsOf(members.map(({ report }) => report));
  if (settings === undefined || members.some(({ isLearner, report }) => !isLearner && report === null)) return [];
  const title = "This cluster makes no backups, although the one from which it was restored or rescued did.";
  return [finding("note", "backups-stopped", title, { advice: `Restart the members with${backupFlags(settings)}` })];
}

function makersAmong(members: readonly ReportedMember[]): Maker[] {
  return toldBy(members).flatMap(({ id, name, backups }) => (backups === undefined ? [] : { ...backups, id, name }));
}

function lastOf(makers: readonly Maker[]): LastBackup | undefined {
  return makers.flatMap(({ last }) => last ?? []).sort((a, b) => a.ageMs - b.ageMs)[0];
}

function lastText(last: LastBackup | undefined): string {
  if (last === undefined) return "There is no good backup yet.";
  return `The last good backup is ${durationText(last.ageMs)} old: ${last.name}.`;
}

function aboutOverdue(makers: readonly Maker[], last: LastBackup | undefined): Finding[] {
  const everyMs = Math.min(...makers.map((maker) => maker.everyMs));
  const waitedMs = last?.ageMs ?? Math.max(...makers.map(({ watchedMs }) => watchedMs));
  if (waitedMs <= 2 * everyMs + GRACE_MS) return [];
  const causes = makers.flatMap(({ name, obstacle, workingMs }) => {
    if (workingMs !== undefined) return `${name} has been working on one for ${durationText(workingMs)}.`;
    return obstacle === undefined ? [] : `${name} makes none, because ${obstacle}.`;
  });
  const title = `Backups are overdue: one should be made every ${durationText(everyMs)}.`;
  return [
    finding("degraded", "backup-overdue", title, { advice: [lastText(last), ...causes].join(" "), ownCommands: LIST }),
  ];
}

/** It is only a note once another member has stood in. */
function aboutFailure({ id, name, place, failure }: Maker, last: LastBackup | undefined): Finding[] {
  if (failure === undefined) return [];
  const isCovered = last !== undefined && last.ageMs <= failure.ageMs;
  const title = `${name} cannot back up to ${place}: ${failure.cause}.`;
  const remedy = /not enough memory|when memory runs out/.test(failure.cause)
    ? "Give the members more memory, or compact the history and delete keys."
    : "Mend the place, or restart the members with another --backup-to.";
  const advice = isCovered
    ? "Another member has stood in, and this one tries again when the next backup is due."
    : `${remedy} They try again by themselves while a backup is due.`;
  return [finding(isCovered ? "note" : "degraded", "backup-fails", title, { advice, memberId: id, ownCommands: LIST })];
}

/** The member that has listed the place most recently speaks for all. */
function aboutKept(place: string, makers: readonly Maker[]): Finding[] {
  const listings = makers.flatMap((maker) => (maker.place === place ? (maker.kept ?? []) : []));
  const [kept] = listings.sort((a, b) => a.ageMs - b.ageMs);
  if (kept === undefined || !(kept.count > 0)) return [];
  const amount = `${kept.count} ${kept.count === 1 ? "backup" : "backups"} (${Math.ceil(kept.sizeBytes / 1024 ** 2)} MiB)`;
  if (kept.isShared) {
    const title = `Another cluster with the same id, such as a clone, also backs up to ${place}.`;
    const advice = `This cluster keeps ${amount} there that may be the other's. Give each cluster its own --backup-to, so that nobody restores the wrong backup.`;
    return [finding("note", "backups-shared", title, { advice, ownCommands: LIST })];
  }
  const title = `${place} has ${amount} with this cluster's id that --backup-keep does not delete.`;
  const advice =
    "The members cannot tell that only this cluster owns them: they are from an earlier release, from another cluster with the same id, or from before a copy or a reboot. Delete them by hand once you know that no cluster needs them.";
  return [finding("note", "backups-kept", title, { advice, ownCommands: LIST })];
}

function aboutRemoval({ id, name, place, removalProblem }: Maker): Finding[] {
  if (removalProblem === undefined) return [];
  const title = `${name} cannot remove expired backups from ${place}: ${removalProblem}.`;
  return [
    finding("note", "backups-pile-up", title, {
      advice: "They pile up unless something else removes them.",
      memberId: id,
    }),
  ];
}
