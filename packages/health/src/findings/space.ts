/** Findings about databases that come near their quota. */
import type { ClusterReport } from "../report.ts";
import { type Finding, finding, toldBy } from "./finding.ts";

/** The share of the quota from which on etcd's documentation advises to act. */
const NEARLY_FULL = 0.8;
export const DEFRAGMENT = "defrag --cluster";

export function aboutSpace(report: ClusterReport): Finding[] {
  // The finding about the alarm says the same.
  if (report.alarms.some(({ type }) => type === "NOSPACE")) return [];
  return toldBy(report.members).flatMap(({ name, databaseBytes, databaseBytesInUse, quotaBytes }) => {
    if (quotaBytes === 0 || databaseBytes < NEARLY_FULL * quotaBytes) return [];
    const percentOf = (bytes: number): number => Math.round((100 * bytes) / quotaBytes);
    const has = `The database of ${name} has ${percentOf(databaseBytes)} % of its quota`;
    if (databaseBytesInUse >= NEARLY_FULL * quotaBytes) {
      const advice = "Compact old revisions, and defragment members of etcd's; or raise --quota-backend-bytes.";
      const commands = [compaction(report), DEFRAGMENT];
      const title = `${has}; at 100 % the cluster refuses writes.`;
      return finding("degraded", "database-nearly-full", title, { advice, commands });
    }
    const advice =
      "Quorate counts what is in use; a member of etcd's refuses writes at 100 %, and defragmenting gives the rest back.";
    const title = `${has}, ${percentOf(databaseBytesInUse)} % in use.`;
    return finding("note", "database-nearly-full", title, { advice, commands: [DEFRAGMENT] });
  });
}

/** Removes the history up to the revision that the report tells, and waits until it is gone: a defragmentation may follow. */
export function compaction({ revision }: ClusterReport): string {
  return `compact --physical ${revision}`;
}
