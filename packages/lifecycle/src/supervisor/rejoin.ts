/**
 * Decides how a member with unusable files gets back into its cluster as a new member. There are three outcomes: the
 * member can create its own join token now, it must wait until it can create one, or it needs an operator.
 */
import type { WitnessReport } from "@quorate/health";
import { idText } from "@quorate/membership";
import { assert } from "@quorate/platform";

export interface PeerView {
  readonly id: bigint;
  readonly isLearner: boolean;
  /** True if the peer has responded and reported a leader. */
  readonly hasLeader: boolean;
  /** True if a peer reports that this member has not completed a rotation of the CA. Default: false. */
  readonly hasOldCaKey?: boolean;
  /** The peer's view of the witness. Absent if the peer has not responded, or the cluster has no witness. */
  readonly witness?: Pick<WitnessReport, "isEngaged" | "lacksWritesOf"> | undefined;
}

/**
 * A member whose files are unusable must rejoin its cluster under a new ID. Returns when it can do that without an
 * operator:
 * - "now": a quorum of the voters reports a leader.
 * - "later": the other voters are enough for a quorum, but too few of them report a leader yet.
 * - "never": waiting cannot help, because the member was removed, the other voters are too few for a quorum, or the
 *   member has only an old CA's key, whose join tokens the cluster rejects.
 *
 * A witness counts as a voter, which reports a leader only while a peer leads with it. A peer's report of a leader is
 * not enough: that leader may have been this member, whose files then hold the only copy of its last writes. If the
 * witness rejects the only other voter for that reason, the result is "never". `hadWitness` is true if no peer has
 * responded, and the cluster had a witness when this member last ran.
 *
 * `members` is the member list from a peer, or else the last list that this member knew. `isElsewhere` is true if this
 * member runs at a different URL than that list has for it. The result is then "never", because this machine may be a
 * clone, which must not add itself as another voter.
 */
export function whenToRejoin(
  memberId: bigint,
  members: readonly PeerView[],
  isElsewhere = false,
  hadWitness = false,
): "now" | "later" | "never" {
  const own = members.find(({ id }) => id === memberId);
  if (own === undefined || isElsewhere) return "never";
  if (own.hasOldCaKey === true) return "never";
  assert(!own.hasLeader, "a member that rejoins takes no part in its cluster");
  const voters: Pick<PeerView, "hasLeader">[] = members.filter(({ isLearner }) => !isLearner);
  const views = members.flatMap(({ witness }) => witness ?? []);
  const isRejected = ({ isLearner, hasLeader, witness }: PeerView): boolean =>
    !isLearner && !hasLeader && witness?.lacksWritesOf === idText(memberId);
  if (voters.length === 2 && members.some(isRejected)) return "never";
  if (hadWitness || views.length > 0) voters.push({ hasLeader: views.some(({ isEngaged }) => isEngaged) });
  const quorum = Math.floor(voters.length / 2) + 1;
  if (voters.filter((each) => each !== own).length < quorum) return "never";
  return voters.filter(({ hasLeader }) => hasLeader).length >= quorum ? "now" : "later";
}
