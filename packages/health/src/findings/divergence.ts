/**
 * The finding about a diverged member: one that holds acknowledged writes which the cluster has lost. No other advice
 * may lead to destroying its data.
 */
import { type ClusterReport, nameOf, type ReportedMember } from "../report.ts";
import { type Finding, type FindingKind, finding, namedReportsOf } from "./finding.ts";

/**
 * The findings that are suppressed for a diverged member. They describe it as down, slow or corrupt, and most advise
 * replacing it.
 */
const EXPLAINED: readonly FindingKind[] = ["unreachable", "behind", "database-damaged", "slow-disk", "disk-hangs"];

/** Returns the members that any member reports as diverged. */
export function divergedIn({ members }: ClusterReport): ReportedMember[] {
  const ids = namedReportsOf(members).flatMap(({ divergedPeers = [] }) => divergedPeers);
  return members.filter(({ id }) => ids.includes(id));
}

/** Adds a finding for each diverged member to `found`, and removes all advice that would discard that member's data. */
export function withDivergence(report: ClusterReport, found: readonly Finding[]): readonly Finding[] {
  const diverged = divergedIn(report);
  if (diverged.length === 0) return found;
  const isDiverged = (memberId: string | undefined): boolean => diverged.some(({ id }) => id === memberId);
  const others = found
    .filter(({ kind, memberId }) => !(EXPLAINED.includes(kind) && isDiverged(memberId)))
    .map((each) => {
      const { kind, severity, title, alarm } = each;
      const isAboutHashes = kind === "different-data" || alarm?.type === "CORRUPT";
      const advice = `First merge the writes that ${diverged.map(nameOf).join(", ")} holds.`;
      return isAboutHashes ? finding(severity, kind, title, { advice, ...(alarm && { alarm }) }) : each;
    });
  return [...diverged.map(divergedFinding), ...others];
}

function divergedFinding(member: ReportedMember): Finding {
  const name = nameOf(member);
  const title = `${name} holds acknowledged writes that the cluster has lost, as happens when another member's VM or disk is reverted.`;
  const advice =
    `Keep its data directory, which may be their only copy. ${name} takes no part in the cluster until they are merged. On its machine, ` +
    "this command lists them and offers to apply them. With --dismiss it discards them. Add --data-dir if the directory is not found.";
  return finding("degraded", "unmerged-writes", title, { advice, memberId: member.id, clusterCommand: "merge" });
}
