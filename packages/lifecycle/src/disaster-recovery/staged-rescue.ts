/**
 * Decides whether to cancel a pending `cluster rescue` (recovery from quorum loss). That command prepares a new data
 * directory, and the member might switch to the directory much later. If the old cluster has regained a quorum in the
 * meantime, it might have acknowledged writes that the prepared data lacks. Completing the rescue would then shut down
 * the old cluster, although that cluster works.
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
 * Returns true if a pending `cluster rescue` (recovery from quorum loss) is no longer needed, because the old cluster
 * has a leader or a reachable quorum. Called when the member is about to start on the recovered data. `members` has all
 * old members, and the starting member counts as unreachable.
 */
export function isRescueObsolete(members: readonly OldMemberView[]): boolean {
  return members.some(({ hasLeader }) => hasLeader) || hasMajority(members);
}

/**
 * Returns true if this running member is the leader or is connected to the leader. In that case a pending `cluster
 * rescue` (recovery from quorum loss) is canceled.
 */
export function hasLiveLeader({ consensus, network }: Pick<Member, "consensus" | "network">): boolean {
  // Require an active connection to the leader, because a learner keeps reporting a leader that is gone.
  return consensus.isLeader || (consensus.leader !== NO_NODE && network.activeSinceMs(consensus.leader) !== null);
}
