/** Measures the free space of a file system. All free-space queries of the server go through this file. */
import { type StatsFs, stat, statfs, statfsSync, statSync } from "node:fs";
import { UNLIMITED_VOLUME, type VolumeSpace } from "@quorate/platform";

/** The statfs fields in use. Blocks are counted in `frsize`; `bsize` is 256 times larger on virtiofs. */
export type Counts = Pick<StatsFs, "bavail" | "bfree" | "blocks" | "ffree" | "files" | "frsize" | "type">;

/** On btrfs, `bfree` includes space reserved for metadata, which not even root can use for data. */
const BTRFS_TYPE = 0x9123683e;

/** Returns the size and free space of the volume that contains `directory`. Throws system errors. */
export function volumeSpace(directory: string): VolumeSpace {
  return spaceAt(statSync(directory).dev, statfsSync(directory));
}

/** Like {@link volumeSpace}, but runs in libuv's thread pool. A known `device` saves one of two trips there. */
export function volumeSpaceInBackground(
  directory: string,
  done: (error: Error | null, space: VolumeSpace | null) => void,
  device?: number,
): void {
  if (device !== undefined)
    statfs(directory, (error, counts) => done(error, error === null ? spaceAt(device, counts) : null));
  else stat(directory, (error, now) => (error ? done(error, null) : volumeSpaceInBackground(directory, done, now.dev)));
}

function spaceAt(device: number, counts: Counts): VolumeSpace {
  return { ...spaceOfCounts(counts, process.geteuid?.() === 0), device };
}

/**
 * Converts statfs counts to bytes. A file system without a size (ramfs) or an inode limit (btrfs) reports zero for both
 * the total and the free count.
 */
export function spaceOfCounts(counts: Counts, isRoot: boolean): VolumeSpace {
  const { blocks, bavail, bfree, files, ffree, frsize: unitBytes } = counts;
  if (blocks === 0) return UNLIMITED_VOLUME;
  return {
    device: 0,
    totalBytes: blocks * unitBytes,
    freeBytes: bavail * unitBytes,
    writableBytes: Math.max(bavail, isRoot && counts.type >>> 0 !== BTRFS_TYPE ? bfree : 0) * unitBytes,
    freeInodes: files === 0 ? Number.POSITIVE_INFINITY : ffree,
  };
}
