/**
 * Finds the members that are to blame for slow service. Whether a member serves is its own judgment (fitness-report.ts),
 * or the outcome of requests to it. But one fault can slow every member, and both ends of a link see it fail, so the
 * cause takes all reports together:
 *
 * 1. A member that is cut off from the leader, or else waits for its own disk or CPU, is to blame.
 * 2. The leader is to blame if most followers wait for it or have faulty links to it, and sound ones among themselves.
 * 3. While the leader serves, a follower that does not is to blame.
 * 4. A leader that is the only voter not to serve is to blame if it has enough sound followers for a quorum.
 *
 * Any other member that does not serve waits for one of those, or for a cause that the reports do not locate.
 */
import { isReachable } from "./findings/finding.ts";
import { areCutOff, probedFaultOf } from "./findings/peer-network.ts";
import type { LinkFault } from "./fitness-report.ts";
import { type ClusterReport, leaderOf, type ReportedMember } from "./report.ts";
import { quorumOf } from "./votes.ts";

/**
 * - "partition": connections fail in both directions. A member that drops all incoming packets looks the same.
 * - "closed-port": only connections to the member fail.
 * - "no-connection": connections to the member fail, and it reports nothing about its own.
 * - "deaf": only its own connections fail. A member receives Raft messages over the connections that it opens.
 */
export type NetworkFault = LinkFault | "partition" | "closed-port" | "deaf";

export interface Fault {
  readonly member: ReportedMember;
  readonly cause: "disk" | "cpu" | NetworkFault | "unknown";
  /** The other ends of the faulty links. Empty unless the cause is the network. */
  readonly peers: readonly ReportedMember[];
}

export interface FaultLocation {
  /** At most one for each member. */
  readonly faults: readonly Fault[];
  /** The members that do not serve promptly, and are not known to be the cause. */
  readonly waiting: readonly ReportedMember[];
}

/** The share of timed-out requests from which a member does not count as serving. */
const TIMEOUT_SHARE = 0.05;

export function locateFaults(report: ClusterReport): FaultLocation {
  const running = report.members.filter((member) => isReachable(member) || isRedirecting(member));
  const leader = running.find((member) => member === leaderOf(report));
  const isolated = running.filter(
    (member) => leader !== undefined && failsToServe(member) && areCutOff(member, leader),
  );
  const connected = running.filter((member) => !isolated.includes(member));

  const { faults, waiting } = locateAmong(connected, leader, quorumOf(report.members).needed);
  return { faults: [...isolated.map((member) => networkFaultOf(member, running)), ...faults], waiting };
}

function locateAmong(
  running: readonly ReportedMember[],
  leader: ReportedMember | undefined,
  quorumSize: number,
): FaultLocation {
  const failing = running.filter(failsToServe);
  const local = failing.flatMap((member) => localFaultOf(member) ?? []);
  const waiting = failing.filter((member) => localFaultOf(member) === undefined);

  if (leader === undefined || local.some(({ member }) => member === leader)) return { faults: local, waiting };

  const followers = waiting.filter((member) => member !== leader);
  if (delaysFollowers(leader, running)) {
    const fault = currentLocalFaultOf(leader) ?? networkFaultOf(leader, running);
    return { faults: [fault, ...local], waiting: followers };
  }

  const otherVoters = running.filter((member) => member !== leader && !member.isLearner);
  const soundCount = otherVoters.filter((member) => localFaultOf(member) === undefined).length;
  const mayWaitForFollowers = otherVoters.some(failsToServe) || 1 + soundCount < quorumSize;
  const isShared = waiting.includes(leader) && mayWaitForFollowers;
  if (isShared) return { faults: local, waiting };

  return { faults: [...local, ...waiting.map((member) => networkFaultOf(member, running))], waiting: [] };
}

/** Returns the first of the `candidates` that can be advised as the next leader: a sound voter that follows this one. */
export function successorAmong(
  candidates: readonly ReportedMember[],
  report: ClusterReport,
): ReportedMember | undefined {
  const leader = leaderOf(report);
  if (leader === undefined) return undefined;

  const blamed = locateFaults(report).faults.map(({ member }) => member);
  return candidates.find((member) => {
    const follows = member !== leader && member.report?.leader === leader.id;
    const isPartitioned = report.members.some((peer) => areCutOff(member, peer));
    const isSick = isUnfit(member) || localFaultOf(member) !== undefined || blamed.includes(member);
    return isReachable(member) && !member.isLearner && follows && !isPartitioned && !isSick;
  });
}

/** True if the member judges itself unfit, whether or not it acts on that. */
export function isUnfit({ report }: ReportedMember): boolean {
  return report?.fitness?.verdict === "unfit";
}

/** True if the member's latest waits took under half an election timeout. Its verdict and cause outlast the waits. */
export function isPromptNow({ report }: ReportedMember): boolean {
  return 2 * (report?.fitness?.delayMs ?? 0) < (report?.electionTimeoutMs ?? 0);
}

/** True if the member sends its clients to the others. */
export function isRedirecting({ report, hasRedirected = false }: ReportedMember): boolean {
  return report?.fitness?.isRedirecting ?? hasRedirected;
}

/** Returns the share of the member's recent requests that timed out, from 0 to 1; 0 if it is negligible or unknown. */
export function timeoutShareOf({ report }: ReportedMember): number {
  if (report?.timeouts === undefined) return 0;
  const share = report.timeouts.count / report.timeouts.requestCount;
  return share >= TIMEOUT_SHARE ? share : 0;
}

function failsToServe(member: ReportedMember): boolean {
  if (isRedirecting(member) || member.readProblem !== undefined || timeoutShareOf(member) > 0) return true;

  const { report } = member;
  if (report?.fitness === undefined) return false;

  // The verdict outlasts a long election by the probation.
  const { verdict, cause, suspectsLeader } = report.fitness;
  const isAfterElection = verdict === "impaired" && cause === "no-leader" && report.leader !== null && !suspectsLeader;
  const isOnProbation = verdict === "impaired" && isPromptNow(member);
  return verdict !== "fit" && !isAfterElection && !isOnProbation;
}

function localFaultOf(member: ReportedMember): Fault | undefined {
  const cause = member.report?.fitness?.cause;
  return cause === "disk" || cause === "cpu" ? { member, cause, peers: [] } : undefined;
}

function currentLocalFaultOf(member: ReportedMember): Fault | undefined {
  return isPromptNow(member) ? undefined : localFaultOf(member);
}

function delaysFollowers(leader: ReportedMember, running: readonly ReportedMember[]): boolean {
  const suspects = ({ report }: ReportedMember): boolean => report?.fitness?.suspectsLeader === true;
  const followers = running.filter((member) => member !== leader && !member.isLearner);
  const sound = followers.filter((member) => localFaultOf(member) === undefined);
  const { peers: badlyLinked } = networkFaultOf(leader, running);
  const waiting = sound.filter((member) => failsToServe(member) || suspects(member) || badlyLinked.includes(member));
  const doMostWait = 2 * waiting.length > followers.length;
  if (!doMostWait || ![leader, ...waiting].some(failsToServe)) return false;
  if (currentLocalFaultOf(leader) !== undefined) return true;

  // A single link does not show which of its ends is at fault.
  if (waiting.length < 2) return false;

  const areLinkedWell = waiting.every((from) => waiting.every((to) => linkFaultOf(from, to) === undefined));
  return areLinkedWell && (waiting.some(suspects) || badlyLinked.length > 0);
}

/** Returns what the probes of `from` show about its link to `to`. */
export function linkFaultOf(from: ReportedMember, to: ReportedMember): LinkFault | undefined {
  const reported = probedFaultOf(from, to);

  // A starved process sends and answers probes late, however good the link is.
  const isStarved = [from, to].some(({ report }) => report?.fitness?.cause === "cpu");
  const isExplained = isStarved && (reported === "loss" || reported === "slow");
  if (reported !== undefined && !isExplained) return reported;

  return areCutOff(from, to) ? "no-connection" : undefined;
}

/** In a tie the earlier one wins, because a lossy or saturated link also fails some probes altogether. */
const LINK_FAULTS: readonly LinkFault[] = ["loss", "slow", "large-packets", "no-connection"];

/** Returns the fault that most probes between `member` and the `running` members show; "unknown" if they show none. */
export function networkFaultOf(member: ReportedMember, running: readonly ReportedMember[]): Fault {
  const peers = running.filter((peer) => (linkFaultOf(peer, member) ?? linkFaultOf(member, peer)) !== undefined);
  if (peers.length === 0) return { member, cause: "unknown", peers };

  const inbound = peers.map((peer) => linkFaultOf(peer, member));
  const outbound = peers.map((peer) => linkFaultOf(member, peer));
  const countOf = (fault: LinkFault): number => [...inbound, ...outbound].filter((each) => each === fault).length;
  const usual = LINK_FAULTS.reduce((most, each) => (countOf(each) > countOf(most) ? each : most));
  if (usual !== "no-connection" || member.report?.fitness === undefined) return { member, cause: usual, peers };

  // The member's own probes may not have timed out yet. Only a leader's messages show that its connections work.
  const hasLeader = member.report.leader !== null;
  if (!outbound.includes(usual)) return { member, cause: hasLeader ? "closed-port" : usual, peers };

  const acceptsConnections = !inbound.includes(usual) && peers.some(({ report }) => report?.fitness !== undefined);
  return { member, cause: acceptsConnections ? "deaf" : "partition", peers };
}
