/**
 * Counts a cluster's votes, including the witness's, for the diagnosis and the planner of membership changes. A witness
 * always raises the number of votes, but gives its own only through a voter that can use it.
 */
import { isReachable } from "./findings/finding.ts";
import type { ReportedMember } from "./report.ts";
import type { WitnessReport } from "./witness-report.ts";

/** The state of a member that matters for the quorum. */
export interface VoterState {
  readonly isLearner: boolean;
  readonly isReachable: boolean;
  /** The member's view of the witness. The cluster has a witness if any member has one. */
  readonly witness?: Pick<WitnessReport, "problem" | "isSlow" | "isEngaged" | "lacksWritesOf"> | undefined;
}

/** The view with which to ask whether members that cannot report would have a quorum if their witness works. */
export const PRESUMED_WITNESS: VoterState["witness"] = { problem: null, isEngaged: false };

/** The view of a member whose access to the witness is unknown. */
export const UNCHECKED_WITNESS: VoterState["witness"] = { problem: "unchecked", isEngaged: false };

/**
 * - "standby": every reachable voter can use the witness, so it makes up for whichever voter fails.
 * - "engaged": it votes only for the leader that commits with it, which needs no access to the storage for that.
 * - "partial": only some of the reachable voters can use it, or its storage is slow.
 * - "unavailable": no reachable voter is known to be able to use it.
 */
export type WitnessState = "standby" | "engaged" | "partial" | "unavailable";

export interface Quorum {
  /** The number of voting members. A witness is not a member. */
  readonly voters: number;
  /** The number of voting members that writes need, given the witness's state. */
  readonly needed: number;
  readonly reachable: number;
  /** The number of additional failures that the cluster tolerates, whichever voters fail; 0 without a quorum. */
  readonly survives: number;
  /** Absent if the cluster has no witness. */
  readonly witness?: WitnessState;
}

export function countVotes(members: readonly VoterState[]): Quorum {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const reachable = voters.filter((each) => each.isReachable && each.witness?.problem !== "old data").length;
  const witness = members.some((each) => each.witness !== undefined) ? witnessStateOf(voters) : undefined;
  const counted = { voters: voters.length, ...(witness && { witness }) };
  const { majority } = votesOf(counted);
  return {
    ...counted,
    needed: majority - Number(witness !== undefined && witness !== "unavailable"),
    reachable,
    survives: Math.max(0, reachable + Number(witness === "standby") - majority),
  };
}

/** Returns the number of votes in Raft's configuration, and how many of them are a quorum. */
export function votesOf({ voters, witness }: Pick<Quorum, "voters" | "witness">): Record<"total" | "majority", number> {
  const total = voters + Number(witness !== undefined);
  return { total, majority: Math.floor(total / 2) + 1 };
}

/** Decides whether the witness counts. A voter that a plan stops is unreachable, but still has its view. */
function witnessStateOf(voters: readonly VoterState[]): WitnessState {
  const engaged = voters.filter(({ witness }) => witness?.isEngaged);
  if (engaged.length > 0) return engaged.some((each) => each.isReachable) ? "engaged" : "unavailable";
  // A member that has not noticed a rollback would use the record, which may have forgotten an engagement.
  if (voters.some(({ witness }) => witness?.problem === "rolled back")) return "unavailable";
  const running = voters.filter((each) => each.isReachable);
  const able = running.filter(({ witness }) => witness?.problem === null && witness.lacksWritesOf === undefined);
  if (able.length === 0) return "unavailable";
  return able.length === running.length && !able.some(({ witness }) => witness?.isSlow) ? "standby" : "partial";
}

type Reporter = Pick<ReportedMember, "report">;

/**
 * Returns the member's view of the cluster's current witness; undefined if there is none. The view is "unchecked" if the
 * member has sent no report, or does not know that witness yet.
 */
export function witnessViewOf({ report }: Reporter, members: readonly Reporter[]): WitnessReport | undefined {
  const reports = members.flatMap((each) => each.report ?? []);
  // A report without `lastEntry` was made up from a Status response, which never names a witness.
  const [newest] = reports
    .filter(({ witness, lastEntry }) => witness !== undefined || lastEntry !== undefined)
    .sort((a, b) => b.appliedIndex - a.appliedIndex);
  if (newest?.witness === undefined) return undefined;
  const { id, location } = newest.witness;
  // A member that has bootstrapped again on an empty disk has only entries of term 1.
  const isWiped = report?.leader === null && report.lastEntry?.term === 1;
  if (report?.witness?.id !== id)
    return { id, location, problem: isWiped ? "old data" : "unchecked", isEngaged: false };
  // A follower reads the record only every few seconds, so its leader knows better whether the witness is released.
  const { lacksWritesOf, ...released } = report.witness;
  const leader = reports.find((each) => each.id === report.leader && each.leader === each.id);
  const isStale = leader?.id === lacksWritesOf && leader?.witness?.problem === null && !leader.witness.isEngaged;
  return isStale ? released : report.witness;
}

export function quorumOf(members: readonly ReportedMember[]): Quorum {
  return countVotes(
    members.map((member) => ({
      isLearner: member.isLearner,
      isReachable: isReachable(member),
      witness: witnessViewOf(member, members),
    })),
  );
}
