/** Findings about replication lag and slow responses. */
import { durationText } from "@quorate/platform/formats";
import { type ClusterReport, entriesBehind, nameOf, type ReportedMember } from "../report.ts";
import { type Finding, finding, isReachable, RECENT_LOAD } from "./finding.ts";

/**
 * The replication lag, in entries, that counts as lagging. A smaller difference can result from writes between two
 * members' reports.
 */
export const FAR_BEHIND_ENTRIES = 1000;
/** A response time that counts as slow: longer than a round trip to the other side of the earth. */
const SLOW_ANSWER_MS = 500;
/** The replication lag that counts as lagging, unless an election may take longer. */
const FAR_BEHIND_MS = 2000;

export function lagFindings(report: ClusterReport, earlier: ClusterReport): Finding[] {
  return report.members.filter(isReachable).flatMap((member) => {
    const details = { memberId: member.id, ownCommands: [RECENT_LOAD] };
    const before = earlier === report ? undefined : earlier.members.find(({ id }) => id === member.id);

    const lag = lagTextOf(member, before, report, earlier);
    if (lag !== undefined) {
      const causes = "its disk, CPU or network is too slow, or it has just restarted or reconnected";
      return finding("behind", `${nameOf(member)} ${lag} (replication lag): ${causes}.`, details);
    }

    if (Math.min(member.roundTripMs ?? 0, before?.roundTripMs ?? 0) < SLOW_ANSWER_MS) return [];
    return finding("slow", `${nameOf(member)} answers slowly.`, details);
  });
}

/** Returns undefined unless the member lags. If it reports no lag itself, that takes its entry `before` in `earlier`. */
function lagTextOf(
  member: ReportedMember,
  before: ReportedMember | undefined,
  report: ClusterReport,
  earlier: ClusterReport,
): string | undefined {
  const { fitness, leader, electionTimeoutMs = 0 } = member.report ?? {};
  if (fitness !== undefined) {
    const follows = leader !== null && leader !== member.id;
    const isFarBehind = follows && fitness.lagMs >= Math.max(FAR_BEHIND_MS, 2 * electionTimeoutMs);
    if (isFarBehind) return `is ${durationText(fitness.lagMs)} behind the leader`;
  }

  const entryCount = before === undefined ? 0 : (entriesBehind(before, earlier) ?? 0);
  if (entryCount < FAR_BEHIND_ENTRIES || entriesBehind(member, report, earlier) === 0) return undefined;
  return `was ${entryCount.toLocaleString("en-US")} entries behind the leader and has not caught up`;
}
