/**
 * Decides which backups in a destination this cluster wrote, and which of those it may delete.
 *
 * The cluster id cannot tell: equal flags give equal ids, and so does a copy of the data directory. A cluster therefore puts a random
 * *series* into the owner markers of its backups (owner-markers.ts), and records how far it has written each series. Members store these records
 * (ledger.ts) and exchange them in their reports.
 *
 * A clone of a disk has the records too, and cannot tell that it is a clone and not the original after a reboot. Records that have come
 * through either are *inherited*, unless a member that kept running confirms them.
 *
 * Invariants:
 *  - a backup is deleted only if a record covers it;
 *  - an inherited series is never continued, so a clone's backups have another series than the original's;
 *  - a backup of an inherited series is deleted only if the settings under which it was written let it expire too, and the original has
 *    had two of its intervals to write another backup, and has not.
 * {@link review} asserts the first and the last, and ledger.ts the second. ledger.test.ts plays them through with clones.
 */

import type { BackupSeries, KeptBackups } from "@quorate/health";
import { assert } from "@quorate/platform";
import type { Backup } from "../config/backup-names.ts";
import type { RetentionPolicy } from "../config/backups.ts";
import { type ClusterPosition, expiredOf } from "./retention.ts";

/** --backup-every and --backup-keep. */
export interface Policy {
  readonly everyMs: number;
  readonly keep: RetentionPolicy;
}

/** The records travel in every report. Backups of older series are kept, and reported as such. */
const SERIES_MAX = 64;
const THINNED_MAX = 16;
/** The original may be late by so much, on top of two intervals. */
const GRACE_MS = 60_000;

/** Whether a record covers the backup. The caller compares the cluster id. */
export function isRecorded(backup: Backup, records: readonly BackupSeries[]): boolean {
  const record = records.find(({ id }) => id === backup.series);
  return record !== undefined && backup.timeMs <= record.lastTimeMs && backup.revision <= record.lastRevision;
}

export interface Review {
  /** The backups to delete, the oldest first. */
  readonly expired: Backup[];
  /** Those with the cluster's id that stay because another cluster may have written them, or may need them; null if there are none. */
  readonly kept: Omit<KeptBackups, "ageMs"> | null;
}

/** Applies retention to a listing of the destination. `runningMs`: the time since this member's start, by its monotonic clock. */
export function review(
  listed: readonly Backup[],
  records: readonly BackupSeries[],
  position: ClusterPosition,
  policy: Policy,
  runningMs: number,
): Review {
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
    // A backup without a series may be from a member of this cluster that runs an earlier release.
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

/** Whether another cluster seems to have this record too: it has continued the series, or has written after an inherited one. */
function isContested(record: BackupSeries, foreign: readonly Backup[]): boolean {
  return foreign.some(
    ({ series, timeMs }) => series === record.id || (record.isInherited && timeMs >= record.lastTimeMs),
  );
}

/**
 * The series of the next backup; null if that has to begin a new one.
 *
 * `hasAllReports`: every other member has just reported its records. A backup beyond them is then from a clone that was made with the
 * machine's memory. Otherwise it is taken for the last one of a member that has gone down since.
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

/** Joins two lists of records. The result has the most recently written series last. */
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

/** The well-formed records in parsed JSON, from a file or from another member. Never throws. */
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
