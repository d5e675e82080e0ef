/**
 * Tells apart the backups of clusters that share a cluster ID, such as a cluster and its clone. Two sources are used:
 * - The series ID, a random ID of the cluster that wrote a backup. It is in the name of a marker file next to the
 *   backup.
 * - Each member's record of the backups that its cluster has written.
 */
import { localTimeText } from "@quorate/platform/formats";
import type { Archive, Backup } from "@quorate/server/backups";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import type { ListedBackup } from "./inventory.ts";

/**
 * The maximum number of backup series that a warning lists for one cluster ID. A series is the backups that one
 * cluster, or one clone of it, has written. The latest series are shown.
 */
const SHOWN_MAX = 8;

/**
 * Returns warning lines for each cluster ID under which several clusters (clones) have written backups. The backups of
 * each such cluster form one "series". `backups` must be sorted oldest first.
 */
export function seriesWarnings(backups: readonly Backup[]): string[] {
  return [...groupedBy(backups, "clusterId")].flatMap(([clusterId, withId]) => {
    const all = [...groupedBy(withId, "series").values()];
    if (all.length < 2) return [];
    const overlaps = all.some((series, i) => i > 0 && series[0]!.timeMs <= all[i - 1]!.at(-1)!.timeMs);
    const cause = overlaps
      ? "They overlap in time, as those of a cluster and its clone do."
      : "A clone begins a new series, and so does a cluster after an upgrade or a reboot of all its machines.";
    const lines = all.slice(-SHOWN_MAX).map((series) => {
      const [first, last] = [series[0]!, series.at(-1)!];
      const times = `${localTimeText(first.timeMs)} to ${localTimeText(last.timeMs)}`;
      return `  ${first.series || "(none)  "}  ${times}, revisions ${first.revision} to ${last.revision}, the latest is ${last.name}`;
    });
    return [`The backups with the cluster id ${clusterId} are of ${all.length} series. ${cause}`, ...lines];
  });
}

/**
 * Returns the backups that a command may assume to belong to this cluster when the user has not named a backup.
 * `backups` all have the cluster's ID and are sorted oldest first. `listed` are the backups that the members report,
 * possibly from a different backup destination.
 */
export function ownAmong<Each extends Backup>(backups: readonly Each[], listed: readonly ListedBackup[]): Each[] {
  const ownSeries = new Set(listed.filter(({ isOwn }) => isOwn).map(({ series }) => series));
  const ownNames = new Set(listed.filter(({ isOwn }) => isOwn).map(({ name }) => name));
  const listedNames = new Set(listed.map(({ name }) => name));
  const isOnlySeries = new Set(backups.map(({ series }) => series).filter((series) => series !== "")).size === 1;
  const isOwn = ({ name, series }: Backup): boolean => {
    if (listedNames.has(name)) return ownNames.has(name);
    return series !== "" && (ownSeries.has(series) || (listed.length === 0 && isOnlySeries));
  };
  // Some backups have no marker file that identifies the cluster that wrote them: earlier releases write none, and a
  // copy of the backup directory may omit them. As a best guess, accept such backups if they are older than this
  // cluster's first marked backup.
  const upgradedMs =
    backups.find((backup) => backup.series !== "" && isOwn(backup))?.timeMs ?? Number.POSITIVE_INFINITY;
  const markedNames = new Set(listed.filter(({ series }) => series !== "").map(({ name }) => name));
  const isUnmarked = ({ name, series }: Backup): boolean => series === "" && !markedNames.has(name);
  return backups.filter((backup) => isOwn(backup) || (isUnmarked(backup) && backup.timeMs < upgradedMs));
}

/** A restore or rescue raises the revision by a billion or more. Half of that tells it from ordinary writes. */
const REVISION_JUMP = 5e8;

/**
 * Returns the names of the backups that make up the latest history in a destination, where no member can tell. That is
 * the series that was written last, and each earlier one that it continues, as after a reboot of all machines. Rejects
 * with CommandError, which names the choice, if several clusters could be meant.
 */
export async function latestHistoryIn(archive: Archive): Promise<Set<string>> {
  const { endOf } = await import("@quorate/backups/archive");
  const { lineAt, linesOf, UnreachableError } = await import("@quorate/backups/backup-choice");
  const names = new Set<string>();
  try {
    for (let line = lineAt(archive, {}); ; ) {
      for (const { name } of line) names.add(name);
      const { clusterId, revision } = line[0]!;
      const backups = archive.backups.filter((each) => each.clusterId === clusterId && !names.has(each.name));
      line = lineAt({ ...archive, backups }, {});
      const skipped = revision - endOf(archive, ...line).revision;
      if (skipped < 0 || skipped >= REVISION_JUMP) break;
    }
  } catch (error) {
    if (!(error instanceof UnreachableError)) throw error;
  }
  const first = archive.backups.find(({ name }) => names.has(name));
  // A cluster with another ID counts as replaced only if the revision has jumped, as it does in a restore.
  const isReplaced = ({ clusterId, revision }: Backup): boolean =>
    clusterId === first!.clusterId || first!.revision - revision >= REVISION_JUMP;
  if (first !== undefined && archive.backups.every(isReplaced)) return names;
  const { text } = archive.destination;
  const choices = linesOf(archive)
    .slice(-SHOWN_MAX)
    .map((line) => `--from ${text}/${(line.find(({ link }) => link !== undefined) ?? line.at(-1)!).name}`);
  throw new CommandError(EXIT.error, `several clusters share ${text}: choose one with ${choices.join(" or ")}`);
}

function groupedBy(backups: readonly Backup[], field: "clusterId" | "series"): Map<string, Backup[]> {
  const groups = new Map<string, Backup[]>();
  for (const backup of backups) {
    if (!groups.has(backup[field])) groups.set(backup[field], []);
    groups.get(backup[field])!.push(backup);
  }
  return groups;
}
