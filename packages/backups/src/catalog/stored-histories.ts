/** Finds the histories in an archive from its files alone, and tells which of them have replaced which. */
import { type Archive, isAfter, type Moment, type StoredBackup, TIME_SLACK_MS } from "./archive.ts";
import { type History, type HistoryBackup, hasAllOf, headOf, traceHistory } from "./history.ts";

/** A restore or rescue raises the revision by a billion or more. Half of that tells it from ordinary writes. */
const REVISION_JUMP = 5e8;

/**
 * Returns the histories that end with one of `heads`, except those that another of them continues. The one that was
 * written last comes first.
 */
export function historiesIn(archive: Archive, heads: readonly StoredBackup[] = archive.backups): History[] {
  let histories: History[] = [];

  for (const head of heads.toReversed()) {
    if (histories.some((history) => continues(history, head))) continue;

    // A wrong clock may have put an earlier part of this history first.
    const traced = historyOf(archive, head);
    histories = histories.filter(({ backups }) => !backups.every((backup) => continues(traced, backup)));
    histories.push(traced);
  }
  return histories;
}

/** Returns the IDs of the clusters that a history's cluster has replaced, as far as its markers say. */
export function replacedBy({ backups }: History): readonly string[] {
  return backups.findLast(({ origin }) => origin !== undefined)?.origin?.replaces ?? [];
}

/** True if `later` seems to have taken the place of `earlier`, in a restore or rescue. */
export function succeeds(later: History, earlier: History): boolean {
  const first = later.backups[0]!;
  const haveOverlapped = earlier.end.timeMs > first.timeMs + TIME_SLACK_MS;
  if (haveOverlapped) return false;
  if (replacedBy(later).includes(earlier.clusterId)) return true;

  // Earlier releases recorded no replacement, and neither does etcd's procedure, which may keep the cluster ID.
  const mayBeUnrecorded = headOf(later).origin === undefined || later.clusterId === earlier.clusterId;
  return mayBeUnrecorded && first.revision - earlier.end.revision >= REVISION_JUMP;
}

/** Returns those of `histories` whose place no other has taken. */
export function lastSuccessors(histories: readonly History[]): History[] {
  return histories.filter((history) => !histories.some((other) => succeeds(other, history)));
}

/** True if the history has a backup from `moment` or before, or had been recovered by then. Its first backups may expire. */
export function hasBegunBy({ backups }: History, moment: Moment): boolean {
  const wasRecovered = ({ origin }: HistoryBackup): boolean =>
    (origin?.recoveredMs ?? Infinity) <= (moment.timeMs ?? 0);
  return backups.some((backup) => !isAfter(backup, moment) || wasRecovered(backup));
}

/** True if two histories fork only after `moment`, so that either gives the same store. */
export function agreeAt(one: History, other: History, moment: Moment): boolean {
  const reaches = ({ end }: HistoryBackup): boolean => end.revision === moment.revision || isAfter(end, moment);
  const reachingNames = new Set(one.backups.filter(reaches).map(({ name }) => name));
  return other.backups.some((backup) => reaches(backup) && reachingNames.has(backup.name));
}

function historyOf(archive: Archive, head: StoredBackup): History {
  const { clusterId } = head;
  const candidates = archive.backups.filter((backup) => backup.clusterId === clusterId).reverse();
  return traceHistory(archive, { clusterId, timelines: [], head, candidates, isPlausible });
}

/** A series has one writer, and a reboot of all machines begins another where it has ended. */
function isPlausible(backup: StoredBackup, accepted: readonly HistoryBackup[], beganEmpty: boolean): boolean {
  if (accepted.findLast(({ series }) => series === backup.series) !== undefined) return true;
  if (beganEmpty) return false;

  const { end } = backup;
  const endsBeforeAll = accepted.every(({ revision, timeMs }) => end.revision <= revision && end.timeMs <= timeMs);
  const isWithoutJump = accepted.some(({ revision }) => revision - end.revision < REVISION_JUMP);
  return endsBeforeAll && isWithoutJump;
}

/**
 * True if `history` has all of a backup, and its writer has not gone on beside that history. A clone has all the writes
 * of a quiet original, but the original still makes backups.
 */
function continues(history: History, backup: StoredBackup): boolean {
  if (!hasAllOf(history, backup)) return false;

  const { series } = headOf(history);
  if (backup.series === series) return true;

  const firstOfSeries = history.backups.find((each) => each.series === series)!;
  return backup.timeMs <= firstOfSeries.timeMs + TIME_SLACK_MS;
}
