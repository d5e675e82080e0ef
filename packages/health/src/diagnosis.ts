/**
 * Makes findings of a report: what is wrong with a cluster, or soon will be, and what to do about it. `quorate cluster status`, the
 * page at /ui/ and the members' logs show these same findings. Asks nobody; the result depends on the arguments alone.
 */

import { aboutBackups } from "./findings/backups.ts";
import { aboutCertificates } from "./findings/certificates.ts";
import { aboutShape } from "./findings/cluster-setup.ts";
import { aboutAlarm, aboutDamage, aboutData } from "./findings/data-integrity.ts";
import { aboutSpace } from "./findings/database-quota.ts";
import { aboutVolumes } from "./findings/disk-space.ts";
import { withDivergence } from "./findings/divergence.ts";
import { type Finding, failures, isReachable } from "./findings/finding.ts";
import { aboutClients } from "./findings/heavy-hitters.ts";
import { aboutRevision } from "./findings/large-revision.ts";
import { aboutObservers } from "./findings/observers.ts";
import { aboutClocks, aboutCuts, aboutRoundTrips } from "./findings/peer-network.ts";
import { aboutAddresses } from "./findings/peer-urls.ts";
import {
  aboutLeader,
  aboutMargin,
  aboutQuorum,
  aboutSilent,
  aboutVouched,
  type Quorum,
  quorumOf,
  vouchedFor,
} from "./findings/quorum.ts";
import { aboutPace } from "./findings/replication-lag.ts";
import { aboutResources } from "./findings/resource-limits.ts";
import { aboutDisks } from "./findings/slow-disks.ts";
import { withDisplaced, withSplits } from "./findings/split-brain.ts";
import { aboutUnmerged } from "./findings/unmerged-writes.ts";
import { type ClusterReport, isObserving, leaderOf, nameOf, type ReportedMember } from "./report.ts";

/** "unknown": so many members answer but refuse to tell anything that nobody can say whether writes work. */
export type Health = "healthy" | "degraded" | "unknown" | "down";

export interface Diagnosis {
  readonly health: Health;
  /** The most severe ones first. */
  readonly findings: readonly Finding[];
  readonly quorum: Quorum;
  /** Who leads, and how much the cluster survives, in a sentence. "" if no leader answers. */
  readonly leadership: string;
}

export interface DiagnosisOptions {
  /** A report from a second or two before. Without it nobody can tell who is slow. */
  readonly earlier?: ClusterReport;
  /** What only who asks can know, such as that an address was wrong. */
  readonly others?: readonly Finding[];
}

const RANK = { down: 0, unknown: 1, degraded: 2, note: 3 } as const;

export function diagnose(given: ClusterReport, nowMs: number, options: DiagnosisOptions = {}): Diagnosis {
  // An observer's network is no trouble of the cluster's. Such members count as those that answer and tell nothing.
  const vouched = vouchedFor(given);
  const members = withDisplaced(
    given.members.map((each): ReportedMember => (vouched.includes(each) ? { ...each, kind: "foreign" } : each)),
  );
  const report = members.every((each, i) => each === given.members[i]) ? given : { ...given, members };
  const { earlier = report, others = [] } = options;
  const quorum = quorumOf(members);
  const observing: readonly (string | undefined)[] = members.filter(isObserving).map(({ id }) => id);
  const found = [
    ...aboutQuorum(report, quorum),
    ...aboutSilent(report, quorum),
    ...aboutLeader(members, quorum),
    ...aboutData(members),
    ...report.alarms.map((alarm) => aboutAlarm(alarm, report)),
    ...aboutDamage(members),
    ...aboutUnmerged(members),
    ...others,
    ...aboutDisks(report),
    ...aboutAddresses(members),
    ...aboutCuts(report),
    ...aboutPace(report, earlier),
    ...aboutRoundTrips(members),
    ...aboutClocks(members),
    ...aboutSpace(report),
    ...aboutVolumes(report),
    ...aboutResources(members),
    ...aboutClients(members),
    ...aboutCertificates(members, nowMs),
    ...aboutBackups(members),
    ...aboutRevision(report),
    ...aboutShape(members, quorum.voters),
    ...aboutVouched(vouched),
    ...aboutObservers(report, nowMs),
  ].map((each) => (observing.includes(each.memberId) ? { ...each, isAboutObserver: true } : each));
  const explained = withDivergence(report, withSplits(report, quorum.reachable >= quorum.needed, found));
  const findings = [...explained, ...aboutMargin(members, quorum, found)].sort(
    (a, b) => RANK[a.severity] - RANK[b.severity],
  );
  const gravest = findings[0]?.severity ?? "note";
  const leader = leaderOf(report);
  const leadership = leader === undefined || !isReachable(leader) ? "" : leadershipOf(leader, quorum);
  return { health: gravest === "note" ? "healthy" : gravest, findings, quorum, leadership };
}

function leadershipOf(leader: ReportedMember, { voters, survives }: Quorum): string {
  const led = voters === 1 ? "alone" : `${voters} voting members`;
  return `${nameOf(leader)} leads ${led}; the cluster survives ${failures(survives)}.`;
}
