/** The types of a collected cluster status (status-collector.ts), which extend those that the diagnosis needs. */
import type { ClusterReport, ReportedMember } from "@quorate/health";

export interface StatusReport extends ClusterReport {
  readonly clusterId: string;
  /** The status of each member, sorted by name. */
  readonly members: readonly MemberStatus[];
  /**
   * The report after the members that seemed to lag far behind were queried again; the same data if no member seemed to
   * lag.
   */
  readonly later: ClusterReport;
}

export interface MemberStatus extends ReportedMember {
  /**
   * The address at which the member responded, or else its first advertised client address, or else its first peer
   * address.
   */
  readonly endpoint: string;
  /** The error messages from the member's Status response. */
  readonly errors: readonly string[];
  /** The etcd version in the member's Status response; null without a response. */
  readonly apiVersion: string | null;
  /** The server and its release, such as "Quorate 1.0.0" or "etcd 3.6.4"; "" without a response. */
  readonly release: string;
  /** True if the member returned only its Status and no self-report, as etcd and earlier Quorate releases do. */
  readonly isStatusOnly: boolean;
  /** The error of the direct connection, if the member's report was relayed by an observer. */
  readonly relayedFor?: string;
}
