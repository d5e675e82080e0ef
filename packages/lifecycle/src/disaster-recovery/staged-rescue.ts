/**
 * Decides whether a staged rescue is withdrawn. It may have been prepared long before its member applies it. If the old
 * cluster has regained a quorum meanwhile, it may have acknowledged writes that the rescued copy lacks, and the new
 * cluster would fence it.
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

/** Returns true if a running member is the leader or is connected to it. A staged rescue is then withdrawn. */
export function hasLiveLeader({ consensus, network }: Pick<Member, "consensus" | "network">): boolean {
  // A learner remembers a leader that is gone.
  return consensus.isLeader || (consensus.leader !== NO_NODE && network.activeSinceMs(consensus.leader) !== null);
}
