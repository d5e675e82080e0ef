/**
 * Replaces a member's files with a staged directory (a complete new member/, prepared next to the current one), on a
 * real or simulated disk. layout.ts describes the data directory.
 *
 *   staged ─▶ claimed ─▶ the member, with its WAL, is quarantined ─▶ the new WAL is copied to --wal-dir ─▶ renamed to member/
 *
 * A crash between any two steps is harmless: the next start performs the remaining steps. in-place-swap.ts handles a
 * member/ that cannot be renamed. The server's data-directory/staging-and-quarantine.test.ts injects a crash at every
 * step.
 */
import { posix } from "node:path";
import { createWal, ForceNewClusterMarker, type Platform, type WalIdentity } from "@quorate/member";
import { assert, type Disk, silentLog } from "@quorate/platform";
import { asideName, copyWal, type Files, logQuarantined } from "./file-operations.ts";
import { beginSwap, finishSwap, isSwapUnfinished, needsSwap } from "./in-place-swap.ts";
import { hasWalElsewhere, type MemberPaths } from "./layout.ts";

/**
 * The kinds of staged directory, which replaces member/ at the next start. "following" is an empty WAL with the
 * identity under which a recovered cluster expects this member.
 */
export type StagedKind = "rescued" | "restored" | "following";
const STAGED_KINDS: readonly StagedKind[] = ["rescued", "restored", "following"];
const UNFINISHED = "member.unfinished";

function stagedPath(dataDirectory: string, kind: StagedKind): string {
  return `${dataDirectory}/member.${kind}`;
}

/** Returns the kind of the pending staged directory; null if there is none. */
export function stagedIn(dataDirectory: string, disk: Disk): StagedKind | null {
  const found = STAGED_KINDS.find((kind) => disk.exists(stagedPath(dataDirectory, kind))) ?? null;
  // Check for an in-place swap journal after checking for a staged directory. The journal is created before the staged
  // directory is removed, so this order never misses both.
  return isSwapUnfinished(dataDirectory, disk) ? "following" : found;
}

/**
 * Atomically removes a staged directory. Returns false if it does not exist, perhaps because it has already replaced
 * the member.
 */
export function withdraw(dataDirectory: string, kind: StagedKind, files: Pick<Files, "disk" | "removeAll">): boolean {
  const withdrawn = `${dataDirectory}/member.withdrawn`;
  files.removeAll(withdrawn);
  try {
    files.disk.rename(stagedPath(dataDirectory, kind), withdrawn);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return false;
    throw error;
  }
  // Fsync the removal before deleting the files. Otherwise a power failure could bring the staged directory back with
  // some of its files missing.
  files.disk.syncDirectory(dataDirectory);
  files.removeAll(withdrawn);
  return true;
}

/**
 * Creates the directory of a member that will receive its data from the leader, and returns its path for {@link stage}.
 */
export function buildFollower(
  dataDirectory: string,
  { clusterId, memberId }: Omit<WalIdentity, "kind">,
  files: Files,
  platform: Platform,
): string {
  const directory = `${dataDirectory}/${UNFINISHED}`;
  discardFollower(dataDirectory, files);
  files.makeDurably(`${directory}/wal`);
  const identity = { kind: "join", clusterId, memberId, members: [], token: "" } as const;
  createWal(identity, `${directory}/wal`, { ...platform, log: silentLog });
  return directory;
}

/** Removes the directory that {@link buildFollower} created, unless it was staged. */
export function discardFollower(dataDirectory: string, files: Pick<Files, "removeAll">): void {
  files.removeAll(`${dataDirectory}/${UNFINISHED}`);
}

/**
 * Stages `directory` to replace member/ at the next start, in place of any other staged directory. `directory` must be
 * durable, and on the same file system as the data directory.
 */
export function stage(directory: string, dataDirectory: string, kind: StagedKind, files: Files): void {
  for (const each of STAGED_KINDS) withdraw(dataDirectory, each, files);
  files.disk.rename(directory, stagedPath(dataDirectory, kind));
  files.disk.syncDirectory(dataDirectory);
}

/**
 * Replaces the member's files with the staged directory. The caller has created member/ if it was missing, and holds
 * the member's lock. Does nothing if the staged directory was withdrawn. If an in-place swap (in-place-swap.ts) is
 * unfinished, only finishes that swap, and a staged directory may remain.
 */
export function adopt(paths: MemberPaths, kind: StagedKind, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const staged = stagedPath(dataDirectory, kind);
  if (isSwapUnfinished(dataDirectory, disk)) {
    disk.syncDirectory(dataDirectory);
    finishSwap(paths, files);
    return;
  }
  if (!disk.exists(staged)) return;
  // Claim the staged directory by renaming it first, so that it cannot be withdrawn after the member is already
  // quarantined.
  const claimed = stagedPath(dataDirectory, "following");
  if (staged !== claimed) disk.rename(staged, claimed);
  // Carry the --force-new-cluster marker file over to the new member, so that the flag still has no effect if it was
  // left in a systemd unit file.
  if (new ForceNewClusterMarker(`${dataDirectory}/member`, files).exists())
    new ForceNewClusterMarker(claimed, files).write();
  const why = kind === "rescued" ? "before-rescue" : kind === "restored" ? "before-restore" : "superseded";
  if (needsSwap(paths, files)) {
    beginSwap(paths, claimed, asideName(why, files), files);
    withdraw(dataDirectory, "following", files);
    assert(stagedIn(dataDirectory, disk) !== null, "an unfinished swap counts as a staged directory");
    finishSwap(paths, files);
    return;
  }
  quarantine(paths, why, files);
  if (hasWalElsewhere(paths) && disk.exists(`${claimed}/wal`)) {
    files.makeDurably(walDirectory);
    copyWal(`${claimed}/wal`, walDirectory, files);
    disk.rename(`${claimed}/wal`, `${claimed}/wal.copied`);
    files.removeAll(`${claimed}/wal.copied`);
  }
  disk.rename(claimed, `${dataDirectory}/member`);
  disk.syncDirectory(dataDirectory);
}

/**
 * Moves the member's files to aside/, leaving the data directory without a member. The caller holds the lock, as for
 * {@link adopt}.
 */
export function quarantine(paths: MemberPaths, why: string, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const member = `${dataDirectory}/member`;
  if (needsSwap(paths, files)) {
    beginSwap(paths, null, asideName(why, files), files);
    return finishSwap(paths, files);
  }
  if (disk.readDirectory(member).every(files.isLockName)) return files.removeAll(member);
  if (hasWalElsewhere(paths) && disk.exists(walDirectory)) {
    files.makeDurably(`${member}/wal`);
    // Delete the oldest segments first, so that the WAL that remains after a crash still has its newest entries.
    for (const name of copyWal(walDirectory, `${member}/wal`, files)) disk.remove(posix.join(walDirectory, name));
    disk.syncDirectory(walDirectory);
  }
  const aside = `${dataDirectory}/aside/${asideName(why, files)}`;
  files.makeDurably(aside);
  disk.rename(member, `${aside}/member`);
  for (const directory of [aside, posix.dirname(member)]) disk.syncDirectory(directory);
  logQuarantined(aside, files.log);
}
