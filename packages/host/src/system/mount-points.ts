/**
 * Detects a directory whose volume is not mounted. The kernel has no error for that: the path leads to the disk that
 * holds the mount point. So a volume is known to be missing only where something says that one belongs.
 *
 * Mount points are found by device numbers. The mount table also lists the bind mounts of a systemd sandbox, which
 * exist whether or not the volume does, so it decides only about mounts within one device. These calls hang on an
 * unresponsive share, so a running member leaves them to worker processes.
 */

import { readlink, realpath, stat } from "node:fs/promises";
import { basename, dirname, isAbsolute, join, relative, resolve } from "node:path";
import { isAbsence, isDenial, textIfPresent } from "./file-lookup.ts";
import { type Mount, mountTable, withoutOctalEscapes } from "./mounts.ts";

/** Linux follows at most so many symbolic links in one path. */
const LINKS_MAX = 40;
/** The types of file systems in which a look-up may wait for another machine. */
const REMOTE_TYPE = /^(autofs|nfs|cifs|smb|ceph|fuse|9p|afs|lustre)/;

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
    if (!isAbsence(error)) throw error;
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

/**
 * Returns the mount points of /etc/fstab at or above a path without symbolic links, but for those that are mounted
 * although device numbers do not show it. Rejects with file system errors.
 */
export async function listedMounts(
  path: string,
  fstab: string = readFstab(),
  table: readonly Mount[] = mountTable(),
): Promise<ExpectedMount[]> {
  const unrelatedShares = table
    .filter(({ type, mountPoint }) => REMOTE_TYPE.test(type) && !isWithin(path, mountPoint))
    .map(({ mountPoint }) => mountPoint);

  const expected: ExpectedMount[] = [];
  for (const listed of mountPointsIn(fstab)) {
    const real = await followLinks(listed, unrelatedShares);
    if (real === null || !isWithin(path, real) || isMountedWithinDevice(real, table)) continue;

    const problem = `${listed} is not mounted, although /etc/fstab lists it; mount it, or remove that line if the volume is gone for good`;
    expected.push({ path: real, problem });
  }
  return expected;
}

function readFstab(): string {
  try {
    return textIfPresent("/etc/fstab") ?? "";
  } catch (error) {
    // Hardened systems keep the file from services, and no member could ever be created there.
    if (isDenial(error)) return "";
    throw error;
  }
}

/**
 * Resolves the symbolic links in a mount point, as mount(8) does. Unlike `realpath`, it accepts a missing target, and
 * touches none of `shares`, which may hang. Resolves with null for a path that leads into one of them, or in a circle.
 */
async function followLinks(path: string, shares: readonly string[]): Promise<string | null> {
  const names = path.split("/");
  let real = "/";
  let linkCount = 0;
  while (names.length > 0) {
    const next = join(real, names.shift()!);
    if (shares.includes(next) || linkCount > LINKS_MAX) return null;

    // What cannot be read as a link is taken literally: the trouble of an unrelated volume must not stop a member.
    const target = await readlink(next).catch(() => null);
    if (target === null) {
      real = next;
      continue;
    }

    linkCount++;
    if (isAbsolute(target)) real = "/";
    names.unshift(...target.split("/"));
  }
  return real;
}

/**
 * True if another directory of the same file system is mounted here, as with the option X-mount.subdir. A sandbox's
 * bind mount of the directory onto itself does not count.
 */
function isMountedWithinDevice(mountPoint: string, table: readonly Mount[]): boolean {
  return table.some((mount) => {
    if (mount.mountPoint !== mountPoint) return false;

    const parent = table.find(({ id }) => id === mount.parentId);
    if (parent?.device !== mount.device) return false;

    const covered = join(parent.root, relative(parent.mountPoint, mountPoint));
    return mount.root !== covered;
  });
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
  return [...(await listedMounts(path)), ...conventional];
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
