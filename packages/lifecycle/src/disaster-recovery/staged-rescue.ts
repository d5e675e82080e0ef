/**
 * Decides whether a staged rescue is withdrawn. It may have been prepared long before its member takes it. If the old cluster has got a
 * quorum back meanwhile, it may have acknowledged writes that the rescued copy lacks, and the new cluster would fence it.
 */
import { hasMajority } from "@quorate/health";
import type { Member } from "@quorate/member";
import { NO_NODE } from "@quorate/raft";

export interface OldMemberView {
  readonly isLearner: boolean;
  /** Something that may be this member accepts connections at its peer URL. */
  readonly isReachable: boolean;
  /** It has reported a leader. */
  readonly hasLeader: boolean;
}

/** At the start of the rescued member. `members`: all of the old cluster; the one that starts does not answer. */
export function isRescueObsolete(members: readonly OldMemberView[]): boolean {
  return members.some(({ hasLeader }) => hasLeader) || hasMajority(members);
}

/** For a running member that finds a staged rescue, which is withdrawn if this is true. */
export function hasLiveLeader({ consensus, network }: Pick<Member, "consensus" | "network">): boolean {
  // A learner remembers a leader that is gone.
  return consensus.isLeader || (consensus.leader !== NO_NODE && network.activeSinceMs(consensus.leader) !== null);
}
