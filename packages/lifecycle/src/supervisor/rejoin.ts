/**
 * Decides how a member with unusable files gets back into its cluster as a new member. There are three outcomes: the
 * member can create its own join token now, it must wait until it can create one, or it needs an operator.
 */
import { assert } from "@quorate/platform";

export interface PeerView {
  readonly id: bigint;
  readonly isLearner: boolean;
  /** True if the peer has responded and reported a leader. */
  readonly hasLeader: boolean;
}

/**
 * Returns when a member with unusable files may rejoin as a new member. `members` is the member list from a peer, or
 * else the last list that this member knew.
 *
 * "never" means that waiting cannot help: the member was removed, or the other voters have no quorum without it. The
 * result is also "never" if `isElsewhere` is true, meaning that the member runs at a different URL than the list has.
 * Such a machine may be a clone, which must not add itself as another voter.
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
