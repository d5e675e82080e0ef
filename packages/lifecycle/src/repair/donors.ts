/**
 * Decides from which members (donors) a member with a corrupt database requests an intact one, and how long it waits
 * for them.
 */
import type { CachedMemberList } from "../directory/member-list-cache.ts";

/** The peer URLs of each donor: the other members of the cached member list, or of --initial-cluster if there is no such list. */
export function donorsOf(
  memberList: Pick<CachedMemberList, "memberId" | "members"> | null,
  initialCluster: readonly { readonly peerUrls: readonly string[] }[],
  ownUrls: readonly string[],
): (readonly string[])[] {
  const known = memberList?.members.length ? memberList.members.filter(({ id }) => id !== memberList.memberId) : null;
  // Exclude this member's own URLs: if it was started with other URLs than the list has for it, it would wait for
  // itself.
  return (known ?? initialCluster)
    .map(({ peerUrls }) => peerUrls)
    .filter((urls) => !urls.some((url) => ownUrls.includes(url)));
}

export interface RepairFacts {
  /** The member can serve in spite of the corruption. */
  readonly canRun: boolean;
  readonly forcesNewCluster: boolean;
  /**
   * True with --join-secret. The machine must then tell machines without data that a cluster exists, which it does
   * while it waits for a join token.
   */
  readonly hasSecret: boolean;
}

/**
 * Returns true if the member waits indefinitely while no donor responds, as it would wait for the others to elect a
 * leader.
 */
export function waitsForDonors({ canRun, forcesNewCluster, hasSecret }: RepairFacts): boolean {
  return !canRun && !forcesNewCluster && !hasSecret;
}
