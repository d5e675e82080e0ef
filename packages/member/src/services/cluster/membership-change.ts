/**
 * The leader carries out a change of members by itself, by the same plan as the commands (health/src/membership-plan.ts): for a machine that has
 * come by an invitation, which nobody has to watch. It keeps no state, so whoever wants the change asks until it is made, and after an
 * election asks the next leader.
 */
import { ERRORS, type ErrorKind } from "@quorate/api";
import { type Change, FAR_BEHIND_ENTRIES, type MemberState, nextStep, stepText } from "@quorate/health";
import { idText } from "@quorate/membership";
import type { MemberView } from "../../member-view.ts";
import { Reconfiguration } from "./cluster.ts";

export type MembershipChangeOutcome =
  | { readonly kind: "done" }
  /** Only the leader knows how far the others are. */
  | { readonly kind: "not leader" }
  /** `why`: for people. */
  | { readonly kind: "not yet"; readonly why: string };

/** Takes all steps that need no waiting, and calls back once. Learners are added by the caller, who knows their ids. */
export function advanceMembershipChange(
  member: MemberView,
  change: Change,
  done: (outcome: MembershipChangeOutcome) => void,
): void {
  if (!member.consensus.isLeader) return done({ kind: "not leader" });
  const step = nextStep(membersSeenByLeader(member), change);
  const resume = (_members: unknown, error: ErrorKind | "NotLeader" | null): void => {
    if (error === "NotLeader") done({ kind: "not leader" });
    else if (error !== null) done({ kind: "not yet", why: ERRORS[error].message });
    // Not now: the entry is still being applied.
    else member.options.timers.nextTurn(() => advanceMembershipChange(member, change, done));
  };
  switch (step.kind) {
    case "done":
      return done(step);
    case "refused":
      return done({ kind: "not yet", why: step.why });
    case "add":
    case "wait":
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

function membersSeenByLeader({ id: ownId, state, consensus, network }: MemberView): MemberState[] {
  const { progress, commitIndex } = consensus;
  return state.membership.members().map(({ id, name, peerUrls, clientUrls, isLearner }) => {
    const isLeader = id === ownId;
    const isReachable = isLeader || network.activeSinceMs(id) !== null;
    const match = progress.find((each) => each.id === id)?.match ?? 0;
    const isCaughtUp = isReachable && clientUrls.length > 0 && commitIndex - match < FAR_BEHIND_ENTRIES;
    return { id: idText(id), name, peerUrls, isLearner, isLeader, isReachable, isCaughtUp };
  });
}

function idOf({ id }: MemberState): bigint {
  return BigInt(`0x${id}`);
}
