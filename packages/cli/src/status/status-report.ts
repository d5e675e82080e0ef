/** The types of a collected cluster status (status-collector.ts), which extend those that the diagnosis needs. */
import type { ClusterReport, ReportedMember } from "@quorate/health";

export interface StatusReport extends ClusterReport {
  readonly clusterId: string;
  /** The status of each member, sorted by name. */
  readonly members: readonly MemberStatus[];
  /**
   * A second report, taken after a delay, to recheck the members that seemed to lag far behind. If no member seemed to
   * lag, it has the same data as the first report.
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
  /** The server and its release, such as "Quorate 2.0.0" or "etcd 3.6.4"; "" without a response. */
  readonly release: string;
  /**
   * True if the member responded to the Status RPC but not to Quorate's Report RPC. That is the case for etcd.
   */
  readonly isStatusOnly: boolean;
  /** Set if the member responded to the Status RPC, and the Report RPC then failed or timed out. */
  readonly reportProblem?: string;
  /**
   * The error from connecting to the member directly. Set only if the member's status was then fetched through an
   * observer or another member.
   */
  readonly relayedFor?: string;
}
