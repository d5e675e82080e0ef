/**
 * Decides whether to cancel a rescue whose new data directory is staged but not yet in use. The directory may have been
 * prepared long before its member switches to it. If the old cluster has regained a quorum in the meantime, that
 * cluster may have acknowledged writes that the rescued data lacks, and the new cluster would fence it.
 */
import { hasMajority } from "@quorate/health";
import type { Member } from "@quorate/member";
import { NO_NODE } from "@quorate/raft";

export interface OldMemberView {
  readonly isLearner: boolean;
  /** True if a process that may be this member accepts connections at its peer URL. */
  readonly isReachable: boolean;
  /** True if the member has reported a leader. */
  readonly hasLeader: boolean;
}

/**
 * Returns true if the old cluster has a leader or a reachable quorum. Called when the rescued member starts. `members`
 * has all old members; the starting member counts as unreachable.
 */
export function isRescueObsolete(members: readonly OldMemberView[]): boolean {
  return members.some(({ hasLeader }) => hasLeader) || hasMajority(members);
}

/**
 * Returns true if this running member is the leader or is connected to the leader. A pending rescue is then canceled.
 */
export function hasLiveLeader({ consensus, network }: Pick<Member, "consensus" | "network">): boolean {
  // Require an active connection to the leader, because a learner keeps reporting a leader that is gone.
  return consensus.isLeader || (consensus.leader !== NO_NODE && network.activeSinceMs(consensus.leader) !== null);
}
