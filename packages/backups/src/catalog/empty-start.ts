/**
 * Tells whether a cluster has begun empty where an earlier one has left backups, as after the loss of its disks.
 *
 *     at that start            `abandonedHistory` finds what the members record, and status reports
 *     until a restore          `wipedAmong` goes by that record, or by the files if an earlier release has made none
 *     after a restore          `endedBeforeEmptyStart` goes by the files, because the record is another cluster's
 */
import type { AbandonedHistory } from "@quorate/health";
import { type Backup, EMPTY_STORE } from "../format/backup-names.ts";
import { TIME_SLACK_MS } from "./archive.ts";
import type { Catalog } from "./catalog.ts";
import { type History, headOf } from "./history.ts";
import { recordsOf } from "./own-cluster.ts";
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

/** Returns those of `others` that may have the data which the cluster has lost when it began empty. */
export function wipedAmong(others: readonly History[], own: History, { archive, cluster }: Catalog): History[] {
  const noted = recordsOf(cluster!).flatMap(({ abandoned }) => abandoned ?? []);
  const hasRecord = noted.some((each) => !own.byName.has(each.name) && isStillAbandoned(each, archive.backups));
  if (hasRecord) return lastSuccessors(others).filter(({ end }) => end.revision > 1);

  // Earlier releases recorded no empty start.
  const first = own.backups[0]!;
  if (first.origin !== undefined) return [];

  return others.filter(({ end }) => end.revision > own.end.revision && end.timeMs <= first.timeMs + TIME_SLACK_MS);
}

/** If `history` began empty, returns the unrelated histories with writes that had ended by its oldest backup. */
export function endedBeforeEmptyStart(history: History, { histories, own }: Catalog): History[] {
  const timelines = timelineIdsOf(history);
  if (!timelines.has(EMPTY_STORE.id)) return [];

  timelines.delete(EMPTY_STORE.id);
  const beganMs = history.backups[0]!.timeMs;

  return histories.filter((other) => {
    const hasWrites = other.end.revision > 1;
    const hadEnded = other.end.timeMs <= beganMs + TIME_SLACK_MS;
    const isUnrelated = timelineIdsOf(other).isDisjointFrom(timelines);
    // A clock that was set back makes the cluster's own backups look that old.
    const isOwn = own?.byName.has(headOf(other).name) === true;
    return hasWrites && hadEnded && isUnrelated && !isOwn;
  });
}

/** Returns the IDs of the timelines that a history's markers name, ancestors included. */
function timelineIdsOf({ backups }: History): Set<string> {
  const origins = backups.flatMap(({ origin }) => origin ?? []);
  return new Set(origins.flatMap(({ timeline, ancestors }) => [timeline, ...ancestors.map(({ id }) => id)]));
}
