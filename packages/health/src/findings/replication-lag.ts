/** Findings about replication lag and slow responses. Detecting them requires two consecutive reports. */
import { type ClusterReport, entriesBehind, nameOf } from "../report.ts";
import { type Finding, finding, isReachable, RECENT_LOAD } from "./finding.ts";

/**
 * The replication lag, in entries, that counts as lagging. A smaller difference can result from writes between two
 * members' reports.
 */
export const FAR_BEHIND_ENTRIES = 1000;
/** A response time that counts as slow: longer than a round trip to the other side of the earth. */
const SLOW_ANSWER_MS = 500;

export function lagFindings(report: ClusterReport, earlier: ClusterReport): Finding[] {
  if (earlier === report) return [];
  return report.members.flatMap((member) => {
    const before = earlier.members.find(({ id }) => id === member.id);
    if (before === undefined || !isReachable(member)) return [];
    const lag = entriesBehind(before, earlier) ?? 0;
    if (lag >= FAR_BEHIND_ENTRIES && entriesBehind(member, report, earlier) !== 0) {
      const was = `${nameOf(member)} was ${lag.toLocaleString("en-US")} entries behind the leader and has not caught up (replication lag)`;
      const causes = "its disk, CPU or network is too slow, or it has just restarted or reconnected";
      return finding("behind", `${was}: ${causes}.`, { memberId: member.id, ownCommands: [RECENT_LOAD] });
    }
    if (Math.min(member.roundTripMs ?? 0, before.roundTripMs ?? 0) < SLOW_ANSWER_MS) return [];
    return finding("slow", `${nameOf(member)} answers slowly.`, { memberId: member.id, ownCommands: [RECENT_LOAD] });
  });
}
