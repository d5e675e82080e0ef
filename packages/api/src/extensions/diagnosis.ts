/** The messages of quorate.Diagnosis, by which a member tells more of itself than etcd's Status has room for. */
import { ResponseHeader } from "../messages/cluster.ts";
import { bool, embedded, int64, type MessageType, message, string } from "../messages/message-type.ts";

export interface ReportRequest {
  /** Asks for a ClusterReport instead, for which the others are asked at their peer ports. Earlier releases ignore it. */
  readonly ofCluster: boolean;
}
export const ReportRequest: MessageType<ReportRequest> = message("quorate.ReportRequest", {
  ofCluster: bool(1, "of_cluster"),
});

export interface ReportResponse {
  readonly header: ResponseHeader | undefined;
  /** A SelfReport of packages/health, as members also send it to each other. */
  readonly json: string;
  /** The caller is root, or authentication is off. Otherwise keys, users and addresses are left out. */
  readonly isWhole: boolean;
}
export const ReportResponse: MessageType<ReportResponse> = message("quorate.ReportResponse", {
  header: embedded(1, () => ResponseHeader),
  json: string(2),
  isWhole: bool(3, "is_whole"),
});

export interface DismissUnmergedRequest {
  /** The cluster that a rescue has replaced, hexadecimal. */
  readonly clusterId: string;
  /** Its members that have come further than this are still reported. */
  readonly revision: number;
  /** The call dismisses only the record of the member with this peer URL, or the records of all members if it is empty. */
  readonly peerUrl: string;
  /** Unless it is 0, the call dismisses only the record of the split that has ended at this time. */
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
