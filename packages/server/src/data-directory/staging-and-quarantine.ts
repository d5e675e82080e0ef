/**
 * Runs the data directory operations of lifecycle/src/directory on the real disk, under the member's lock:
 * - writing marker files;
 * - staging: preparing a new member directory that will replace the current one;
 * - adopting: replacing the current member directory with the staged one;
 * - quarantining: moving the current member's files aside.
 */
import { closeSync, copyFileSync, existsSync, fsyncSync, openSync, readdirSync, rmSync, statSync } from "node:fs";
import type { Marker, MemberPaths, StagedKind } from "@quorate/lifecycle";
import * as lifecycle from "@quorate/lifecycle";
import type { Platform, WalIdentity } from "@quorate/member";
import type { Log } from "@quorate/platform";
import { DirectoryLock, isLockName } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { mountKindOf } from "../system/mounts.ts";
import { volumeSpace } from "../system/volume-space.ts";
import { makeDurably } from "./open-data-directory.ts";

type FileDeps = Pick<Platform, "clock" | "disk" | "log">;

/** Runs `lifecycle.writeMarker` on the real disk. */
export function writeMarker(dataDirectory: string, marker: Marker, text: string, log: Log): void {
  lifecycle.writeMarker(dataDirectory, marker, text, { disk: new NodeDisk(), log });
}

/** Runs `lifecycle.removeMarker` on the real disk. */
export function removeMarker(dataDirectory: string, marker: Marker, log: Log): void {
  lifecycle.removeMarker(dataDirectory, marker, { disk: new NodeDisk(), log });
}

/**
 * Returns the kind of the staged directory (a prepared replacement for the member's files), or null if there is none.
 */
export function stagedIn(dataDirectory: string): StagedKind | null {
  return lifecycle.stagedIn(dataDirectory, new NodeDisk());
}

/**
 * Atomically removes a staged directory (a prepared replacement for the member's files). Returns false if it does not
 * exist, for example because it has already replaced those files.
 */
export function withdraw(dataDirectory: string, kind: StagedKind): boolean {
  return lifecycle.withdraw(dataDirectory, kind, { disk: new NodeDisk(), removeAll });
}

/**
 * Registers `directory` as the pending replacement for the member's files, superseding any earlier replacement.
 * `directory` must be durable and on the same file system as the data directory. Throws file system errors.
 */
export function stage(directory: string, dataDirectory: string, kind: StagedKind, platform: FileDeps): void {
  lifecycle.stage(directory, dataDirectory, kind, filesOf(platform));
}

/** Runs `lifecycle.buildFollower` on the real disk. */
export function buildFollower(dataDirectory: string, identity: Omit<WalIdentity, "kind">, platform: Platform): string {
  return lifecycle.buildFollower(dataDirectory, identity, filesOf(platform), platform);
}

/** Runs `lifecycle.discardFollower` on the real disk. */
export function discardFollower(dataDirectory: string): void {
  lifecycle.discardFollower(dataDirectory, { removeAll });
}

/**
 * Replaces the member's files with the directory that {@link stage} has prepared, if there is one. `why` is as for
 * `lifecycle.adopt`. Rejects with DirectoryLockError or a file system error.
 */
export async function adoptStaged(paths: MemberPaths, platform: FileDeps, why?: string): Promise<void> {
  const kind = stagedIn(paths.dataDirectory);
  if (kind !== null) await whileLocked(paths, platform, () => lifecycle.adopt(paths, kind, filesOf(platform), why));
}

/**
 * Replaces the member's files with `directory` at once, and names the old ones `why`. Rejects like {@link adoptStaged}.
 * The directory waits under the name of any claimed one, so that an earlier release would adopt it too.
 */
export async function swapIn(paths: MemberPaths, directory: string, why: string, platform: FileDeps): Promise<void> {
  stage(directory, paths.dataDirectory, "following", platform);
  await adoptStaged(paths, platform, why);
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

/** Returns why mount points or symbolic links prevent replacing the member's files, or null if they do not. */
export function layoutProblem(paths: MemberPaths, platform: FileDeps): string | null {
  return lifecycle.layoutProblem(paths, filesOf(platform));
}

/**
 * Throws ENOSPC unless the volume of member/ has enough free space to replace the member's files with `directory`. The
 * replacement may copy two things onto that volume: `directory` itself, and a WAL that is stored elsewhere. The check
 * is made in advance, because a failure at startup would keep the member down until space is freed.
 */
export function requireSpaceToAdopt(paths: MemberPaths, directory: string): void {
  const member = `${paths.dataDirectory}/member`;
  const copiedBytes =
    (lifecycle.isMemberApart(paths.dataDirectory, { mountKindOf }) ? bytesIn(directory) : 0) +
    (lifecycle.isWalApart(paths, { mountKindOf }) ? bytesIn(paths.walDirectory, /\.wal$/) : 0);
  if (copiedBytes === 0 || !existsSync(member)) return;
  const neededBytes = copiedBytes + SPARE_BYTES;
  const { freeBytes } = volumeSpace(member);
  if (freeBytes >= neededBytes) return;
  throw Object.assign(new Error(`${member} has ${freeBytes} bytes free, and needs ${neededBytes}`), { code: "ENOSPC" });
}

/** A margin for directory entries and for partly used file system blocks. */
const SPARE_BYTES = 1024 * 1024;

function bytesIn(directory: string, pattern = /./): number {
  const entries = existsSync(directory) ? readdirSync(directory, { withFileTypes: true }) : [];
  // Skip lost+found, because only root can read it.
  return entries
    .filter(({ name }) => name !== "lost+found" && pattern.test(name))
    .reduce((sum, entry) => {
      const path = `${directory}/${entry.name}`;
      return sum + (entry.isDirectory() ? bytesIn(path) : (statSync(path, { throwIfNoEntry: false })?.size ?? 0));
    }, 0);
}

async function whileLocked(paths: MemberPaths, platform: FileDeps, work: () => void): Promise<void> {
  const { dataDirectory, walDirectory } = paths;
  makeDurably(`${dataDirectory}/member`, platform);
  const locks = [await DirectoryLock.acquire(`${dataDirectory}/member`)];
  try {
    // A member with another data directory may be running on this --wal-dir.
    if (lifecycle.hasWalElsewhere(paths) && existsSync(walDirectory))
      locks.push(await DirectoryLock.acquire(walDirectory));
    work();
  } finally {
    for (const lock of locks) lock.release();
  }
}

/** Returns the file operations that packages/lifecycle needs, on the real disk. */
export function filesOf(platform: FileDeps): lifecycle.Files {
  const { clock, disk, log } = platform;
  return {
    clock,
    disk,
    log,
    isLockName,
    mountKindOf,
    removeAll,
    copyFile,
    makeDurably: (directory) => makeDurably(directory, platform),
  };
}

function removeAll(path: string): void {
  rmSync(path, { recursive: true, force: true });
}

function copyFile(from: string, to: string): void {
  copyFileSync(from, to);
  const file = openSync(to, "r+");
  try {
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
