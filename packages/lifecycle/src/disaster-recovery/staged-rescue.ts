/**
 * Decides whether to cancel a pending `cluster rescue` (recovery from quorum loss). That command prepares a new data
 * directory, and the member might switch to the directory much later. If the old cluster has regained a quorum in the
 * meantime, it might have acknowledged writes that the prepared data lacks. Completing the rescue would then shut down
 * the old cluster, although that cluster works.
 */
import { hasMajority } from "@quorate/health";
import type { Member } from "@quorate/member";
import type { Member as Listed } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import type { RunningPeer } from "./surviving-members.ts";

/**
 * Returns true if a pending `cluster rescue` (recovery from quorum loss) is no longer needed, because the old cluster
 * has a leader or a reachable quorum. Called when the member is about to start on the recovered data. `members` has all
 * old members, and the starting member is not among the `running` ones.
 */
export function isRescueObsolete(members: readonly Listed[], running: readonly RunningPeer[]): boolean {
  const states = members.map((each) => ({ ...each, isReachable: running.some(({ member }) => member.id === each.id) }));
  return running.some(({ report }) => typeof report?.leader === "string") || hasMajority(states);
}

/**
 * Returns true if this running member is the leader or is connected to the leader. In that case a pending `cluster
 * rescue` (recovery from quorum loss) is canceled.
 */
export function hasLiveLeader({ consensus, network }: Pick<Member, "consensus" | "network">): boolean {
  // Require an active connection to the leader, because a learner keeps reporting a leader that is gone.
  return consensus.isLeader || (consensus.leader !== NO_NODE && network.activeSinceMs(consensus.leader) !== null);
}
