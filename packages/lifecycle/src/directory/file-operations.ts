/** The file system interface and helpers that staging.ts, in-place-swap.ts and etcd-conversion.ts share. */
import { posix } from "node:path";
import type { Platform } from "@quorate/member";
import type { Disk, Log } from "@quorate/platform";
import { timeText } from "../time-text.ts";
import type { MemberPaths } from "./layout.ts";

/** The disk, plus higher-level file operations. All of them throw the system's error. */
export interface Files extends Pick<Platform, "clock" | "disk" | "log"> {
  /** Durably creates the directory and any missing parents. The directory may already exist. */
  makeDurably(directory: string): void;
  /** Removes a directory recursively. The directory may be missing. */
  removeAll(directory: string): void;
  /** Copies a file, replacing `to` if it exists, and fsyncs the copy. */
  copyFile(from: string, to: string): void;
  isLockName(name: string): boolean;
  /** Queries about mount points and symbolic links. Absent for a disk that has neither. */
  readonly mounts?: MountFiles;
}

export interface MountFiles {
  /** Null if the path is neither a mount point nor a symbolic link, or does not exist. */
  kindOf(path: string): "mount" | "link" | null;
  /** Returns true if the path is a directory, following symbolic links. */
  isDirectory(path: string): boolean;
}

/** Returns the entries of a directory; none if the directory is missing. */
export function namesIn(disk: Disk, directory: string): string[] {
  return disk.exists(directory) ? disk.readDirectory(directory) : [];
}

/**
 * Returns the entries of member/ that may be moved out when a member's files are replaced: all except lock files, the
 * quarantine directory aside/, and lost+found.
 */
export function movableNames({ dataDirectory }: MemberPaths, files: Files): string[] {
  const stays = (name: string): boolean => name === "aside" || name === "lost+found" || files.isLockName(name);
  return files.disk.readDirectory(`${dataDirectory}/member`).filter((name) => !stays(name));
}

/**
 * Returns true if the entry `name` in member/ is the default WAL directory, is the --wal-dir directory, or contains the
 * --wal-dir directory.
 */
export function holdsWal({ dataDirectory, walDirectory }: MemberPaths, name: string): boolean {
  const path = posix.resolve(dataDirectory, "member", name);
  return name === "wal" || `${posix.resolve(walDirectory)}/`.startsWith(`${path}/`);
}

/**
 * Returns "<time>-<why>": the name of a subdirectory of aside/, where a member's old files are kept (quarantined)
 * instead of deleted.
 */
export function asideName(why: string, { clock }: Pick<Files, "clock">): string {
  return `${timeText(clock.wallMs()).replaceAll(/[:-]/g, "")}-${why}`;
}

/**
 * Returns `name`, with a numeric suffix if `directory` already has that entry. Names based on the time can collide if a
 * restart immediately follows a crash.
 */
export function unusedName(disk: Disk, directory: string, name: string): string {
  let unused = name;
  for (let count = 2; disk.exists(`${directory}/${unused}`); count++) unused = `${name}-${count}`;
  return unused;
}

/** The names of the WAL's segments in order; none if the directory is missing. */
export function walFilesIn(directory: string, disk: Disk): string[] {
  return namesIn(disk, directory).filter((name) => name.endsWith(".wal"));
}

/**
 * Durably copies the WAL segments, since `from` and `to` may be on different disks. Returns the file names in order.
 */
export function copyWal(from: string, to: string, files: Files): string[] {
  const names = walFilesIn(from, files.disk);
  for (const name of names) files.copyFile(posix.join(from, name), posix.join(to, name));
  files.disk.syncDirectory(to);
  return names;
}

export function logQuarantined(directory: string, log: Log): void {
  log.warn("the files of the previous member are quarantined; delete them when they are not needed", { directory });
}
