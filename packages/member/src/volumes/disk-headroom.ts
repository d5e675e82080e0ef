/**
 * Computes how much a member may still write before it has to raise the alarm NOSPACE. The rest of its volume is what it needs to
 * get out of that state again:
 *
 *     │ other programs │ database │ WAL │ not flushed yet │ room │ WAL's growth │ rewriting one file │ slack │
 *                                                                 └─ up to three ┘└─ may be held by ──┘
 *                                                                    segments        the reserve file
 *
 * The WAL counts as three segments even while it is smaller, and the reserve file counts as free. So the room does not change when
 * either of them grows or shrinks, and the alarm does not flap.
 */
import type { VolumeReport } from "@quorate/health";
import type { VolumeSpace } from "@quorate/platform";

/** What a member has on its volumes at one moment, in bytes. */
export interface DiskUsage {
  readonly databaseBytes: number;
  /** Applied, and not in the database's files yet. */
  readonly unflushedBytes: number;
  readonly walBytes: number;
  readonly segmentBytes: number;
  readonly reserveFileBytes: number;
}

/** On a volume with little room the WAL has at most so many segments, prepared ones included. */
export const WAL_SEGMENTS = 3;
/** Margins are multiples of this, or of less on a very small volume. */
const UNIT_BYTES = 4 * 1024 * 1024;
const UNITS_PER_VOLUME_MIN = 32;
/** A file of the database has a fifth of it at most, between 8 and 128 MiB (mvcc/src/storage/file-writer.ts). */
const FILE_SHARE = 1 / 5;
const FILE_UNITS_MIN = 2;
const FILE_UNITS_MAX = 32;
/** For deletes, the manifest, and entries that are under way. */
const SLACK_UNITS = 2;
/** The alarm ends when there is this much room again. */
const DISARM_UNITS = 2;
/** The alarm is raised with fewer inodes than this, and ends with twice as many. */
const INODES_MIN = 16;

export function unitBytesOf({ totalBytes }: VolumeSpace, { segmentBytes }: Pick<DiskUsage, "segmentBytes">): number {
  return Math.min(UNIT_BYTES, segmentBytes, Math.floor(totalBytes / UNITS_PER_VOLUME_MIN));
}

/** The most that rewriting one file of the database needs, which is the size that the reserve file should have. */
export function rewriteBytesOf(space: VolumeSpace, usage: DiskUsage): number {
  const unitBytes = unitBytesOf(space, usage);
  const fileBytes = Math.floor(usage.databaseBytes * FILE_SHARE);
  return Math.min(Math.max(fileBytes, FILE_UNITS_MIN * unitBytes), FILE_UNITS_MAX * unitBytes);
}

/** Bytes of entries that use this much room up: the margin for a rewrite grows with the database. */
export function entryBytesIn(roomBytes: number): number {
  return roomBytes / (1 + FILE_SHARE);
}

/** `wal` is null if the WAL lies on the volume of the data directory. Figures are infinite for a volume without a size. */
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
