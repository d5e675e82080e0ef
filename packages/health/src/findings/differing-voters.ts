/**
 * Finds members that disagree on who votes, although no replication lag or change in progress can explain it. Such
 * members count different quorums, and may each acknowledge writes that the others lack.
 *
 * The reports are from different moments, so only statements about the same index of the Raft log are compared.
 */
import type { ReportedMember } from "../report.ts";
import { type Finding, finding, type NamedReport, namedReportsOf } from "./finding.ts";

const EFFECT = "They count different quorums, so acknowledged writes can be lost.";
const ADVICE =
  `${EFFECT} Stop the member whose list is wrong, and keep its data directory, which may hold writes that the others lack. ` +
  "Remove that member through another one, and add it again with an empty directory.";
const BRIEF_ADVICE =
  `${EFFECT} Stop the member whose list is wrong, remove that member through another one, and add it again with a new ` +
  "directory; keep the old one, which may hold writes that the others lack.";

export function differingVotersFindings(members: readonly ReportedMember[]): Finding[] {
  const reports = namedReportsOf(members);
  const nameOfId = (id: string): string => members.find((each) => each.id === id)?.name || id;
  const votersOf = ({ name, configuration }: NamedReport): string =>
    `${name} has ${configuration!.voters.map(nameOfId).sort().join(", ")}`;
  const conflicts = reports.flatMap((own) => {
    if (own.configuration === undefined) return [];
    const { voters, learners, fromIndex, toIndex, isListedOtherwise } = own.configuration;
    if (isListedOtherwise === true) return `${votersOf(own)} in Raft, and others in its member list`;
    return reports.flatMap((other) => {
      const theirs = other.configuration;
      if (theirs !== undefined && theirs.fromIndex <= toIndex && fromIndex <= theirs.toIndex) {
        return theirs.voters.join() === voters.join() ? [] : `${votersOf(own)}, but ${votersOf(other)}`;
      }
      // A member that runs etcd tells only its own role.
      const isAtSameIndex = fromIndex <= other.appliedIndex && other.appliedIndex <= toIndex;
      if (theirs === undefined && isAtSameIndex && other.isLearner === false && learners.includes(other.id)) {
        return `${votersOf(own)}, but ${other.name} votes too`;
      }
      // A sole voter cannot lag behind anyone, and a learner cannot lead.
      const leadsAlone = own.leader === own.id && voters.join() === own.id && own.lastEntry?.index === toIndex;
      const isLedByLearner = other.leader !== null && learners.includes(other.leader);
      return leadsAlone && isLedByLearner ? `${votersOf(own)}, but ${nameOfId(other.leader)} leads too` : [];
    });
  });
  if (conflicts.length === 0) return [];
  return [
    finding("membership-differs", `Members' lists of voters differ: ${conflicts[0]}.`, {
      severity: "down",
      advice: ADVICE,
      brief: { advice: BRIEF_ADVICE },
    }),
  ];
}
