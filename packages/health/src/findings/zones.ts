/** Notes the zones (--zone) whose failure would cost the cluster its quorum. */
import { nameOf, type ReportedMember } from "../report.ts";
import { type Finding, finding } from "./finding.ts";
import type { Quorum } from "./quorum.ts";

/**
 * A voter whose zone is unknown, because it has none or is unreachable, is assumed to survive the loss of any zone. The
 * finding is a note, like that of an even number of voters: it describes a layout, which the operator may have chosen.
 */
export function zoneFindings(members: readonly ReportedMember[], { voters, needed }: Quorum): Finding[] {
  if (voters < 2) return [];
  const voting = members.filter(({ isLearner }) => !isLearner);
  const zones = new Set(voting.flatMap(({ report }) => report?.zone ?? []));
  const critical = [...zones].sort().flatMap((zone) => {
    const names = voting.filter(({ report }) => report?.zone === zone).map(nameOf);
    return voters - names.length < needed ? `zone ${zone} (${names.join(", ")})` : [];
  });
  if (critical.length === 0) return [];
  const title = `Losing ${critical.join(" or ")} would stop writes: ${needed} of ${voters} votes are needed.`;
  const advice = "Spread the voting members over three or more zones, with fewer than half of them in each.";
  return [finding("note", "zone-quorum", title, { advice })];
}
