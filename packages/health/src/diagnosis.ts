/**
 * Turns a cluster report into findings: what is wrong with the cluster or soon will be, and what to do about it.
 * `quorate cluster status`, the console at /ui/ and the members' log output all show these findings. It does no I/O:
 * the result depends only on the arguments.
 */

import { locateFaults } from "./fault-location.ts";
import { auditLogFindings } from "./findings/audit-log.ts";
import { backupFindings } from "./findings/backups.ts";
import { caRotationFindings } from "./findings/ca-rotation.ts";
import { registryFindings } from "./findings/certificate-registry.ts";
import { certificateFindings } from "./findings/certificates.ts";
import { clusterSetupFindings } from "./findings/cluster-setup.ts";
import { alarmFinding, corruptionFindings, revisionMismatchFindings } from "./findings/data-integrity.ts";
import { quotaFindings } from "./findings/database-quota.ts";
import { differingVotersFindings } from "./findings/differing-voters.ts";
import { diskSpaceFindings } from "./findings/disk-space.ts";
import { withDivergence } from "./findings/divergence.ts";
import { withFilesGone } from "./findings/files-gone.ts";
import { type Finding, failures, isReachable } from "./findings/finding.ts";
import { withGrayFailures } from "./findings/gray-failures.ts";
import { heavyHitterFindings } from "./findings/heavy-hitters.ts";
import { largeRevisionFindings } from "./findings/large-revision.ts";
import { observerFindings } from "./findings/observers.ts";
import { clockSkewFindings, partitionFindings, roundTripFindings } from "./findings/peer-network.ts";
import { peerUrlFindings } from "./findings/peer-urls.ts";
import {
  faultToleranceFindings,
  leaderFindings,
  observerPartitionFindings,
  quorumFindings,
  reachedOnlyByPeers,
  serviceFindings,
  unreachableFindings,
} from "./findings/quorum.ts";
import { lagFindings } from "./findings/replication-lag.ts";
import { resourceFindings } from "./findings/resource-limits.ts";
import { roleLimitFindings } from "./findings/role-limits.ts";
import { slowDiskFindings } from "./findings/slow-disks.ts";
import { withDisplaced, withSplits } from "./findings/split-brain.ts";
import { unmergedWritesFindings } from "./findings/unmerged-writes.ts";
import { unreadableFileFindings } from "./findings/unreadable-files.ts";
import { witnessFindings } from "./findings/witness.ts";
import { zoneFindings } from "./findings/zones.ts";
import { type ClusterReport, isObserverMember, leaderOf, nameOf, type ReportedMember } from "./report.ts";
import { type Quorum, quorumOf } from "./votes.ts";

/**
 * The overall health of the cluster. "unknown" means that it cannot be determined whether writes work, because too many
 * members deny access to their status.
 */
export type Health = "healthy" | "degraded" | "unknown" | "down";

export interface Diagnosis {
  readonly health: Health;
  /** The problems and notes that the diagnosis has found, most severe first. */
  readonly findings: readonly Finding[];
  readonly quorum: Quorum;
  /** A sentence that names the leader and how many failures the cluster tolerates; "" if no leader is reachable. */
  readonly leadership: string;
}

export interface DiagnosisOptions {
  /** A cluster report from one or two seconds earlier. It shows slow responses, and lag that a member does not report. */
  readonly earlier?: ClusterReport;
  /**
   * Additional problems to include in the diagnosis that only the caller can know of, such as a wrong endpoint address.
   */
  readonly others?: readonly Finding[];
}

const RANK = { down: 0, unknown: 1, degraded: 2, note: 3 } as const;

export function diagnose(given: ClusterReport, nowMs: number, options: DiagnosisOptions = {}): Diagnosis {
  // Suppose that an observer collected the report and could not reach member A, while other members can reach A. That
  // is the observer's problem, not the cluster's. So treat A like an etcd member (kind "foreign"): reachable, but
  // without a health report.
  const reachedByPeers = reachedOnlyByPeers(given);
  const members = withDisplaced(
    given.members.map((each): ReportedMember => (reachedByPeers.includes(each) ? { ...each, kind: "foreign" } : each)),
  );
  const report = members.every((each, i) => each === given.members[i]) ? given : { ...given, members };
  const { earlier = report, others = [] } = options;
  const quorum = quorumOf(members);
  const observerIds: readonly (string | undefined)[] = members.filter(isObserverMember).map(({ id }) => id);

  // A member with a faulty network gets one finding, not one for each of its links.
  const location = locateFaults(report);
  const badlyLinked = location.faults.filter(({ peers }) => peers.length > 0).map(({ member }) => member);
  const wellLinked = members.filter((member) => !badlyLinked.includes(member));

  const byTopic = [
    // What a rescue would lose comes before the advice to run one.
    ...witnessFindings(members),
    ...differingVotersFindings(members),
    ...quorumFindings(report, quorum),
    ...unreachableFindings(report, quorum),
    ...leaderFindings(members, quorum),
    ...serviceFindings(members),
    ...revisionMismatchFindings(members),
    ...report.alarms.map((alarm) => alarmFinding(alarm, report)),
    ...corruptionFindings(members),
    ...unmergedWritesFindings(members),
    ...unreadableFileFindings(members),
    ...others,
    ...slowDiskFindings(report),
    ...peerUrlFindings(members),
    ...partitionFindings({ ...report, members: wellLinked }),
    ...lagFindings(report, earlier),
    ...roundTripFindings(wellLinked.filter((member) => member.report?.fitness?.cause !== "cpu")),
    ...clockSkewFindings(members),
    ...quotaFindings(report),
    ...diskSpaceFindings(report),
    ...resourceFindings(members),
    ...heavyHitterFindings(members),
    ...roleLimitFindings(report),
    ...certificateFindings(members, nowMs),
    ...registryFindings(report),
    ...caRotationFindings(members),
    ...backupFindings(members),
    ...auditLogFindings(members),
    ...largeRevisionFindings(report),
    ...clusterSetupFindings(members, quorum),
    ...zoneFindings(members, quorum),
    ...observerPartitionFindings(reachedByPeers),
    ...observerFindings(report, nowMs),
  ];
  const found = withGrayFailures(report, location, byTopic).map((each) =>
    observerIds.includes(each.memberId) ? { ...each, isAboutObserver: true } : each,
  );

  const hasQuorum = quorum.reachable >= quorum.needed;
  const explained = withFilesGone(report, hasQuorum, withDivergence(report, withSplits(report, hasQuorum, found)));
  const findings = [...explained, ...faultToleranceFindings(members, quorum, found)].sort(
    (a, b) => RANK[a.severity] - RANK[b.severity],
  );
  const worstSeverity = findings[0]?.severity ?? "note";
  const leader = leaderOf(report);
  const leadership = leader === undefined || !isReachable(leader) ? "" : leadershipOf(leader, quorum);
  return { health: worstSeverity === "note" ? "healthy" : worstSeverity, findings, quorum, leadership };
}

function leadershipOf(leader: ReportedMember, { voters, survives, witness }: Quorum): string {
  const led = voters === 1 ? "alone" : `${voters} voting members`;
  const beside = witness === undefined ? "" : `${voters === 1 ? ", with" : " and"} a witness`;
  return `${nameOf(leader)} leads ${led}${beside}; the cluster survives ${failures(survives)}.`;
}
