/** The messages of quorate.Diagnosis, which reports more detail about a member than etcd's Status does. */
import { headerOnly, ResponseHeader, type WithHeader } from "../messages/cluster.ts";
import { bool, embedded, int64, type MessageType, message, string } from "../messages/message-type.ts";

export interface ReportRequest {
  /**
   * If true, requests a report on the whole cluster (ClusterReport) instead of this member's own report. The member
   * collects it from the other members' peer ports.
   */
  readonly ofCluster: boolean;
}
export const ReportRequest: MessageType<ReportRequest> = message("quorate.ReportRequest", {
  ofCluster: bool(1, "of_cluster"),
});

export interface ReportResponse extends WithHeader {
  /**
   * The member's diagnostic report (`SelfReport` in packages/health), as the same JSON that members send to each other.
   */
  readonly json: string;
  /**
   * True if the report is unredacted, because the caller is root or auth is disabled. Otherwise insecure settings are
   * omitted, and so are keys, users and addresses unless the caller may observe.
   */
  readonly isWhole: boolean;
}
export const ReportResponse: MessageType<ReportResponse> = message("quorate.ReportResponse", {
  header: embedded(1, () => ResponseHeader),
  json: string(2),
  isWhole: bool(3, "is_whole"),
});

export interface DismissUnmergedRequest {
  /**
   * The hexadecimal ID of the old cluster, which `cluster rescue` (recovery from quorum loss) replaced with this one.
   */
  readonly clusterId: string;
  /**
   * The highest revision for which the warning about lost writes is dismissed. After disaster recovery, members of the
   * old cluster might hold writes that the new cluster lacks. An old member with a higher revision is still reported.
   */
  readonly revision: number;
  /**
   * Selects one member of the cluster that disaster recovery replaced, by its peer URL. Only the warning about that
   * member's lost writes is dismissed. Empty selects all members.
   */
  readonly peerUrl: string;
  /**
   * Selects one split brain or forced start, by the time in its record. Only the warning about the writes lost in
   * that incident is dismissed. 0 selects all incidents.
   */
  readonly leftAtMs: number;
  /** Selects the writes since one fork, as the record's "upTo.term/upTo.index/rescue.first". Empty selects all forks. */
  readonly forkId: string;
}
export const DismissUnmergedRequest: MessageType<DismissUnmergedRequest> = message("quorate.DismissUnmergedRequest", {
  clusterId: string(1, "cluster_id"),
  revision: int64(2),
  peerUrl: string(3, "peer_url"),
  leftAtMs: int64(4, "left_at_ms"),
  forkId: string(5, "fork_id"),
});

export const DismissUnmergedResponse: MessageType<WithHeader> = headerOnly("quorate.DismissUnmergedResponse");
