/**
 * Detects a stranded member. For example, a failed cluster is recovered twice, as clusters X and Y, and only Y may
 * continue (history.ts). The members of X stop and switch to Y. But member A of X is new or down at that time, and
 * misses the switch: A is stranded.
 *
 * A cannot apply the usual rule for which cluster stops. It does not yet know how X began, or whether clients have
 * written to X, and X has no leader left to ask. Instead, A notices that the processes at its peers' addresses belong
 * to Y.
 */
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";

/**
 * Checks whether this member's peers have left it behind, and switched to a second cluster that was recovered from the
 * same data. Returns a peer URL of that second cluster, or null. `outcomes` are the responses from the peers' URLs.
 *
 * A voter requires that both clusters replaced the same old cluster. A learner skips that test, because with an empty
 * WAL it does not yet know which clusters its own has replaced. A learner also has no vote to lose.
 */
export function rivalAmong(
  own: Pick<Profile, "clusterId" | "replaces">,
  isLearner: boolean,
  outcomes: readonly InquiryOutcome[],
): string | null {
  if (outcomes.some(({ kind }) => kind === "earlierRelease")) return null;
  const profiles = outcomes.flatMap((outcome) => (outcome.kind === "answered" ? [outcome.answer.from] : []));
  if (profiles.some(({ clusterId }) => clusterId === own.clusterId)) return null;
  // Ignore a cluster that disaster recovery created to replace this member's cluster. Such a cluster fences the old
  // members itself, and may take them in as its own members.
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
