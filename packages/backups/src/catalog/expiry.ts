/**
 * Plans what a member deletes from its destination: the backups that the cluster owns (ownership.ts) and that the policy
 * no longer covers (retention.ts). Histories play no part, because a clone shares the history of its original.
 *
 * Invariants:
 * - a backup is deleted only if a record covers it;
 * - a backup of an inherited series is deleted only if it has also expired under the settings with which it was
 *   written, and the original cluster has not written another backup for two of its intervals.
 */
import type { BackupSeries, KeptBackups } from "@quorate/health";
import { assert } from "@quorate/platform";
import type { Backup } from "../format/backup-names.ts";
import { isRecorded } from "./ownership.ts";
import { type ClusterPosition, expiredOf, type Policy } from "./retention.ts";

export interface Review {
  /** The backups to delete, the oldest first. */
  readonly expired: Backup[];
  /** The backups whose increments are to be deleted, the oldest first. Those that are also expired are deleted after that. */
  readonly released: Backup[];
  /**
   * A summary of the backups with this cluster's ID that are kept because another cluster may have written them or may
   * need them. Null if there are none.
   */
  readonly kept: Omit<KeptBackups, "ageMs"> | null;
}

/** After a reboot, this cluster might be a clone. It waits two intervals and this long for a backup of its original. */
const GRACE_MS = 60_000;

/**
 * Decides which of the backups `listed` at the destination should be deleted under the retention policy. `runningMs` is
 * this member's uptime, on its monotonic clock.
 *
 * Increments reach back over the first span of the policy. For that, a backup with increments stays one interval longer.
 */
export function review(
  listed: readonly Backup[],
  records: readonly BackupSeries[],
  position: ClusterPosition,
  policy: Policy,
  runningMs: number,
): Review {
  const { expired, kept } = reviewOfBackups(listed, records, position, policy, runningMs);
  const outsideFirstSpan = reviewOfBackups(
    listed,
    records.map(firstSpan),
    position,
    firstSpan(policy),
    runningMs,
  ).expired;

  return {
    expired: expired.filter((backup) => backup.link === undefined || outsideFirstSpan.includes(backup)),
    released: outsideFirstSpan.filter(({ link }) => link !== undefined),
    kept,
  };
}

function firstSpan<Each extends Policy>(policy: Each): Each {
  return { ...policy, keep: { allMs: policy.keep.allMs + policy.everyMs, thinned: [] } };
}

function reviewOfBackups(
  listed: readonly Backup[],
  records: readonly BackupSeries[],
  position: ClusterPosition,
  policy: Policy,
  runningMs: number,
): Omit<Review, "released"> {
  const withId = listed.filter(({ clusterId }) => clusterId === position.clusterId);
  const own = withId.filter((backup) => isRecorded(backup, records));
  const foreign = withId.filter((backup) => !isRecorded(backup, records));
  const due = expiredOf(own, position, policy.keep, policy.everyMs);

  const deletableOf = (record: BackupSeries): Backup[] => {
    const isOfSeries = ({ series }: Backup): boolean => series === record.id;
    if (!due.some(isOfSeries) || isContested(record, foreign)) return [];
    if (!record.isInherited) return due.filter(isOfSeries);

    const hasWaitedForOriginal = runningMs >= 2 * record.everyMs + GRACE_MS;
    return hasWaitedForOriginal ? expiredOf(own, position, record.keep, record.everyMs).filter(isOfSeries) : [];
  };
  const deletable = new Set(records.flatMap(deletableOf));
  const expired = due.filter((backup) => deletable.has(backup));
  const spared = due.filter((backup) => !deletable.has(backup));

  for (const backup of expired) {
    assert(backup.series !== "" && isRecorded(backup, records), "only a backup that a record covers is deleted");

    const allows = ({ id, isInherited, everyMs }: BackupSeries): boolean =>
      id === backup.series && (!isInherited || runningMs >= 2 * everyMs);
    assert(records.some(allows), "a backup of an inherited series is kept until the original has missed two intervals");
  }
  return { expired, kept: summaryOf(foreign, spared, position.nowMs - runningMs) };
}

function summaryOf(foreign: readonly Backup[], spared: readonly Backup[], startedMs: number): Review["kept"] {
  const kept = [...foreign, ...spared];
  if (kept.length === 0) return null;

  return {
    count: kept.length,
    sizeBytes: kept.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    // A backup without a series proves nothing: a member of this cluster may have written it with an earlier release.
    isShared: foreign.some(({ series, timeMs }) => series !== "" && timeMs >= startedMs),
  };
}

/** True if another cluster, such as a clone, also seems to consider the backups in `record` its own. */
function isContested(record: BackupSeries, foreign: readonly Backup[]): boolean {
  const hasAddedToSeries = foreign.some(({ series }) => series === record.id);
  const hasWrittenSince = foreign.some(({ timeMs }) => timeMs >= record.lastTimeMs);
  return hasAddedToSeries || (record.isInherited && hasWrittenSince);
}
