/**
 * Findings about reachability and leadership: whether the cluster has a quorum, and how many more failures it
 * tolerates.
 */
import { isRedirecting, isUnfit } from "../fault-location.ts";
import { FINDINGS, type FindingKind } from "../finding-table.ts";
import { type ClusterReport, isObserverMember, leaderOf, nameOf, type ReportedMember } from "../report.ts";
import { type Quorum, quorumOf, votesOf, witnessViewOf } from "../votes.ts";
import { type Brief, type Finding, finding, isReachable, namedReportsOf, replaceCommand } from "./finding.ts";
import { probedFaultOf } from "./peer-network.ts";
import { SHORT_OF_CPU } from "./slow-disks.ts";
import { LONE_CLUSTER_THERE } from "./split-brain.ts";
import { rejectedBecauseOf } from "./witness.ts";

/**
 * Returns the members that are running, but unreachable for the observer that collected this report. A member counts as
 * running if it responded to another member's last probe. Empty if the report was not collected by an observer.
 */
export function reachedOnlyByPeers({ members, isSeenByObserver = false }: ClusterReport): ReportedMember[] {
  if (!isSeenByObserver) return [];
  const links = members.flatMap((member) => (isObserverMember(member) ? [] : (member.report?.links ?? [])));
  return members.filter(
    ({ id, kind }) => kind === "silent" && links.some((link) => link.id === id && link.clockAheadMs !== undefined),
  );
}

export function observerPartitionFindings(reachedByPeers: readonly ReportedMember[]): Finding[] {
  if (reachedByPeers.length === 0) return [];
  const title = `The observer that was asked does not reach ${reachedByPeers.map(nameOf).join(", ")}, while other members do.`;
  const advice = `Check firewalls, routes and certificates on its way to ${reachedByPeers.flatMap(({ peerUrls }) => peerUrls).join(", ")}.`;
  return [finding("observer-cut-off", title, { advice, isAboutObserver: true })];
}

/**
 * Matches errors which prove that the member is not at its address: nothing listens there, or something else responded.
 */
const ABSENCE =
  /ECONNREFUSED|connection refused|EHOSTUNREACH|ENOTFOUND|is answered by member|and (an unusable body|nothing of use)/;
const TIMEOUT = /no answer within|timed out|ETIMEDOUT/;

/**
 * True if there is evidence that the member is not running. A timeout, a rejected certificate and missing credentials
 * are not evidence, because they also occur with a healthy member. Without evidence, the diagnosis advises
 * replacing a member or running disaster recovery only after a timeout, and only once the operator has checked.
 */
function isKnownDown({ kind, problem, clientUrls }: ReportedMember): boolean {
  if (kind !== "silent") return false;
  if (problem === LONE_CLUSTER_THERE) return true;
  // `problem` joins one error for each of the member's URLs.
  return clientUrls.length === 0 || (problem ?? "").split("; ").every((each) => ABSENCE.test(each));
}

/**
 * The text appended to a member's connection error if its client port is unreachable, although the member is running:
 * other members have Raft connections to it.
 */
export const CLIENT_PORT_CLOSED = "but other members are connected to it";

/**
 * Returns `members`, with one correction. A member whose client port is unreachable seems to be down. But if another
 * member has a Raft connection to it, it is running, so its `kind` is changed to "refusing" (running, but denying
 * access).
 */
export function withClosedClientPorts<Member extends ReportedMember>(members: readonly Member[]): readonly Member[] {
  const links = members.flatMap(({ report }) => report?.links ?? []);
  return members.map((member) => {
    const runs = member.clientUrls.length > 0 && links.some(({ id, isConnected }) => id === member.id && isConnected);
    if (!runs || !isKnownDown(member)) return member;
    return { ...member, kind: "refusing", problem: `${member.problem}, ${CLIENT_PORT_CLOSED}` };
  });
}

/**
 * True if so many voters are known to be down that the remaining voters cannot form a quorum. A witness is known to be
 * of no help only if it rejects them all: storage that is unreachable or not mounted may return.
 * With `countsTimeouts`, a voter that has timed out counts as down too, as one on a dead machine would.
 */
export function isQuorumLost(members: readonly ReportedMember[], countsTimeouts = false): boolean {
  const isDown = (member: ReportedMember): boolean => isKnownDown(member) || (countsTimeouts && hasTimedOut(member));
  const quorum = quorumOf(members);
  const left = members.filter((each) => !each.isLearner && !isDown(each));
  const mayVote = quorum.witness !== undefined && left.some((each) => rejectedBecauseOf(each, members) === undefined);
  return left.length + Number(mayVote) < votesOf(quorum).majority;
}

/** True if the reachable voters lack only the witness's vote, and the witness has not rejected them. */
function awaitsWitness(members: readonly ReportedMember[], { witness, needed, reachable }: Quorum): boolean {
  const isRejecting = members.some((each) => rejectedBecauseOf(each, members) !== undefined);
  return witness === "unavailable" && needed - reachable === 1 && !isRejecting;
}

function hasTimedOut({ kind, problem }: Pick<ReportedMember, "kind" | "problem">): boolean {
  return kind === "silent" && TIMEOUT.test(problem ?? "");
}

/** Returns advice on what to check first when members are unreachable but not known to be down. */
export function inconclusiveAdvice(members: readonly Pick<ReportedMember, "kind" | "problem">[]): string {
  return members.some(hasTimedOut)
    ? "A timeout does not show whether a machine is down, starting or partitioned from here: run this command there, and check the machine and the network."
    : "That error does not show that a member is down: correct its cause first.";
}

export function quorumFindings(report: ClusterReport, quorum: Quorum): Finding[] {
  const { voters, needed, reachable } = quorum;
  const { members, isSeenByObserver = false } = report;
  if (reachable >= needed) return [];
  if (isSeenByObserver) {
    const title = `The observer that was asked reaches ${reachable} of ${voters} voting members, so it is unknown whether the cluster accepts writes.`;
    const advice = "Either they are down, or a network partition isolates the observer. Query a voting member.";
    return [finding("no-answer", title, { advice })];
  }
  const refusing = members.filter(({ isLearner, kind }) => !isLearner && kind === "refusing").length;
  if (reachable + refusing >= needed) {
    const unsure = "so it is unknown whether the cluster accepts writes";
    const title = `Only ${reachable} of ${voters} voting members report their status, ${unsure}.`;
    return [finding("not-admitted", title, { advice: "" })];
  }
  const hears = members.some(({ report }) => report !== null && report.leader !== null);
  const late = members.filter((each) => !each.isLearner && hasTimedOut(each)).length;
  // A leader steps down soon after it has lost its quorum, so the late members may only be slow to answer this request.
  if (hears && reachable + refusing + late >= needed) {
    const title = `Only ${reachable} of ${voters} voting members answer in time, so it is unknown whether the cluster accepts writes.`;
    const advice = `${FOLLOWING.trim()} Ask again. ${inconclusiveAdvice(members)}`;
    const brief = { advice: `${FOLLOWING.trim()} Ask again, and check their machines and the network.` };
    return [finding("no-answer", title, { advice, brief })];
  }
  if (members.some((each) => witnessViewOf(each, members)?.problem === "old data")) {
    const title = `Only ${reachable} of ${voters} voting members can vote: nothing can be written.`;
    const advice = "If a member's newest data is lost for good, stop that member and ask again.";
    return [finding("no-quorum", title, { advice })];
  }
  if (awaitsWitness(members, quorum)) {
    const title = `${reachable} of ${voters} voting members answer, which is no quorum without the witness's vote.`;
    const advice =
      `Nothing can be written until the witness votes${reachable < voters ? ", or another member is back" : ""}. ` +
      'If that can never happen, run "quorate cluster rescue" on the machine of a member that is left.';
    return [finding("no-quorum", title, { advice })];
  }
  const title = `Only ${reachable} of ${voters} voting members answer; ${neededText(quorum)}.`;
  const missing = needed - reachable;
  const isLost = isQuorumLost(members, true);
  const isCertain = isQuorumLost(members);
  const steps = [...(isCertain ? [] : [inconclusiveAdvice(members)]), ...(isLost ? [RESCUE] : [])];
  const advice = `Nothing can be written until ${missing} more ${missing === 1 ? "is" : "are"} back.${hears ? FOLLOWING : ""} ${steps.join(" ")}`;
  const doubt = hears
    ? "Those that answer still follow a leader, so the others may be unreachable only from here: ask again, and start those that are down."
    : "Nothing can be written until more are back: a timeout does not show that they are down, so check their machines and the network, and start them, which loses nothing.";
  const next = isLost
    ? "Only if they are lost for good, rescue the cluster on the machine of a member that is left:"
    : inconclusiveAdvice(members);
  const brief = hears || (isLost && !isCertain) ? { advice: `${doubt} ${next}` } : undefined;
  return [finding("no-quorum", title, { advice, brief, ...(isLost ? { clusterCommand: "rescue" } : {}) })];
}

function neededText({ needed, witness }: Quorum): string {
  const beside = witness === undefined ? "" : ` ${witness === "unavailable" ? "without" : "with"} the witness's vote`;
  return `${needed} ${needed === 1 ? "is" : "are"} needed${beside}`;
}

const RESCUE =
  "Start the others again if you can, which loses nothing; if they are permanently lost, rescue the cluster on the machine of a member that is left.";
const FOLLOWING =
  " Those that answer still follow a leader: either the others have failed just now, or they cannot be reached from here.";

export function unreachableFindings(report: ClusterReport, { needed, reachable, survives }: Quorum): Finding[] {
  const hasQuorum = reachable >= needed;
  const leader = leaderOf(report);
  const links = report.members.flatMap((member) => member.report?.links ?? []);
  const without = (member: ReportedMember): string => {
    if (!hasQuorum || member.isLearner) return "";
    if (member === leader) {
      return "The others follow it as their leader. If they cannot reach it either, writes wait until they have elected another.";
    }
    if (leader === undefined) return "";
    if (survives === 0) return "The cluster works without it, but survives no further failure.";
    return `The cluster works without it and survives ${survives} more ${survives === 1 ? "failure" : "failures"}.`;
  };
  const briefly = (member: ReportedMember, step: string): Brief => {
    const isLeader = hasQuorum && member === leader;
    const effect = isLeader
      ? "The others follow it as their leader, so writes may wait for an election."
      : without(member);
    return { advice: `${effect} ${step}`.trim() };
  };
  return report.members
    .filter((member) => !isReachable(member))
    .map((member) => {
      const { id: memberId, isLearner, kind, clientUrls, peerUrls, problem } = member;
      const address = (clientUrls[0] ?? peerUrls[0] ?? "").replace(/^https?:\/\//, "");
      if (kind === "refusing") {
        const title = `${nameOf(member)} at ${address} answers, but does not report its status: ${problem}.`;
        return finding("not-admitted", title, { severity: hasQuorum ? "degraded" : "unknown", advice: "", memberId });
      }
      const name = `${isLearner ? "The learner " : ""}${nameOf(member)}`;
      if (clientUrls.length > 0) {
        const title = `${name} at ${address} does not answer: ${problem}.`;
        // Give no advice: no member can be replaced without a quorum.
        if (!hasQuorum) return finding("unreachable", title, { advice: "", memberId });
        const clusterCommand = replaceCommand(member, report);
        if (isKnownDown(member)) {
          const brief = briefly(member, FINDINGS.unreachable[1]);
          return finding("unreachable", title, { effect: without(member), brief, memberId, clusterCommand });
        }
        const advice = `${without(member)} ${inconclusiveAdvice([member])}`.trim();
        if (!hasTimedOut(member))
          return finding("unreachable", title, {
            advice,
            brief: briefly(member, inconclusiveAdvice([member])),
            memberId,
          });
        const step = slownessAdvice(member, report);
        if (step !== null) {
          return finding("unreachable", title, {
            advice: `${without(member)} ${step}`.trim(),
            brief: briefly(member, step),
            memberId,
          });
        }
        if (links.some((link) => link.id === memberId && link.isConnected && link.clockAheadMs !== undefined)) {
          const runs = "Other members still reach it: unless it has just failed, open its client port to this machine.";
          return finding("unreachable", title, { advice: `${advice} ${runs}`, brief: briefly(member, runs), memberId });
        }
        const ifLost = "If it is lost for good, replace it (--with ADDRESS names another machine):";
        const brief = briefly(
          member,
          "A timeout does not show that it is down: check its machine and the network, and replace it only if it is lost for good:",
        );
        return finding("unreachable", title, { advice: `${advice} ${ifLost}`, brief, memberId, clusterCommand });
      }
      const title = `${name} was added and has never started${isLearner ? "" : "; it counts as a voter that is down"}.`;
      const start =
        "Start it with --initial-cluster-state=existing and an empty data directory, unless it is joining with a join token right now.";
      const advice = `${without(member)} ${start}`.trim();
      if (!hasQuorum) return finding("unreachable", title, { advice, memberId });
      const removal = `${advice} If it will never start, remove it:`;
      const brief = { advice: `${start} If it will never start, remove it:` };
      return finding("unreachable", title, { advice: removal, brief, memberId, clusterCommand: `remove ${memberId}` });
    });
}

export function leaderFindings(members: readonly ReportedMember[], quorum: Quorum): Finding[] {
  const { needed, reachable } = quorum;
  // Find out which leader the members report. Observers that are in the member list as learners are normally ignored
  // here. Their reports are used only if no other member has sent one, as when all voters run etcd.
  const counted = namedReportsOf(members.filter((member) => !isObserverMember(member)));
  const reported = counted.length > 0 ? counted : namedReportsOf(members);
  const leaders = [...new Set(reported.map(({ leader }) => leader))].filter((leader) => leader !== null);
  if (leaders.length === 0) {
    // Without a quorum there can be no leader, and the quorum loss already has its own finding.
    if (reachable < needed) return [];
    const cause =
      reachable < votesOf(quorum).majority
        ? "the witness's storage is too slow or rejects writes"
        : "the members cannot reach each other's peer addresses";
    const advice = `Enough members answer, so an election should be under way; if this persists, ${cause}.`;
    return [finding("no-leader", "There is no leader: nothing can be written.", { advice })];
  }
  const findings: Finding[] = [];
  const add = (kind: FindingKind, title: string): void => void findings.push(finding(kind, title, { advice: "" }));
  const leaderName = (id: string | null): string => {
    const leader = members.find((each) => each.id === id);
    return leader === undefined ? (id ?? "nobody") : nameOf(leader);
  };
  if (leaders.length > 1) {
    const views = reported.map(({ name, leader }) => `${name} says ${leaderName(leader)}`).join(", ");
    findings.push(finding("disagreement", `Members disagree on who leads: ${views}.`));
  } else {
    for (const { id: memberId, name, leader } of reported) {
      if (leader !== null) continue;
      const cause = "it cannot reach them, or an election has just ended";
      const title = `${name} knows no leader, while others do: ${cause}.`;
      findings.push(finding("disagreement", title, { advice: "", memberId }));
    }
  }
  for (const id of leaders) {
    if (members.some((member) => member.id === id)) continue;
    const cause = "the list is out of date; ask again";
    add("membership-differs", `Members follow ${id}, which is not in the list of members: ${cause}.`);
  }
  if (new Set(reported.map(({ term }) => term)).size > 1) {
    const views = reported.map(({ name, term }) => `${name} ${term}`).join(", ");
    const stale = reported.filter(({ term }) => reported.some((other) => other.term > term));
    const details = stale.length === 1 ? { memberId: stale[0]!.id } : {};
    findings.push(finding("disagreement", `Members are in different terms (${views}).`, details));
  }
  return findings;
}

/**
 * Reports that no client is served although there is a quorum, because each member that answers turns clients away. A
 * command on a member's machine gets its status all the same, because it needs no certificate and no audit line.
 */
export function serviceFindings(members: readonly ReportedMember[]): Finding[] {
  const refuses = ({ report }: ReportedMember): boolean =>
    report !== null && (report.audit?.isRefusing || (report.registryProblem !== undefined && report.leader !== null));
  const running = members.filter(({ isLearner, kind }) => !isLearner && kind !== "silent");
  if (running.length === 0 || !running.every(refuses)) return [];
  const title = `Clients cannot write: they are refused by every voter that answers (${running.map(nameOf).join(", ")}).`;
  return [finding("no-service", title)];
}

/**
 * The kinds of problem that keep a voter from counting toward fault tolerance, even though it is reachable: it is
 * lagging, impaired, partitioned, or its disk hangs. Such a voter cannot acknowledge writes in time, so it cannot make up for
 * another voter's failure.
 */
const WEAKNESSES: readonly FindingKind[] = ["behind", "cut-off", "disk-hangs", "impaired"];

/**
 * Reports that the cluster tolerates fewer failures than its size suggests, because some reachable voters are lagging,
 * partitioned or stalled. `found` holds the problems already found in individual members.
 */
export function faultToleranceFindings(
  members: readonly ReportedMember[],
  quorum: Quorum,
  found: readonly Finding[],
): Finding[] {
  const { voters, needed, reachable } = quorum;
  const running = members.filter((member) => isReachable(member) && !member.isLearner);
  const has = ({ id }: ReportedMember, kinds: readonly FindingKind[]): boolean =>
    found.some((each) => each.memberId === id && kinds.includes(each.kind));
  if (reachable < needed) return [];
  const hanging = running.filter((member) => has(member, ["disk-hangs"])).map(nameOf);
  // The witness acknowledges only entries that are durable on the leader.
  const isLeaderHanging = members.some((each) => each.report?.leader === each.id && hanging.includes(nameOf(each)));
  if (reachable - hanging.length < (isLeaderHanging ? votesOf(quorum).majority : needed)) {
    const title = `Writes wait for the disk of ${hanging.join(", ")}${voters === 1 ? "" : ": the other voting members are not a quorum"}.`;
    return [finding("no-margin", title, { severity: "down", advice: "" })];
  }

  const reporting = running.filter((member) => isUnfit(member) || has(member, WEAKNESSES));
  // An unfit voter that refuses logins is already missing from `reachable`.
  const refusing = members.filter((member) => !isReachable(member) && isRedirecting(member));
  const weak = [...reporting, ...refusing].map(nameOf);
  const sound = reachable - reporting.length;
  if (weak.length === 0 || votesOf(quorum).total === 1 || quorum.survives > reporting.length) return [];
  const left = `without ${weak.join(", ")}, ${sound} of ${voters} voting members keep up, and ${neededText(quorum)}`;
  return [finding("no-margin", `The cluster has no safety margin: ${left}.`)];
}

/** Returns a sentence about a member that has timed out, if its peers know that it runs, and why it is slow. */
function slownessAdvice(member: ReportedMember, { members }: ClusterReport): string | null {
  const peers = members.filter(({ report }) => report?.fitness !== undefined);
  if (peers.length === 0) return null;

  const isStarved = peers.some(({ report }) => report?.fitness?.starvedPeers?.includes(member.id));
  if (isStarved)
    return `It has told its peers that ${SHORT_OF_CPU}: check its CPU limit, and what else runs on its machine.`;

  // The other kinds of fault are also what a dead machine looks like.
  const answersLate = peers
    .map((peer) => probedFaultOf(peer, member))
    .every((fault) => fault === "loss" || fault === "slow");
  return answersLate
    ? "It answers its peers late too: check its link for packet loss and saturation, and its CPU."
    : null;
}
