/** The file system interface, and the resumable moves with which swap.ts and etcd-conversion.ts exchange files. */
import { posix } from "node:path";
import type { Platform } from "@quorate/member";
import { assert, type Disk } from "@quorate/platform";
import { isoTimeText } from "@quorate/platform/formats";

/** The disk, plus higher-level file operations. All of them throw the system's error. */
export interface Files extends Pick<Platform, "clock" | "disk" | "log"> {
  /** Durably creates the directory and any missing parents. The directory may already exist. */
  makeDurably(directory: string): void;
  /** Removes a directory recursively. The directory may be missing. */
  removeAll(directory: string): void;
  /** Copies a file, replacing `to` if it exists, and fsyncs the copy. */
  copyFile(from: string, to: string): void;
  isLockName(name: string): boolean;
  /** Returns null if the path is neither a mount point nor a symbolic link. Absent for a disk that has neither. */
  readonly mountKindOf?: (path: string) => "mount" | "link" | null;
}

/** Returns the entries of a directory; none if the directory is missing. */
export function namesIn(disk: Disk, directory: string): string[] {
  return disk.exists(directory) ? disk.readDirectory(directory) : [];
}

/** Returns true if the path is a directory, following symbolic links. */
export function isDirectory(disk: Disk, path: string): boolean {
  return succeeds(() => disk.readDirectory(path), "ENOTDIR", "ENOENT");
}

/**
 * Returns "<time>-<why>": the name of a subdirectory of aside/, where a member's old files are kept (quarantined)
 * instead of deleted.
 */
export function asideName(why: string, { clock }: Pick<Files, "clock">): string {
  return `${isoTimeText(clock.wallMs()).replaceAll(/[:-]/g, "")}-${why}`;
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

/**
 * Returns the entries of a member directory that move when its files are replaced: all except lock files, aside/,
 * aside.*, lost+found, and those that are or contain a path of `staying`.
 */
export function movableNames(member: string, staying: readonly string[], files: Files): string[] {
  const holds = (name: string, path: string): boolean =>
    `${posix.resolve(path)}/`.startsWith(`${posix.resolve(member, name)}/`);
  const stays = (name: string): boolean =>
    /^(aside($|\.)|lost\+found$)/.test(name) || files.isLockName(name) || staying.some((path) => holds(name, path));
  return namesIn(files.disk, member).filter((name) => !stays(name));
}

/**
 * Durably moves the {@link movableNames} of `member` into the existing directory `to`. A directory that this user may
 * not write to, such as a copy that root has made, cannot get another parent: it becomes aside.<name> in `member`.
 */
export function moveOut(member: string, to: string, staying: readonly string[], files: Files): void {
  for (const name of movableNames(member, staying, files)) {
    if (succeeds(() => move(`${member}/${name}`, `${to}/${name}`, "keep", files), "EACCES")) continue;
    const directory = `${member}/${unusedName(files.disk, member, `aside.${name}`)}`;
    files.disk.rename(`${member}/${name}`, directory);
    files.log.warn("this user may not move an old directory into quarantine, so it is only renamed", { directory });
  }
  files.disk.syncDirectory(member);
}

/**
 * What a move does with a file whose destination exists. Old files move out with "keep": the destination is their copy,
 * or the real database if an etcd that someone started meanwhile has created an empty snap/db. New files move in with
 * "replace".
 */
type IfExists = "keep" | "replace";

/**
 * Moves a file or a directory, also across file systems, and merges directories. An fsync of the parent of `from` makes
 * the move durable: a rename is atomic, and a copy is durable before its source is deleted.
 */
export function move(from: string, to: string, ifExists: IfExists, files: Files): void {
  const { disk } = files;
  const isFree = !disk.exists(to);
  if (isFree && succeeds(() => disk.rename(from, to), "EXDEV", "EBUSY")) return;
  if (isDirectory(disk, from)) {
    moveContents(from, to, ifExists, files);
    // An empty mount point cannot be removed, and stays.
    succeeds(() => disk.remove(from), "EBUSY");
    return;
  }
  if (isFree || ifExists === "replace") {
    if (succeeds(() => disk.rename(from, to), "EXDEV")) return;
    files.copyFile(from, `${to}.partial`);
    disk.rename(`${to}.partial`, to);
  }
  disk.syncDirectory(posix.dirname(to));
  assert(disk.exists(to), "a file is deleted only after it has been copied");
  disk.remove(from);
}

/** Durably moves the entries of `from` into `to`, which is created. With a `pattern`, only the files that match it. */
export function moveContents(from: string, to: string, ifExists: IfExists, files: Files, pattern?: RegExp): void {
  const { disk } = files;
  files.makeDurably(to);
  for (const name of disk.readDirectory(from)) {
    const path = `${from}/${name}`;
    if (pattern ? pattern.test(name) && !isDirectory(disk, path) : name !== "lost+found")
      move(path, `${to}/${name}`, ifExists, files);
  }
  disk.syncDirectory(from);
}

/** Runs `call`, and returns false if it fails with one of the error `codes`. Rethrows any other error. */
export function succeeds(call: () => unknown, ...codes: string[]): boolean {
  try {
    call();
    return true;
  } catch (error) {
    if (codes.includes((error as NodeJS.ErrnoException).code ?? "")) return false;
    throw error;
  }
}
