/** Decides whether a member whose files are of no use may issue a join token for itself, should wait for that, or needs an operator. */
import { assert } from "@quorate/platform";

export interface PeerView {
  readonly id: bigint;
  readonly isLearner: boolean;
  /** It has answered, and has named a leader. */
  readonly hasLeader: boolean;
}

/**
 * `members`: the member list that another member has sent, or else the last one that this member knew.
 * "never": the member was removed, or the other voters are no quorum without it, so that no wait would help. Or it `isElsewhere`, at
 * another URL than the list has: the machine may be a clone, which must not make itself a further voter.
 */
export function whenToRejoin(
  memberId: bigint,
  members: readonly PeerView[],
  isElsewhere = false,
): "now" | "later" | "never" {
  const own = members.find(({ id }) => id === memberId);
  if (own === undefined || isElsewhere) return "never";
  assert(!own.hasLeader, "a member that rejoins takes no part in its cluster");
  const voters = members.filter(({ isLearner }) => !isLearner);
  const quorum = Math.floor(voters.length / 2) + 1;
  if (voters.filter((each) => each !== own).length < quorum) return "never";
  return voters.filter(({ hasLeader }) => hasLeader).length >= quorum ? "now" : "later";
}
