/**
 * Converts a data directory in place from etcd's format to Quorate's, or back, on a real or simulated disk. The server
 * builds the new files. This file decides the order in which they replace the old files, so that a crash is safe.
 *
 * Two directories exist only during a conversion:
 * - member/conversion/ holds the new files. The name of its subdirectory records how far the conversion has come.
 * - The "fence" is a directory inside the WAL directory, named like a WAL segment ({@link FENCE_NAME}). While it
 *   exists, neither etcd nor any Quorate release opens the WAL.
 *
 * Steps:
 * 1. Build the new contents of member/ in conversion/built/, with the WAL in its wal/. A crash discards them.
 * 2. Create the fence.
 * 3. Commit, by renaming built/ to outgoing.<name>/. Then move the old files to <data-dir>/aside/<name>/member/.
 * 4. Rename outgoing.<name>/ to incoming/. Then move the new files into member/ and the WAL directory.
 * 5. Remove incoming/, the fence and conversion/, in this order.
 *
 * member/, member/snap/ and the WAL directory stay, because each may be a mount point or a symbolic link.
 *
 * The files move as in a swap (swap.ts), but the progress is recorded separately, because etcd ignores any journal. So
 * a conversion needs the fence, can be rolled back until the commit, and tolerates files that an etcd process has
 * created in the meantime. It also builds the new files in place, because a second copy would double the disk usage.
 *
 * Invariants:
 * - without the fence, the data directory holds all of the old files or all of the new files;
 * - the WAL directory always has an entry whose name ends in ".wal", because etcd bootstraps an empty member if it
 *   finds none;
 * - new files that were not committed are never used, because the old server may have run after they were built;
 * - no old file is deleted. The old files get a separate fence, so that no server starts on stale data.
 *
 * These must hold after any crash, so crash-points.test.ts checks them with a crash before each disk call.
 */

import { databasesIn } from "@quorate/member";
import { assert, type Disk } from "@quorate/platform";
import { RefusedError } from "../disaster-recovery/refused-error.ts";
import { asideName, type Files, move, moveContents, moveOut, namesIn, unusedName } from "./file-operations.ts";
import type { MemberPaths } from "./layout.ts";

/**
 * The name of the fence: a directory that keeps etcd from starting during a conversion. It is named like etcd's last
 * possible WAL segment, so etcd always selects it, fails to read it, and exits.
 */
export const FENCE_NAME = "ffffffffffffffff-0000000000000000.wal";

const ETCD_SEGMENT = /^[0-9a-f]{16}-[0-9a-f]{16}\.wal$/;
const ETCD_SNAPSHOT = /^[0-9a-f]{16}-[0-9a-f]{16}\.snap$/;
/**
 * Matches the WAL segments of etcd and Quorate, and the files that either server preallocates or keeps after a WAL
 * repair.
 */
const WAL_FILE = /\.(wal|tmp|broken)($|\.)/;
const OUTGOING = "outgoing.";
const INCOMING = "incoming";

/**
 * Returns true if the WAL directory, which may be missing, contains etcd WAL segments. The {@link FENCE_NAME} directory
 * counts as a segment.
 */
export function hasEtcdWal(disk: Disk, walDirectory: string): boolean {
  return namesIn(disk, walDirectory).some((name) => ETCD_SEGMENT.test(name));
}

/** Whether etcd has written a .snap file in member/. */
export function hasEtcdSnapshot(disk: Disk, memberDirectory: string): boolean {
  return namesIn(disk, `${memberDirectory}/snap`).some((name) => ETCD_SNAPSHOT.test(name));
}

/** Returns true if a conversion has begun and {@link finishConversion} has not completed since. */
export function isConversionUnfinished(disk: Disk, dataDirectory: string): boolean {
  return disk.exists(conversionPath(dataDirectory));
}

/**
 * Returns the directory in which the caller builds the new contents of member/. The directory contains an empty wal/.
 * The caller must hold the data directory's lock.
 */
export function beginConversion({ dataDirectory }: MemberPaths, files: Files): string {
  assert(!isConversionUnfinished(files.disk, dataDirectory), "a directory has one conversion at a time");
  const built = builtPath(dataDirectory);
  files.makeDurably(`${built}/wal`);
  return built;
}

/**
 * Commits a conversion between etcd's and Quorate's formats. The converted files must be durable. Returns the directory
 * to which {@link finishConversion} will move the old files.
 *
 * This function first blocks the WAL with the {@link FENCE_NAME} directory, so that no server can start, and then calls
 * `verify`. `verify` must throw if the old server has used the old files since they were read.
 */
export function commitConversion(
  paths: MemberPaths,
  from: "etcd" | "quorate",
  files: Files,
  verify: () => void,
): string {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const built = builtPath(dataDirectory);
  const hasWal = disk.readDirectory(`${built}/wal`).some((name) => name.endsWith(".wal"));
  assert(hasWal, "the new files have a WAL segment, which stays when the fence goes");
  disk.syncDirectory(`${built}/wal`);
  disk.syncDirectory(built);
  files.makeDurably(`${walDirectory}/${FENCE_NAME}`);
  verify();
  const name = unusedName(disk, `${dataDirectory}/aside`, asideName(from, files));
  // Create the directory that will receive the old files now, so that a failure happens before the conversion is
  // committed. A killed process may have created aside/ without making it durable.
  for (const directory of [`${dataDirectory}/aside`, quarantinePath(dataDirectory, name)]) files.makeDurably(directory);
  disk.rename(built, `${conversionPath(dataDirectory)}/${OUTGOING}${name}`);
  return quarantinePath(dataDirectory, name);
}

/**
 * Completes a committed conversion, or rolls back an uncommitted one. Does nothing if no conversion has begun. The
 * caller must hold the data directory's lock. Throws if the WAL directory differs from the one with which the conversion began,
 * or a file system error. After an
 * error, calling this function again performs the remaining steps.
 */
export function finishConversion(paths: MemberPaths, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const conversion = conversionPath(dataDirectory);
  if (!disk.exists(conversion)) return;
  const fence = `${walDirectory}/${FENCE_NAME}`;
  const incoming = `${conversion}/${INCOMING}`;
  const outgoing = disk.readDirectory(conversion).find((name) => name.startsWith(OUTGOING));
  const isCommitted = outgoing !== undefined || disk.exists(incoming);
  if (isCommitted && !disk.exists(fence)) throw wrongWalDirectory(paths);
  // Reject a wrong --wal-dir, even if no files are left to move. A conversion blocks the real WAL directory by creating
  // the subdirectory FENCE_NAME in it, and this function must remove that subdirectory. With a wrong --wal-dir it would
  // stay, and no server could start.
  const hasWal = namesIn(disk, walDirectory).some((name) => name.endsWith(".wal"));
  if (!hasWal && hasDatabase(disk, `${dataDirectory}/member`)) throw wrongWalDirectory(paths);
  // A killed process may have left a rename that is not durable yet.
  disk.syncDirectory(conversion);
  if (outgoing !== undefined) {
    moveOldFiles(paths, `${quarantinePath(dataDirectory, outgoing.slice(OUTGOING.length))}/member`, files);
    disk.rename(`${conversion}/${outgoing}`, incoming);
    disk.syncDirectory(conversion);
  }
  if (disk.exists(incoming)) {
    assert(isCommitted && disk.exists(fence), "only committed files move in, and only behind the fence");
    if (disk.exists(`${incoming}/wal`)) move(`${incoming}/wal`, walDirectory, "replace", files);
    move(incoming, `${dataDirectory}/member`, "replace", files);
    disk.syncDirectory(conversion);
  }
  if (disk.exists(fence)) disk.remove(fence);
  if (disk.exists(walDirectory)) disk.syncDirectory(walDirectory);
  files.removeAll(conversion);
  disk.syncDirectory(`${dataDirectory}/member`);
}

function hasDatabase(disk: Disk, member: string): boolean {
  return disk.exists(`${member}/snap/db`) || databasesIn(disk, member).length > 0;
}

function wrongWalDirectory({ dataDirectory, walDirectory }: MemberPaths): Error {
  return new RefusedError(
    `the conversion of ${dataDirectory} was interrupted, and its WAL is not in ${walDirectory}: give the --wal-dir with which it began`,
  );
}

function moveOldFiles(paths: MemberPaths, aside: string, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const member = `${dataDirectory}/member`;
  assert(disk.exists(`${walDirectory}/${FENCE_NAME}`), "old files move only behind the fence");
  files.makeDurably(aside);
  moveWalOut(walDirectory, `${aside}/wal`, files);
  // An operator who moved the WAL to --wal-dir may have left a stale copy in member/wal. Move that copy out too,
  // because a start without --wal-dir would use it. Skip this if member/wal contains FENCE_NAME: the conversion created
  // that entry in the real WAL directory, so member/wal is the real one, perhaps through a symbolic link.
  const leftover = namesIn(disk, `${member}/wal`);
  const hasLeftover = leftover.some((name) => WAL_FILE.test(name)) || disk.exists(`${aside}/wal.leftover`);
  if (hasLeftover && !leftover.includes(FENCE_NAME)) moveWalOut(`${member}/wal`, `${aside}/wal.leftover`, files);
  if (disk.exists(`${member}/snap`)) moveContents(`${member}/snap`, `${aside}/snap`, "keep", files);
  moveOut(member, aside, [conversionPath(dataDirectory), `${member}/snap`, `${member}/wal`, walDirectory], files);
}

/**
 * Moves the WAL files from `from` to `to`. First creates the {@link FENCE_NAME} directory in `to`, so that no server
 * starts on the moved files.
 */
function moveWalOut(from: string, to: string, files: Files): void {
  for (const directory of [to, `${to}/${FENCE_NAME}`]) files.makeDurably(directory);
  moveContents(from, to, "keep", files, WAL_FILE);
}

/** Returns the path of the directory that exists while a conversion is in progress. */
export function conversionPath(dataDirectory: string): string {
  return `${dataDirectory}/member/conversion`;
}

function builtPath(dataDirectory: string): string {
  return `${conversionPath(dataDirectory)}/built`;
}

function quarantinePath(dataDirectory: string, name: string): string {
  return `${dataDirectory}/aside/${name}`;
}
