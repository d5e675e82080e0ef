/** Decides which members are asked for an intact database by a member whose own is corrupt, and for how long. */
import type { CachedMemberList } from "../directory/member-list-cache.ts";

/** The peer URLs of each donor: the other members of the cached member list, or of --initial-cluster if there is no such list. */
export function donorsOf(
  roster: Pick<CachedMemberList, "memberId" | "members"> | null,
  initialCluster: readonly { readonly peerUrls: readonly string[] }[],
  ownUrls: readonly string[],
): (readonly string[])[] {
  const known = roster?.members.length ? roster.members.filter(({ id }) => id !== roster.memberId) : null;
  // A member that was started with other URLs than the list has would wait for itself.
  return (known ?? initialCluster)
    .map(({ peerUrls }) => peerUrls)
    .filter((urls) => !urls.some((url) => ownUrls.includes(url)));
}

export interface RepairFacts {
  /** The member can serve in spite of the corruption. */
  readonly canRun: boolean;
  readonly forcesNewCluster: boolean;
  /** --join-secret: the machine has to tell empty ones that a cluster exists, which it does while it waits for a join token. */
  readonly hasSecret: boolean;
}

/** Whether the member waits for as long as no donor answers at all, as it would wait for the others to elect a leader. */
export function waitsForDonors({ canRun, forcesNewCluster, hasSecret }: RepairFacts): boolean {
  return !canRun && !forcesNewCluster && !hasSecret;
}
