/** Findings from the members' probes of each other: network partitions, round-trip times and clock skew. */
import { durationText } from "@quorate/platform/formats";
import type { LinkFault } from "../fitness-report.ts";
import { type ClusterReport, type Link, leaderOf, nameOf, type ReportedMember } from "../report.ts";
import { type Finding, finding, isReachable, medianOf, namedReportsOf, ROLL } from "./finding.ts";

/** Returns the result of one member's probes of the member `to`. */
export function linkOf({ report }: ReportedMember, to: ReportedMember): Link | undefined {
  return report?.links?.find(({ id }) => id === to.id);
}

/** Returns the fault that one member reports for its link to the member `to`. */
export function probedFaultOf({ report }: ReportedMember, to: ReportedMember): LinkFault | undefined {
  return report?.fitness?.faultyLinks.find(({ id }) => id === to.id)?.fault;
}

/** True if both members report that they cannot reach the other. */
export function areCutOff(a: ReportedMember, b: ReportedMember): boolean {
  return linkOf(a, b)?.isCut === true && linkOf(b, a)?.isCut === true;
}

function pairsOf(members: readonly ReportedMember[]): (readonly [ReportedMember, ReportedMember])[] {
  const answering = members.filter(isReachable);
  return answering.flatMap((a, i) => answering.slice(i + 1).map((b) => [a, b] as const));
}

/**
 * Reports each pair of running members, A and B, that cannot reach each other. Both A and B must report the failure.
 * A's report alone is not enough, because to A, a restart of B a moment ago looks the same as a network partition.
 */
export function partitionFindings(report: ClusterReport): Finding[] {
  const leader = leaderOf(report);
  return pairsOf(report.members)
    .filter(([a, b]) => areCutOff(a, b))
    .map(([a, b]) => {
      const title = `${nameOf(a)} and ${nameOf(b)} are both running, but cannot reach each other: network partition.`;
      const urls = [...a.peerUrls, ...b.peerUrls].join(" and ");
      const advice = `Check firewalls, routes and certificates between ${urls}; the members' log output has the error.`;
      // If the partition is between the leader and a follower, attribute the problem to the follower, because the
      // follower receives no Raft entries.
      const lost = a === leader ? b : b === leader ? a : undefined;
      return finding("cut-off", title, lost === undefined ? { advice } : { advice, memberId: lost.id });
    });
}

/**
 * Election timeouts, as multiples of the round-trip time. etcd recommends ten round trips. If the timeout is only four
 * round trips, one lost packet is enough to trigger an election.
 */
const ROUND_TRIPS_ADVISED = 10;
const ROUND_TRIPS_LEAST = 4;
/** Round-trip times below this are ignored, because a busy CPU alone can delay probes by this much. */
const NEAR_MS = 100;
const ELECTION_MOST_MS = 50_000;
const CHECK_LOSS = "That link loses packets. Check its network interfaces, cables and switch ports.";
/** Probes cannot tell a saturated link from a very long one. */
const CHECK_BANDWIDTH =
  "Check that link's bandwidth, and what else uses it. Raise --heartbeat-interval and --election-timeout only if it is as slow when idle.";

/** Reports an election timeout that is too short for the longest round trip between any two members. */
export function roundTripFindings(members: readonly ReportedMember[]): Finding[] {
  const [farthest] = pairsOf(members)
    .flatMap(([a, b]) => {
      const measured = [linkOf(a, b), linkOf(b, a)].flatMap((link) => link?.roundTripMs ?? []);
      return measured.length === 0 ? [] : { a, b, ms: Math.min(...measured) };
    })
    .sort((x, y) => y.ms - x.ms);
  const electionMs = Math.min(...namedReportsOf(members).flatMap(({ electionTimeoutMs }) => electionTimeoutMs ?? []));
  if (farthest === undefined || farthest.ms < NEAR_MS || ROUND_TRIPS_ADVISED * farthest.ms <= electionMs) return [];
  const { a, b, ms } = farthest;
  const takes = `A round trip between ${nameOf(a)} and ${nameOf(b)} takes ${durationText(ms)}`;
  const title = `${takes}, too long for the election timeout of ${durationText(electionMs)}.`;
  const severity = ROUND_TRIPS_LEAST * ms > electionMs ? "degraded" : "note";

  const faults = [probedFaultOf(a, b), probedFaultOf(b, a)];
  if (faults.includes("loss")) return [finding("round-trip", title, { severity, advice: CHECK_LOSS })];
  if (faults.includes("slow")) return [finding("round-trip", title, { severity, advice: CHECK_BANDWIDTH })];

  const advisedMs = Math.min(ELECTION_MOST_MS, Math.ceil((ROUND_TRIPS_ADVISED * ms) / 1000) * 1000);
  const steps =
    "Unless the network or a CPU is overloaded, restart all members with " +
    `--heartbeat-interval=${advisedMs / 10} --election-timeout=${advisedMs}.` +
    (advisedMs > 2 * electionMs
      ? " At most double both values in each rolling restart, or leases may expire early."
      : "");
  const advice = `Leaders may change for no reason. ${steps}`;
  const brief = advisedMs > 2 * electionMs ? { advice: steps } : undefined;
  return [finding("round-trip", title, { severity, advice, brief, clusterCommand: ROLL })];
}

/** The clock skew that causes a finding. etcd warns at the same threshold. */
const CLOCKS_APART_MS = 1000;
const CLOCK_EFFECT =
  "Clock skew does not affect consensus or leases; certificates, signed tokens and the timestamps in the history depend on the clock.";

/**
 * Reports clock skew, using the measurements of the member that has probed the most peers. If a majority of the clocks
 * agree, the remaining clocks are reported as wrong.
 */
export function clockSkewFindings(members: readonly ReportedMember[]): Finding[] {
  const seenBy = (observer: ReportedMember): { readonly member: ReportedMember; readonly aheadMs: number }[] =>
    members.flatMap((member) => {
      const aheadMs = member === observer ? 0 : linkOf(observer, member)?.clockAheadMs;
      return aheadMs === undefined ? [] : { member, aheadMs };
    });
  const [clocks = []] = members.map(seenBy).sort((a, b) => b.length - a.length);
  clocks.sort((a, b) => a.aheadMs - b.aheadMs);
  const [first, last] = [clocks[0], clocks.at(-1)];
  if (first === undefined || last === undefined || last.aheadMs - first.aheadMs <= CLOCKS_APART_MS) return [];
  const usualMs = medianOf(clocks.map(({ aheadMs }) => aheadMs))!;
  const wrong = clocks.filter(({ aheadMs }) => Math.abs(aheadMs - usualMs) > CLOCKS_APART_MS);
  if (wrong.length === 0 || 2 * wrong.length >= clocks.length) {
    const apart = durationText(last.aheadMs - first.aheadMs);
    const title = `The clock of ${nameOf(last.member)} is ${apart} ahead of that of ${nameOf(first.member)}.`;
    return [finding("clock", title, { effect: CLOCK_EFFECT })];
  }
  return wrong.map(({ member, aheadMs }) => {
    const off = `${durationText(Math.abs(aheadMs - usualMs))} ${aheadMs > usualMs ? "ahead of" : "behind"}`;
    const title = `The clock of ${nameOf(member)} is ${off} the other members'.`;
    return finding("clock", title, { effect: CLOCK_EFFECT, memberId: member.id });
  });
}
