/**
 * A member may be new, or down, when its cluster yields to a rival (history.ts), before it has the history, or knows whether that is used.
 * No leader is left to tell it. It finds that out when the members that admitted it have gone over to the other cluster.
 */
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";

/**
 * The peer URL at which the rival goes on; null unless the member is stranded. `outcomes` are those at the other members' URLs. A learner
 * with an empty WAL does not know its lineage yet, and has no vote to forget.
 */
export function rivalAmong(
  own: Pick<Profile, "clusterId" | "replaces">,
  isLearner: boolean,
  outcomes: readonly InquiryOutcome[],
): string | null {
  if (outcomes.some(({ kind }) => kind === "earlierRelease")) return null;
  const profiles = outcomes.flatMap((outcome) => (outcome.kind === "answered" ? [outcome.answer.from] : []));
  if (profiles.some(({ clusterId }) => clusterId === own.clusterId)) return null;
  // A cluster that replaces this one fences its members by itself, and may take them along.
  const isRival = ({ clusterId, hasLeader, replaces }: Profile): boolean =>
    hasLeader &&
    !replaces.includes(own.clusterId) &&
    !own.replaces.includes(clusterId) &&
    replaces.some((id) => isLearner || own.replaces.includes(id));
  return profiles.find(isRival)?.claim.peerUrl ?? null;
}

/** Whether a stranded member may hold acknowledged writes. Nobody can tell it which of its entries were committed. */
export function mayHoldWrites({ position }: Pick<Profile, "position">): boolean {
  return position.lastEntry.index > 0;
}
