/**
 * Decides which backups in a destination this cluster wrote, and so may delete (expiry.ts).
 *
 * The cluster ID is not enough, because identical flags or a copied data directory give the same ID. A cluster
 * therefore writes a random *series* ID into the owner markers of its backups (format/markers.ts), and records the last
 * backup of each series. Members store these records in their ledger, and exchange them in their status reports.
 *
 * A cloned disk has the same records, and a clone cannot be distinguished from the original after a reboot. So records
 * that have been through a reboot or a clone count as *inherited*, unless a member that kept running confirms them. An
 * inherited series is never continued, so a clone's backups have a different series than the original's.
 */
import type { BackupSeries } from "@quorate/health";
import type { Backup, Origin } from "../format/backup-names.ts";
import type { RetentionPolicy } from "./retention.ts";

/** Every status report lists the series. Backups of older series are never deleted, and are reported as kept. */
const SERIES_MAX = 64;
const THINNED_MAX = 16;

/** True if `records` cover this backup. The caller must check the backup's cluster ID. */
export function isRecorded(backup: Backup, records: readonly BackupSeries[]): boolean {
  const record = records.find(({ id }) => id === backup.series);
  return record !== undefined && backup.timeMs <= record.lastTimeMs && backup.revision <= record.lastRevision;
}

/**
 * Returns the series ID for the next backup, or null if a new series must be started.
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
  const latest = records.findLast(({ isInherited }) => !isInherited);
  if (latest === undefined) return null;

  const hasUnknownBackup = listed.some((backup) => backup.series === latest.id && !isRecorded(backup, records));
  return hasAllReports && hasUnknownBackup ? null : latest.id;
}

/**
 * Returns the origin for the next backup's marker. A machine that is cloned or rolled back with its memory keeps its
 * timeline, and learns of that only as {@link seriesToContinue} does: by a backup that its cluster has not made.
 */
export function checkedOrigin(
  origin: Origin,
  records: readonly BackupSeries[],
  listed: readonly Backup[],
  hasAllReports: boolean,
): Origin {
  const ofTimeline = listed.filter((backup) => backup.origin?.timeline === origin.timeline && backup.series !== "");
  const hasUnknownBackup = ofTimeline.some((backup) => !isRecorded(backup, records));
  return hasAllReports && hasUnknownBackup ? { ...origin, isContested: true } : origin;
}

/** Merges two lists of records of one cluster. The most recently written series comes last. */
export function merged(a: readonly BackupSeries[], b: readonly BackupSeries[]): BackupSeries[] {
  const byId = new Map<string, BackupSeries>();
  for (const record of [...a, ...b]) {
    const known = byId.get(record.id) ?? record;
    const later = record.lastTimeMs >= known.lastTimeMs ? record : known;
    byId.set(record.id, {
      ...later,
      lastRevision: Math.max(record.lastRevision, known.lastRevision),
      isInherited: record.isInherited && known.isInherited,
    });
  }

  const oldestFirst = [...byId.values()].sort((x, y) => x.lastTimeMs - y.lastTimeMs || (x.id < y.id ? -1 : 1));
  return oldestFirst.slice(-SERIES_MAX);
}

/** Extracts the well-formed records from parsed JSON, which comes from a ledger or from another member. Never throws. */
export function recordsIn(value: unknown): BackupSeries[] {
  if (!Array.isArray(value)) return [];

  return value.slice(-SERIES_MAX).flatMap((each) => recordIn(each ?? {}) ?? []);
}

function recordIn(value: Partial<BackupSeries>): BackupSeries | null {
  const { id, lastTimeMs, lastRevision, isInherited, everyMs, keep } = value;
  const hasId = typeof id === "string" && /^[0-9a-f]{8}$/.test(id);
  const hasLastBackup = isPositive(lastTimeMs) && isPositive(lastRevision);
  const hasPolicy = isPositive(everyMs) && isKeep(keep);
  if (!hasId || !hasLastBackup || !hasPolicy || typeof isInherited !== "boolean") return null;

  const thinned = keep.thinned.map(({ periodMs, count }) => ({ periodMs, count }));
  return { id, lastTimeMs, lastRevision, isInherited, everyMs, keep: { allMs: keep.allMs, thinned } };
}

function isKeep(keep: RetentionPolicy | undefined): keep is RetentionPolicy {
  if (!isPositive(keep?.allMs) || !Array.isArray(keep.thinned) || keep.thinned.length > THINNED_MAX) return false;

  return keep.thinned.every((span) => isPositive(span?.periodMs) && isPositive(span.count));
}

function isPositive(value: unknown): value is number {
  return typeof value === "number" && value > 0 && value <= Number.MAX_SAFE_INTEGER;
}
