/**
 * Chooses, by their names, the backups from which a moment is restored. A destination may hold several *lines* of
 * backups, each with its own cluster ID and series. They follow each other after a restore, a rescue or a reboot of all
 * machines, and they overlap if clusters share the destination.
 */
import { localTimeText } from "@quorate/platform/formats";
import { type Archive, endOf, type ListedBackup, type Moment } from "./archive.ts";

/** A moment cannot be restored. The lines are for the user. */
export class UnreachableError extends Error {
  readonly kind = "Unreachable";
  readonly lines: readonly string[];

  constructor(...lines: string[]) {
    super(lines.join("\n"));
    this.name = "UnreachableError";
    this.lines = lines;
  }
}

type Line = readonly ListedBackup[];
type End = ReturnType<typeof endOf>;

/** A name's time is rounded down, and the members' clocks differ a little. */
export const TIME_SLACK_MS = 2000;

/**
 * Returns the backups of the line that was written at `moment`, or else last before it, oldest first; or those of the
 * line of `named`. Throws {@link UnreachableError} if there is none, or if two lines could be meant.
 */
export function lineAt(archive: Archive, moment: Moment, named?: ListedBackup): Line {
  const measure = moment.revision === undefined ? "timeMs" : "revision";
  const spanOf = (backups: Line) => ({ backups, first: backups[0]![measure], end: endOf(archive, ...backups) });
  const lines = linesOf(archive).map(spanOf);
  if (named !== undefined) return lines.find(({ backups }) => backups.includes(named))!.backups;
  if (lines.length === 0) throw new UnreachableError("there are no backups");
  lines.sort((a, b) => a.first - b.first);
  const begun = lines.filter(({ first }) => first <= (moment[measure] ?? Number.POSITIVE_INFINITY));
  const chosen = begun.at(-1) ?? lines[0]!;
  const rivals = begun.filter(({ backups, end }) => {
    if (backups === chosen.backups) return false;
    // A line may begin where the previous one ends, but not earlier. Another cluster's revision means other writes.
    const isOtherCluster = backups[0]!.clusterId !== chosen.backups[0]!.clusterId;
    if (end[measure] > chosen.first || (isOtherCluster && end.revision === moment.revision)) return true;
    // A recovery raises the revision. A lower one may be that of an empty cluster, which started when the disks were lost.
    return end.revision > chosen.backups[0]!.revision;
  });
  if (rivals.length === 0) return chosen.backups;
  throw new UnreachableError(
    "several clusters have backups here, or one that was cloned, restored or re-initialized. Name a backup of the one that you mean:",
    ...[chosen, ...rivals]
      .sort((a, b) => b.end.revision - a.end.revision)
      .map(
        ({ backups, end }) =>
          `  ${backups.at(-1)!.name}  (up to revision ${end.revision} at ${localTimeText(end.timeMs)})`,
      ),
  );
}

/** Groups the backups by cluster ID and series. A copy of a destination may lack the series, so a line also ends where the revision goes back. */
export function linesOf(archive: Archive): Line[] {
  const lines: ListedBackup[][] = [];
  for (const backup of archive.backups) {
    const line = lines.findLast(([first]) => first!.clusterId === backup.clusterId && first!.series === backup.series);
    const hasGoneBack = backup.series === "" && line?.some((each) => isUndoneBy(each, endOf(archive, each), backup));
    if (line === undefined || hasGoneBack) lines.push([backup]);
    else line.push(backup);
  }
  return lines;
}

/** Leaves out those of one cluster's backups that have undone writes, in themselves or in their increments. */
export function withoutUndone<Each extends ListedBackup>(all: Each[], end: (each: Each) => End, nowMs: number): Each[] {
  const undoes = (by: Each, each: Each): boolean => isUndoneBy(each, end(each), by);
  // A backup with a lower revision that is dated in the future shows a wrong clock, and not a rollback.
  const credible = all.filter((by) => by.timeMs < nowMs + 60_000 || !all.some((each) => undoes(by, each)));
  return credible.filter((each) => !credible.some((by) => undoes(by, each)));
}

/**
 * True if the backup `by` is later than `end`, the last stored write of `backup` and its increments, but has a lower
 * revision. The cluster has then lost that write, as in a rollback of all its disks, and uses the same revisions for other
 * writes. Within one chain, only a clock can have gone back.
 */
function isUndoneBy(backup: ListedBackup, end: End, by: ListedBackup): boolean {
  const isSameChain = by.link !== undefined && by.link.chain === backup.link?.chain;
  return !isSameChain && end.revision > by.revision && end.timeMs + TIME_SLACK_MS < by.timeMs;
}

/** Returns the backups that began before `moment`: first those whose increments come closest to it, and of those the newest. */
export function basesFor(archive: Archive, backups: Line, moment: Moment): ListedBackup[] {
  const { revision = Number.POSITIVE_INFINITY, timeMs = Number.POSITIVE_INFINITY } = moment;
  const ranked = backups
    .filter((each) => each.revision <= revision && each.timeMs <= timeMs)
    .map((backup) => {
      const end = endOf(archive, backup);
      // Leases and users change without a revision. So a backup of the wanted revision may have later ones, and one of
      // the last revision may lack the last ones.
      const closeness =
        moment.revision === undefined ? Math.min(timeMs, end.timeMs) : Number(backup.revision < revision);
      return { backup, reach: Math.min(revision, end.revision), closeness };
    });
  ranked
    .reverse()
    .sort((a, b) => b.reach - a.reach || b.closeness - a.closeness || b.backup.revision - a.backup.revision);
  return ranked.map(({ backup }) => backup);
}
