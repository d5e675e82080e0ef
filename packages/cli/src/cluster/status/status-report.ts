/** What a survey (status-collector.ts) knows of a cluster beyond what the diagnosis needs. */
import type { ClusterReport, ReportedMember } from "@quorate/health";

export interface StatusReport extends ClusterReport {
  readonly clusterId: string;
  /** Sorted by name. */
  readonly members: readonly MemberStatus[];
  /** The report after a second look at those who seemed far behind; this report itself if nobody did. */
  readonly later: ClusterReport;
}

export interface MemberStatus extends ReportedMember {
  /** The address at which the member answered, or else the first that it advertises, or else its first peer address. */
  readonly endpoint: string;
  /** What the member complains of, in its own words. */
  readonly errors: readonly string[];
  /** The version of etcd that its status names; null without an answer. */
  readonly apiVersion: string | null;
  /** The server and its release, such as "Quorate 1.0.0" or "etcd 3.6.4"; "" without a response. */
  readonly release: string;
  /** It has told no more than its status, as members of etcd and of earlier releases do. */
  readonly isStatusOnly: boolean;
  /** Why it does not answer us, if its report has come through an observer. */
  readonly relayedFor?: string;
}
