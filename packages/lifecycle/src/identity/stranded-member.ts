/**
 * Detects a stranded member: one that was new or down when its cluster yielded to a rival history (history.ts), before
 * the member had the history or knew whether it was used. No leader is left to notify it. It detects this once the
 * members that admitted it have switched to the other cluster.
 */
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";

/**
 * Returns the peer URL of the rival cluster; null unless the member is stranded. `outcomes` are the responses from the
 * other members' URLs. A learner with an empty WAL does not know its lineage yet, and has no vote to lose.
 */
export function rivalAmong(
  own: Pick<Profile, "clusterId" | "replaces">,
  isLearner: boolean,
  outcomes: readonly InquiryOutcome[],
): string | null {
  if (outcomes.some(({ kind }) => kind === "earlierRelease")) return null;
  const profiles = outcomes.flatMap((outcome) => (outcome.kind === "answered" ? [outcome.answer.from] : []));
  if (profiles.some(({ clusterId }) => clusterId === own.clusterId)) return null;
  // A cluster that replaces this cluster is no rival: it fences the old members itself, and may carry them over.
  const isRival = ({ clusterId, hasLeader, replaces }: Profile): boolean =>
    hasLeader &&
    !replaces.includes(own.clusterId) &&
    !own.replaces.includes(clusterId) &&
    replaces.some((id) => isLearner || own.replaces.includes(id));
  return profiles.find(isRival)?.claim.peerUrl ?? null;
}

/**
 * Returns true if a stranded member may hold acknowledged writes. It cannot find out which of its entries were
 * committed.
 */
export function mayHoldWrites({ position }: Pick<Profile, "position">): boolean {
  return position.lastEntry.index > 0;
}
