/** Writes markers, and stages, adopts and quarantines members (lifecycle/src/directory), on the machine's disk and under the member's lock. */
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

const MOUNTS: NonNullable<lifecycle.Files["mounts"]> = {
  kindOf: mountKindOf,
  isDirectory: (path) => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true,
};

/** As lifecycle's, on the machine's disk. */
export function writeMarker(dataDirectory: string, marker: Marker, text: string, log: Log): void {
  lifecycle.writeMarker(dataDirectory, marker, text, { disk: new NodeDisk(), log });
}

/** As lifecycle's, on the machine's disk. */
export function removeMarker(dataDirectory: string, marker: Marker, log: Log): void {
  lifecycle.removeMarker(dataDirectory, marker, { disk: new NodeDisk(), log });
}

/** The staged directory that waits in the directory; null if none does. */
export function stagedIn(dataDirectory: string): StagedKind | null {
  return lifecycle.stagedIn(dataDirectory, new NodeDisk());
}

/** Takes a staged directory back, in one step. False if it is not there, perhaps because it is the member by now. */
export function withdraw(dataDirectory: string, kind: StagedKind): boolean {
  return lifecycle.withdraw(dataDirectory, kind, { disk: new NodeDisk(), removeAll });
}

/** Makes `directory`, which has to be durable and on the same file system, the only staged one. Throws the system's error. */
export function stage(directory: string, dataDirectory: string, kind: StagedKind, platform: FileDeps): void {
  lifecycle.stage(directory, dataDirectory, kind, filesOf(platform));
}

/** As lifecycle's, on the machine's disk. */
export function buildFollower(dataDirectory: string, identity: Omit<WalIdentity, "kind">, platform: Platform): string {
  return lifecycle.buildFollower(dataDirectory, identity, filesOf(platform), platform);
}

/** As lifecycle's, on the machine's disk. */
export function discardFollower(dataDirectory: string): void {
  lifecycle.discardFollower(dataDirectory, { removeAll });
}

/** Puts the staged directory in the member's place, if there is one. Rejects with DirectoryLockError or the system's error. */
export async function adoptStaged(paths: MemberPaths, platform: FileDeps): Promise<void> {
  const kind = stagedIn(paths.dataDirectory);
  if (kind !== null) await whileLocked(paths, platform, () => lifecycle.adopt(paths, kind, filesOf(platform)));
}

/** Leaves the directory without a member. `why`: for the name of its files' new place. Rejects as {@link adoptStaged} does. */
export function quarantine(paths: MemberPaths, why: string, platform: FileDeps): Promise<void> {
  return whileLocked(paths, platform, () => lifecycle.quarantine(paths, why, filesOf(platform)));
}

/** Where {@link quarantine} keeps members. */
export function quarantineDirectoryOf(dataDirectory: string): string {
  return lifecycle.asideDirectoryOf(dataDirectory, { mounts: MOUNTS });
}

/** Why mount points or links keep the member's files from being replaced; null if nothing does. */
export function layoutProblem(paths: MemberPaths, platform: FileDeps): string | null {
  return lifecycle.layoutProblem(paths, filesOf(platform));
}

/**
 * Throws ENOSPC unless the volume of member/ has room for what adopting `directory` copies there: itself, and a WAL that has a directory
 * of its own. A member that found this out at its start could not start until there is room.
 */
export function requireSpaceToAdopt(paths: MemberPaths, directory: string): void {
  if (!lifecycle.needsSwap(paths, { mounts: MOUNTS })) return;
  const member = `${paths.dataDirectory}/member`;
  const isWalCopied = lifecycle.hasWalElsewhere(paths) || mountKindOf(paths.walDirectory) !== null;
  const neededBytes = bytesIn(directory) + (isWalCopied ? bytesIn(paths.walDirectory) : 0) + SPARE_BYTES;
  const { freeBytes } = volumeSpace(member);
  if (freeBytes >= neededBytes) return;
  throw Object.assign(new Error(`${member} has ${freeBytes} bytes free, and needs ${neededBytes}`), { code: "ENOSPC" });
}

/** For directories, and for the last blocks of files. */
const SPARE_BYTES = 1024 * 1024;

function bytesIn(directory: string): number {
  const entries = existsSync(directory) ? readdirSync(directory, { withFileTypes: true }) : [];
  // Only root may look into lost+found.
  return entries
    .filter(({ name }) => name !== "lost+found")
    .reduce((sum, entry) => {
      const path = `${directory}/${entry.name}`;
      return sum + (entry.isDirectory() ? bytesIn(path) : (statSync(path, { throwIfNoEntry: false })?.size ?? 0));
    }, 0);
}

async function whileLocked({ dataDirectory }: MemberPaths, platform: FileDeps, work: () => void): Promise<void> {
  makeDurably(`${dataDirectory}/member`, platform);
  const lock = await DirectoryLock.acquire(`${dataDirectory}/member`);
  try {
    work();
  } finally {
    lock.release();
  }
}

/** The machine's disk, as the steps of packages/lifecycle use it. */
export function filesOf(platform: FileDeps): lifecycle.Files {
  const { clock, disk, log } = platform;
  return {
    clock,
    disk,
    log,
    isLockName,
    mounts: MOUNTS,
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
