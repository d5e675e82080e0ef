/** Measures the free space of a file system. All free-space queries of the server go through this file. */
import { type StatsFs, stat, statfs, statfsSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { UNLIMITED_VOLUME, type VolumeSpace } from "@quorate/platform";

/** The statfs fields in use. `frsize` needs libuv 1.52, and Node 26.0 lacks it. */
export type Counts = Pick<StatsFs, "bavail" | "bfree" | "blocks" | "bsize" | "ffree" | "files" | "type"> & {
  readonly frsize?: number;
};

/** A larger `bsize` than this suggests that the file system reports a transfer size instead of its block size. */
const PLAIN_BLOCK_BYTES = 4096;
const STAT_TIMEOUT_MS = 2000;
/** On btrfs, `bfree` includes space reserved for metadata, which not even root can use for data. */
const BTRFS_TYPE = 0x9123683e;

/** Returns the size and free space of the volume that contains `directory`. Throws system errors. */
export function volumeSpace(directory: string): VolumeSpace {
  return spaceAt(directory, statSync(directory).dev, statfsSync(directory));
}

/** Like {@link volumeSpace}, but runs in libuv's thread pool. A known `device` saves one of two trips there. */
export function volumeSpaceInBackground(
  directory: string,
  done: (error: Error | null, space: VolumeSpace | null) => void,
  device?: number,
): void {
  if (device !== undefined)
    statfs(directory, (error, counts) => done(error, error === null ? spaceAt(directory, device, counts) : null));
  else stat(directory, (error, now) => (error ? done(error, null) : volumeSpaceInBackground(directory, done, now.dev)));
}

function spaceAt(directory: string, device: number, counts: Counts): VolumeSpace {
  const unitBytes = unitOf(counts, () => fragmentBytesOf(directory, device));
  return { ...spaceOfCounts(counts, unitBytes, process.geteuid?.() === 0), device };
}

/**
 * Returns the size of the blocks that statfs counts. Linux counts in `frsize`; `bsize` is the preferred transfer size,
 * which is 256 times larger on virtiofs. Other systems have only `bsize`. `ask` looks up `frsize` if Node does not
 * report it, or returns null.
 */
export function unitOf({ frsize, bsize }: Counts, ask: () => number | null): number {
  if (frsize !== undefined && frsize > 0) return frsize;
  return (bsize > PLAIN_BLOCK_BYTES ? ask() : null) ?? bsize;
}

/**
 * Converts statfs counts to bytes. A file system without a size (ramfs) or an inode limit (btrfs) reports zero for both
 * the total and the free count.
 */
export function spaceOfCounts(counts: Counts, unitBytes: number, isRoot: boolean): VolumeSpace {
  const { blocks, bavail, bfree, files, ffree } = counts;
  if (blocks === 0) return UNLIMITED_VOLUME;
  return {
    device: 0,
    totalBytes: blocks * unitBytes,
    freeBytes: bavail * unitBytes,
    writableBytes: Math.max(bavail, isRoot && counts.type >>> 0 !== BTRFS_TYPE ? bfree : 0) * unitBytes,
    freeInodes: files === 0 ? Number.POSITIVE_INFINITY : ffree,
  };
}

/** Caches `frsize` by device. It does not change while a file system is mounted, so the cache belongs to the process. */
const fragmentSizes = new Map<number, number | null>();

/** Gets `frsize` by running the `stat` program (GNU or BusyBox). Returns null if that is unavailable. */
export function fragmentBytesOf(directory: string, device: number): number | null {
  if (process.platform !== "linux") return null;
  if (!fragmentSizes.has(device)) {
    // Loaded lazily, because it is rarely needed.
    const { spawnSync } = createRequire(import.meta.url)("node:child_process") as typeof import("node:child_process");
    const { stdout } = spawnSync("stat", ["-f", "-c", "%S", "--", directory], { timeout: STAT_TIMEOUT_MS });
    fragmentSizes.set(device, Number.parseInt(String(stdout), 10) || null);
  }
  return fragmentSizes.get(device) ?? null;
}
