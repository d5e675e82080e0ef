/**
 * Decides which backups in a destination this cluster wrote, and which of those it may delete.
 *
 * The cluster ID is not enough, because identical flags or a copied data directory give the same ID. A cluster
 * therefore writes a random *series* ID into the owner markers of its backups (owner-markers.ts), and records the last
 * backup of each series. Members store these records (ledger.ts) and exchange them in their status reports.
 *
 * A cloned disk has the same records, and a clone cannot be distinguished from the original after a reboot. So records
 * that have been through a reboot or a clone count as *inherited*, unless a member that kept running confirms them.
 *
 * Invariants:
 * - a backup is deleted only if a record covers it;
 * - an inherited series is never continued, so a clone's backups have a different series than the original's;
 * - a backup of an inherited series is deleted only if it has also expired under the settings with which it was
 *   written, and the original cluster has not written another backup for two of its intervals.
 * {@link review} asserts the first and the last, and ledger.ts the second. ledger.test.ts tests them with clones.
 */

import type { Backup } from "@quorate/backups/format/backup-names";
import type { BackupSeries, KeptBackups } from "@quorate/health";
import { assert } from "@quorate/platform";
import type { RetentionPolicy } from "../config/backups.ts";
import { type ClusterPosition, expiredOf } from "./retention.ts";

/** The values of --backup-every and --backup-keep. */
export interface Policy {
  readonly everyMs: number;
  readonly keep: RetentionPolicy;
}

/**
 * The maximum number of backup series that a member remembers. A series is a sequence of backups that one cluster wrote
 * under one random ID. The number is limited because every status report lists the series. Backups of older series are
 * never deleted, and are reported as kept.
 */
const SERIES_MAX = 64;
const THINNED_MAX = 16;
/**
 * An extra wait before deleting a backup that was written before a reboot or a disk clone. This cluster might be the
 * clone, and the original cluster might still need the backup. So this cluster waits two backup intervals plus this
 * time, to see whether the original writes another backup.
 */
const GRACE_MS = 60_000;

/**
 * True if this backup is covered by `records`, the member's list of the backups that its cluster wrote. This function
 * does not check the backup's cluster ID, so the caller must.
 */
export function isRecorded(backup: Backup, records: readonly BackupSeries[]): boolean {
  const record = records.find(({ id }) => id === backup.series);
  return record !== undefined && backup.timeMs <= record.lastTimeMs && backup.revision <= record.lastRevision;
}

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
  const firstSpan = <Each extends Policy>(each: Each): Each => ({
    ...each,
    keep: { allMs: each.keep.allMs + each.everyMs, thinned: [] },
  });
  const outside = reviewOfBackups(listed, records.map(firstSpan), position, firstSpan(policy), runningMs).expired;
  return {
    expired: expired.filter((backup) => backup.link === undefined || outside.includes(backup)),
    released: outside.filter(({ link }) => link !== undefined),
    kept,
  };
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
  const deletable = new Set(
    records.flatMap((record) => {
      const isOfSeries = ({ series }: Backup): boolean => series === record.id;
      if (!due.some(isOfSeries) || isContested(record, foreign)) return [];
      if (!record.isInherited) return due.filter(isOfSeries);
      if (runningMs < 2 * record.everyMs + GRACE_MS) return [];
      return expiredOf(own, position, record.keep, record.everyMs).filter(isOfSeries);
    }),
  );
  const kept = [...foreign, ...due.filter((backup) => !deletable.has(backup))];
  const startedMs = position.nowMs - runningMs;
  const summary = {
    count: kept.length,
    sizeBytes: kept.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    // A backup series ID identifies the cluster that wrote a backup. A backup without one does not prove that another
    // cluster shares the destination: a member of this cluster may have written it with an earlier release.
    isShared: foreign.some(({ series, timeMs }) => series !== "" && timeMs >= startedMs),
  };
  const expired = due.filter((backup) => deletable.has(backup));
  for (const backup of expired) {
    assert(backup.series !== "" && isRecorded(backup, records), "only a backup that a record covers is deleted");
    const allows = ({ id, isInherited, everyMs }: BackupSeries): boolean =>
      id === backup.series && (!isInherited || runningMs >= 2 * everyMs);
    assert(records.some(allows), "a backup of an inherited series is kept until the original has missed two intervals");
  }
  return { expired, kept: kept.length === 0 ? null : summary };
}

/**
 * True if another cluster, such as a clone, also seems to consider the backups in `record` its own. A record describes
 * one series (a sequence of backups that one cluster wrote under one random ID). There are two signs:
 * - the other cluster has added a backup to the series;
 * - the series dates from before a reboot or disk clone, and the other cluster has written a backup since.
 */
function isContested(record: BackupSeries, foreign: readonly Backup[]): boolean {
  return foreign.some(
    ({ series, timeMs }) => series === record.id || (record.isInherited && timeMs >= record.lastTimeMs),
  );
}

/**
 * Returns the series ID for the next backup, or null if a new series must be started. A series is a sequence of backups
 * that one cluster wrote under one random ID.
 *
 * The destination may hold a backup with our series ID that we have no record of. If every other member has just
 * reported its records (`hasAllReports`), that backup must come from a clone of the running machine, including its
 * memory. Otherwise it is assumed to be the last backup of a member that has since gone down.
 */
export function seriesToContinue(
  records: readonly BackupSeries[],
  listed: readonly Backup[],
  hasAllReports: boolean,
): string | null {
  const isForked = ({ id }: BackupSeries): boolean =>
    listed.some((backup) => backup.series === id && !isRecorded(backup, records));
  const latest = records.findLast(({ isInherited }) => !isInherited);
  return latest === undefined || (hasAllReports && isForked(latest)) ? null : latest.id;
}

/**
 * Merges two lists of records of the backups that this cluster wrote. Each record describes one series (a sequence of
 * backups under one random ID). The most recently written series comes last.
 */
export function merged(a: readonly BackupSeries[], b: readonly BackupSeries[]): BackupSeries[] {
  const byId = new Map<string, BackupSeries>();
  for (const record of [...a, ...b]) {
    const known = byId.get(record.id) ?? record;
    byId.set(record.id, {
      ...(record.lastTimeMs >= known.lastTimeMs ? record : known),
      lastRevision: Math.max(record.lastRevision, known.lastRevision),
      isInherited: record.isInherited && known.isInherited,
    });
  }
  return [...byId.values()].sort((x, y) => x.lastTimeMs - y.lastTimeMs || (x.id < y.id ? -1 : 1)).slice(-SERIES_MAX);
}

/**
 * Extracts the well-formed records of this cluster's backups from parsed JSON, which comes from the `backup-ledger`
 * file or from another member. Never throws.
 */
export function recordsIn(value: unknown): BackupSeries[] {
  if (!Array.isArray(value)) return [];
  return value.slice(-SERIES_MAX).flatMap((each: Partial<BackupSeries> | null): BackupSeries[] => {
    const { id, lastTimeMs, lastRevision, isInherited, everyMs, keep } = each ?? {};
    if (typeof id !== "string" || !/^[0-9a-f]{8}$/.test(id) || typeof isInherited !== "boolean") return [];
    if (!isPositive(lastTimeMs) || !isPositive(lastRevision) || !isPositive(everyMs) || !isKeep(keep)) return [];
    const thinned = keep.thinned.map(({ periodMs, count }) => ({ periodMs, count }));
    return [{ id, lastTimeMs, lastRevision, isInherited, everyMs, keep: { allMs: keep.allMs, thinned } }];
  });
}

function isKeep(keep: RetentionPolicy | undefined): keep is RetentionPolicy {
  if (!isPositive(keep?.allMs) || !Array.isArray(keep.thinned) || keep.thinned.length > THINNED_MAX) return false;
  return keep.thinned.every((span) => isPositive(span?.periodMs) && isPositive(span.count));
}

function isPositive(value: unknown): value is number {
  return typeof value === "number" && value > 0 && value <= Number.MAX_SAFE_INTEGER;
}
