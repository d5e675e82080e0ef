/**
 * Findings about members that run, but do not serve promptly. Each member that is to blame (fault-location.ts) gets one
 * finding with the cause, in place of the findings about its symptoms.
 */
import { durationText } from "@quorate/platform/formats";
import {
  type Fault,
  type FaultLocation,
  isPromptNow,
  isRedirecting,
  linkFaultOf,
  networkFaultOf,
  successorAmong,
  timeoutShareOf,
} from "../fault-location.ts";
import type { FindingKind } from "../finding-table.ts";
import type { FitnessReport } from "../fitness-report.ts";
import { type ClusterReport, leaderOf, nameOf, type ReportedMember } from "../report.ts";
import { quorumOf } from "../votes.ts";
import { type Finding, finding, isReachable, moveLeaderCommand, RECENT_LOAD } from "./finding.ts";
import { areCutOff } from "./peer-network.ts";
import { CHECK_CPU, SHORT_OF_CPU } from "./slow-disks.ts";

/** For each cause: a clause about the member, given the other ends of its faulty links, and what to check. */
const CAUSES: Readonly<Record<Fault["cause"], readonly [clause: (peers: string) => string, check: string]>> = {
  disk: [() => "its disk is slow or stalled", "Check that disk, and what else uses it."],
  cpu: [() => SHORT_OF_CPU, CHECK_CPU],
  loss: [(peers) => `its link to ${peers} loses packets`, "Check its network interface, cable and switch port."],
  slow: [(peers) => `its link to ${peers} is thin or saturated`, "Check that link's bandwidth, and what else uses it."],
  "large-packets": [(peers) => `its link to ${peers} drops large packets`, "Check the MTU along that path."],
  "no-connection": [(peers) => `${peers} cannot connect to it`, "Check firewalls and routes to its peer port."],
  "closed-port": [
    (peers) => `its peer port is closed to ${peers}`,
    "Check its firewall, the routes to it, and its --listen-peer-urls.",
  ],
  deaf: [
    (peers) => `it cannot connect to ${peers}, although it accepts connections`,
    "Check the firewall, routes and DNS for its outgoing connections.",
  ],
  partition: [
    (peers) => `a network partition cuts it off from ${peers}, in one direction or both`,
    "Check firewalls, routes and certificates between their peer URLs; the members' log output has the error.",
  ],
  unknown: [() => "", "Check its disk, its CPU and its links to the other members."],
};

const NO_LEADER = "it hears from no leader";
const ON_PROBATION = "it is on probation after long waits";

/** The findings about a member that its fault explains. */
const SYMPTOMS: readonly FindingKind[] = ["behind", "slow", "disagreement", "not-admitted"];
/** The findings about a member that name a cause themselves. */
const KNOWN_CAUSES: readonly FindingKind[] = ["disk-hangs", "database-damaged", "peer-url-differs", "alarm"];
/** The findings that explain why all members wait. */
const OUTAGES: readonly FindingKind[] = ["no-quorum", "no-leader", "disk-hangs"];

/** Returns `found` with one finding for each fault, and without those that the faults explain. */
export function withGrayFailures(report: ClusterReport, location: FaultLocation, found: readonly Finding[]): Finding[] {
  const { faults, waiting } = location;
  const isWaitExplained = delayEveryone(faults, report);
  const causes = isWaitExplained ? [] : slowClusterFindings(report, waiting, found);
  const replaced: Finding[] = [];

  for (const fault of faults) {
    const own = found.filter(({ memberId, alarm }) => (memberId ?? alarm?.memberId) === fault.member.id);
    const isLocal = fault.cause === "disk" || fault.cause === "cpu";
    replaced.push(...own.filter(({ kind }) => SYMPTOMS.includes(kind) || (isLocal && kind === "slow-disk")));

    const known = own.find((each) => namesCause(each, fault));
    if (known !== undefined) replaced.push(known);
    causes.push(known === undefined ? faultFinding(fault, own, location, report) : withRedirect(known, fault.member));
  }

  // The leader's own finding names the members that send clients away, and in an outage no member serves.
  const areNamed = causes.some(({ kind, memberId }) => kind === "impaired" && memberId === leaderOf(report)?.id);
  const isDown = found.some(({ kind }) => kind === "no-quorum" || kind === "no-leader");
  if (!areNamed && !isDown) causes.push(...waiting.filter(isRedirecting).map(redirectFinding));

  const isLagExplained = ({ kind, memberId }: Finding): boolean =>
    kind === "behind" && isWaitExplained && waiting.some(({ id }) => id === memberId);
  const others = found.filter((each) => !replaced.includes(each) && !isLagExplained(each));
  const links = faults.length + waiting.length > 0 ? [] : faultyLinkFindings(report, found);
  return [...causes, ...others, ...links, ...deposedLeaderFindings(report)];
}

/** True if the faults include the leader, or leave no quorum of other voters. */
function delayEveryone(faults: readonly Fault[], report: ClusterReport): boolean {
  const voters = faults.map(({ member }) => member).filter((member) => !member.isLearner);
  if (voters.length === 0) return false;

  const { reachable, needed } = quorumOf(report.members);
  return voters.some((member) => member === leaderOf(report)) || reachable - voters.filter(isReachable).length < needed;
}

/** Reports a member that sends its clients away, although it is not known to be the cause. */
function redirectFinding(member: ReportedMember): Finding {
  const [, check] = CAUSES.unknown;
  const title = `${nameOf(member)} does not serve promptly: ${symptomOf(member)}.`;
  return finding("impaired", title, { memberId: member.id, advice: `${effectOf(member, [])} ${check}` });
}

function namesCause({ kind, severity }: Finding, { cause, peers }: Fault): boolean {
  if (kind === "slow-disk") return severity !== "note" && (cause === "disk" || cause === "unknown");
  return KNOWN_CAUSES.includes(kind) && (peers.length === 0 || kind === "peer-url-differs");
}

/** Adds to the advice, not to the title, which scripts may match. */
function withRedirect(known: Finding, member: ReportedMember): Finding {
  if (!isRedirecting(member)) return known;

  const { advice = "" } = known;
  const hasRoom = !advice.includes(". ");
  const brief = known.brief ?? (hasRoom ? undefined : { advice });
  return { ...known, advice: `It sends its clients to the other members. ${advice}`, brief };
}

/** `own` are the other findings about the member. */
function faultFinding(fault: Fault, own: readonly Finding[], location: FaultLocation, report: ClusterReport): Finding {
  const { member, cause, peers } = fault;
  const [clause, check] = CAUSES[cause];
  const leads = member === leaderOf(report) && report.members.length > 1;
  const delaysOthers = leads && location.waiting.length > 0;
  const subject = leads ? `${nameOf(member)}, the leader,` : nameOf(member);
  const trouble = delaysOthers ? "slows the whole cluster" : "does not serve promptly";
  const title = `${subject} ${trouble}: ${cause === "unknown" ? symptomOf(member) : clause(namesOf(peers))}.`;

  const successor = leads ? successorAmong(mostCurrentFirst(report), report) : undefined;
  const step = successor === undefined ? check : `${check.slice(0, -1)}; let ${nameOf(successor)} lead meanwhile.`;
  return finding(kindOf(fault, own), title, {
    memberId: member.id,
    advice: `${effectOf(member, leads ? location.waiting : [])} ${step}`,
    ...(cause === "cpu" && { ownCommands: [RECENT_LOAD] }),
    ...(successor !== undefined && { commands: [moveLeaderCommand(member, successor.id)] }),
  });
}

/** Programs read the kind, so a member that is partitioned or lags has the same kind whether or not the cause is known. */
function kindOf({ member, peers }: Fault, own: readonly Finding[]): FindingKind {
  if (peers.some((peer) => areCutOff(member, peer))) return "cut-off";
  return own.some(({ kind }) => kind === "behind") ? "behind" : "impaired";
}

/** Returns a clause with what is known about a member whose fault has no known cause. */
function symptomOf(member: ReportedMember): string {
  const { report, readProblem } = member;
  if (readProblem !== undefined) return `a test read failed (${readProblem})`;
  if (report === null) return "it refuses logins";
  if (report.leader === null) return NO_LEADER;

  const verdict = report.fitness?.verdict;
  if (verdict === "fit" && timeoutShareOf(member) > 0) return "requests keep timing out";
  if (verdict !== "fit" && isPromptNow(member)) return ON_PROBATION;
  return report.leader === member.id ? "replication to its followers is slow" : "the leader's messages reach it late";
}

/** Returns a clause with what a member that is not fit knows of the cause, without the other members' reports. */
export function ownCauseText({ cause, faultyLinks }: FitnessReport): string {
  if (cause === "disk" || cause === "cpu") return CAUSES[cause][0]("");

  const links = faultyLinks.map(({ id, fault }) =>
    fault === "no-connection" ? `it cannot connect to member ${id}` : CAUSES[fault][0](`member ${id}`),
  );
  const wait = { "no-leader": NO_LEADER, replication: "replication is slow", none: ON_PROBATION }[cause ?? "none"];
  return [wait, ...links].join("; ");
}

/** Returns a sentence about the clients of the member, and of the members that are `waiting` for it. */
function effectOf(member: ReportedMember, waiting: readonly ReportedMember[]): string {
  const lagMs = member.report?.fitness?.lagMs ?? 0;
  const share = timeoutShareOf(member);
  const clauses = [isRedirecting(member) ? "It sends its clients to the other members" : "It keeps its clients"];
  if (lagMs >= 1000) clauses.push(`it lags by ${durationText(lagMs)}`);
  if (share > 0) clauses.push(`${Math.round(100 * share)} % of its recent requests timed out`);

  const redirecting = waiting.filter(isRedirecting);
  if (redirecting.length > 0) clauses.push(`clients are sent away by ${namesOf(redirecting)}`);
  return `${clauses.join("; ")}.`;
}

function mostCurrentFirst({ members }: ClusterReport): ReportedMember[] {
  return [...members].sort((a, b) => (b.report?.appliedIndex ?? 0) - (a.report?.appliedIndex ?? 0));
}

/** Reports the members that wait although none is known to be the cause. */
function slowClusterFindings(
  report: ClusterReport,
  waiting: readonly ReportedMember[],
  found: readonly Finding[],
): Finding[] {
  const leader = leaderOf(report);
  if (waiting.length === 0 || leader === undefined || !isReachable(leader)) return [];
  if (found.some(({ kind }) => OUTAGES.includes(kind))) return [];

  const { cause, peers } = networkFaultOf(leader, report.members.filter(isReachable));
  const [clause, check] = CAUSES[cause];
  const seen = cause === "unknown" ? symptomOf(leader) : clause(namesOf(peers));
  const verb = waiting.length === 1 ? "does" : "do";
  const title = `${namesOf(waiting)} ${verb} not serve promptly; ${nameOf(leader)} leads, and ${seen}.`;

  const successor = successorAmong(mostCurrentFirst(report), report);
  if (successor === undefined) return [finding("slow-cluster", title, { advice: check, ownCommands: [RECENT_LOAD] })];

  const advice = `${check} If the load is usual and only that machine is at fault, let ${nameOf(successor)} lead.`;
  const commands = [moveLeaderCommand(leader, successor.id)];
  return [finding("slow-cluster", title, { advice, ownCommands: [RECENT_LOAD], commands })];
}

/** For this long after a member's start, its peers' probes may still show that it was down. */
const SETTLED_MS = 15_000;

/** Reports a member that serves for now, although the probes of all its peers fail, as in an idle cluster. */
function faultyLinkFindings({ members }: ClusterReport, found: readonly Finding[]): Finding[] {
  if (found.some(({ kind }) => kind === "cut-off" || kind === "peer-url-differs")) return [];

  const probing = members.filter(({ report }) => report?.fitness !== undefined);
  return probing.flatMap((member) => {
    const others = probing.filter((each) => each !== member);
    const isUnanimous = others.length > 0 && others.every((peer) => linkFaultOf(peer, member) !== undefined);
    const isSettled = (member.report?.uptimeMs ?? 0) >= SETTLED_MS;
    if (!isUnanimous || !isSettled) return [];

    // A link that is merely long has the finding "round-trip".
    const { cause, peers } = networkFaultOf(member, probing);
    if (cause === "slow") return [];

    const [clause, advice] = CAUSES[cause];
    const title = `${nameOf(member)} serves for now, but ${clause(namesOf(peers))}.`;
    const severity = cause === "loss" ? "note" : "degraded";
    return finding("faulty-link", title, { severity, advice, memberId: member.id });
  });
}

function deposedLeaderFindings({ members }: ClusterReport): Finding[] {
  const deposals = members.flatMap(({ report }) => report?.fitness?.deposed ?? []);
  return members.flatMap((member) => {
    const deposal = deposals.find(({ id }) => id === member.id);
    const stillLeads = member.report?.leader === member.id;
    if (deposal === undefined || stillLeads) return [];

    const title = `The followers replaced ${nameOf(member)} as their leader ${durationText(deposal.agoMs)} ago, because it was slow.`;
    return finding("leader-deposed", title, { memberId: member.id });
  });
}

function namesOf(members: readonly ReportedMember[]): string {
  const names = members.map(nameOf);
  return names.length < 2 ? names.join() : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}
