/**
 * The retention policy: decides which of a cluster's backups is the latest, and which have expired. ownership.ts
 * decides which backups belong to the cluster.
 *
 * A retention period is not measured by the clock alone. The policy also keeps as many of the newest backups as would
 * normally be made in that period. When it keeps one backup per day, it counts only the days that have a backup. So
 * neither a month without backups nor a clock jump makes all existing backups expire.
 */

import { assert } from "@quorate/platform";
import { type Backup, byTime } from "../format/backup-names.ts";

/**
 * The parsed --backup-keep. For example, `24h,30d` keeps all backups for 24 hours, and the last backup of each day for
 * 30 days.
 */
export interface RetentionPolicy {
  readonly allMs: number;
  /**
   * The retention tiers, such as "one backup per day for 30 days". A tier keeps the last backup of each period, for the
   * latest `count` periods that have a backup. Periods are aligned to the Unix epoch, in UTC.
   */
  readonly thinned: readonly { readonly periodMs: number; readonly count: number }[];
}

/** The values of --backup-every and --backup-keep. */
export interface Policy {
  readonly everyMs: number;
  readonly keep: RetentionPolicy;
}

/** The cluster's ID, current revision and wall-clock time, against which backups are evaluated. */
export interface ClusterPosition {
  readonly clusterId: string;
  readonly revision: number;
  readonly nowMs: number;
}

/** The tolerated clock skew: how far ahead the clock of the member that named a backup may be. */
const CLOCK_SKEW_MS = 60_000;

/**
 * Returns the cluster's latest backup, or null if it has none. Backups are ordered by revision first, because
 * timestamps are ambiguous if a clock was set back.
 */
export function latestOf(backups: readonly Backup[], position: ClusterPosition): Backup | null {
  return ownOf(backups, position).sort((a, b) => b.revision - a.revision || b.timeMs - a.timeMs)[0] ?? null;
}

/** Returns the backups that `keep` does not cover, oldest first. `everyMs` is the backup interval. */
export function expiredOf(
  backups: readonly Backup[],
  position: ClusterPosition,
  keep: RetentionPolicy,
  everyMs: number,
): Backup[] {
  const own = ownOf(backups, position).sort(byTime);
  const newestFirst = own.toReversed();
  const kept = new Set([
    latestOf(own, position),
    ...newestFirst.slice(0, Math.max(1, Math.floor(keep.allMs / everyMs))),
    ...own.filter(({ timeMs }) => position.nowMs - timeMs < keep.allMs),
  ]);

  for (const { periodMs, count } of keep.thinned) {
    const lastByPeriod = new Map(own.map((backup) => [Math.floor(backup.timeMs / periodMs), backup]));
    for (const backup of [...lastByPeriod.values()].slice(-count)) kept.add(backup);
  }

  const expired = own.filter((backup) => !kept.has(backup));
  assert(own.length === 0 || expired.length < own.length, "retention never deletes all backups");
  return expired;
}

/**
 * Returns the backups that the retention policy applies to. Two kinds are excluded: backups with a revision that the
 * cluster has not reached, because they hold writes that the cluster has lost, and backups dated in the future, because
 * their age is unreliable.
 */
function ownOf(backups: readonly Backup[], { clusterId, revision, nowMs }: ClusterPosition): Backup[] {
  return backups.filter(
    (backup) => backup.clusterId === clusterId && backup.revision <= revision && backup.timeMs <= nowMs + CLOCK_SKEW_MS,
  );
}
