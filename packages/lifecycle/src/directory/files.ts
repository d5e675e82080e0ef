/** What staging.ts and swap.ts need of a machine's files, and the steps that they share. */
import { posix } from "node:path";
import type { World } from "@quorate/member";
import type { Disk, Log } from "@quorate/world";

/** The disk, and what is done to files beyond it. All of these throw the system's error. */
export interface Files extends Pick<World, "clock" | "disk" | "log"> {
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

/** The names of the WAL's segments in order; none if the directory is missing. */
export function walFilesIn(directory: string, disk: Disk): string[] {
  return disk.exists(directory) ? disk.readDirectory(directory).filter((name) => name.endsWith(".wal")) : [];
}

/** Copies durably, since the two may be different disks, and returns the files' names in order. */
export function copyWal(from: string, to: string, files: Files): string[] {
  const names = walFilesIn(from, files.disk);
  for (const name of names) files.copyFile(posix.join(from, name), posix.join(to, name));
  files.disk.syncDirectory(to);
  return names;
}

export function keptAside(directory: string, log: Log): void {
  log.warn("the files of the member that was here are kept aside; delete them when they are not needed", { directory });
}
