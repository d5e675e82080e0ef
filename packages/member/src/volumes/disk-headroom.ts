/**
 * Computes a member's headroom: how much it may still write before it must raise the NOSPACE alarm. The rest of the
 * volume is kept free so that the member can recover from the alarm. Part of that space may be held by the reserve
 * file, a ballast file that is shrunk in an emergency:
 *
 *     │ other programs │ database │ WAL │ not flushed yet │ headroom │ WAL's growth │ rewriting one file │ slack │
 *                                                                     └─ up to three ┘└─ may be held by ──┘
 *                                                                        segments        the reserve file
 *
 * The WAL counts as three segments even while it is smaller, and the reserve file counts as free space. So the headroom
 * does not change when either grows or shrinks, and the alarm does not flap.
 */
import type { VolumeReport } from "@quorate/health";
import type { VolumeSpace } from "@quorate/platform";

/** A member's disk usage at one moment, in bytes. */
export interface DiskUsage {
  readonly databaseBytes: number;
  /** The bytes that are applied, but not yet in the database files. */
  readonly unflushedBytes: number;
  readonly walBytes: number;
  readonly segmentBytes: number;
  readonly reserveFileBytes: number;
}

/** The most WAL segments, including preallocated ones, on a volume that is low on space. */
export const WAL_SEGMENTS = 3;
/** The unit in which safety margins of disk space are expressed. A very small volume uses a smaller unit. */
const UNIT_BYTES = 4 * 1024 * 1024;
const UNITS_PER_VOLUME_MIN = 32;
/** One database file holds at most a fifth of the database, between 8 and 128 MiB (mvcc/src/storage/file-writer.ts). */
const FILE_SHARE = 1 / 5;
const FILE_UNITS_MIN = 2;
const FILE_UNITS_MAX = 32;
/**
 * The disk space kept free for deletes, for entries in flight and for the manifest (the database's journal of commits),
 * in multiples of {@link UNIT_BYTES}.
 */
const SLACK_UNITS = 2;
/**
 * The NOSPACE alarm is cleared once the member has disk space for this many units ({@link UNIT_BYTES}) of new data
 * again.
 */
const DISARM_UNITS = 2;
/**
 * The NOSPACE alarm is raised when the volume has fewer free inodes than this. It is cleared when the volume has twice
 * as many.
 */
const INODES_MIN = 16;

export function unitBytesOf({ totalBytes }: VolumeSpace, { segmentBytes }: Pick<DiskUsage, "segmentBytes">): number {
  return Math.min(UNIT_BYTES, segmentBytes, Math.floor(totalBytes / UNITS_PER_VOLUME_MIN));
}

/**
 * Returns the most disk space needed to rewrite one database file. The member keeps that much space available by
 * filling it with a ballast file, the reserve file.
 */
export function rewriteBytesOf(space: VolumeSpace, usage: DiskUsage): number {
  const unitBytes = unitBytesOf(space, usage);
  const fileBytes = Math.floor(usage.databaseBytes * FILE_SHARE);
  return Math.min(Math.max(fileBytes, FILE_UNITS_MIN * unitBytes), FILE_UNITS_MAX * unitBytes);
}

/**
 * Returns how many bytes of entries fit into `roomBytes` of disk space. The result is smaller than `roomBytes`, because
 * the margin kept for rewriting a database file grows with the database.
 */
export function entryBytesIn(roomBytes: number): number {
  return roomBytes / (1 + FILE_SHARE);
}

/**
 * Returns a report for each volume. `wal` is null if the WAL is on the data directory's volume. Sizes are infinite for
 * an unlimited volume.
 */
export function reportsOf(data: VolumeSpace, wal: VolumeSpace | null, usage: DiskUsage): VolumeReport[] {
  const walGrowthBytes = Math.max(0, WAL_SEGMENTS * usage.segmentBytes - usage.walBytes);
  const marginBytes = rewriteBytesOf(data, usage) + SLACK_UNITS * unitBytesOf(data, usage);
  const neededBytes = usage.unflushedBytes + marginBytes - usage.reserveFileBytes;
  if (wal === null) return [reportOf("data", data, neededBytes + walGrowthBytes, usage)];
  return [
    reportOf("data", data, neededBytes, usage),
    reportOf("wal", wal, walGrowthBytes + unitBytesOf(wal, usage), usage),
  ];
}

function reportOf(
  holds: VolumeReport["holds"],
  space: VolumeSpace,
  neededBytes: number,
  usage: DiskUsage,
): VolumeReport {
  const { totalBytes, freeBytes, freeInodes } = space;
  const roomBytes = freeBytes - neededBytes;
  const missingBytes = Math.max(0, DISARM_UNITS * unitBytesOf(space, usage) - roomBytes);
  const databaseBytes = holds === "data" ? usage.databaseBytes + usage.unflushedBytes : 0;
  const report = { holds, totalBytes, freeBytes, databaseBytes, roomBytes, missingBytes };
  if (freeInodes >= 2 * INODES_MIN) return report;
  return {
    ...report,
    roomBytes: freeInodes < INODES_MIN ? Math.min(roomBytes, -1) : roomBytes,
    missingBytes: Math.max(missingBytes, 1),
    limitedBy: "inodes",
  };
}
