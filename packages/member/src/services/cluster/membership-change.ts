/**
 * Lets the leader carry out a multi-step membership change without an operator, for example for a new machine that
 * presented a join token. It follows the same plan as the CLI (health/src/membership-plan.ts). The leader keeps no
 * state for this: the requester polls until the change is done, and polls the new leader after an election.
 */
import { ERRORS, type ErrorKind } from "@quorate/api";
import {
  type Change,
  FAR_BEHIND_ENTRIES,
  type MemberState,
  nextStep,
  stepText,
  UNCHECKED_WITNESS,
} from "@quorate/health";
import { idText } from "@quorate/membership";
import type { MemberView } from "../../member-view.ts";
import { witnessReportOf } from "../maintenance/health-report.ts";
import { Reconfiguration } from "./cluster.ts";

export type MembershipChangeOutcome =
  | { readonly kind: "done" }
  /** This member is not the leader, and only the leader knows the other members' replication progress. */
  | { readonly kind: "not leader" }
  /** The membership change cannot proceed yet. `why` is a human-readable explanation. */
  | { readonly kind: "not yet"; readonly why: string };

/**
 * Performs all steps of the membership change that are possible right now, then calls `done` once. This function does
 * not add learners. The caller adds them, because the caller knows their IDs.
 */
export function advanceMembershipChange(
  member: MemberView,
  change: Change,
  done: (outcome: MembershipChangeOutcome) => void,
): void {
  if (!member.consensus.isLeader) return done({ kind: "not leader" });
  const step = nextStep(membersSeenByLeader(member), change);
  const resume = (_members: unknown, error: ErrorKind | "NotLeader" | null, message?: string): void => {
    if (error === "NotLeader") done({ kind: "not leader" });
    else if (error !== null) done({ kind: "not yet", why: message ?? ERRORS[error].message });
    // Continue in the next event-loop turn, because the entry is still being applied.
    else member.options.timers.nextTurn(() => advanceMembershipChange(member, change, done));
  };
  switch (step.kind) {
    case "done":
      return done(step);
    case "refused":
      return done({ kind: "not yet", why: step.why });
    case "add":
    case "wait":
    case "wait-for-key":
      return done({ kind: "not yet", why: stepText(step) });
    case "promote":
      new Reconfiguration(member).promote(idOf(step.member), null, resume);
      break;
    case "remove":
      new Reconfiguration(member).remove(idOf(step.member), null, resume);
      break;
    case "hand-over":
      member.leadership.transfer(idOf(step.to), member.requestTimeoutMs, () => done({ kind: "not leader" }));
      break;
    default:
      return step satisfies never;
  }
  member.flush();
}

/**
 * The leader does not know who holds the built-in CA's key. A voter that it removes keeps that key unless another voter
 * holds it (lifecycle/src/pki/key-handover.ts). Nor does it know whether the other members can reach the witness.
 */
function membersSeenByLeader(member: MemberView): MemberState[] {
  const { id: ownId, state, consensus, network } = member;
  const { progress, commitIndex } = consensus;
  const ownView = witnessReportOf(member) ?? undefined;
  return state.membership.members().map(({ id, name, peerUrls, clientUrls, isLearner }) => {
    const isLeader = id === ownId;
    const isReachable = isLeader || network.activeSinceMs(id) !== null;
    const match = progress.find((each) => each.id === id)?.match ?? 0;
    const isCaughtUp = isReachable && clientUrls.length > 0 && commitIndex - match < FAR_BEHIND_ENTRIES;
    const witness = isLeader ? ownView : ownView && UNCHECKED_WITNESS;
    const isUnfit = member.fitness.isImpaired(id);
    return { id: idText(id), name, peerUrls, isLearner, isLeader, isReachable, isCaughtUp, isUnfit, witness };
  });
}

function idOf({ id }: MemberState): bigint {
  return BigInt(`0x${id}`);
}
