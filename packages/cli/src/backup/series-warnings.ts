/** Points out that the backups with one cluster ID are of several series, as those of a cluster and its clone are. */
import type { Backup } from "@quorate/backups/format/backup-names";
import { zonedTimeText } from "@quorate/platform/formats";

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
  return [...Map.groupBy(backups, (backup) => backup.clusterId)].flatMap(([clusterId, withId]) => {
    const all = [...Map.groupBy(withId, (backup) => backup.series).values()];
    if (all.length < 2) return [];
    const overlaps = all.some((series, i) => i > 0 && series[0]!.timeMs <= all[i - 1]!.at(-1)!.timeMs);
    const cause = overlaps
      ? "They overlap in time, as those of a cluster and its clone do."
      : "A clone begins a new series, and so does a cluster after an upgrade or a reboot of all its machines.";
    const lines = all.slice(-SHOWN_MAX).map((series) => {
      const first = series[0]!;
      const last = series.at(-1)!;
      const times = `${zonedTimeText(first.timeMs)} to ${zonedTimeText(last.timeMs)}`;
      return `  ${first.series || "(none)  "}  ${times}, revisions ${first.revision} to ${last.revision}, the latest is ${last.name}`;
    });
    return [`The backups with the cluster id ${clusterId} are of ${all.length} series. ${cause}`, ...lines];
  });
}
