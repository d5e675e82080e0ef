/** The messages of quorate.Diagnosis, which reports more detail about a member than etcd's Status does. */
import { ResponseHeader } from "../messages/cluster.ts";
import { bool, embedded, int64, type MessageType, message, string } from "../messages/message-type.ts";

export interface ReportRequest {
  /**
   * If true, requests a report on the whole cluster (ClusterReport) instead of this member's own report. The member
   * collects it from the other members' peer ports. Earlier releases ignore this field.
   */
  readonly ofCluster: boolean;
}
export const ReportRequest: MessageType<ReportRequest> = message("quorate.ReportRequest", {
  ofCluster: bool(1, "of_cluster"),
});

export interface ReportResponse {
  readonly header: ResponseHeader | undefined;
  /** A SelfReport (packages/health) as JSON, in the format that members exchange. */
  readonly json: string;
  /**
   * True if the report is unredacted, because the caller is root or auth is disabled. Otherwise keys, users and
   * addresses are omitted.
   */
  readonly isWhole: boolean;
}
export const ReportResponse: MessageType<ReportResponse> = message("quorate.ReportResponse", {
  header: embedded(1, () => ResponseHeader),
  json: string(2),
  isWhole: bool(3, "is_whole"),
});

export interface DismissUnmergedRequest {
  /** The hexadecimal ID of the cluster that `cluster rescue` replaced. */
  readonly clusterId: string;
  /**
   * The revision up to which the old cluster's unmerged writes are dismissed. Members of the old cluster that have a
   * higher revision are still reported.
   */
  readonly revision: number;
  /**
   * If set, only the record of unmerged writes of the old member with this peer URL is dismissed. If empty, the records
   * of all members are dismissed.
   */
  readonly peerUrl: string;
  /** If nonzero, only the record of unmerged writes from the cluster split that ended at this time is dismissed. */
  readonly leftAtMs: number;
}
export const DismissUnmergedRequest: MessageType<DismissUnmergedRequest> = message("quorate.DismissUnmergedRequest", {
  clusterId: string(1, "cluster_id"),
  revision: int64(2),
  peerUrl: string(3, "peer_url"),
  leftAtMs: int64(4, "left_at_ms"),
});

export interface DismissUnmergedResponse {
  readonly header: ResponseHeader | undefined;
}
export const DismissUnmergedResponse: MessageType<DismissUnmergedResponse> = message(
  "quorate.DismissUnmergedResponse",
  {
    header: embedded(1, () => ResponseHeader),
  },
);
