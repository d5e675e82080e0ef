/** How full a member's database is: one judgement for the member, which looks for the cause from here on, the findings and the console. */

/** From this share of a limit on something should be done, as etcd's documentation advises for its quota. */
export const NEARLY_FULL = 0.8;

/** In bytes. A limit that is negative is none. */
export interface SpaceUsage {
  readonly liveBytes: number;
  readonly quotaBytes: number;
  readonly historyBytes: number;
  readonly historyLimitBytes: number;
  /** When this member leads, it compacts a history that nears its limit. */
  readonly compactsForSpace: boolean;
}

export interface SpaceReport extends SpaceUsage {
  /** Where the weight of each part lies. Absent while there is room, and if it lies under no prefix in particular. */
  readonly forRoot?: Readonly<Partial<Record<keyof Fullness, HeavyPrefix>>>;
}

export interface HeavyPrefix {
  /** As UTF-8. A long one is cut, and ends in "…". */
  readonly prefix: string;
  /** It is one key. */
  readonly isKey: boolean;
  readonly bytes: number;
}

/** Shares of the two limits; 0 where there is none, and for a history that makes room by itself. */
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

/** A file system on which a member has files. Sizes in bytes. */
export interface VolumeReport {
  /** "data": the data directory's, with the WAL unless that has a report of its own. */
  readonly holds: "data" | "wal";
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** What the database takes on it, after compression, or is about to. */
  readonly databaseBytes: number;
  /** What can still be written before the member raises the alarm NOSPACE; negative beyond that point. */
  readonly roomBytes: number;
  /** How much has to be freed before that alarm ends; 0 if nothing. */
  readonly missingBytes: number;
  /** Present if it is not free bytes that run out, but inodes or the user's disk quota. */
  readonly limitedBy?: "inodes" | "quota";
}

const LOW_ROOM_SHARE = 0.1;
const LOW_ROOM_BYTES_MAX = 1024 ** 3;

/** Whether something should be done about a volume. */
export function isNearlyFull(volume: VolumeReport): boolean {
  return wantedBytesOf(volume) > 0;
}

/** How much has to be freed on a volume until it is not nearly full any more. */
export function wantedBytesOf({ totalBytes, roomBytes, missingBytes }: VolumeReport): number {
  return Math.max(missingBytes, Math.min(totalBytes * LOW_ROOM_SHARE, LOW_ROOM_BYTES_MAX) - roomBytes);
}
