/** Decides what `quorate undelete` does with one deleted key. */
import { isOneWriteLease } from "@quorate/api";
import { actionOf, type Version } from "@quorate/changes";
import { isWaiterKey } from "@quorate/client/wait-queue";
import { latin1Text } from "@quorate/platform/bytes";

/** The values of --leased. That flag decides whether deleted keys that had a lease are restored. */
export const LEASED = ["none", "living", "all"] as const;

export interface UndeletePolicy {
  readonly leased: (typeof LEASED)[number];
  /** If true, no key is held back. */
  readonly acceptsDoubts: boolean;
}

/**
 * What `undelete` does with a deleted key. The first value means that the key is restored; the other values are reasons
 * to skip it. JSON output calls this "fate".
 */
export type KeyOutcome =
  | "put-back"
  | "written-since"
  | "back-already"
  | "lease-ended"
  | "ttl-lost"
  | "leased"
  | "lock"
  | "being-deleted"
  | "maybe-stale"
  | "undated"
  | "unchecked"
  | "too-large";

export interface DeletedKey {
  /** The version that the key's last deletion has removed. */
  readonly before: Version;
  /** Undefined if the key is still absent. */
  readonly now: Version | undefined;
  readonly isLeaseAlive: boolean;
  /** True if the end of its lease has deleted it. */
  readonly hasExpired?: boolean | undefined;
  /** Why it must not be put back unasked. */
  readonly doubt?: "maybe-stale" | "undated" | undefined;
}

export function outcomeOf(deleted: DeletedKey, policy: UndeletePolicy): KeyOutcome {
  const { before, now, doubt } = deleted;

  // A key is back if its value is, under whichever lease its owner has by now.
  const desired = { value: before.value, lease: (now ?? before).lease };
  const action = actionOf(desired, now, { isWrittenSince: now !== undefined, allowsLease: true });
  if (action === "same") return "back-already";
  if (action === "conflict") return "written-since";

  return leaseRefusalOf(deleted, policy.leased) ?? (policy.acceptsDoubts ? undefined : doubt) ?? "put-back";
}

/**
 * Returns why a key's lease keeps it from being restored, or null:
 * - Such a key represents a running process. If it were restored without the lease, it would never expire.
 * - A waiter's key for a lock or election is not restored. It is recognized by the lease ID at the end of its name. Its
 *   owner has stopped waiting, so the key would block all other waiters for as long as the lease lives.
 */
function leaseRefusalOf(deleted: DeletedKey, leased: UndeletePolicy["leased"]): KeyOutcome | null {
  const { key, lease } = deleted.before;
  if (lease === 0n || leased === "all") return null;

  if (!deleted.isLeaseAlive) {
    const wasCutShort = !deleted.hasExpired && leased !== "none";
    return wasCutShort ? outcomeOfEndedLease(lease) : "lease-ended";
  }
  if (isWaiterKey({ key: latin1Text(key), lease })) return "lock";

  return leased === "living" ? null : "leased";
}

/** For a key that a client has deleted. A one-write lease ends with its key, and would otherwise have gone on. */
export function outcomeOfEndedLease(lease: bigint): KeyOutcome {
  return isOneWriteLease(lease) ? "ttl-lost" : "lease-ended";
}
