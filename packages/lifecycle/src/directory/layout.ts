/**
 * The files in a data directory that determine how a member starts. inspect.ts reads them.
 *
 *   <data-dir>/observer.json              the directory belongs to an observer
 *              member/                    the current member's files
 *                     superseded, ...     the markers (markers.ts)
 *                     conversion/         the directory is being converted from or to etcd's format (etcd-conversion.ts)
 *                     snap/db             etcd's database
 *                     swap/               the journal of a replacement that is under way (swap.ts)
 *                     aside/              like <data-dir>/aside/, used if member/ is a mount point or link
 *              member.rescued/            a staged directory, complete and durable, which replaces member/ at the next start.
 *              member.restored/             A running member restarts to use it (staging.ts)
 *              member.following/
 *              aside/<time>-<why>/member/ a quarantined member with its WAL; `cluster restore` accepts it as a data directory
 */
import { posix } from "node:path";

/** The locations of a member's data directory and WAL. */
export interface MemberPaths {
  readonly dataDirectory: string;
  readonly walDirectory: string;
}

export function observerFilePath(dataDirectory: string): string {
  return `${dataDirectory}/observer.json`;
}

/** Whether --wal-dir puts the WAL outside of member/. */
export function hasWalElsewhere({ dataDirectory, walDirectory }: MemberPaths): boolean {
  return posix.resolve(walDirectory) !== posix.resolve(dataDirectory, "member/wal");
}
