/** The messages of quorate.Space, which reports how full a member's database is and which keys use the space. */
import { ResponseHeader, type WithHeader } from "../messages/cluster.ts";
import { bool, bound, bytes, embedded, int64, type MessageType, message, repeated } from "../messages/message-type.ts";

export type SpaceUsageRequest = Record<never, never>;
export const SpaceUsageRequest: MessageType<SpaceUsageRequest> = message("quorate.SpaceUsageRequest", {});

/**
 * A member's database usage and limits. Each stored key version counts as the size of its key and value plus about 45
 * bytes, before compression. A negative limit means unlimited.
 */
export interface SpaceUsageResponse extends WithHeader {
  /**
   * The size of the current data, without history: the newest version of each key, plus leases, users and a fixed 20
   * kB.
   */
  readonly liveBytes: number;
  readonly quotaBytes: number;
  readonly historyBytes: number;
  readonly historyLimitBytes: number;
  /**
   * True if this member, while it is the leader, compacts automatically when the size of old key versions nears
   * `historyLimitBytes`.
   */
  readonly compactsForSpace: boolean;
  /** Revisions below this one cannot be read any more; 0 if nothing was compacted. */
  readonly compactRevision: number;
  /** True if a compaction is in progress on this member, so `historyBytes` or the disk usage is about to decrease. */
  readonly isCompacting: boolean;
  /** True if enough space is free to clear the NOSPACE alarm. */
  readonly hasRoom: boolean;
  /** The bytes that must be freed on the member's volumes before the NOSPACE alarm can be cleared; 0 if none. */
  readonly volumeMissingBytes: number;
  /**
   * If a compaction frees no disk space yet, because its database commit does not fit on the volume, an estimate of
   * the bytes that must be freed for that commit; otherwise 0.
   */
  readonly compactionMissingBytes: number;
  /** True if this member is so short of memory that a large range should be deleted in parts. */
  readonly limitsDeletes: boolean;
}
export const SpaceUsageResponse: MessageType<SpaceUsageResponse> = message("quorate.SpaceUsageResponse", {
  header: embedded(1, () => ResponseHeader),
  liveBytes: int64(2, "live_bytes"),
  quotaBytes: bound(3, "quota_bytes"),
  historyBytes: int64(4, "history_bytes"),
  historyLimitBytes: bound(5, "history_limit_bytes"),
  compactsForSpace: bool(6, "compacts_for_space"),
  compactRevision: int64(7, "compact_revision"),
  isCompacting: bool(8, "is_compacting"),
  hasRoom: bool(9, "has_room"),
  volumeMissingBytes: int64(10, "volume_missing_bytes"),
  compactionMissingBytes: int64(11, "compaction_missing_bytes"),
  limitsDeletes: bool(12, "limits_deletes"),
});

export interface SpaceByPrefixRequest {
  /** The key prefix to analyze; empty for all keys. */
  readonly prefix: Uint8Array;
  /** Unix time in ms from which growth is measured. */
  readonly sinceMs: number;
}
export const SpaceByPrefixRequest: MessageType<SpaceByPrefixRequest> = message("quorate.SpaceByPrefixRequest", {
  prefix: bytes(1),
  sinceMs: bound(2, "since_ms"),
});

export interface PrefixSpace {
  readonly prefix: Uint8Array;
  /** True if this row reports the space used by one exact key. False if it covers all keys with a prefix. */
  readonly isKey: boolean;
  /** The number of live keys. */
  readonly keyCount: number;
  readonly liveBytes: number;
  readonly historyBytes: number;
  /** The size of the then-current key versions at `sinceRevision`, the revision from which growth is measured. */
  readonly earlierLiveBytes: number;
  /**
   * The bytes written after `sinceRevision` (from which growth is measured), including data that has since been
   * overwritten or deleted.
   */
  readonly writtenBytes: number;
}
export const PrefixSpace: MessageType<PrefixSpace> = message("quorate.PrefixSpace", {
  prefix: bytes(1),
  isKey: bool(2, "is_key"),
  keyCount: int64(3, "key_count"),
  liveBytes: int64(4, "live_bytes"),
  historyBytes: int64(5, "history_bytes"),
  earlierLiveBytes: int64(6, "earlier_live_bytes"),
  writtenBytes: int64(7, "written_bytes"),
});

export interface SpaceByPrefixResponse {
  /** The header's revision is the one at which sizes were measured. */
  readonly header: ResponseHeader | undefined;
  readonly usage: SpaceUsageResponse | undefined;
  /** The total usage of all keys under the requested prefix. */
  readonly total: PrefixSpace | undefined;
  /**
   * The largest prefixes and keys under the requested prefix, at any depth. At most 120, in key order, with parents
   * before their children.
   */
  readonly parts: readonly PrefixSpace[];
  /** Growth is measured from the state at this revision. */
  readonly sinceRevision: number;
  /**
   * The time from which growth was measured. It is the requested time, or a later time if the history at the requested
   * time is compacted. 0 if the time of `sinceRevision` is unknown.
   */
  readonly sinceMs: number;
}
export const SpaceByPrefixResponse: MessageType<SpaceByPrefixResponse> = message("quorate.SpaceByPrefixResponse", {
  header: embedded(1, () => ResponseHeader),
  usage: embedded(2, () => SpaceUsageResponse),
  total: embedded(3, () => PrefixSpace),
  parts: repeated(embedded(4, () => PrefixSpace)),
  sinceRevision: int64(5, "since_revision"),
  sinceMs: int64(6, "since_ms"),
});
