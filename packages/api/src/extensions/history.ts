/** The messages of quorate.History, which tells when revisions were made and by whom. */
import { ResponseHeader } from "../messages/cluster.ts";
import { KeyValue } from "../messages/kv.ts";
import {
  bool,
  bound,
  bytes,
  embedded,
  int64,
  type MessageType,
  message,
  repeated,
  string,
} from "../messages/message-type.ts";

/** The most revisions of one request. */
export const STAMPS_MAX = 1000;

export interface StampsRequest {
  readonly revisions: readonly number[];
}
export const StampsRequest: MessageType<StampsRequest> = message("quorate.StampsRequest", {
  revisions: repeated(bound(1)),
});

export interface Stamp {
  readonly revision: number;
  /** Unix time in ms, by the clock of the member that took the request; 0 if that was one of etcd's or of an earlier release. */
  readonly timeMs: number;
  /** "" if nobody was logged in. Only root and that user are told this and the address. */
  readonly user: string;
  /** The client's IP address, or "local" for a Unix socket; "" if it is unknown or there was no client. */
  readonly address: string;
  /** "put", "delete", "txn", "lease-revoke" or "lease-expiry". */
  readonly request: string;
}
export const Stamp: MessageType<Stamp> = message("quorate.Stamp", {
  revision: int64(1),
  timeMs: int64(2, "time_ms"),
  user: string(3),
  address: string(4),
  request: string(5),
});

export interface StampsResponse {
  readonly header: ResponseHeader | undefined;
  /** Ascending. Revisions of which the member knows nothing are left out. */
  readonly stamps: readonly Stamp[];
}
export const StampsResponse: MessageType<StampsResponse> = message("quorate.StampsResponse", {
  header: embedded(1, () => ResponseHeader),
  stamps: repeated(embedded(2, () => Stamp)),
});

export interface MomentRequest {
  /** Unix time in ms. */
  readonly timeMs: number;
}
export const MomentRequest: MessageType<MomentRequest> = message("quorate.MomentRequest", {
  timeMs: bound(1, "time_ms"),
});

/** Members' clocks differ and some times are unknown, so a time does not cut the revisions in two. */
export interface MomentResponse {
  readonly header: ResponseHeader | undefined;
  /** The last revision that is known to be older than the time: a read there shows the keys as they were. 0 if there is none. */
  readonly revisionBefore: number;
  /** Whatever has happened since the time has this revision or a higher one. */
  readonly firstRevisionSince: number;
  /** Revisions below this one cannot be read or watched any more; 0 if nothing was compacted. */
  readonly compactRevision: number;
  /** The first revision that is known to be as new as the time or newer. 0 if there is none. */
  readonly revisionAfter: number;
}
export const MomentResponse: MessageType<MomentResponse> = message("quorate.MomentResponse", {
  header: embedded(1, () => ResponseHeader),
  revisionBefore: int64(2, "revision_before"),
  firstRevisionSince: int64(3, "first_revision_since"),
  compactRevision: int64(4, "compact_revision"),
  revisionAfter: int64(5, "revision_after"),
});

/** The most versions of one answer. Finding so many takes a fraction of a millisecond. */
export const VERSIONS_MAX = 1000;

export interface VersionsRequest {
  readonly key: Uint8Array;
  /** The newest revision to look at; 0 means now. */
  readonly revision: number;
  /** 0, or more than {@link VERSIONS_MAX}, means that many. */
  readonly limit: number;
}
export const VersionsRequest: MessageType<VersionsRequest> = message("quorate.VersionsRequest", {
  key: bytes(1),
  revision: bound(2),
  limit: bound(3),
});

export interface VersionsResponse {
  readonly header: ResponseHeader | undefined;
  /** Newest first, with revisions and version alone; version 0 is a deletion. The last may be older than the compacted revision. */
  readonly versions: readonly KeyValue[];
  /** Older ones are kept, too. */
  readonly more: boolean;
}
export const VersionsResponse: MessageType<VersionsResponse> = message("quorate.VersionsResponse", {
  header: embedded(1, () => ResponseHeader),
  versions: repeated(embedded(2, () => KeyValue)),
  more: bool(3),
});
