/**
 * The steps by which a staged directory replaces a member, on a real disk or a simulated one. layout.ts draws the data directory.
 *
 *   staged ─▶ claimed ─▶ the member, with its WAL, is quarantined ─▶ the new WAL is copied to --wal-dir ─▶ renamed to member/
 *
 * A crash between any two steps is harmless: the next start takes the rest of them.
 */
import { posix } from "node:path";
import { ForcedMark, type World } from "@quorate/member";
import type { Disk } from "@quorate/world";
import { timeText } from "../time-text.ts";
import type { MemberPaths } from "./layout.ts";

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

/** "following": an empty WAL with the identity by which a member is expected in a new cluster. */
export type StagedKind = "rescued" | "restored" | "following";
const STAGED_KINDS: readonly StagedKind[] = ["rescued", "restored", "following"];

function stagedPath(dataDirectory: string, kind: StagedKind): string {
  return `${dataDirectory}/member.${kind}`;
}

/** The staged directory that waits in the data directory; null if none does. */
export function stagedIn(dataDirectory: string, disk: Disk): StagedKind | null {
  return STAGED_KINDS.find((kind) => disk.exists(stagedPath(dataDirectory, kind))) ?? null;
}

/** Removes a staged directory in one step. False if it is not there, perhaps because it has been adopted. */
export function withdraw(dataDirectory: string, kind: StagedKind, files: Pick<Files, "disk" | "removeAll">): boolean {
  const withdrawn = `${dataDirectory}/member.withdrawn`;
  files.removeAll(withdrawn);
  try {
    files.disk.rename(stagedPath(dataDirectory, kind), withdrawn);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return false;
    throw error;
  }
  files.removeAll(withdrawn);
  return true;
}

/** Makes `directory`, which has to be durable and on the same file system, the only staged one. */
export function stage(directory: string, dataDirectory: string, kind: StagedKind, files: Files): void {
  for (const each of STAGED_KINDS) withdraw(dataDirectory, each, files);
  files.disk.rename(directory, stagedPath(dataDirectory, kind));
  files.disk.syncDirectory(dataDirectory);
}

/** The caller has made member/ if it was missing, and holds its lock. Does nothing if the staged directory has been withdrawn. */
export function adopt(paths: MemberPaths, kind: StagedKind, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const staged = stagedPath(dataDirectory, kind);
  if (!disk.exists(staged)) return;
  // The staged directory is claimed first, so that it is not withdrawn when the member is gone already.
  const claimed = stagedPath(dataDirectory, "following");
  if (staged !== claimed) disk.rename(staged, claimed);
  // A --force-new-cluster that was forgotten in a unit file stays disarmed.
  if (new ForcedMark(`${dataDirectory}/member`, files).exists()) new ForcedMark(claimed, files).write();
  quarantine(
    paths,
    kind === "rescued" ? "before-rescue" : kind === "restored" ? "before-restore" : "superseded",
    files,
  );
  if (hasWalElsewhere(paths) && disk.exists(`${claimed}/wal`)) {
    files.makeDurably(walDirectory);
    copyWal(`${claimed}/wal`, walDirectory, files);
    disk.rename(`${claimed}/wal`, `${claimed}/wal.copied`);
    files.removeAll(`${claimed}/wal.copied`);
  }
  disk.rename(claimed, `${dataDirectory}/member`);
  disk.syncDirectory(dataDirectory);
}

/** Leaves the directory without a member. The caller holds the lock, as for {@link adopt}. */
export function quarantine(paths: MemberPaths, why: string, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const member = `${dataDirectory}/member`;
  if (disk.readDirectory(member).every(files.isLockName)) return files.removeAll(member);
  if (hasWalElsewhere(paths) && disk.exists(walDirectory)) {
    files.makeDurably(`${member}/wal`);
    // The oldest first: what a crash leaves of the WAL still has its end.
    for (const name of copyWal(walDirectory, `${member}/wal`, files)) disk.remove(posix.join(walDirectory, name));
    disk.syncDirectory(walDirectory);
  }
  const time = timeText(files.clock.wallMs()).replaceAll(/[:-]/g, "");
  const aside = `${dataDirectory}/aside/${time}-${why}`;
  files.makeDurably(aside);
  disk.rename(member, `${aside}/member`);
  for (const directory of [aside, posix.dirname(member)]) disk.syncDirectory(directory);
  files.log.warn("the files of the member that was here are kept aside; delete them when they are not needed", {
    directory: aside,
  });
}

/** Whether --wal-dir puts the WAL outside of member/. */
export function hasWalElsewhere({ dataDirectory, walDirectory }: MemberPaths): boolean {
  return posix.resolve(walDirectory) !== posix.resolve(dataDirectory, "member/wal");
}

/** Copies durably, since the two may be different disks, and returns the files' names in order. */
function copyWal(from: string, to: string, files: Files): string[] {
  const names = files.disk.readDirectory(from).filter((name) => name.endsWith(".wal"));
  for (const name of names) files.copyFile(posix.join(from, name), posix.join(to, name));
  files.disk.syncDirectory(to);
  return names;
}
