/** What staging.ts, in-place-swap.ts and etcd-conversion.ts need of a machine's files, and the steps that they share. */
import { posix } from "node:path";
import type { Platform } from "@quorate/member";
import type { Disk, Log } from "@quorate/platform";
import { timeText } from "../time-text.ts";
import type { MemberPaths } from "./layout.ts";

/** The disk, and what is done to files beyond it. All of these throw the system's error. */
export interface Files extends Pick<Platform, "clock" | "disk" | "log"> {
  /** Makes the directory and those missing above it, durably. It may exist. */
  makeDurably(directory: string): void;
  /** Removes a directory with all that is in it. It may be missing. */
  removeAll(directory: string): void;
  /** Replaces the file `to` if it exists, and syncs it. */
  copyFile(from: string, to: string): void;
  isLockName(name: string): boolean;
  /** Absent for a disk that has no mount points and no symbolic links. */
  readonly mounts?: MountFiles;
}

export interface MountFiles {
  /** Null if the path is neither a mount point nor a symbolic link, or does not exist. */
  kindOf(path: string): "mount" | "link" | null;
  /** Follows links. */
  isDirectory(path: string): boolean;
}

/** None if the directory is missing. */
export function namesIn(disk: Disk, directory: string): string[] {
  return disk.exists(directory) ? disk.readDirectory(directory) : [];
}

/** The names in member/ that a replacement in place may move out: not the locks, nor what belongs to the volume. */
export function movableNames({ dataDirectory }: MemberPaths, files: Files): string[] {
  const stays = (name: string): boolean => name === "aside" || name === "lost+found" || files.isLockName(name);
  return files.disk.readDirectory(`${dataDirectory}/member`).filter((name) => !stays(name));
}

/** Whether `name` in member/ is the default WAL directory, or is or contains the one of --wal-dir. */
export function holdsWal({ dataDirectory, walDirectory }: MemberPaths, name: string): boolean {
  const path = posix.resolve(dataDirectory, "member", name);
  return name === "wal" || `${posix.resolve(walDirectory)}/`.startsWith(`${path}/`);
}

/** "<time>-<why>", the name of a directory in aside/. */
export function asideName(why: string, { clock }: Pick<Files, "clock">): string {
  return `${timeText(clock.wallMs()).replaceAll(/[:-]/g, "")}-${why}`;
}

/** `name`, with a number if `directory` has that name already. Names have whole seconds, and a crash may be followed by a start at once. */
export function unusedName(disk: Disk, directory: string, name: string): string {
  let unused = name;
  for (let count = 2; disk.exists(`${directory}/${unused}`); count++) unused = `${name}-${count}`;
  return unused;
}

/** The names of the WAL's segments in order; none if the directory is missing. */
export function walFilesIn(directory: string, disk: Disk): string[] {
  return namesIn(disk, directory).filter((name) => name.endsWith(".wal"));
}

/** Copies durably, since the two may be different disks, and returns the files' names in order. */
export function copyWal(from: string, to: string, files: Files): string[] {
  const names = walFilesIn(from, files.disk);
  for (const name of names) files.copyFile(posix.join(from, name), posix.join(to, name));
  files.disk.syncDirectory(to);
  return names;
}

export function logQuarantined(directory: string, log: Log): void {
  log.warn("the files of the previous member are quarantined; delete them when they are not needed", { directory });
}
