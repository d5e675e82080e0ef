/**
 * Decides when a backup is due and which member makes it, from what the members say of themselves. Nothing is replicated for it: members
 * that see the same reports come to the same answer, and members that do not may both make a backup, which harms nobody.
 *
 * Reports tell ages and no times, so the members' clocks need not agree.
 */

import type { BackupsReport } from "@quorate/health";
import { Backoff } from "@quorate/platform";

/** A member that answers and has --backup-to. */
export interface Candidate {
  readonly id: string;
  readonly backups: BackupsReport;
}

/** The others wait for a member at work for one interval, and at least this long. */
const PEER_BACKUP_TIMEOUT_MS = 10 * 60_000;
const RESTART_MS = 5 * 60_000;
const LONGEST_PAUSE_MS = 15 * 60_000;
const BACKOFF = new Backoff({ minMs: 5000, maxMs: LONGEST_PAUSE_MS });

/** The id of the member that should begin a backup; null if none is due, one is under way, or nobody can. */
export function nextBackupMember(candidates: readonly Candidate[]): string | null {
  const reports = candidates.map(({ backups }) => backups);
  if (
    reports.some(
      ({ workingMs, everyMs }) => workingMs !== undefined && workingMs < Math.max(everyMs, PEER_BACKUP_TIMEOUT_MS),
    )
  )
    return null;
  const ageMs = Math.min(...reports.map(({ last }) => last?.ageMs ?? Number.POSITIVE_INFINITY));
  const [first] = candidates
    .filter(({ backups }) => backups.isReady && ageMs >= backups.everyMs)
    .sort((a, b) => rankOf(a.backups, ageMs) - rankOf(b.backups, ageMs) || (a.id < b.id ? -1 : 1));
  return first?.id ?? null;
}

/**
 * A member that failed before the last good backup goes first, to find out whether it has been mended. Those that have failed since go
 * last, the latest of them at the very end.
 */
function rankOf({ failure }: BackupsReport, lastAgeMs: number): number {
  if (failure === undefined) return 1;
  return failure.ageMs > lastAgeMs ? 0 : 2 + 1 / (1 + failure.ageMs);
}

/**
 * How long a member with little memory should make no backup, because another may have died of one. `earlierIds`: the members that
 * answered the request before. One that has fallen silent gets the time to restart and report a pause, even if it was not seen at work:
 * it may have begun and died between two requests.
 */
export function cautionMs(earlierIds: readonly string[], others: readonly Candidate[], everyMs: number): number {
  const hasVanished = earlierIds.some((earlierId) => others.every(({ id }) => id !== earlierId));
  const pausesMs = others.map(({ backups }) => Math.min(Number(backups.killPauseMs) || 0, LONGEST_PAUSE_MS));
  return Math.max(hasVanished ? Math.min(everyMs, RESTART_MS) : 0, ...pausesMs);
}

/** How long a member rests after `failureCount` failures in a row. Each attempt may cost it a whole snapshot. */
export function backoffMsAfter(failureCount: number, everyMs: number): number {
  return Math.min(BACKOFF.delayMs(failureCount), everyMs);
}
