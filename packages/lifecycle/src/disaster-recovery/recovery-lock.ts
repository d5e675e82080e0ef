/**
 * Ensures that only one disaster recovery command (`cluster rescue` or `cluster restore`) at a time moves a cluster's
 * running members into a new cluster. If commands ran on members A and B at once, A's new cluster would wait for B and
 * B's would wait for A, and neither would reach a quorum.
 *
 * 1. A command prepares its new data directory.
 * 2. It locks each member that it moves, in member ID order. If two commands see the same members, exactly one gets all
 *    locks. If they share any member, at most one does.
 * 3. It schedules the new data directory for use.
 *
 * There is no unlock request: either the lock expires, or the locked member restarts in the new cluster. After that
 * restart the member still counts as locked until the other members have started, for at most the lock's TTL.
 */
import { assert } from "@quorate/platform";

/**
 * The TTL of the lock that a disaster recovery command takes on a member. The TTL exceeds the longest time that a
 * running member might need to restart with the recovered data.
 */
export const RECOVERY_LOCK_MS = 30_000;

export type LockAnswer =
  | { readonly kind: "granted" }
  /**
   * Another recovery command holds the lock. `holder` is the peer URL of the member on whose machine that command runs;
   * null if unknown.
   */
  | { readonly kind: "held"; readonly holder: string | null; readonly remainingMs: number }
  /** The member already belongs to a new cluster. */
  | { readonly kind: "replaced" }
  | { readonly kind: "unreachable"; readonly message: string };

/**
 * An in-memory lock on one member, which lets only one disaster recovery command at a time move the member into a new
 * cluster.
 */
export class RecoveryLock {
  #holder = "";
  #expiresMs = Number.NEGATIVE_INFINITY;
  readonly #openedMs: number;

  /** `openedMs`: when the member was opened. All times are monotonic. */
  constructor(openedMs: number) {
    this.#openedMs = openedMs;
  }

  /**
   * Tries to lock this member for a disaster recovery command. `holder` identifies the member on whose data directory
   * the command runs. The same holder may take the lock again, because only one command at a time can run on that
   * directory. `isForming` is true while a cluster created by an earlier recovery is still waiting for one of its
   * members to start.
   */
  take(holder: string, nowMs: number, isForming: boolean): Extract<LockAnswer, { kind: "granted" | "held" }> {
    assert(holder !== "", "a lock has a holder");
    const formingMs = isForming ? this.#openedMs + RECOVERY_LOCK_MS - nowMs : 0;
    if (formingMs > 0) return { kind: "held", holder: null, remainingMs: formingMs };
    if (holder !== this.#holder && nowMs < this.#expiresMs) {
      return { kind: "held", holder: this.#holder, remainingMs: this.#expiresMs - nowMs };
    }
    assert(holder === this.#holder || nowMs >= this.#expiresMs, "a lock changes its holder only when it has expired");
    this.#holder = holder;
    this.#expiresMs = nowMs + RECOVERY_LOCK_MS;
    return { kind: "granted" };
  }
}

/**
 * Acquires the recovery locks of all `members`. Resolves with null, or with a message that explains why the command
 * must abort.
 */
export async function takeRecoveryLocks<Member extends { readonly id: bigint; readonly name: string }>(
  members: readonly Member[],
  take: (member: Member) => Promise<LockAnswer>,
): Promise<string | null> {
  for (const member of members.toSorted((a, b) => (a.id < b.id ? -1 : 1))) {
    const answer = await take(member);
    if (answer.kind === "granted") continue;
    if (answer.kind === "replaced") return `another rescue or restore has just taken ${member.name} into a new cluster`;
    if (answer.kind === "unreachable") return `${member.name} no longer answers (${answer.message})`;
    const seconds = Math.ceil(answer.remainingMs / 1000);
    const where = answer.holder === null ? "" : ` at ${answer.holder}`;
    return `another rescue or restore is under way${where}; if that one was interrupted, try again in ${seconds} s`;
  }
  return null;
}
