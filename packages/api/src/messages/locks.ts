/** The messages of the Lock and Election services. The fields are documented in proto/. */

import { headerOnly, ResponseHeader, type WithHeader } from "./cluster.ts";
import { KeyValue } from "./kv.ts";
import type { MessageType } from "./message-type.ts";
import { bound, bytes, embedded, id, message } from "./message-type.ts";

export interface LockRequest {
  readonly name: Uint8Array;
  readonly lease: bigint;
}
export const LockRequest: MessageType<LockRequest> = message("v3lockpb.LockRequest", {
  name: bytes(1),
  lease: id(2),
});

export interface LockResponse extends WithHeader {
  readonly key: Uint8Array;
}
export const LockResponse: MessageType<LockResponse> = message("v3lockpb.LockResponse", {
  header: embedded(1, () => ResponseHeader),
  key: bytes(2),
});

export interface UnlockRequest {
  readonly key: Uint8Array;
}
export const UnlockRequest: MessageType<UnlockRequest> = message("v3lockpb.UnlockRequest", {
  key: bytes(1),
});

export type UnlockResponse = WithHeader;
export const UnlockResponse: MessageType<WithHeader> = headerOnly("v3lockpb.UnlockResponse");

export interface CampaignRequest {
  readonly name: Uint8Array;
  readonly lease: bigint;
  readonly value: Uint8Array;
}
export const CampaignRequest: MessageType<CampaignRequest> = message("v3electionpb.CampaignRequest", {
  name: bytes(1),
  lease: id(2),
  value: bytes(3),
});

export interface CampaignResponse extends WithHeader {
  readonly leader: LeaderKey | undefined;
}
export const CampaignResponse: MessageType<CampaignResponse> = message("v3electionpb.CampaignResponse", {
  header: embedded(1, () => ResponseHeader),
  leader: embedded(2, () => LeaderKey),
});

export interface LeaderKey {
  readonly name: Uint8Array;
  readonly key: Uint8Array;
  readonly rev: number;
  readonly lease: bigint;
}
export const LeaderKey: MessageType<LeaderKey> = message("v3electionpb.LeaderKey", {
  name: bytes(1),
  key: bytes(2),
  rev: bound(3),
  lease: id(4),
});

export interface LeaderRequest {
  readonly name: Uint8Array;
}
export const LeaderRequest: MessageType<LeaderRequest> = message("v3electionpb.LeaderRequest", {
  name: bytes(1),
});

export interface LeaderResponse extends WithHeader {
  readonly kv: KeyValue | undefined;
}
export const LeaderResponse: MessageType<LeaderResponse> = message("v3electionpb.LeaderResponse", {
  header: embedded(1, () => ResponseHeader),
  kv: embedded(2, () => KeyValue),
});

export interface ResignRequest {
  readonly leader: LeaderKey | undefined;
}
export const ResignRequest: MessageType<ResignRequest> = message("v3electionpb.ResignRequest", {
  leader: embedded(1, () => LeaderKey),
});

export const ResignResponse: MessageType<WithHeader> = headerOnly("v3electionpb.ResignResponse");

export interface ProclaimRequest {
  readonly leader: LeaderKey | undefined;
  readonly value: Uint8Array;
}
export const ProclaimRequest: MessageType<ProclaimRequest> = message("v3electionpb.ProclaimRequest", {
  leader: embedded(1, () => LeaderKey),
  value: bytes(2),
});

export const ProclaimResponse: MessageType<WithHeader> = headerOnly("v3electionpb.ProclaimResponse");
