/** What a command knows of the cluster that it works on, and the history that follows from that. */
import type { BackupSeries, BackupsReport, LastBackup, TimelineRecord } from "@quorate/health";
import { type Backup, EMPTY_STORE } from "../format/backup-names.ts";
import { ancestorOf, mergedTimelines, timelinesIn } from "../writing/timelines.ts";
import type { Archive, StoredBackup } from "./archive.ts";
import { type Evidence, type History, traceHistory } from "./history.ts";
import { isRecorded, merged, recordsIn } from "./ownership.ts";

/** A member's records, from its report or from its data directory. Those that 1.2.0 has saved have no timelines. */
export type MemberRecords = Pick<BackupsReport, "abandoned" | "earlierSeries" | "series" | "timelines">;

export interface ReportingMember {
  readonly name: string;
  readonly report: BackupsReport;
  /** The backups in its destination, as the member has just listed them. Absent if it was not asked, or has failed. */
  readonly listed?: readonly (Backup & { readonly isOwn: boolean })[] | undefined;
}

export interface OwnCluster {
  /** In hexadecimal, like those of the clusters that it has replaced, of which the latest comes first. */
  readonly clusterId: string;
  readonly replaces: readonly string[];
  /** The members with --backup-to that have responded. They must be asked before the sources are listed. */
  readonly members: readonly ReportingMember[];
  /** The names of the members that have not responded. */
  readonly silent: readonly string[];
  /** The records in the data directories on this machine. */
  readonly saved: readonly MemberRecords[];
  /** True if every member reaches the same files at a destination, as in a bucket. */
  isSharedByAll(place: string): boolean;
  /** The cluster's revision after the sources were listed. Default: unknown. */
  readonly revision?: number | undefined;
}

/** True if a member works in the cluster now, so that the cluster cannot have gone on without these records. */
export function isCurrent({ members }: OwnCluster): boolean {
  return members.some(({ report }) => report.obstacle === undefined);
}

/** Returns the cluster's latest full backup, according to the members. */
export function lastBackupOf({ members }: OwnCluster): LastBackup | undefined {
  const reported = members.flatMap(({ report }) => report.last ?? []);
  return reported.sort((a, b) => b.revision - a.revision || a.ageMs - b.ageMs)[0];
}

export function recordsOf({ members, saved }: OwnCluster): MemberRecords[] {
  return [...members.map(({ report }) => report), ...saved];
}

/** Returns the series that the cluster has written, the latest last. */
export function seriesOf(cluster: OwnCluster): BackupSeries[] {
  return recordsOf(cluster)
    .map(({ series }) => recordsIn(series))
    .reduce(merged, []);
}

/** Returns the cluster's history, which may have no backups. Null if the cluster has no records to tell it by. */
export function ownHistoryOf(archive: Archive, cluster: OwnCluster): History | null {
  const series = seriesOf(cluster);
  const timelines = timelinesOf(cluster);
  // A member that has stopped before it heard of the first backup knows only that its cluster began empty.
  const telling = isCurrent(cluster) ? timelines : timelines.filter(({ id }) => id !== EMPTY_STORE.id);
  if (series.length === 0 && telling.length === 0) return null;

  const { clusterId, revision = Infinity } = cluster;
  const lastName = lastBackupOf(cluster)?.name;
  const hasAllRecords = isCurrent(cluster) && cluster.silent.length === 0;

  // A machine that was cloned with its memory adds backups to the series and the timeline of its original.
  const isOfClone = (backup: StoredBackup): boolean =>
    hasAllRecords && backup.series === series.at(-1)?.id && !isRecorded(backup, series);
  const withId = archive.backups.filter((backup) => backup.clusterId === clusterId && !isOfClone(backup));
  const firstMarked = withId.find((backup) => isRecorded(backup, series));
  const candidates = withId.reverse().sort((a, b) => Number(b.name === lastName) - Number(a.name === lastName));

  const isPlausible: Evidence["isPlausible"] = (backup, _accepted, beganEmpty) => {
    if (backup.end.revision > revision) return false;
    if (backup.series !== "") return isRecorded(backup, series) || backup.series === series.at(-1)?.id;
    if (series.some((record) => isLastOf(record, backup))) return true;
    if (isDisowned(backup, cluster)) return false;

    // Either the markers were not copied, or the backup is from before the cluster wrote any.
    return firstMarked === undefined || (!beganEmpty && backup.timeMs < firstMarked.timeMs);
  };

  // A stopped member has missed the end of the timeline that was open.
  const shared = timelines.map(ancestorOf);
  return traceHistory(archive, { clusterId, timelines: shared, candidates, isPlausible });
}

/** The files of a member that has been down for long still call a timeline open that the others have closed. */
function timelinesOf({ members, saved }: OwnCluster): TimelineRecord[] {
  const reported = members.map(({ report }) => timelinesIn(report.timelines)).reduce(mergedTimelines, []);
  if (reported.length > 0) return reported;

  const ofFiles = saved.map(({ timelines = [] }) => timelines);
  const superseded = ofFiles.filter(([newest]) => newest?.isOpen).flatMap((all) => all.filter(({ isOpen }) => !isOpen));
  const isSuperseded = (id: string): boolean => superseded.some((each) => each.id === id);
  const all = ofFiles.reduce<TimelineRecord[]>(mergedTimelines, []);
  return all.map((each) => ({ ...each, isOpen: each.isOpen && !isSuperseded(each.id) }));
}

function isLastOf({ lastTimeMs, lastRevision }: BackupSeries, backup: Backup): boolean {
  return backup.timeMs === lastTimeMs && backup.revision === lastRevision;
}

/** True if the members see the backup with an owner marker that is not theirs. */
function isDisowned({ name }: Backup, { members }: OwnCluster): boolean {
  const seen = members.flatMap(({ listed = [] }) => listed.filter((each) => each.name === name));
  return seen.some(({ series }) => series !== "") && !seen.some(({ isOwn }) => isOwn);
}
