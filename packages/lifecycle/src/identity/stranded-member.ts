/**
 * Detects a stranded member: a member whose cluster stopped in favor of a competing history (history.ts) while the
 * member was new or down. Such a member did not yet know its own history, or whether clients had written to that
 * history, and no leader is left to notify it. The member detects its situation once the members that admitted it have
 * switched to the other cluster.
 */
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";

/**
 * Returns a peer URL of the competing cluster to which this member's peers have switched; null if they have not left
 * this member stranded. `outcomes` are the responses from the other members' URLs. A learner with an empty WAL does not
 * yet know which clusters its cluster descends from, and has no vote to lose.
 */
export function rivalAmong(
  own: Pick<Profile, "clusterId" | "replaces">,
  isLearner: boolean,
  outcomes: readonly InquiryOutcome[],
): string | null {
  if (outcomes.some(({ kind }) => kind === "earlierRelease")) return null;
  const profiles = outcomes.flatMap((outcome) => (outcome.kind === "answered" ? [outcome.answer.from] : []));
  if (profiles.some(({ clusterId }) => clusterId === own.clusterId)) return null;
  // A cluster that has replaced this member's cluster does not count as a competitor: that cluster fences the old
  // members itself, and may carry them over.
  const isRival = ({ clusterId, hasLeader, replaces }: Profile): boolean =>
    hasLeader &&
    !replaces.includes(own.clusterId) &&
    !own.replaces.includes(clusterId) &&
    replaces.some((id) => isLearner || own.replaces.includes(id));
  return profiles.find(isRival)?.claim.peerUrl ?? null;
}

/**
 * Returns true if a member whose cluster has stopped without it may hold acknowledged writes. Such a member cannot find
 * out which of its entries were committed.
 */
export function mayHoldWrites({ position }: Pick<Profile, "position">): boolean {
  return position.lastEntry.index > 0;
}
