/** The messages of quorate.History, which reports when and by whom revisions were written. */
import { ResponseHeader, type WithHeader } from "../messages/cluster.ts";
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

/** The maximum number of revisions in one request. */
export const STAMPS_MAX = 1000;

export interface StampsRequest {
  readonly revisions: readonly number[];
}
export const StampsRequest: MessageType<StampsRequest> = message("quorate.StampsRequest", {
  revisions: repeated(bound(1)),
});

export interface Stamp {
  readonly revision: number;
  /**
   * When the revision was written, as Unix time in ms, by the clock of the member that received the request. 0 if that
   * member ran etcd or an earlier Quorate release.
   */
  readonly timeMs: number;
  /**
   * The user who wrote the revision, or "" if unauthenticated. The user and address are shown only to root and to that
   * same user.
   */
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

export interface StampsResponse extends WithHeader {
  /**
   * The time and author of each requested revision, in ascending order. A revision is omitted if the member has no such
   * record for it.
   */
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

/**
 * The response to a query for the revision at a given point in time. It gives several revisions around that time rather
 * than one, because members' clocks differ and some revisions have no timestamp.
 */
export interface MomentResponse extends WithHeader {
  /**
   * The last revision known to be older than the requested time, for reading the keys as they were at that time. 0 if
   * there is none.
   */
  readonly revisionBefore: number;
  /** A lower bound for the revisions of all changes made since the requested time. */
  readonly firstRevisionSince: number;
  /** Revisions below this one cannot be read or watched any more; 0 if nothing was compacted. */
  readonly compactRevision: number;
  /** The first revision known to be at or after the requested time. 0 if there is none. */
  readonly revisionAfter: number;
}
export const MomentResponse: MessageType<MomentResponse> = message("quorate.MomentResponse", {
  header: embedded(1, () => ResponseHeader),
  revisionBefore: int64(2, "revision_before"),
  firstRevisionSince: int64(3, "first_revision_since"),
  compactRevision: int64(4, "compact_revision"),
  revisionAfter: int64(5, "revision_after"),
});

/** The maximum number of versions in one response. Looking up this many takes a fraction of a millisecond. */
export const VERSIONS_MAX = 1000;

export interface VersionsRequest {
  readonly key: Uint8Array;
  /** The newest revision to include; 0 means the current revision. */
  readonly revision: number;
  /** The maximum number of versions to return. If it is 0 or above {@link VERSIONS_MAX}, VERSIONS_MAX is used. */
  readonly limit: number;
}
export const VersionsRequest: MessageType<VersionsRequest> = message("quorate.VersionsRequest", {
  key: bytes(1),
  revision: bound(2),
  limit: bound(3),
});

export interface VersionsResponse extends WithHeader {
  /**
   * The key's versions, newest first. Only the revision fields and `version` are set, and version 0 marks a deletion.
   * The oldest version in the list may be older than the compacted revision.
   */
  readonly versions: readonly KeyValue[];
  /** True if the member also retains versions older than those in this response. */
  readonly more: boolean;
}
export const VersionsResponse: MessageType<VersionsResponse> = message("quorate.VersionsResponse", {
  header: embedded(1, () => ResponseHeader),
  versions: repeated(embedded(2, () => KeyValue)),
  more: bool(3),
});
