/**
 * The files in a data directory that determine how a member starts. inspect.ts reads them. A marker is a small file
 * that records one fact about the member.
 *
 *   <data-dir>/observer.json              the directory belongs to an observer
 *              member/                    the current member's files
 *                     superseded          marker: another cluster has replaced this member's cluster; the text says when and which
 *                     removed             marker: the member has learned that it was removed
 *                     forgetful           marker: the WAL was rolled back, and lacks entries that the member had acknowledged
 *                     diverged            marker: the member holds committed entries that its cluster has lost; the text has the proof
 *                     merged              marker: an operator has merged or dismissed those writes, so the member may rejoin
 *                     diverged-peers      the IDs of other members that have diverged, for `cluster status`
 *                     damaged             marker: the database is corrupt; the text says where. The member serves until it is repaired
 *                     rejoin              marker: an operator asks the member to switch to another cluster; the text says which
 *                     identity            the history ID, and the incarnations of members that have moved (identity/member-identity.ts)
 *                     conversion/         the directory is being converted from or to etcd's format (etcd-conversion.ts)
 *                     snap/db             etcd's database
 *                     swap/               journal of an in-place replacement, if member/ or member/wal is a mount point or link (in-place-swap.ts)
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

export const MARKER_FILES = {
  superseded: "superseded",
  removed: "removed",
  rolledBack: "forgetful",
  diverged: "diverged",
  merged: "merged",
  divergedPeers: "diverged-peers",
  corrupt: "damaged",
  switchRequested: "rejoin",
  identity: "identity",
} as const;

/** The name of a marker file, which persists a fact about the member across restarts. */
export type Marker = keyof typeof MARKER_FILES;

export function markerPath(dataDirectory: string, marker: Marker): string {
  return `${dataDirectory}/member/${MARKER_FILES[marker]}`;
}

export function observerFilePath(dataDirectory: string): string {
  return `${dataDirectory}/observer.json`;
}

/** Whether --wal-dir puts the WAL outside of member/. */
export function hasWalElsewhere({ dataDirectory, walDirectory }: MemberPaths): boolean {
  return posix.resolve(walDirectory) !== posix.resolve(dataDirectory, "member/wal");
}
