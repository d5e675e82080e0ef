/** What root makes for a service, as under sudo, has to belong to the service's user. */
import { existsSync, lchownSync, readdirSync, rmdirSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

export interface Owner {
  readonly uid: number;
  readonly gid: number;
  /** The data directory, or else the highest of the directories that have to be made for it. An absolute path. */
  readonly directory: string;
}

/**
 * The owner of member/ if that is not root, else that of the data directory, else that of the nearest directory above it. Call it before
 * any directory is made. Throws the system's error.
 */
export function ownerFor(dataDirectory: string): Owner {
  let directory = resolve(dataDirectory);
  const member = statSync(`${directory}/member`, { throwIfNoEntry: false });
  if (member !== undefined && member.uid !== 0) return { uid: member.uid, gid: member.gid, directory };
  while (!existsSync(dirname(directory))) directory = dirname(directory);
  const { uid, gid } = statSync(existsSync(directory) ? directory : dirname(directory));
  return { uid, gid, directory };
}

/** Why a member that runs as `owner` could not adopt a directory that root has staged; null if nothing speaks against it. */
export function ownerProblem({ uid, directory }: Owner): string | null {
  const status = statSync(directory, { throwIfNoEntry: false });
  // The member's user may be in the directory's group.
  if (!isRoot() || status === undefined || status.uid === uid || (status.mode & 0o022) !== 0) return null;
  return `${directory}/member belongs to uid ${uid}, who may not write to ${directory}: give that directory to the same user first`;
}

/** Gives `directory` and all that is in it to `owner`, if this process is root's. Returns `directory`. Throws the system's error. */
export function chownedTo({ uid, gid }: Owner, directory: string): string {
  if (!isRoot()) return directory;
  for (const name of ["", ...readdirSync(directory, { recursive: true, encoding: "utf8" })]) {
    lchownSync(join(directory, name), uid, gid);
  }
  return directory;
}

/** Removes the directories above `dataDirectory` that were made for it after {@link ownerFor}, as far as they are empty. */
export function removeEmptyParents({ directory: highest }: Owner, dataDirectory: string): void {
  for (let each = resolve(dataDirectory); each !== highest; ) {
    each = dirname(each);
    if (!existsSync(each) || readdirSync(each).length > 0) return;
    rmdirSync(each);
  }
}

export function isRoot(): boolean {
  return process.getuid?.() === 0;
}
