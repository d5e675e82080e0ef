/**
 * Decides when a backup is due and which member makes it, based on the members' status reports. The decision does not
 * go through Raft. Members that see the same reports reach the same decision. If they see different reports, two
 * members may both make a backup, which is harmless.
 *
 * Reports contain ages instead of timestamps, so the members' clocks need not agree.
 */

import type { BackupsReport } from "@quorate/health";
import { Backoff } from "@quorate/platform";
import { isEncryptedName } from "../format/backup-names.ts";

/** A reachable member that has --backup-to. */
export interface Candidate {
  readonly id: string;
  readonly backups: BackupsReport;
}

/**
 * The minimum timeout for a peer that is making a backup. The other members wait this long or one backup interval,
 * whichever is longer.
 */
const PEER_BACKUP_TIMEOUT_MS = 10 * 60_000;
/** The delays between a member's failed attempts. */
const BACKOFF = new Backoff({ minMs: 5000, maxMs: 15 * 60_000 });
/** See {@link rankOf}. */
const RANK = { mayHaveRecovered: 0, healthy: 1, impaired: 2 } as const;

/**
 * Returns the ID of the member that should start a backup. Returns null if none is due, one is in progress, or no
 * member is ready. If `needsChain`, a backup is due whatever the age of the last, because increments need a new base.
 */
export function nextBackupMember(candidates: readonly Candidate[], needsChain = false): string | null {
  const reports = candidates.map(({ backups }) => backups);
  if (reports.some(isMakingBackup)) return null;

  const agesMs = reports.map(({ last }) => last?.ageMs ?? Number.POSITIVE_INFINITY);
  const lastAgeMs = Math.min(...agesMs);
  const ready = candidates.filter(({ backups }) => backups.isReady);
  const due = ready.filter(({ backups }) => needsChain || lastAgeMs >= backups.everyMs);

  due.sort((a, b) => {
    const byRank = rankOf(a.backups, lastAgeMs) - rankOf(b.backups, lastAgeMs);
    const byId = a.id < b.id ? -1 : 1;
    return byRank || byId;
  });
  return due[0]?.id ?? null;
}

/** True if the member is making a backup, and the others still wait for it. */
function isMakingBackup({ workingMs, everyMs }: BackupsReport): boolean {
  const timeoutMs = Math.max(everyMs, PEER_BACKUP_TIMEOUT_MS);
  return workingMs !== undefined && workingMs < timeoutMs;
}

/** True if the member runs with --backup-encrypt-to. */
export function encrypts({ backups }: Candidate): boolean {
  return typeof backups.settings?.encryptTo === "string";
}

/**
 * Returns why a member without --backup-encrypt-to must not make a backup, or null if it may. It may not while another
 * member encrypts backups, or might do so: one has not responded, and the cluster's last backup is encrypted.
 * `outcomes` has the result of asking each other member for its report. A member that runs etcd responds without a
 * report, and encrypts nothing.
 */
export function plaintextObstacle(
  others: readonly Candidate[],
  outcomes: readonly ("reported" | "foreign" | "unreachable" | undefined)[],
  lastName = "",
): string | null {
  if (others.some(encrypts)) return "it has no --backup-encrypt-to, and another member encrypts backups";

  const haveAllResponded = outcomes.every((kind) => kind === "reported" || kind === "foreign");
  if (haveAllResponded || !isEncryptedName(lastName)) return null;
  return "it has no --backup-encrypt-to, the last backup is encrypted, and a member that might encrypt does not respond (backups resume when that member responds or is removed)";
}

/**
 * Returns a member's priority for making the next backup; lower goes first. A member whose attempt failed before the
 * last successful backup goes first, to test whether it has recovered. Members that have failed since that backup go
 * last, with the most recent failure at the very end. A member whose latest backup lacked the CA goes just before them.
 */
function rankOf({ failure, withoutCa }: BackupsReport, lastAgeMs: number): number {
  if (failure === undefined) return withoutCa === undefined ? RANK.healthy : RANK.impaired;

  const hasFailedBeforeLastBackup = failure.ageMs > lastAgeMs;
  if (hasFailedBeforeLastBackup) return RANK.mayHaveRecovered;

  const recency = 1 / (1 + failure.ageMs);
  return RANK.impaired + recency;
}

/** Returns a member's backoff after `failureCount` consecutive failures. Each attempt may cost a full snapshot. */
export function backoffMsAfter(failureCount: number, everyMs: number): number {
  return Math.min(BACKOFF.delayMs(failureCount), everyMs);
}
