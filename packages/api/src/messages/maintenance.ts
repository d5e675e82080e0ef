/**
 * The messages of the Maintenance service and of gRPC's standard health service. The fields are documented in proto/.
 */
import { AlarmAction, AlarmType, DowngradeAction, ServingStatus } from "../enums.ts";
import { headerOnly, ResponseHeader, type WithHeader } from "./cluster.ts";
import type { MessageType } from "./message-type.ts";
import {
  bool,
  bound,
  bytes,
  embedded,
  entry,
  enumeration,
  int64,
  message,
  type NoFields,
  repeated,
  string,
  uid,
  uint32,
  uint64,
} from "./message-type.ts";

export const HashRequest: MessageType<NoFields> = message("etcdserverpb.HashRequest", {});

export interface HashResponse extends WithHeader {
  readonly hash: number;
}
export const HashResponse: MessageType<HashResponse> = message("etcdserverpb.HashResponse", {
  header: embedded(1, () => ResponseHeader),
  hash: uint32(2),
});

export interface HashKVRequest {
  readonly revision: number;
}
export const HashKVRequest: MessageType<HashKVRequest> = message("etcdserverpb.HashKVRequest", {
  revision: bound(1),
});

export interface HashKVResponse extends WithHeader {
  readonly hash: number;
  readonly compactRevision: number;
  readonly hashRevision: number;
}
export const HashKVResponse: MessageType<HashKVResponse> = message("etcdserverpb.HashKVResponse", {
  header: embedded(1, () => ResponseHeader),
  hash: uint32(2),
  compactRevision: int64(3, "compact_revision"),
  hashRevision: int64(4, "hash_revision"),
});

export const SnapshotRequest: MessageType<NoFields> = message("etcdserverpb.SnapshotRequest", {});

export interface SnapshotResponse extends WithHeader {
  readonly remainingBytes: number;
  readonly blob: Uint8Array;
  readonly version: string;
}
export const SnapshotResponse: MessageType<SnapshotResponse> = message("etcdserverpb.SnapshotResponse", {
  header: embedded(1, () => ResponseHeader),
  remainingBytes: uint64(2, "remaining_bytes"),
  blob: bytes(3),
  version: string(4),
});

export const DefragmentRequest: MessageType<NoFields> = message("etcdserverpb.DefragmentRequest", {});

export const DefragmentResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.DefragmentResponse");

export interface MoveLeaderRequest {
  readonly targetID: bigint;
}
export const MoveLeaderRequest: MessageType<MoveLeaderRequest> = message("etcdserverpb.MoveLeaderRequest", {
  targetID: uid(1),
});

export const MoveLeaderResponse: MessageType<WithHeader> = headerOnly("etcdserverpb.MoveLeaderResponse");

export interface AlarmRequest {
  /** An AlarmAction value. */
  readonly action: number;
  readonly memberID: bigint;
  /** An AlarmType value. */
  readonly alarm: number;
}
export const AlarmRequest: MessageType<AlarmRequest> = message("etcdserverpb.AlarmRequest", {
  action: enumeration(1, AlarmAction),
  memberID: uid(2),
  alarm: enumeration(3, AlarmType),
});

export interface AlarmMember {
  readonly memberID: bigint;
  /** An AlarmType value. */
  readonly alarm: number;
}
export const AlarmMember: MessageType<AlarmMember> = message("etcdserverpb.AlarmMember", {
  memberID: uid(1),
  alarm: enumeration(2, AlarmType),
});

export interface AlarmResponse extends WithHeader {
  readonly alarms: readonly AlarmMember[];
}
export const AlarmResponse: MessageType<AlarmResponse> = message("etcdserverpb.AlarmResponse", {
  header: embedded(1, () => ResponseHeader),
  alarms: repeated(embedded(2, () => AlarmMember)),
});

export interface DowngradeRequest {
  /** A DowngradeAction value. */
  readonly action: number;
  readonly version: string;
}
export const DowngradeRequest: MessageType<DowngradeRequest> = message("etcdserverpb.DowngradeRequest", {
  action: enumeration(1, DowngradeAction),
  version: string(2),
});

export interface DowngradeResponse extends WithHeader {
  readonly version: string;
}
export const DowngradeResponse: MessageType<DowngradeResponse> = message("etcdserverpb.DowngradeResponse", {
  header: embedded(1, () => ResponseHeader),
  version: string(2),
});

export const StatusRequest: MessageType<NoFields> = message("etcdserverpb.StatusRequest", {});

export interface StatusResponse extends WithHeader {
  readonly version: string;
  readonly dbSize: number;
  readonly leader: bigint;
  readonly raftIndex: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly errors: readonly string[];
  readonly dbSizeInUse: number;
  readonly isLearner: boolean;
  readonly storageVersion: string;
  readonly dbSizeQuota: number;
  readonly downgradeInfo: DowngradeInfo | undefined;
}
export const StatusResponse: MessageType<StatusResponse> = message("etcdserverpb.StatusResponse", {
  header: embedded(1, () => ResponseHeader),
  version: string(2),
  dbSize: int64(3),
  leader: uid(4),
  raftIndex: uint64(5),
  raftTerm: uint64(6),
  raftAppliedIndex: uint64(7),
  errors: repeated(string(8)),
  dbSizeInUse: int64(9),
  isLearner: bool(10),
  storageVersion: string(11),
  dbSizeQuota: bound(12),
  downgradeInfo: embedded(13, () => DowngradeInfo),
});

export interface DowngradeInfo {
  readonly enabled: boolean;
  readonly targetVersion: string;
}
export const DowngradeInfo: MessageType<DowngradeInfo> = message("etcdserverpb.DowngradeInfo", {
  enabled: bool(1),
  targetVersion: string(2),
});

/** The request of gRPC's standard health service. */
export interface HealthCheckRequest {
  readonly service: string;
}
export const HealthCheckRequest: MessageType<HealthCheckRequest> = message("grpc.health.v1.HealthCheckRequest", {
  service: string(1),
});

export interface HealthCheckResponse {
  /** A ServingStatus value. */
  readonly status: number;
}
export const HealthCheckResponse: MessageType<HealthCheckResponse> = message("grpc.health.v1.HealthCheckResponse", {
  status: enumeration(1, ServingStatus),
});

export const HealthListRequest: MessageType<NoFields> = message("grpc.health.v1.HealthListRequest", {});

export interface HealthListEntry {
  readonly key: string;
  readonly value: HealthCheckResponse | undefined;
}
export const HealthListEntry: MessageType<HealthListEntry> = message(
  "grpc.health.v1.HealthListResponse.StatusesEntry",
  {
    key: entry(string(1)),
    value: entry(embedded(2, () => HealthCheckResponse)),
  },
);

export interface HealthListResponse {
  readonly statuses: readonly HealthListEntry[];
}
export const HealthListResponse: MessageType<HealthListResponse> = message("grpc.health.v1.HealthListResponse", {
  statuses: repeated(embedded(1, () => HealthListEntry)),
});
