/**
 * Detects a directory whose volume is not mounted. The kernel has no error for that: the path leads to the disk that
 * holds the mount point. So a volume is known to be missing only where something says that one belongs.
 *
 * Mount points are found by device numbers. The mount table would also list the bind mounts of a systemd sandbox, which
 * exist whether or not the volume does. These calls hang on an unresponsive share, so a running member leaves them
 * to worker processes.
 */

import { readFile, realpath, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { withoutOctalEscapes } from "./mounts.ts";

export interface Placement {
  /** The absolute path without symbolic links. */
  readonly path: string;
  readonly exists: boolean;
  /** The mount point and the device number of the file system that holds the path, or would hold it. */
  readonly mountPoint: string;
  readonly device: bigint;
}

/** A directory at or below which a volume should be mounted. */
export interface ExpectedMount {
  readonly path: string;
  /** The error message if none is. */
  readonly problem: string;
}

/** Finds the file system of an absolute path, which need not exist. Rejects with file system errors. */
export async function placementOf(path: string): Promise<Placement> {
  const real = await realpath(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "ENOENT" && error.code !== "ENOTDIR") throw error;
    return null;
  });
  if (real === null) {
    const parent = await placementOf(dirname(path));
    return { ...parent, path: join(parent.path, basename(path)), exists: false };
  }
  const deviceOf = async (each: string): Promise<bigint> => (await stat(each, { bigint: true })).dev;
  const device = await deviceOf(real);
  let mountPoint = real;
  while (mountPoint !== "/" && (await deviceOf(dirname(mountPoint))) === device) mountPoint = dirname(mountPoint);
  return { path: real, exists: true, mountPoint, device };
}

/** Returns the mount points of /etc/fstab. */
export async function listedMounts(): Promise<ExpectedMount[]> {
  return mountPointsIn(await readFile("/etc/fstab", "utf8").catch(() => "")).map((each) => ({
    path: each,
    problem: `${each} is not mounted, although /etc/fstab lists it; mount it, or remove that line if the volume is gone for good`,
  }));
}

/**
 * Returns where the system expects volumes: at the mount points of /etc/fstab and, for a path that has yet to be created,
 * under /mnt and /media, which exist only for mounting.
 */
export async function expectedMounts({ path, exists }: Placement): Promise<ExpectedMount[]> {
  const conventional = (exists ? [] : ["/mnt", "/media"]).map((each) => ({
    path: each,
    problem: `no volume is mounted for ${path}; mount it, or create the directory if it belongs on this disk`,
  }));
  return [...(await listedMounts()), ...conventional];
}

/** True if the expected mount should hold the path, and does not. */
export function isMissing({ path, mountPoint }: Placement, expected: ExpectedMount): boolean {
  return isWithin(path, expected.path) && !isWithin(mountPoint, expected.path);
}

/** Throws the problem of the first expected mount that is missing. */
export function checkMounted(place: Placement, expected: readonly ExpectedMount[]): void {
  const missing = expected.find((each) => isMissing(place, each));
  if (missing !== undefined) throw new Error(missing.problem);
}

/** True if `path` is `directory` or lies below it. Both are absolute and normalized. */
export function isWithin(path: string, directory: string): boolean {
  return directory === "/" || path === directory || path.startsWith(`${directory}/`);
}

/** Parses fstab(5). Bind mounts are left out, because one within a file system does not change the device number. */
export function mountPointsIn(fstab: string): string[] {
  return fstab.split("\n").flatMap((line) => {
    const [source = "", target = "", , options = ""] = line.trim().split(/\s+/);
    if (source.startsWith("#") || !target.startsWith("/") || /(?:^|,)r?bind(?:,|$)/.test(options)) return [];
    return resolve(withoutOctalEscapes(target));
  });
}
