/**
 * The internal requests that members propose to the Raft log. ../fast-codecs/raft-request.ts encodes and decodes whole
 * entries. The fields are documented in proto/.
 */

import type { MessageType } from "./message-type.ts";
import { bool, embedded, message, repeated, string, uid } from "./message-type.ts";

export interface Attributes {
  readonly name: string;
  readonly clientUrls: readonly string[];
}
export const Attributes: MessageType<Attributes> = message("membershippb.Attributes", {
  name: string(1),
  clientUrls: repeated(string(2, "client_urls")),
});

export interface ClusterVersionSetRequest {
  readonly ver: string;
}
export const ClusterVersionSetRequest: MessageType<ClusterVersionSetRequest> = message(
  "membershippb.ClusterVersionSetRequest",
  {
    ver: string(1),
  },
);

export interface ClusterMemberAttrSetRequest {
  readonly memberID: bigint;
  readonly memberAttributes: Attributes | undefined;
  /** The nonce that a leader proposes for its history (history-name.ts), or 0. etcd and 1.3.0 skip the field. */
  readonly historyNonce: bigint;
}
export const ClusterMemberAttrSetRequest: MessageType<ClusterMemberAttrSetRequest> =
  message<ClusterMemberAttrSetRequest>("membershippb.ClusterMemberAttrSetRequest", {
    memberID: uid(1, "member_ID"),
    memberAttributes: embedded(2, () => Attributes, "member_attributes"),
    historyNonce: uid(2000, "history_nonce"),
  });

export interface DowngradeInfoSetRequest {
  readonly enabled: boolean;
  readonly ver: string;
}
export const DowngradeInfoSetRequest: MessageType<DowngradeInfoSetRequest> = message(
  "membershippb.DowngradeInfoSetRequest",
  {
    enabled: bool(1),
    ver: string(2),
  },
);

export interface InternalAuthenticateRequest {
  readonly name: string;
  readonly password: string;
  readonly simpleToken: string;
}
export const InternalAuthenticateRequest: MessageType<InternalAuthenticateRequest> =
  message<InternalAuthenticateRequest>("etcdserverpb.InternalAuthenticateRequest", {
    name: string(1),
    password: string(2),
    simpleToken: string(3, "simple_token"),
  });
