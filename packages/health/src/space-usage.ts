/**
 * Computes how full a member's database and volumes are. The health diagnosis, the web console and the member itself
 * all use these thresholds. When its database is nearly full, the member searches for the key prefixes that use the
 * most space.
 */

/** The fraction of a limit at which an operator should act, as etcd's documentation advises for its quota. */
export const NEARLY_FULL = 0.8;
/** The NOSPACE alarm may be cleared when at most this share of each limit is in use. */
export const DISARM_SHARE = 0.9;
/** However full it is, a member admits deletes until their tombstones and the rest of the history take this much. */
export const SMALL_DELETE_BYTES: number = 4 * 1024 * 1024;
/** A member's error for a delete that does not fit. */
export const DELETE_TOO_LARGE =
  'too little memory to delete so many keys at once: delete smaller ranges and compact, or run "quorate space free PREFIX"';

/** A database's usage and limits, in bytes. A negative limit means no limit. */
export interface SpaceUsage {
  readonly liveBytes: number;
  readonly quotaBytes: number;
  readonly historyBytes: number;
  readonly historyLimitBytes: number;
  /**
   * True if this member, when it is the leader, compacts automatically once old revisions approach their size limit.
   */
  readonly compactsForSpace: boolean;
  /** The fraction of their memory that keys, history, leases, users and watchers take. */
  readonly memoryShare?: number;
}

export interface SpaceReport extends SpaceUsage {
  /** The leases, and an estimate of the part of `liveBytes` that they take. Absent for 1.3.0. */
  readonly leases?: { readonly count: number; readonly bytes: number };
  /**
   * The key prefix that uses the most space for live keys, and the prefix that uses the most space for history. Absent
   * while the database is not nearly full, or if no prefix dominates.
   */
  readonly forRoot?: Readonly<Partial<Record<keyof Fullness, HeavyPrefix>>>;
}

export interface HeavyPrefix {
  /** The prefix as UTF-8. A long prefix is truncated, and ends in "…". */
  readonly prefix: string;
  /** True if the prefix is a single key. */
  readonly isKey: boolean;
  readonly bytes: number;
}

/**
 * How full the database is, as two fractions: live keys relative to the quota, and old revisions (history) relative to
 * their own limit. A fraction is 0 if there is no limit. The history's fraction is also 0 if old revisions are
 * compacted automatically.
 */
export interface Fullness {
  readonly live: number;
  readonly history: number;
}

export function fullnessOf(usage: SpaceUsage): Fullness {
  return {
    live: Math.max(0, usage.liveBytes / usage.quotaBytes),
    history: usage.compactsForSpace ? 0 : Math.max(0, usage.historyBytes / usage.historyLimitBytes),
  };
}

/** The usage of a file system on which a member has files. Sizes are in bytes. */
export interface VolumeReport {
  /**
   * Which files the volume holds. "data" is the data directory, including the WAL unless there is a separate report for
   * "wal".
   */
  readonly holds: "data" | "wal";
  readonly totalBytes: number;
  readonly freeBytes: number;
  /**
   * The compressed size of the database on this volume, including the changes that are not flushed yet. 0 for a volume
   * that holds only the WAL.
   */
  readonly databaseBytes: number;
  /** The bytes that can still be written before the member raises the NOSPACE alarm; negative beyond that point. */
  readonly roomBytes: number;
  /** The bytes that must be freed to clear the NOSPACE alarm; 0 if none. */
  readonly missingBytes: number;
  /**
   * Present if a compaction frees nothing yet, because its database commit does not fit on the volume: an estimate of
   * the bytes that must be freed for that commit.
   */
  readonly compactionMissingBytes?: number;
  /** Present if the limiting resource is inodes or the user's disk quota rather than free bytes. */
  readonly limitedBy?: "inodes" | "quota";
}

const LOW_ROOM_SHARE = 0.1;
const LOW_ROOM_BYTES_MAX = 1024 ** 3;

/** True if the volume is so full that an operator should act. */
export function isNearlyFull(volume: VolumeReport): boolean {
  return wantedBytesOf(volume) > 0;
}

/** Returns the bytes that must be freed so that the volume is no longer nearly full. */
export function wantedBytesOf({ totalBytes, roomBytes, missingBytes }: VolumeReport): number {
  return Math.max(missingBytes, Math.min(totalBytes * LOW_ROOM_SHARE, LOW_ROOM_BYTES_MAX) - roomBytes);
}
