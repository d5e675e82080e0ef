/**
 * Decides from which members (donors) a member with a corrupt database requests an intact one, and how long it waits
 * for them.
 */
import type { CachedMemberList } from "../directory/member-list-cache.ts";

/**
 * Returns the peer URLs of each member that could supply an intact database (a donor). These are the other members in
 * the cached member list, or in --initial-cluster if there is no cached list.
 */
export function donorsOf(
  memberList: Pick<CachedMemberList, "memberId" | "members"> | null,
  initialCluster: readonly { readonly peerUrls: readonly string[] }[],
  ownUrls: readonly string[],
): (readonly string[])[] {
  const known = memberList?.members.length ? memberList.members.filter(({ id }) => id !== memberList.memberId) : null;
  // Exclude this member's own URLs. If the member was started with different URLs than the member list has for it, it
  // would otherwise wait for a database from itself.
  return (known ?? initialCluster)
    .map(({ peerUrls }) => peerUrls)
    .filter((urls) => !urls.some((url) => ownUrls.includes(url)));
}

export interface RepairFacts {
  /** The member can serve in spite of the corruption. */
  readonly canRun: boolean;
  readonly forcesNewCluster: boolean;
  /**
   * True if the member was started with --join-secret. Such a member must not wait indefinitely for an intact database,
   * but go on to request a join token. Only while it requests a token does it tell other machines, which have no data,
   * that a cluster already exists.
   */
  readonly hasSecret: boolean;
}

/**
 * A member with a corrupt database asks the other members for an intact one. Returns true if it should keep waiting for
 * their response without a time limit, just as a healthy member waits for a leader to be elected.
 */
export function waitsForDonors({ canRun, forcesNewCluster, hasSecret }: RepairFacts): boolean {
  return !canRun && !forcesNewCluster && !hasSecret;
}
