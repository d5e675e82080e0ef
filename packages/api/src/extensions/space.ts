/** The messages of quorate.Space, which tells how full a member's database is and what fills it. */
import { ResponseHeader } from "../messages/cluster.ts";
import { bool, bound, bytes, embedded, int64, type MessageType, message, repeated } from "../messages/message-type.ts";

export type SpaceUsageRequest = Record<never, never>;
export const SpaceUsageRequest: MessageType<SpaceUsageRequest> = message("quorate.SpaceUsageRequest", {});

/** A record counts its key, its value and some 45 bytes, before compression. A limit that is negative is none. */
export interface SpaceUsageResponse {
  readonly header: ResponseHeader | undefined;
  /** The newest record of each key, leases and users, and 20 kB for an empty database. */
  readonly liveBytes: number;
  readonly quotaBytes: number;
  readonly historyBytes: number;
  readonly historyLimitBytes: number;
  /** When this member leads, it compacts a history that nears its limit. */
  readonly compactsForSpace: boolean;
  /** Revisions below this one cannot be read any more; 0 if nothing was compacted. */
  readonly compactRevision: number;
  /** A compaction is not finished here, so `historyBytes` is about to fall. */
  readonly isCompacting: boolean;
  /** So much is free that the alarm NOSPACE may end. */
  readonly hasRoom: boolean;
  /** How much has to be freed on the member's volumes before that alarm may end; 0 if nothing. */
  readonly volumeMissingBytes: number;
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
});

export interface SpaceByPrefixRequest {
  /** Empty: all keys. */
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
  /** The figures are those of this one key, although others may begin with it. */
  readonly isKey: boolean;
  /** Keys that are live. */
  readonly keyCount: number;
  readonly liveBytes: number;
  readonly historyBytes: number;
  /** What was live at `sinceRevision`. */
  readonly earlierLiveBytes: number;
  /** What was written after `sinceRevision`, live or not. */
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
  /** Its revision is the one that was weighed. */
  readonly header: ResponseHeader | undefined;
  readonly usage: SpaceUsageResponse | undefined;
  /** Everything under the prefix of the request. */
  readonly total: PrefixSpace | undefined;
  /** The heaviest prefixes and keys in it, at any depth: at most 120, ascending, each before what it contains. */
  readonly parts: readonly PrefixSpace[];
  /** Growth is measured from the state at this revision. */
  readonly sinceRevision: number;
  /** The time of the request, or a later one if that is compacted; 0 if the time of `sinceRevision` is not known. */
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
