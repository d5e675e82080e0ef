/**
 * Decides which of a cluster's backups is the latest, and which have expired. backup-ownership.ts decides which backups are the cluster's.
 *
 * Time in which no backup was made does not count against the older ones: spans are also counted in backups and in days that have one.
 * So neither a month without backups nor a clock that jumps ahead empties a place.
 */

import { assert } from "@quorate/platform";
import { type Backup, byTime } from "../config/backup-names.ts";
import type { RetentionPolicy } from "../config/backups.ts";

/** Who looks at a place, and when. */
export interface ClusterPosition {
  readonly clusterId: string;
  readonly revision: number;
  readonly nowMs: number;
}

/** By so much may the clock of the member that has named a backup be ahead. */
const CLOCK_SKEW_MS = 60_000;

/**
 * The latest of the cluster's backups; null if it has none. The revision decides before the time, which a clock that was set back has
 * made ambiguous.
 */
export function latestOf(backups: readonly Backup[], position: ClusterPosition): Backup | null {
  return ownOf(backups, position).sort((a, b) => b.revision - a.revision || b.timeMs - a.timeMs)[0] ?? null;
}

/** The backups that `keep` does not cover, the oldest first. `everyMs`: the time between two backups. */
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
 * Those that count. One with a revision that the cluster has not reached holds writes that the cluster has lost.
 * One from the future has no age that could be trusted.
 */
function ownOf(backups: readonly Backup[], { clusterId, revision, nowMs }: ClusterPosition): Backup[] {
  return backups.filter(
    (backup) => backup.clusterId === clusterId && backup.revision <= revision && backup.timeMs <= nowMs + CLOCK_SKEW_MS,
  );
}
