/** Tells the backups of clusters with the same id apart, by the series in their owner markers and by what the members have recorded. */
import type { Backup } from "@quorate/server/backups";
import { timeText } from "../time/time-arguments.ts";
import type { ListedBackup } from "./inventory.ts";

/** A remark names so many series of a cluster, the latest ones. */
const SHOWN_MAX = 8;

/** Lines for people about each cluster id of which `backups`, the oldest first, has several series. */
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
      const times = `${timeText(first.timeMs)} to ${timeText(last.timeMs)}`;
      return `  ${first.series || "(none)  "}  ${times}, revisions ${first.revision} to ${last.revision}, the latest is ${last.name}`;
    });
    return [`The backups with the cluster id ${clusterId} are of ${all.length} series. ${cause}`, ...lines];
  });
}

/**
 * Those of `backups` that a command may take for the cluster's without being told to. They all have its id, and the oldest is first.
 * `listed`: what the members list, which may be another destination.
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
  // Earlier releases write no markers, and a copy of the backups may lack them. Those from before the first marker are the best guess.
  const upgradedMs =
    backups.find((backup) => backup.series !== "" && isOwn(backup))?.timeMs ?? Number.POSITIVE_INFINITY;
  const markedNames = new Set(listed.filter(({ series }) => series !== "").map(({ name }) => name));
  const isUnmarked = ({ name, series }: Backup): boolean => series === "" && !markedNames.has(name);
  return backups.filter((backup) => isOwn(backup) || (isUnmarked(backup) && backup.timeMs < upgradedMs));
}

function groupedBy(backups: readonly Backup[], field: "clusterId" | "series"): Map<string, Backup[]> {
  const groups = new Map<string, Backup[]>();
  for (const backup of backups) {
    if (!groups.has(backup[field])) groups.set(backup[field], []);
    groups.get(backup[field])!.push(backup);
  }
  return groups;
}
