/**
 * Runs the operations of lifecycle/src/directory on the real disk. Those that replace a member's files take its locks:
 * - adopting: replacing the current member directory with a staged one;
 * - quarantining: moving the current member's files aside.
 */

import { copyFileSync, readdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import type { MemberPaths } from "@quorate/lifecycle";
import * as lifecycle from "@quorate/lifecycle";
import type { Platform, WalIdentity } from "@quorate/member";
import { withFile } from "@quorate/platform";
import { DirectoryLock, isLockName } from "../system/directory-lock.ts";
import { exists } from "../system/file-lookup.ts";
import { mountKindOf } from "../system/mounts.ts";
import { volumeSpace } from "../system/volume-space.ts";
import { makeDurably } from "./open-data-directory.ts";

type FileDeps = Pick<Platform, "clock" | "disk" | "log">;

/**
 * Replaces the member's files with the directory that `stage` has prepared, if there is one. Rejects with
 * DirectoryLockError or a file system error.
 */
export async function adoptStaged(paths: MemberPaths, platform: FileDeps): Promise<void> {
  const kind = lifecycle.stagedIn(paths.dataDirectory, platform.disk);
  if (kind !== null) await whileLocked(paths, platform, () => lifecycle.adopt(paths, kind, filesOf(platform)));
}

/**
 * Moves the member's files into quarantine, which leaves the data directory without a member. `why` becomes part of the
 * new directory's name. Rejects like {@link adoptStaged}.
 */
export function quarantine(paths: MemberPaths, why: string, platform: FileDeps): Promise<void> {
  return whileLocked(paths, platform, () => lifecycle.quarantine(paths, why, filesOf(platform)));
}

/** Returns the directory into which {@link quarantine} moves members. */
export function quarantineDirectoryOf(dataDirectory: string): string {
  return lifecycle.quarantineDirectoryOf(dataDirectory, { mountKindOf });
}

/**
 * Throws ENOSPC unless the volume of member/ has enough free space to replace the member's files with `directory`. The
 * replacement may copy two things onto that volume: `directory` itself, and a WAL that is stored elsewhere. The check
 * is made in advance, because a failure at startup would keep the member down until space is freed.
 */
export function requireSpaceToAdopt(paths: MemberPaths, directory: string): void {
  const member = `${paths.dataDirectory}/member`;
  const copiedBytes =
    (lifecycle.isMemberApart(paths.dataDirectory, { mountKindOf }) ? bytesOf(filesBelow(directory)) : 0) +
    (lifecycle.isWalApart(paths, { mountKindOf }) ? bytesOf(filesBelow(paths.walDirectory, /\.wal$/)) : 0);
  if (copiedBytes === 0 || !exists(member)) return;
  const neededBytes = copiedBytes + SPARE_BYTES;
  const { freeBytes } = volumeSpace(member);
  if (freeBytes >= neededBytes) return;
  throw Object.assign(new Error(`${member} has ${freeBytes} bytes free, and needs ${neededBytes}`), { code: "ENOSPC" });
}

/** A margin for directory entries and for partly used file system blocks. */
const SPARE_BYTES = 1024 * 1024;

export interface FileStatus {
  readonly path: string;
  readonly sizeBytes: number;
  readonly modifiedMs: number;
}

/**
 * Lists the files in and below the entries of `directory` that match `pattern`, except lock files and lost+found, which
 * only root can read. Tolerates files and directories that are removed concurrently.
 */
export function filesBelow(directory: string, pattern: RegExp = /./): FileStatus[] {
  let names: string[] = [];
  try {
    names = readdirSync(directory).filter((name) => pattern.test(name) && name !== "lost+found" && !isLockName(name));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  }
  return names.flatMap((name) => {
    const path = join(directory, name);
    const status = statSync(path, { throwIfNoEntry: false });
    if (status === undefined) return [];
    return status.isDirectory() ? filesBelow(path) : [{ path, sizeBytes: status.size, modifiedMs: status.mtimeMs }];
  });
}

export function bytesOf(files: readonly FileStatus[]): number {
  return files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

/** Runs `work` with the locks of the existing `directories`. Rejects like `work`, or with DirectoryLockError. */
export async function withLocks<Result>(directories: string[], work: () => Result | Promise<Result>): Promise<Result> {
  const locks: DirectoryLock[] = [];
  try {
    for (const directory of directories) locks.push(await DirectoryLock.acquire(directory));
    return await work();
  } finally {
    for (const lock of locks) lock.release();
  }
}

async function whileLocked(paths: MemberPaths, platform: FileDeps, work: () => void): Promise<void> {
  const member = `${paths.dataDirectory}/member`;
  makeDurably(member, platform);
  // A member with another data directory may be running on this --wal-dir.
  const isShared = lifecycle.hasWalElsewhere(paths) && exists(paths.walDirectory);
  await withLocks(isShared ? [member, paths.walDirectory] : [member], work);
}

/** Adds to `platform` the file operations that packages/lifecycle needs, on the real disk. */
export function filesOf<Deps extends FileDeps>(platform: Deps): Deps & lifecycle.Files {
  return {
    ...platform,
    isLockName,
    mountKindOf,
    removeAll: (path) => rmSync(path, { recursive: true, force: true }),
    makeDurably: (directory) => makeDurably(directory, platform),
    copyFile(from, to) {
      copyFileSync(from, to);
      // The copy has the mode of the original, which may be read-only.
      withFile(platform.disk.open(to, "read"), (file) => file.sync());
    },
  };
}

/** Stages the directory of a member that has no data yet, and will get it from the leader of this cluster. */
export function stageFollower(dataDirectory: string, identity: Omit<WalIdentity, "kind">, platform: Platform): void {
  const files = filesOf(platform);
  lifecycle.stage(lifecycle.buildFollower(dataDirectory, identity, files, platform), dataDirectory, "following", files);
}
