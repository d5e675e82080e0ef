/**
 * Reports diverged members. A member has diverged if it holds acknowledged writes that the rest of the cluster has
 * lost, for example because another member's disk was reverted. The diverged member may have the only copy of those
 * writes, so this file also removes all advice from the diagnosis that would destroy its data.
 */
import type { FindingKind } from "../finding-table.ts";
import { type ClusterReport, nameOf, type ReportedMember } from "../report.ts";
import { type Finding, finding, memberWord, namedReportsOf } from "./finding.ts";

/**
 * The kinds of warning that are suppressed for a diverged member (a member that holds writes which the rest of the
 * cluster has lost). These warnings would call the member down, slow or corrupt, and most would advise replacing it,
 * which would destroy those writes.
 */
const EXPLAINED: readonly FindingKind[] = [
  "unreachable",
  "behind",
  "impaired",
  "database-damaged",
  "slow-disk",
  "disk-hangs",
];

/** Returns the members that, according to any member's report, hold committed entries which the cluster has lost. */
export function divergedIn({ members }: ClusterReport): ReportedMember[] {
  const ids = namedReportsOf(members).flatMap(({ divergedPeers = [] }) => divergedPeers);
  return members.filter(({ id }) => ids.includes(id));
}

/**
 * Returns `found` plus a warning for each member that holds writes which the cluster has lost. Removes all advice that
 * would discard such a member's data.
 */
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
      return isAboutHashes ? finding(kind, title, { severity, advice, ...(alarm && { alarm }) }) : each;
    });
  return [...diverged.map((each) => divergedFinding(each, report)), ...others];
}

function divergedFinding(member: ReportedMember, { members }: ClusterReport): Finding {
  const name = nameOf(member);
  const title = `${name} holds acknowledged writes that the cluster has lost, as happens when another member's VM or disk is reverted.`;
  const advice =
    `Keep its data directory, which may be their only copy. ${name} takes no part in the cluster until they are merged. ` +
    `If that directory is lost for good, so are they: run "quorate cluster remove ${memberWord(member, members)}". Otherwise, on its machine, ` +
    "this command lists them and offers to apply them. With --dismiss it discards them. Add --data-dir if the directory is not found.";
  const brief = {
    advice:
      `Keep its data directory, which may be their only copy; only if that is lost for good, run "quorate cluster remove ${memberWord(member, members)}". ` +
      `${name} takes no part in the cluster until you merge them on its machine:`,
  };
  return finding("unmerged-writes", title, { advice, brief, memberId: member.id, clusterCommand: "merge" });
}
