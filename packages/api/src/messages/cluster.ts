/** The response header and the messages of the Cluster service. The fields are documented in proto/. */

import type { MessageType } from "./message-type.ts";
import { bool, embedded, int64, message, repeated, string, uid, uint64 } from "./message-type.ts";

/** The header of almost every response. */
export interface ResponseHeader {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly revision: number;
  readonly raftTerm: number;
}
export const ResponseHeader: MessageType<ResponseHeader> = message("etcdserverpb.ResponseHeader", {
  clusterId: uid(1, "cluster_id"),
  memberId: uid(2, "member_id"),
  revision: int64(3),
  raftTerm: uint64(4, "raft_term"),
});

/** The field that every response has, and the only one of some. */
export interface WithHeader {
  readonly header: ResponseHeader | undefined;
}
export function headerOnly(name: string): MessageType<WithHeader> {
  return message(name, { header: embedded(1, () => ResponseHeader) });
}

export interface Member {
  readonly ID: bigint;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  readonly isLearner: boolean;
}
export const Member: MessageType<Member> = message("etcdserverpb.Member", {
  ID: uid(1),
  name: string(2),
  peerURLs: repeated(string(3)),
  clientURLs: repeated(string(4)),
  isLearner: bool(5),
});

/** A response that lists the cluster's members. */
export interface MembersResponse extends WithHeader {
  readonly members: readonly Member[];
}
function membersResponse(name: string): MessageType<MembersResponse> {
  return message(name, { header: embedded(1, () => ResponseHeader), members: repeated(embedded(2, () => Member)) });
}

export interface MemberAddRequest {
  readonly peerURLs: readonly string[];
  readonly isLearner: boolean;
}
export const MemberAddRequest: MessageType<MemberAddRequest> = message("etcdserverpb.MemberAddRequest", {
  peerURLs: repeated(string(1)),
  isLearner: bool(2),
});

export interface MemberAddResponse extends WithHeader {
  readonly member: Member | undefined;
  readonly members: readonly Member[];
}
export const MemberAddResponse: MessageType<MemberAddResponse> = message("etcdserverpb.MemberAddResponse", {
  header: embedded(1, () => ResponseHeader),
  member: embedded(2, () => Member),
  members: repeated(embedded(3, () => Member)),
});

export interface MemberRemoveRequest {
  readonly ID: bigint;
}
export const MemberRemoveRequest: MessageType<MemberRemoveRequest> = message("etcdserverpb.MemberRemoveRequest", {
  ID: uid(1),
});

export const MemberRemoveResponse: MessageType<MembersResponse> = membersResponse("etcdserverpb.MemberRemoveResponse");

export interface MemberUpdateRequest {
  readonly ID: bigint;
  readonly peerURLs: readonly string[];
}
export const MemberUpdateRequest: MessageType<MemberUpdateRequest> = message("etcdserverpb.MemberUpdateRequest", {
  ID: uid(1),
  peerURLs: repeated(string(2)),
});

export const MemberUpdateResponse: MessageType<MembersResponse> = membersResponse("etcdserverpb.MemberUpdateResponse");

export interface MemberListRequest {
  readonly linearizable: boolean;
}
export const MemberListRequest: MessageType<MemberListRequest> = message("etcdserverpb.MemberListRequest", {
  linearizable: bool(1),
});

export type MemberListResponse = MembersResponse;
export const MemberListResponse: MessageType<MembersResponse> = membersResponse("etcdserverpb.MemberListResponse");

export interface MemberPromoteRequest {
  readonly ID: bigint;
}
export const MemberPromoteRequest: MessageType<MemberPromoteRequest> = message("etcdserverpb.MemberPromoteRequest", {
  ID: uid(1),
});

export const MemberPromoteResponse: MessageType<MembersResponse> = membersResponse(
  "etcdserverpb.MemberPromoteResponse",
);
