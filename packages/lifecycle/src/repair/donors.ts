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
   * True if the member was started with --join-secret. Such a member must stop waiting for a database, and ask for a
   * join token instead. The reason is that a member tells machines without data that a cluster exists only once it is
   * asking for a token.
   */
  readonly hasSecret: boolean;
}

/**
 * Returns true if a member with a corrupt database should keep waiting, without a time limit, for another member to
 * respond and supply an intact database. A healthy member waits in the same way for the other members to elect a
 * leader.
 */
export function waitsForDonors({ canRun, forcesNewCluster, hasSecret }: RepairFacts): boolean {
  return !canRun && !forcesNewCluster && !hasSecret;
}
