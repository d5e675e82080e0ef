/**
 * From the members that a cluster has to those that it should have, one safe step after another. The commands, the console and the
 * leader itself all ask here, anew before each step, so a change that was interrupted goes on from wherever it has come.
 *
 *   one comes    add as a learner ─▶ wait until it has caught up ─▶ (remove voters that go and are down) ─▶ promote
 *   one goes     (hand leadership over) ─▶ remove
 *
 * Invariants:
 *  - after each step a majority of the voters answers; a step that would end otherwise is refused;
 *  - a learner that says it is an observer gets no vote;
 *  - a voter that answers goes only after its successor votes, unless the successor needs its address;
 *  - a voter that is down goes before another gets a vote, because it would raise the majority without ever being part of one.
 */
import { FAR_BEHIND_ENTRIES } from "./findings/replication-lag.ts";
import { type ClusterReport, entriesBehind, isObserving, leaderOf, nameOf } from "./report.ts";

/** A member, as far as a plan cares. */
export interface Seat {
  /** Hexadecimal. */
  readonly id: string;
  /** "" until it has started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
  readonly isLeader: boolean;
  readonly answers: boolean;
  /** It has started, and has nearly all of the leader's log. */
  readonly isCaughtUp: boolean;
  /** It is a learner that was started as an observer. Default false. */
  readonly isObserver?: boolean;
}

export interface Change {
  /** The peer URL of each member that should vote in the end and may not yet. */
  readonly comes: readonly string[];
  /** The ids of those that should be no members in the end. */
  readonly goes: readonly string[];
  /** The cluster takes no learner while a voter is down, as with etcd: one that goes is removed first. Default false. */
  readonly removesFirst?: boolean;
}

export type Step =
  | { readonly kind: "add"; readonly peerUrl: string }
  | { readonly kind: "wait" | "promote" | "remove"; readonly seat: Seat }
  | { readonly kind: "hand-over"; readonly seat: Seat; readonly to: Seat };

export type NextStep = Step | { readonly kind: "done" } | { readonly kind: "refused"; readonly why: string };

export interface Plan {
  /** `text`: the step and its arithmetic, for people. */
  readonly steps: readonly { readonly step: Step; readonly text: string }[];
  /** Why the steps end before the change is made; null if they don't. */
  readonly refusal: string | null;
}

/** `earlier`: a report of a moment before, whose commit index a member has to have reached. Default: the same. */
export function seatsOf(report: ClusterReport, earlier: ClusterReport = report): Seat[] {
  const leader = leaderOf(report);
  return report.members.map((member) => {
    const { id, name, peerUrls, clientUrls, isLearner, kind } = member;
    const answers = kind === "reported" || kind === "foreign";
    const behind = entriesBehind(member, report, earlier) ?? FAR_BEHIND_ENTRIES;
    const isCaughtUp = answers && clientUrls.length > 0 && behind < FAR_BEHIND_ENTRIES;
    return {
      id,
      name,
      peerUrls,
      isLearner,
      isLeader: member === leader,
      answers,
      isCaughtUp,
      isObserver: isObserving(member),
    };
  });
}

export function nextStep(seats: readonly Seat[], change: Change): NextStep {
  const step = wantedStep(seats, change);
  if (step === null) return { kind: "done" };
  const observer = seats.find(
    ({ id, isObserver, peerUrls }) =>
      isObserver && !change.goes.includes(id) && change.comes.some((url) => peerUrls.includes(url)),
  );
  if (observer !== undefined) {
    return {
      kind: "refused",
      why: `${seatName(observer)} is an observer, and gets no vote unless it is started without --observer`,
    };
  }
  if (!hasMajority(seats)) return { kind: "refused", why: `now ${arithmetic(seats)}: nothing can be changed` };
  const after = seatsAfter(seats, step);
  if (hasMajority(after)) return step;
  return { kind: "refused", why: `${stepText(step)}: after this step ${arithmetic(after)}: refused` };
}

/** All steps, if each goes well and no member fails meanwhile. */
export function planOf(seats: readonly Seat[], change: Change): Plan {
  const steps: Plan["steps"][number][] = [];
  for (let now = seats; ; ) {
    const step = nextStep(now, change);
    if (step.kind === "done") return { steps, refusal: null };
    if (step.kind === "refused") return { steps, refusal: step.why };
    now = seatsAfter(now, step);
    const changesVoters = step.kind === "promote" || (step.kind === "remove" && !step.seat.isLearner);
    steps.push({
      step,
      text: changesVoters ? `${stepText(step)}: after this step ${arithmetic(now)}` : stepText(step),
    });
  }
}

/** Whether `step` removes the last running voter whose address clients knew when the members were `before`. */
export function removesLastKnownVoter(step: Step, seats: readonly Seat[], before: readonly Seat[]): boolean {
  const knownUrls = before.flatMap(({ isLearner, peerUrls }) => (isLearner ? [] : peerUrls));
  const known = seats.filter(
    ({ isLearner, answers, peerUrls }) => !isLearner && answers && peerUrls.some((url) => knownUrls.includes(url)),
  );
  return step.kind === "remove" && known.length === 1 && known[0]!.id === step.seat.id;
}

export function stepText(step: Step): string {
  switch (step.kind) {
    case "add":
      return `add ${placeOf(step.peerUrl)} as a learner, which has no vote`;
    case "wait":
      return `wait until ${seatName(step.seat)} has caught up`;
    case "promote":
      return `give ${seatName(step.seat)} its vote`;
    case "remove":
      return `remove ${seatName(step.seat)}`;
    case "hand-over":
      return `hand leadership from ${seatName(step.seat)} to ${seatName(step.to)}`;
    default:
      return step satisfies never;
  }
}

/** "2 of 3 voters answer, and 2 are needed". */
export function arithmetic(seats: readonly Pick<Seat, "isLearner" | "answers">[]): string {
  const { voters, answering, needed } = countOf(seats);
  if (voters === 0) return "no voter is left";
  const of = voters === 1 ? "1 voter" : `${voters} voters`;
  return `${answering} of ${of} ${answering === 1 ? "answers" : "answer"}, and ${needed} ${needed === 1 ? "is" : "are"} needed`;
}

export function hasMajority(seats: readonly Pick<Seat, "isLearner" | "answers">[]): boolean {
  const { answering, needed } = countOf(seats);
  return answering >= needed;
}

function countOf(
  seats: readonly Pick<Seat, "isLearner" | "answers">[],
): Record<"voters" | "answering" | "needed", number> {
  const voters = seats.filter(({ isLearner }) => !isLearner);
  const answering = voters.filter(({ answers }) => answers).length;
  return { voters: voters.length, answering, needed: Math.floor(voters.length / 2) + 1 };
}

/** Null if the change is made. */
function wantedStep(seats: readonly Seat[], { comes, goes, removesFirst = false }: Change): Step | null {
  const staying = seats.filter(({ id }) => !goes.includes(id));
  // Leadership changes at most once if the leader is the last.
  const going = seats
    .filter(({ id }) => goes.includes(id))
    .sort((a, b) => Number(a.answers) - Number(b.answers) || Number(a.isLeader) - Number(b.isLeader));
  const leave = (seat: Seat): Step => {
    const to = staying.find(({ isLearner, isCaughtUp }) => !isLearner && isCaughtUp);
    return seat.isLeader && to !== undefined ? { kind: "hand-over", seat, to } : { kind: "remove", seat };
  };
  // A cluster has room for few learners.
  const spare = going.find(({ isLearner }) => isLearner);
  if (spare !== undefined) return leave(spare);

  const down = going.find(({ answers }) => !answers);
  const learner = staying.find(({ isLearner, peerUrls }) => isLearner && comes.some((url) => peerUrls.includes(url)));
  if (learner !== undefined) {
    if (!learner.isCaughtUp) return { kind: "wait", seat: learner };
    return down === undefined ? { kind: "promote", seat: learner } : leave(down);
  }

  const missing = comes.filter((url) => !staying.some(({ peerUrls }) => peerUrls.includes(url)));
  const [peerUrl] = missing;
  const [first] = going;
  if (peerUrl === undefined) return first === undefined ? null : leave(first);
  const holder = going.find(({ peerUrls }) => peerUrls.includes(peerUrl));
  if (holder !== undefined) return leave(holder);
  if (down !== undefined && removesFirst) return leave(down);
  // While several are exchanged, the cluster has at most one voter more than in the end.
  return first?.answers === true && going.length > missing.length ? leave(first) : { kind: "add", peerUrl };
}

function seatsAfter(seats: readonly Seat[], step: Step): readonly Seat[] {
  if (step.kind === "add") {
    const { peerUrl } = step;
    const unstarted = { name: "", isLearner: true, isLeader: false, answers: false, isCaughtUp: false };
    return [...seats, { id: `at ${peerUrl}`, peerUrls: [peerUrl], ...unstarted }];
  }
  if (step.kind === "remove") return seats.filter((seat) => seat !== step.seat);
  if (step.kind === "hand-over") return seats.map((seat) => ({ ...seat, isLeader: seat === step.to }));
  const changed = step.kind === "promote" ? { isLearner: false } : { answers: true, isCaughtUp: true };
  return seats.map((seat) => (seat === step.seat ? { ...seat, ...changed } : seat));
}

function seatName(seat: Seat): string {
  const [peerUrl] = seat.peerUrls;
  return seat.name === "" && peerUrl !== undefined ? placeOf(peerUrl) : nameOf(seat);
}

/** A peer URL as people name a machine: without the scheme, and without the usual port. */
export function placeOf(peerUrl: string): string {
  return peerUrl.replace(/^[a-z]+:\/\//, "").replace(/:2380$/, "");
}
