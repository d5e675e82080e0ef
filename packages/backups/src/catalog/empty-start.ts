/** Tells whether a cluster has begun empty where an earlier one has left backups, as after the loss of its disks. */
import type { AbandonedHistory } from "@quorate/health";
import type { Backup } from "../format/backup-names.ts";
import type { Catalog } from "./catalog.ts";
import { headOf } from "./history.ts";
import { lastSuccessors } from "./stored-histories.ts";

/** For a cluster that has just begun empty: returns the fullest history that it has not written, if any has a write. */
export function abandonedHistory({ histories, own, cluster }: Catalog): AbandonedHistory | null {
  const ownNames = new Set(own?.backups.filter(({ series }) => series !== "").map(({ name }) => name));
  const foreign = histories.filter((history) => !ownNames.has(headOf(history).name));
  const withWrites = lastSuccessors(foreign).filter(({ end }) => end.revision > 1);

  const [fullest] = withWrites.sort((a, b) => b.end.revision - a.end.revision);
  if (fullest === undefined) return null;

  return {
    name: headOf(fullest).name,
    revision: fullest.end.revision,
    hasSameId: fullest.clusterId === cluster?.clusterId,
    isOnly: withWrites.length === 1,
  };
}

/** False once the backup is gone, or if its cluster has made another: that cluster then only shares the destination. */
export function isStillAbandoned({ name }: AbandonedHistory, listed: readonly Backup[]): boolean {
  const newest = listed.find((backup) => backup.name === name);
  if (newest === undefined) return false;

  const ofSeries = listed.filter(({ clusterId, series }) => clusterId === newest.clusterId && series === newest.series);
  return !ofSeries.some(({ timeMs, revision }) => timeMs > newest.timeMs && revision >= newest.revision);
}
