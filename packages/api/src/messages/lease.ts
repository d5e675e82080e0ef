/**
 * The messages of the Lease service, lease checkpoints in the Raft log, and the lease requests between members.
 * The fields are documented in proto/.
 */

import { headerOnly, ResponseHeader, type WithHeader } from "./cluster.ts";
import type { MessageType } from "./message-type.ts";
import { bool, bound, bytes, embedded, id, int64, message, type NoFields, repeated, string } from "./message-type.ts";

/** A message that only names a lease. */
export interface LeaseId {
  readonly ID: bigint;
}
function leaseId(name: string): MessageType<LeaseId> {
  return message(name, { ID: id(1) });
}

export interface LeaseGrantRequest {
  readonly TTL: number;
  readonly ID: bigint;
}
export const LeaseGrantRequest: MessageType<LeaseGrantRequest> = message("etcdserverpb.LeaseGrantRequest", {
  TTL: bound(1),
  ID: id(2),
});

export interface LeaseGrantResponse extends WithHeader {
  readonly ID: bigint;
  readonly TTL: number;
  readonly error: string;
}
export const LeaseGrantResponse: MessageType<LeaseGrantResponse> = message("etcdserverpb.LeaseGrantResponse", {
  header: embedded(1, () => ResponseHeader),
  ID: id(2),
  TTL: int64(3),
  error: string(4),
});

export const LeaseRevokeRequest: MessageType<LeaseId> = leaseId("etcdserverpb.LeaseRevokeRequest");

export const LeaseRevokeResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.LeaseRevokeResponse");

export interface LeaseCheckpoint {
  readonly ID: bigint;
  readonly remainingTTL: number;
}
export const LeaseCheckpoint: MessageType<LeaseCheckpoint> = message("etcdserverpb.LeaseCheckpoint", {
  ID: id(1),
  remainingTTL: bound(2, "remaining_TTL"),
});

export interface LeaseCheckpointRequest {
  readonly checkpoints: readonly LeaseCheckpoint[];
}
export const LeaseCheckpointRequest: MessageType<LeaseCheckpointRequest> = message(
  "etcdserverpb.LeaseCheckpointRequest",
  {
    checkpoints: repeated(embedded(1, () => LeaseCheckpoint)),
  },
);

export const LeaseKeepAliveRequest: MessageType<LeaseId> = leaseId("etcdserverpb.LeaseKeepAliveRequest");

export interface LeaseKeepAliveResponse extends WithHeader {
  readonly ID: bigint;
  readonly TTL: number;
}
export const LeaseKeepAliveResponse: MessageType<LeaseKeepAliveResponse> = message(
  "etcdserverpb.LeaseKeepAliveResponse",
  {
    header: embedded(1, () => ResponseHeader),
    ID: id(2),
    TTL: int64(3),
  },
);

export interface LeaseTimeToLiveRequest {
  readonly ID: bigint;
  readonly keys: boolean;
}
export const LeaseTimeToLiveRequest: MessageType<LeaseTimeToLiveRequest> = message(
  "etcdserverpb.LeaseTimeToLiveRequest",
  {
    ID: id(1),
    keys: bool(2),
  },
);

export interface LeaseTimeToLiveResponse extends WithHeader {
  readonly ID: bigint;
  readonly TTL: number;
  readonly grantedTTL: number;
  readonly keys: readonly Uint8Array[];
}
export const LeaseTimeToLiveResponse: MessageType<LeaseTimeToLiveResponse> = message(
  "etcdserverpb.LeaseTimeToLiveResponse",
  {
    header: embedded(1, () => ResponseHeader),
    ID: id(2),
    TTL: int64(3),
    grantedTTL: int64(4),
    keys: repeated(bytes(5)),
  },
);

export const LeaseLeasesRequest: MessageType<NoFields> = message("etcdserverpb.LeaseLeasesRequest", {});

export type LeaseStatus = LeaseId;
export const LeaseStatus: MessageType<LeaseId> = leaseId("etcdserverpb.LeaseStatus");

export interface LeaseLeasesResponse extends WithHeader {
  readonly leases: readonly LeaseId[];
}
export const LeaseLeasesResponse: MessageType<LeaseLeasesResponse> = message("etcdserverpb.LeaseLeasesResponse", {
  header: embedded(1, () => ResponseHeader),
  leases: repeated(embedded(2, () => LeaseStatus)),
});

export interface LeaseInternalRequest {
  readonly LeaseTimeToLiveRequest: LeaseTimeToLiveRequest | undefined;
}
export const LeaseInternalRequest: MessageType<LeaseInternalRequest> = message("leasepb.LeaseInternalRequest", {
  LeaseTimeToLiveRequest: embedded(1, () => LeaseTimeToLiveRequest),
});

export interface LeaseInternalResponse {
  readonly LeaseTimeToLiveResponse: LeaseTimeToLiveResponse | undefined;
}
export const LeaseInternalResponse: MessageType<LeaseInternalResponse> = message("leasepb.LeaseInternalResponse", {
  LeaseTimeToLiveResponse: embedded(1, () => LeaseTimeToLiveResponse),
});
