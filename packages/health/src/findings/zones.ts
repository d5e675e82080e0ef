/** Notes the zones (--zone) whose failure would cost the cluster its quorum. */
import { nameOf, type ReportedMember } from "../report.ts";
import { type Quorum, votesOf } from "../votes.ts";
import { type Finding, finding } from "./finding.ts";

/**
 * The witness, and a voter whose zone is unknown, are assumed to survive the loss of any zone. The finding is a note,
 * like that of an even number of voters: it describes a layout, which the operator may have chosen.
 */
export function zoneFindings(members: readonly ReportedMember[], quorum: Quorum): Finding[] {
  if (quorum.voters < 2) return [];
  const { total, majority } = votesOf(quorum);
  const voting = members.filter(({ isLearner }) => !isLearner);
  const zones = new Set(voting.flatMap((each) => zoneOf(each, members) ?? []));
  const critical = [...zones].sort().flatMap((zone) => {
    const names = voting.filter((each) => zoneOf(each, members) === zone).map(nameOf);
    return total - names.length < majority ? `zone ${zone} (${names.join(", ")})` : [];
  });
  if (critical.length === 0) return [];
  const title = `Losing ${critical.join(" or ")} would stop writes: ${majority} of ${total} votes are needed.`;
  if (quorum.witness === undefined || quorum.voters % 2 === 1) return [finding("zone-quorum", title)];
  const advice = "Put at most half of the voting members in each zone, and the witness in none of those zones.";
  return [finding("zone-quorum", title, { advice })];
}

/** Returns the member's zone, or undefined. For an unreachable member, it is the zone that another member remembers. */
export function zoneOf({ id, report }: ReportedMember, members: readonly ReportedMember[]): string | undefined {
  return report === null ? members.flatMap((each) => each.report?.peerZones?.[id] ?? [])[0] : report.zone;
}
