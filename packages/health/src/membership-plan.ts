/**
 * Plans a membership change (adding, removing or replacing members) as a sequence of safe steps. The CLI, the console
 * and the leader all recompute the plan before each step, so an interrupted change resumes from its current state.
 *
 * To add a member:
 * 1. Add it as a learner.
 * 2. Wait until the learner has caught up.
 * 3. If a voter that is to be removed is down, remove that voter. Otherwise the promotion would raise the quorum size
 *    while that voter contributes nothing to the quorum.
 * 4. Promote the learner.
 *
 * To remove a member:
 * 1. If it holds a key of the built-in CA that no remaining voter holds, wait until one has fetched that key.
 * 2. If it is the leader, transfer the leadership.
 * 3. Remove the member.
 *
 * Invariants:
 * - A step is rejected unless a quorum of the voters is reachable after it. votes.ts decides whether a witness counts.
 * - A step is rejected if it makes the quorum depend on an unfit voter.
 * - A learner that reports being an observer, or that it cannot hold the data, is never promoted.
 * - A reachable voter is removed only after its replacement is a voter, unless the replacement needs its address.
 * - A reachable voter is not removed while it holds a CA key that all reachable remaining voters report lacking.
 */
import { assert } from "@quorate/platform/assert";
import { isUnfit } from "./fault-location.ts";
import { caReportOf } from "./findings/ca-rotation.ts";
import { promotionObstacleOf } from "./findings/database-quota.ts";
import { namedReportsOf } from "./findings/finding.ts";
import { FAR_BEHIND_ENTRIES } from "./findings/replication-lag.ts";
import { type ClusterReport, entriesBehind, isObserverMember, leaderOf, nameOf } from "./report.ts";
import { countVotes, UNCHECKED_WITNESS, type VoterState, votesOf, witnessViewOf } from "./votes.ts";

/** The state of a member that matters for planning. */
export interface MemberState extends VoterState {
  /** The member ID in hexadecimal. */
  readonly id: string;
  /** The member's name; "" until it has started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isLeader: boolean;
  /** True if the member has started and has nearly all of the leader's Raft log. */
  readonly isCaughtUp: boolean;
  /** True if the member answers, but says that it does not serve promptly. Default false. */
  readonly isUnfit?: boolean;
  /** Why a learner cannot hold the data, and what to do. It then does not count as caught up. */
  readonly obstacle?: string;
  /** True if the member is an observer that is in the member list as a learner. Default false. */
  readonly isObserver?: boolean;
  /**
   * The fingerprints of the built-in CA's current keys that the member holds; a rotation has two such keys. Undefined
   * if the member does not say: it is down, or has no built-in CA.
   */
  readonly caKeys?: readonly string[] | undefined;
}

export interface Change {
  /** The peer URL of each member that should end up as a voter. */
  readonly toAdd: readonly string[];
  /** The IDs of the members that should end up removed. */
  readonly toRemove: readonly string[];
  /**
   * Sets the order of steps when a voter that is down is replaced. If true, that voter is removed before its
   * replacement is added as a learner, as etcd requires. Default false: the learner is added first.
   */
  readonly removesFirst?: boolean;
}

export type Step =
  | { readonly kind: "add"; readonly peerUrl: string }
  | { readonly kind: "wait" | "promote" | "remove"; readonly member: MemberState }
  /** Wait until `member` has fetched the CA keys of `from`, which is removed next. */
  | { readonly kind: "wait-for-key"; readonly member: MemberState; readonly from: MemberState }
  | { readonly kind: "hand-over"; readonly member: MemberState; readonly to: MemberState };

export type NextStep = Step | { readonly kind: "done" } | { readonly kind: "refused"; readonly why: string };

export interface Plan {
  /** The steps. `text` describes a step and its effect on the quorum, for display. */
  readonly steps: readonly { readonly step: Step; readonly text: string }[];
  /** Why the plan stops before the change is complete; null if it completes. */
  readonly refusal: string | null;
}

/**
 * Converts a cluster report to the member states that planning needs. A member counts as caught up if it has nearly
 * reached the commit index that the cluster had in `earlier`, a slightly older report. `earlier` defaults to `report`.
 */
export function memberStatesOf(report: ClusterReport, earlier: ClusterReport = report): MemberState[] {
  const leader = leaderOf(report);
  // A member that lags in a rotation still holds a key that the others have deleted, and will never fetch.
  const currentKeys = Object.keys(caReportOf(report.members)?.heldKeys ?? {});
  return report.members.map((member) => {
    const { id, name, peerUrls, clientUrls, isLearner, kind } = member;
    const isReachable = kind === "reported" || kind === "foreign";
    const behind = entriesBehind(member, report, earlier) ?? FAR_BEHIND_ENTRIES;
    const obstacle = isLearner && promotionObstacleOf(member.report, namedReportsOf(report.members));
    const isCaughtUp = isReachable && clientUrls.length > 0 && behind < FAR_BEHIND_ENTRIES && !obstacle;
    const heldKeys = member.report?.ca?.heldKeys;
    const witness = witnessViewOf(member, report.members);
    return {
      id,
      name,
      peerUrls,
      isLearner,
      isLeader: member === leader,
      isReachable,
      isCaughtUp,
      isObserver: isObserverMember(member),
      caKeys: heldKeys && currentKeys.filter((key) => heldKeys[key] === true),
      ...(witness && { witness }),
      ...(isUnfit(member) && { isUnfit: true }),
      ...(obstacle && { obstacle }),
    };
  });
}

export function nextStep(members: readonly MemberState[], change: Change): NextStep {
  const step = wantedStep(members, change);
  if (step === null) return { kind: "done" };
  const observer = members.find(
    ({ id, isObserver, peerUrls }) =>
      isObserver && !change.toRemove.includes(id) && change.toAdd.some((url) => peerUrls.includes(url)),
  );
  if (observer !== undefined) {
    return {
      kind: "refused",
      why: `${memberName(observer)} is an observer, and cannot be promoted unless it is started without --observer`,
    };
  }
  if (!hasMajority(members)) return { kind: "refused", why: `now ${quorumText(members)}: nothing can be changed` };
  const after = membersAfter(members, step);
  if (!hasMajority(after))
    return { kind: "refused", why: `${stepText(step)}: after this step ${quorumText(after)}: refused` };

  if (hasFitMajority(members) && !hasFitMajority(after)) {
    const unfit = after.filter((each) => each.isUnfit).map(memberName);
    const effect = `writes would wait for ${unfit.join(", ")}, which "cluster status" reports as not serving`;
    return { kind: "refused", why: `${stepText(step)}: after this step ${effect}: refused` };
  }

  assert(step.kind !== "promote" || step.member.isObserver !== true, "an observer is never promoted");
  if (step.kind === "remove" && step.member.isReachable && !step.member.isLearner) {
    const isAdded = ({ peerUrls }: MemberState): boolean => change.toAdd.some((url) => peerUrls.includes(url));
    assert(!after.some((each) => each.isLearner && isAdded(each)), "a voter stays while its replacement is a learner");
    const voters = after.filter(({ isLearner, isReachable }) => !isLearner && isReachable);
    const isLost = (key: string): boolean => voters.every(({ caKeys }) => caKeys?.includes(key) === false);
    assert(voters.length === 0 || step.member.caKeys?.some(isLost) !== true, "a removal loses no CA key");
  }
  return step;
}

/** Returns all steps of the change, assuming that each succeeds and no member fails meanwhile. */
export function planOf(members: readonly MemberState[], change: Change): Plan {
  const steps: Plan["steps"][number][] = [];
  for (let now = members; ;) {
    const step = nextStep(now, change);
    if (step.kind === "done") return { steps, refusal: null };
    if (step.kind === "refused") return { steps, refusal: step.why };
    now = membersAfter(now, step);
    const changesVoters = step.kind === "promote" || (step.kind === "remove" && !step.member.isLearner);
    steps.push({
      step,
      text: changesVoters ? `${stepText(step)}: after this step ${quorumText(now)}` : stepText(step),
    });
  }
}

/**
 * True if `step` removes the last reachable one of the original voters: the voters in `before`, the membership when the
 * change began. After that step, clients that know only the original voters' addresses cannot reach the cluster.
 */
export function removesLastKnownVoter(
  step: Step,
  members: readonly MemberState[],
  before: readonly MemberState[],
): boolean {
  const knownUrls = before.flatMap(({ isLearner, peerUrls }) => (isLearner ? [] : peerUrls));
  const known = members.filter(
    ({ isLearner, isReachable, peerUrls }) =>
      !isLearner && isReachable && peerUrls.some((url) => knownUrls.includes(url)),
  );
  return step.kind === "remove" && known.length === 1 && known[0]!.id === step.member.id;
}

export function stepText(step: Step): string {
  switch (step.kind) {
    case "add":
      return `add ${placeOf(step.peerUrl)} as a learner, which has no vote`;
    case "wait":
      if (step.member.obstacle)
        return `wait until ${memberName(step.member)} can hold the data: ${step.member.obstacle}`;
      return `wait until ${memberName(step.member)} has caught up`;
    case "wait-for-key":
      return `wait until ${memberName(step.member)} has fetched the CA key from ${memberName(step.from)}`;
    case "promote":
      return `give ${memberName(step.member)} its vote`;
    case "remove":
      return `remove ${memberName(step.member)}`;
    case "hand-over":
      return `hand leadership from ${memberName(step.member)} to ${memberName(step.to)}`;
    default:
      return step satisfies never;
  }
}

/** Returns a quorum summary like "2 of 3 voters answer, and 2 are needed". */
export function quorumText(members: readonly VoterState[]): string {
  const quorum = countVotes(members);
  const { voters, reachable, needed, witness } = quorum;
  if (voters === 0) return "no voter is left";
  const answer = `${reachable} of ${voters === 1 ? "1 voter" : `${voters} voters`} ${reachable === 1 ? "answers" : "answer"}`;
  if (witness === undefined) return `${answer}, and ${needed} ${needed === 1 ? "is" : "are"} needed`;
  const { total, majority } = votesOf(quorum);
  return `${answer}, the witness ${needed < majority ? "counts" : "does not count"}, and ${majority} of ${total} votes are needed`;
}

export function hasMajority(members: readonly VoterState[]): boolean {
  const { reachable, needed } = countVotes(members);
  return reachable >= needed;
}

function hasFitMajority(members: readonly MemberState[]): boolean {
  return hasMajority(members.map((each) => ({ ...each, isReachable: each.isReachable && !each.isUnfit })));
}

/** The least useful members leave first. A fit leader is last, so that leadership changes at most once. */
function byRemovalOrder(a: MemberState, b: MemberState): number {
  return (
    Number(a.isReachable) - Number(b.isReachable) ||
    Number(!a.isUnfit) - Number(!b.isUnfit) ||
    Number(a.isLeader) - Number(b.isLeader)
  );
}

/** Returns the next step, without checking that it is safe; null if the change is complete. */
function wantedStep(members: readonly MemberState[], { toAdd, toRemove, removesFirst = false }: Change): Step | null {
  const staying = members.filter(({ id }) => !toRemove.includes(id));
  const leaving = members.filter(({ id }) => toRemove.includes(id)).sort(byRemovalOrder);
  const leave = (member: MemberState): Step => {
    const recipient = keyRecipient(member, members, toRemove);
    if (recipient !== undefined) return { kind: "wait-for-key", member: recipient, from: member };

    const successors = staying.filter((each) => !each.isLearner && each.isCaughtUp);
    const to = successors.find((each) => !each.isUnfit) ?? (member.isUnfit ? successors[0] : undefined);
    return member.isLeader && to !== undefined ? { kind: "hand-over", member, to } : { kind: "remove", member };
  };
  // Of the members to be removed, remove the learners first, because the number of learners is limited.
  const spare = leaving.find(({ isLearner }) => isLearner);
  if (spare !== undefined) return leave(spare);

  const down = leaving.find(({ isReachable }) => !isReachable);
  const learner = staying.find(({ isLearner, peerUrls }) => isLearner && toAdd.some((url) => peerUrls.includes(url)));
  if (learner !== undefined) {
    if (!learner.isCaughtUp) return { kind: "wait", member: learner };
    return down === undefined ? { kind: "promote", member: learner } : leave(down);
  }

  const missing = toAdd.filter((url) => !staying.some(({ peerUrls }) => peerUrls.includes(url)));
  const [peerUrl] = missing;
  const [first] = leaving;
  if (peerUrl === undefined) return first === undefined ? null : leave(first);
  const holder = leaving.find(({ peerUrls }) => peerUrls.includes(peerUrl));
  if (holder !== undefined) return leave(holder);
  if (down !== undefined && removesFirst) return leave(down);
  // When several members are replaced, alternate between adding a new member and removing an old one, so that the
  // cluster is at most one voter above its final size.
  return first?.isReachable === true && leaving.length > missing.length ? leave(first) : { kind: "add", peerUrl };
}

/** Returns the voter that must fetch a CA key before `leaving` is removed; undefined if the removal loses no key. */
function keyRecipient(
  leaving: MemberState,
  members: readonly MemberState[],
  toRemove: readonly string[],
): MemberState | undefined {
  // Nothing can be fetched from a voter that is down, and its removal leaves the key on its disk.
  if (leaving.isLearner || !leaving.isReachable) return undefined;
  const others = members.filter((each) => each !== leaving && !each.isLearner && each.isReachable);
  const staying = others.filter(({ id }) => !toRemove.includes(id));
  // Until the first new member votes, the voters that leave later have to carry the key.
  const candidates = staying.length > 0 ? staying : others;
  // A voter that does not report its keys would be awaited forever, so it counts as a holder.
  const isLacking = (key: string): boolean => candidates.every(({ caKeys }) => caKeys?.includes(key) === false);
  return leaving.caKeys?.some(isLacking) === true ? candidates[0] : undefined;
}

function membersAfter(members: readonly MemberState[], step: Step): readonly MemberState[] {
  if (step.kind === "add") {
    const { peerUrl } = step;
    const unstarted = { name: "", isLearner: true, isLeader: false, isReachable: false, isCaughtUp: false };
    const hasWitness = members.some(({ witness }) => witness !== undefined);
    const view = hasWitness && { witness: UNCHECKED_WITNESS };
    return [...members, { id: `at ${peerUrl}`, peerUrls: [peerUrl], ...unstarted, ...view }];
  }
  if (step.kind === "remove") return members.filter((member) => member !== step.member);
  if (step.kind === "hand-over") {
    // An engagement of the witness ends with the leader's term.
    return members.map((member) => ({
      ...member,
      isLeader: member === step.to,
      ...(member.witness && { witness: { problem: member.witness.problem, isEngaged: false } }),
    }));
  }
  if (step.kind === "wait-for-key") {
    const caKeys = [...(step.member.caKeys ?? []), ...(step.from.caKeys ?? [])];
    return members.map((member) => (member === step.member ? { ...member, caKeys } : member));
  }
  const changed = step.kind === "promote" ? { isLearner: false } : { isReachable: true, isCaughtUp: true };
  return members.map((member) => (member === step.member ? { ...member, ...changed } : member));
}

function memberName(member: MemberState): string {
  const [peerUrl] = member.peerUrls;
  return member.name === "" && peerUrl !== undefined ? placeOf(peerUrl) : nameOf(member);
}

/** Formats a peer URL as a short machine address: without the scheme, and without the default port. */
export function placeOf(peerUrl: string): string {
  return peerUrl.replace(/^[a-z]+:\/\//, "").replace(/:2380$/, "");
}
