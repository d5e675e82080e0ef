/** The finding about writes that the old cluster has acknowledged beside a rescued one. */
import type { ReportedMember } from "../report.ts";
import { asWord, type Finding, finding } from "./finding.ts";

/** One finding for each replaced cluster. It names the member that has the most. */
export function aboutUnmerged(members: readonly ReportedMember[]): Finding[] {
  const all = members.flatMap(({ report }) => report?.unmerged ?? []).sort((a, b) => b.revision - a.revision);
  const endpoint = members.find(({ kind, isLearner }) => kind === "reported" && !isLearner)?.clientUrls[0];
  const best = all.filter((each) => each === all.find(({ clusterId }) => clusterId === each.clusterId));
  return best.map(({ clusterId, peerUrl, revision, rescue }) => {
    const holders = new Set(all.filter((each) => each.clusterId === clusterId).map((each) => each.peerUrl));
    const title =
      `The old cluster went on beside the rescued one, and acknowledged writes that are missing here: its revisions ` +
      `${rescue.shared + 1} to ${revision} or later are held by ${[...holders].join(" and ")}.`;
    const advice =
      `Keep those data directories. On the machine of ${peerUrl}, this lists the changes and offers to apply them: ` +
      `"quorate cluster merge --endpoints=${asWord(endpoint, "URL")}". With --dismiss it gives them up.`;
    return finding("degraded", "unmerged-writes", title, { advice });
  });
}
