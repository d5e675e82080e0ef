/** Measures the free space of a file system. Everything in the server that asks for free space asks here. */
import { type StatsFs, stat, statfs, statfsSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { UNLIMITED_VOLUME, type VolumeSpace } from "@quorate/platform";

/** `frsize` is there only in versions of Node with libuv 1.52 or later. */
export type Counts = Pick<StatsFs, "bavail" | "bfree" | "blocks" | "bsize" | "ffree" | "files" | "type"> & {
  readonly frsize?: number;
};

/** File systems whose `bsize` is a transfer size, and not their block size, report more than this. */
const PLAIN_BLOCK_BYTES = 4096;
const STAT_TIMEOUT_MS = 2000;
/** Its `bfree` includes space that is set aside for metadata, to which not even root can write data. */
const BTRFS_TYPE = 0x9123683e;

/** Throws the system's error. */
export function volumeSpace(directory: string): VolumeSpace {
  return spaceAt(directory, statSync(directory).dev, statfsSync(directory));
}

/** As {@link volumeSpace}, in a thread of libuv's pool. */
export function volumeSpaceInBackground(
  directory: string,
  done: (error: Error | null, space: VolumeSpace | null) => void,
): void {
  stat(directory, (failure, status) => {
    if (failure !== null) return done(failure, null);
    statfs(directory, (error, counts) => done(error, error === null ? spaceAt(directory, status.dev, counts) : null));
  });
}

function spaceAt(directory: string, device: number, counts: Counts): VolumeSpace {
  const unitBytes = unitOf(counts, () => fragmentBytesOf(directory, device));
  return { ...spaceOfCounts(counts, unitBytes, process.geteuid?.() === 0), device };
}

/**
 * The bytes of one counted block. Linux counts in `frsize`; `bsize` is the best size of a transfer, and 256 times as large on
 * virtiofs. Other systems have `bsize` alone. `ask` finds `frsize` out where Node does not tell it, or returns null.
 */
export function unitOf({ frsize, bsize }: Counts, ask: () => number | null): number {
  if (frsize !== undefined && frsize > 0) return frsize;
  return (bsize > PLAIN_BLOCK_BYTES ? ask() : null) ?? bsize;
}

/** A file system without a size (ramfs) or without a number of inodes (btrfs) reports zero for both the total and the free ones. */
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

/** By device. The size is fixed when a file system is mounted, so the process asks once for each. */
const fragmentSizes = new Map<number, number | null>();

/** Asks the program `stat`, of GNU's or of BusyBox, for `frsize`. Null if there is none. */
export function fragmentBytesOf(directory: string, device: number): number | null {
  if (process.platform !== "linux") return null;
  if (!fragmentSizes.has(device)) {
    // Loaded here, because hardly any start needs it.
    const { spawnSync } = createRequire(import.meta.url)("node:child_process") as typeof import("node:child_process");
    const { stdout } = spawnSync("stat", ["-f", "-c", "%S", "--", directory], { timeout: STAT_TIMEOUT_MS });
    fragmentSizes.set(device, Number.parseInt(String(stdout), 10) || null);
  }
  return fragmentSizes.get(device) ?? null;
}
