/** The messages of quorate.Diagnosis, by which a member tells more of itself than etcd's Status has room for. */
import { ResponseHeader } from "../messages/cluster.ts";
import { bool, embedded, type MessageType, message, string } from "../messages/message-type.ts";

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
