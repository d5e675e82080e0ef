/** Ensures that files which root creates for a member, as under sudo, belong to the member's service user. */
import { lchownSync, readdirSync, rmdirSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { exists } from "../system/file-lookup.ts";

export interface Owner {
  readonly uid: number;
  readonly gid: number;
  /**
   * The absolute path of the data directory. If the data directory's parent is missing, this is instead the path of the
   * topmost directory that has to be created.
   */
  readonly directory: string;
}

/**
 * Returns the owner of member/, if that directory exists and does not belong to root. Otherwise returns the owner of
 * the data directory or, if the data directory is missing, the owner of its nearest existing ancestor. Call this
 * function before creating any directory. Throws file system errors.
 */
export function ownerFor(dataDirectory: string): Owner {
  let directory = resolve(dataDirectory);
  const member = statSync(`${directory}/member`, { throwIfNoEntry: false });
  if (member !== undefined && member.uid !== 0) return { uid: member.uid, gid: member.gid, directory };
  while (!exists(dirname(directory))) directory = dirname(directory);
  const { uid, gid } = statSync(exists(directory) ? directory : dirname(directory));
  return { uid, gid, directory };
}

/**
 * Checks that the member's user (`owner`) may write to the data directory. When root prepares a new `member/`
 * directory, the member later has to rename it into place, which needs that permission. Returns a description of the
 * problem, or null.
 */
export function ownerProblem({ uid, directory }: Owner): string | null {
  const status = statSync(directory, { throwIfNoEntry: false });
  // A group-writable directory is accepted, because the member's user may be in that group.
  if (!isRoot() || status === undefined || status.uid === uid || (status.mode & 0o022) !== 0) return null;
  return `${directory}/member belongs to uid ${uid}, who may not write to ${directory}: give that directory to the same user first`;
}

/**
 * Recursively changes the owner of `directory` to `owner`, if this process runs as root. Returns `directory`. Throws
 * file system errors.
 */
export function chownedTo({ uid, gid }: Owner, directory: string): string {
  if (!isRoot()) return directory;
  for (const name of ["", ...readdirSync(directory, { recursive: true, encoding: "utf8" })]) {
    lchownSync(join(directory, name), uid, gid);
  }
  return directory;
}

/** Removes `dataDirectory`, and its parents that were created after the call of {@link ownerFor}, if they are empty. */
export function removeEmptyDirectories({ directory: highest }: Owner, dataDirectory: string): void {
  for (let each = resolve(dataDirectory); each !== dirname(highest); each = dirname(each))
    if (exists(each) && readdirSync(each).length === 0) rmdirSync(each);
}

export function isRoot(): boolean {
  return process.getuid?.() === 0;
}
