/**
 * Converts a data directory in place between etcd's format and Quorate's, in either direction, on a real or simulated
 * disk. The server builds the new files; this file decides the order in which they replace the old files.
 *
 *   <conversion>/built/             the new contents of member/ are built here, the WAL in wal/. A crash discards them
 *   <wal-dir>/<fence>               is created. From here on neither etcd nor any Quorate release opens the WAL
 *   <conversion>/outgoing.<name>/   renamed from built/: the commit point. The old files move to aside/<name>/member/
 *   <conversion>/incoming/          renamed again. The new files move into member/ and the WAL directory
 *                                   incoming/, the fence and <conversion> are removed, in this order
 *
 * <conversion> is the directory "conversion" in member/. The fence is a directory named like a WAL segment
 * ({@link FENCE_NAME}). Files move one by one, and member/, member/snap/ and the WAL directory stay, because each may
 * be a mount point or a symbolic link.
 *
 * in-place-swap.ts uses a separate journal, and file-operations.ts has the shared code. etcd reads no journal, so a
 * conversion needs the fence, can be rolled back until the commit, and tolerates files that an etcd process has created
 * in the meantime. The new files are built in place, because a second copy would double the disk usage.
 *
 * Invariants:
 * - without the fence, the directory holds all of the old files or all of the new files;
 * - the WAL directory always has an entry whose name ends in ".wal", because etcd bootstraps an empty member if it
 *   finds none;
 * - new files that were not committed are never used, because the old server may have run after they were built;
 * - no old file is deleted. The old files get a separate fence, so that no server starts on stale data.
 *
 * These must hold after any crash, so etcd-conversion.test.ts checks them with a crash before each disk call.
 */
import { posix } from "node:path";
import { databasesIn } from "@quorate/member";
import { assert, type Disk } from "@quorate/platform";
import { asideName, type Files, holdsWal, movableNames, namesIn, unusedName } from "./file-operations.ts";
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

/** Thrown if the data or WAL directory differs from the one with which the conversion began. Nothing was changed. */
export class ConversionPathError extends Error {
  readonly kind = "ConversionPath";
}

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
  for (const directory of [conversionPath(dataDirectory), built, `${built}/wal`]) files.makeDurably(directory);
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
  for (const directory of [`${built}/wal`, built]) disk.syncDirectory(directory);
  files.makeDurably(`${walDirectory}/${FENCE_NAME}`);
  verify();
  const name = unusedName(disk, `${dataDirectory}/aside`, asideName(from, files));
  // Create the directory that will receive the old files now, so that a failure happens before the conversion is
  // committed.
  files.makeDurably(quarantinePath(dataDirectory, name));
  disk.rename(built, `${conversionPath(dataDirectory)}/${OUTGOING}${name}`);
  return quarantinePath(dataDirectory, name);
}

/**
 * Completes a committed conversion, or rolls back an uncommitted one. Does nothing if no conversion has begun. The
 * caller must hold the data directory's lock. Throws {@link ConversionPathError} or a file system error. After an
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
  // Check that --wal-dir is correct at every stage of the conversion, even when there are no files to move. The
  // conversion has put a directory (FENCE_NAME) into the real WAL directory to keep servers from starting. With a wrong
  // --wal-dir, that directory would never be removed.
  const hasWal = namesIn(disk, walDirectory).some((name) => name.endsWith(".wal"));
  if (!hasWal && hasDatabase(disk, `${dataDirectory}/member`)) throw wrongWalDirectory(paths);
  // A killed process may have left a rename that is not durable yet.
  disk.syncDirectory(conversion);
  if (outgoing !== undefined) {
    moveOut(paths, `${quarantinePath(dataDirectory, outgoing.slice(OUTGOING.length))}/member`, files);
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

function wrongWalDirectory({ dataDirectory, walDirectory }: MemberPaths): ConversionPathError {
  return new ConversionPathError(
    `the conversion of ${dataDirectory} was interrupted, and its WAL is not in ${walDirectory}: give the --wal-dir with which it began`,
  );
}

function moveOut(paths: MemberPaths, aside: string, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const member = `${dataDirectory}/member`;
  assert(disk.exists(`${walDirectory}/${FENCE_NAME}`), "old files move only behind the fence");
  files.makeDurably(aside);
  moveWalOut(walDirectory, `${aside}/wal`, files);
  // Move any stale WAL out of member/wal. An operator who moved the WAL to --wal-dir may have left a copy there, and a
  // start without that flag would use the copy. But if member/wal contains FENCE_NAME, which this conversion put into
  // the real WAL directory, then member/wal is that directory, perhaps through a symbolic link.
  const leftover = namesIn(disk, `${member}/wal`);
  const hasLeftover = leftover.some((name) => WAL_FILE.test(name)) || disk.exists(`${aside}/wal.leftover`);
  if (hasLeftover && !leftover.includes(FENCE_NAME)) moveWalOut(`${member}/wal`, `${aside}/wal.leftover`, files);
  for (const name of movableNames(paths, files)) {
    if (name === "conversion" || holdsWal(paths, name)) continue;
    if (name === "snap") moveContents(`${member}/snap`, `${aside}/snap`, "keep", files);
    else move(`${member}/${name}`, `${aside}/${name}`, "keep", files);
  }
  for (const directory of [aside, member]) disk.syncDirectory(directory);
}

/**
 * Moves the WAL files from `from` to `to`. First creates the {@link FENCE_NAME} directory in `to`, so that no server
 * starts on the moved files.
 */
function moveWalOut(from: string, to: string, files: Files): void {
  const { disk } = files;
  for (const directory of [to, `${to}/${FENCE_NAME}`]) files.makeDurably(directory);
  for (const name of disk.readDirectory(from)) {
    if (WAL_FILE.test(name) && !isDirectory(disk, `${from}/${name}`))
      move(`${from}/${name}`, `${to}/${name}`, "keep", files);
  }
  for (const directory of [to, from]) disk.syncDirectory(directory);
}

/**
 * What a file move does if its destination exists. This matters because an etcd that is started during the conversion
 * creates an empty snap/db before it exits. "keep" prevents that empty file from overwriting the old database.
 * "replace" lets the new database overwrite the empty file.
 */
type IfExists = "keep" | "replace";

/** Moves a file, or merges a directory into `to`, also across file systems. The caller syncs the two parents. */
function move(from: string, to: string, ifExists: IfExists, files: Files): void {
  const { disk } = files;
  if (isDirectory(disk, from)) {
    moveContents(from, to, ifExists, files);
    // An empty mount point cannot be removed, and stays.
    succeeds(() => disk.remove(from), "EBUSY");
    return;
  }
  if (ifExists === "replace" || !disk.exists(to)) {
    if (succeeds(() => disk.rename(from, to), "EXDEV")) return;
    files.copyFile(from, `${to}.partial`);
    disk.rename(`${to}.partial`, to);
  }
  disk.syncDirectory(posix.dirname(to));
  assert(disk.exists(to), "a file is deleted only after it has been copied");
  disk.remove(from);
}

function moveContents(from: string, to: string, ifExists: IfExists, files: Files): void {
  files.makeDurably(to);
  for (const name of files.disk.readDirectory(from)) {
    if (name !== "lost+found") move(`${from}/${name}`, `${to}/${name}`, ifExists, files);
  }
  for (const directory of [to, from]) files.disk.syncDirectory(directory);
}

function isDirectory(disk: Disk, path: string): boolean {
  return succeeds(() => disk.readDirectory(path), "ENOTDIR", "ENOENT");
}

/** Runs `call`, and returns false if it fails with one of the error `codes`. Rethrows any other error. */
function succeeds(call: () => unknown, ...codes: string[]): boolean {
  try {
    call();
    return true;
  } catch (error) {
    if (codes.includes((error as NodeJS.ErrnoException).code ?? "")) return false;
    throw error;
  }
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
