/**
 * Detects a stranded member: a member that was new or down while the rest of its cluster stopped in favor of a
 * competing cluster, such as a separate recovery of the same data (history.ts).
 *
 * Such a member cannot apply the usual rule for which cluster stops. It does not yet know how its own cluster began, or
 * whether clients have written to that cluster, and no leader is left to tell it. Instead it notices that its former
 * peers now belong to the other cluster.
 */
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";

/**
 * Checks whether this member's peers have left it behind and switched to a competing cluster: a separate recovery of
 * the same data. Returns a peer URL of that cluster, or null. `outcomes` are the responses from the other members'
 * URLs.
 *
 * For a learner, any recovered cluster counts as competing. The reason is that a learner with an empty WAL does not yet
 * know the ancestors of its own cluster. A learner also has no vote to lose.
 */
export function rivalAmong(
  own: Pick<Profile, "clusterId" | "replaces">,
  isLearner: boolean,
  outcomes: readonly InquiryOutcome[],
): string | null {
  if (outcomes.some(({ kind }) => kind === "earlierRelease")) return null;
  const profiles = outcomes.flatMap((outcome) => (outcome.kind === "answered" ? [outcome.answer.from] : []));
  if (profiles.some(({ clusterId }) => clusterId === own.clusterId)) return null;
  // A cluster that was created to replace this member's cluster does not count as a competitor. That cluster fences the
  // old members itself, and may take them in as its own members.
  const isRival = ({ clusterId, hasLeader, replaces }: Profile): boolean =>
    hasLeader &&
    !replaces.includes(own.clusterId) &&
    !own.replaces.includes(clusterId) &&
    replaces.some((id) => isLearner || own.replaces.includes(id));
  return profiles.find(isRival)?.claim.peerUrl ?? null;
}

/**
 * Returns true if a member that outlived the rest of its cluster may hold acknowledged writes. Any Raft log entry
 * counts, because such a member cannot find out which of its entries were committed.
 */
export function mayHoldWrites({ position }: Pick<Profile, "position">): boolean {
  return position.lastEntry.index > 0;
}
