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

interface Line {
  readonly backups: readonly ListedBackup[];
  /** The first and the last moment that its files have, as revisions or as times. */
  readonly first: number;
  readonly last: number;
}

/**
 * Returns the backups of the line that was written at `moment`, or else last before it, oldest first. Throws
 * {@link UnreachableError} if there is none, or if two lines could be meant.
 */
export function lineAt(archive: Archive, moment: Moment): readonly ListedBackup[] {
  const measure = moment.revision === undefined ? "timeMs" : "revision";
  const groups = new Map<string, ListedBackup[]>();
  for (const backup of archive.backups) {
    const id = `${backup.clusterId} ${backup.series}`;
    groups.set(id, [...(groups.get(id) ?? []), backup]);
  }
  const lines = [...groups.values()].map((backups): Line => {
    const ends = backups.map((each) => endOf(archive, each)[measure]);
    return { backups, first: Math.min(...backups.map((each) => each[measure])), last: Math.max(...ends) };
  });
  if (lines.length === 0) throw new UnreachableError("there are no backups");
  const begun = lines.filter(({ first }) => first <= (moment[measure] ?? Number.POSITIVE_INFINITY));
  const chosen = (begun.length > 0 ? begun : lines).reduce((best, each) =>
    (begun.length > 0 ? each.first >= best.first : each.first < best.first) ? each : best,
  );
  // A line may begin where the previous one ends, but not earlier. Other clusters' revisions mean other writes.
  const isRival = ({ backups, last }: Line): boolean =>
    last > chosen.first || (last === moment.revision && backups[0]!.clusterId !== chosen.backups[0]!.clusterId);
  const rivals = begun.filter((each) => each !== chosen && isRival(each));
  if (rivals.length === 0) return chosen.backups;
  throw new UnreachableError(
    "several clusters have backups of that moment here, or one that was restored or cloned. Name the backup to begin with:",
    ...[chosen, ...rivals].map(({ backups }) => {
      const backup = basesFor(archive, backups, moment)[0]!;
      const { revision, timeMs } = endOf(archive, backup);
      return `  ${backup.name}  (up to revision ${revision} at ${localTimeText(timeMs)})`;
    }),
  );
}

/** Returns the backups that began before `moment`: first those whose increments reach farthest, and of those the newest. */
export function basesFor(archive: Archive, backups: readonly ListedBackup[], moment: Moment): ListedBackup[] {
  const { revision = Number.POSITIVE_INFINITY, timeMs = Number.POSITIVE_INFINITY } = moment;
  const before = backups.filter((each) => each.revision <= revision && each.timeMs <= timeMs);
  const reach = new Map(before.map((each) => [each, Math.min(revision, endOf(archive, each).revision)]));
  return before.reverse().sort((a, b) => reach.get(b)! - reach.get(a)! || b.revision - a.revision);
}
