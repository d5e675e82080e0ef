/**
 * The steps by which a successor takes a member's place, on a real disk or a simulated one. directories.ts draws the data directory.
 *
 *   offered ─▶ claimed ─▶ the member, with its log, is moved aside ─▶ the new log is copied to --wal-dir ─▶ renamed to member/
 *
 * A crash between any two steps is harmless: the next start takes the rest of them.
 */
import { dirname, join, resolve } from "node:path";
import { ForcedMark, type World } from "@quorate/member";
import type { Disk } from "@quorate/world";

export interface Place {
  readonly dataDirectory: string;
  readonly walDirectory: string;
}

/** The disk, and what is done to files beyond it. All of these throw the system's error. */
export interface Files extends Pick<World, "clock" | "disk" | "log"> {
  /** Makes the directory and those missing above it, durably. It may exist. */
  makeDurably(directory: string): void;
  /** Removes a directory with all that is in it. It may be missing. */
  removeAll(directory: string): void;
  /** Replaces the file `to` if it exists, and syncs it. */
  copyFile(from: string, to: string): void;
  isLockName(name: string): boolean;
}

/** "following": an empty log with the identity by which a member is expected in a new cluster. */
export type SuccessorKind = "rescued" | "restored" | "following";
export const SUCCESSOR_KINDS: readonly SuccessorKind[] = ["rescued", "restored", "following"];

export function successorPath(dataDirectory: string, kind: SuccessorKind): string {
  return `${dataDirectory}/member.${kind}`;
}

export function successorIn(dataDirectory: string, disk: Disk): SuccessorKind | null {
  return SUCCESSOR_KINDS.find((kind) => disk.exists(successorPath(dataDirectory, kind))) ?? null;
}

export function withdraw(
  dataDirectory: string,
  kind: SuccessorKind,
  files: Pick<Files, "disk" | "removeAll">,
): boolean {
  const withdrawn = `${dataDirectory}/member.withdrawn`;
  files.removeAll(withdrawn);
  try {
    files.disk.rename(successorPath(dataDirectory, kind), withdrawn);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return false;
    throw error;
  }
  files.removeAll(withdrawn);
  return true;
}

export function offer(directory: string, dataDirectory: string, kind: SuccessorKind, files: Files): void {
  for (const each of SUCCESSOR_KINDS) withdraw(dataDirectory, each, files);
  files.disk.rename(directory, successorPath(dataDirectory, kind));
  files.disk.syncDirectory(dataDirectory);
}

/** The caller has made member/ if it was missing, and holds its lock. Does nothing if the successor has been withdrawn. */
export function putInPlace(place: Place, kind: SuccessorKind, files: Files): void {
  const { dataDirectory, walDirectory } = place;
  const { disk } = files;
  const successor = successorPath(dataDirectory, kind);
  if (!disk.exists(successor)) return;
  // The successor is claimed first, so that it is not withdrawn when the member is gone already.
  const claimed = successorPath(dataDirectory, "following");
  if (successor !== claimed) disk.rename(successor, claimed);
  // A --force-new-cluster that was forgotten in a unit file stays disarmed.
  if (new ForcedMark(`${dataDirectory}/member`, files).exists()) new ForcedMark(claimed, files).write();
  moveAside(place, kind === "rescued" ? "before-rescue" : kind === "restored" ? "before-restore" : "superseded", files);
  if (hasLogElsewhere(place) && disk.exists(`${claimed}/wal`)) {
    files.makeDurably(walDirectory);
    copyLog(`${claimed}/wal`, walDirectory, files);
    disk.rename(`${claimed}/wal`, `${claimed}/wal.copied`);
    files.removeAll(`${claimed}/wal.copied`);
  }
  disk.rename(claimed, `${dataDirectory}/member`);
  disk.syncDirectory(dataDirectory);
}

/** Leaves the directory without a member. The caller holds the lock, as for {@link putInPlace}. */
export function moveAside(place: Place, why: string, files: Files): void {
  const { dataDirectory, walDirectory } = place;
  const { disk } = files;
  const member = `${dataDirectory}/member`;
  if (disk.readDirectory(member).every(files.isLockName)) return files.removeAll(member);
  if (hasLogElsewhere(place) && disk.exists(walDirectory)) {
    files.makeDurably(`${member}/wal`);
    // The oldest first: what a crash leaves of the log still has its end.
    for (const name of copyLog(walDirectory, `${member}/wal`, files)) disk.remove(join(walDirectory, name));
    disk.syncDirectory(walDirectory);
  }
  const time = new Date(files.clock.wallMs()).toISOString().replaceAll(/[:-]/g, "");
  const aside = `${dataDirectory}/aside/${time}-${why}`;
  files.makeDurably(aside);
  disk.rename(member, `${aside}/member`);
  for (const directory of [aside, dirname(member)]) disk.syncDirectory(directory);
  files.log.warn("the files of the member that was here are kept aside; delete them when they are not needed", {
    directory: aside,
  });
}

/** Whether --wal-dir puts the log outside of member/. */
export function hasLogElsewhere({ dataDirectory, walDirectory }: Place): boolean {
  return resolve(walDirectory) !== resolve(dataDirectory, "member/wal");
}

/** Copies durably, since the two may be different disks, and returns the files' names in order. */
function copyLog(from: string, to: string, files: Files): string[] {
  const names = files.disk.readDirectory(from).filter((name) => name.endsWith(".wal"));
  for (const name of names) files.copyFile(join(from, name), join(to, name));
  files.disk.syncDirectory(to);
  return names;
}
