/**
 * Locks a data directory, makes what is missing in it, and opens the member that it holds, in an order that survives a crash at
 * any point. member/src/startup/open-member.ts opens the parts themselves.
 *
 *   <data-dir>/authority/    certificates of a member with --address or --join (pki/built-in-ca.ts)
 *   <data-dir>/observer.json the directory is an observer's (data-directory/observer-state-file.ts)
 *   <data-dir>/unmerged.json old members that hold writes which this rescued cluster lacks (recovery/unmerged-writes-file.ts)
 *   <data-dir>/dismissed.json those whose writes an operator has merged or dismissed
 *   <data-dir>/member/       locked by the process that uses it
 *     wal/                   the log: the source of truth (or where --wal-dir says); has a lock of its own
 *     db/                    applied state (mvcc/src/storage); or db.<index>, made from a snapshot that the leader sent at that index
 *     snap/                  snapshot files being received or sent; nothing in it outlives the process
 *     index                  checkpoint of the key index, a cache
 *     reserve                space held back on a volume that is nearly full (member/src/volumes); has no contents
 *     owner                  the id of the member whose database this is
 *     forced                 the last start had --force-new-cluster, which works once
 *     roster.json            who the members are, a cache (data-directory/member-list-cache.ts)
 *   <data-dir>/aside/        members that were here before; data-directory/staging-and-quarantine.ts has this and what a rescue leaves
 *
 * For a new member the log is made first, in one atomic step and with the member's identity, and then the database. A directory
 * belongs to a member as soon as it has a log. At a restart the log says which member this is, and the database which entries it
 * has applied; all entries after those are applied again. Each directory is synced in its parent before anything is written into
 * it: a file whose directory's name is lost in a power failure is lost with it.
 *
 * New directories and files are for their owner alone: 0700 and 0600.
 *
 * A directory with data of etcd, of another version, in use, or not writable is refused, and nothing in it is touched.
 */
import { constants, existsSync, mkdirSync, realpathSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { BboltDamagedError, BboltReader } from "@quorate/bbolt";
import { hasEtcdSnapshot, hasEtcdWal, isConversionUnfinished } from "@quorate/lifecycle";
import { recordForcedStart } from "@quorate/lifecycle/identity/member-identity";
import {
  type Bootstrap,
  createWal,
  DataDirectoryError,
  databasesIn,
  type FindSurvivors,
  type ForceNewClusterPlan,
  freeSpaceForStart,
  MemberIdFile,
  type MemberResources,
  openMember,
  type Platform,
  type WalIdentity,
} from "@quorate/member";
import type { Disk, DiskFile, Log } from "@quorate/platform";
import { Wal } from "@quorate/wal";
import type { Config } from "../config/config.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { DirectoryLock } from "../system/directory-lock.ts";
import { lockedFiles } from "../system/proc-locks.ts";
import { DatabaseDirectories, hasDatabase } from "./database-directories.ts";
import { rescueCommandFor } from "./salvage-advice.ts";

export interface OpenedMember {
  readonly parts: MemberResources;
  readonly locks: readonly DirectoryLock[];
}

/** The directory for snapshot files while they are received or sent. */
export function snapshotDirectoryOf(config: Config): string {
  return `${config.dataDirectory}/member/snap`;
}

/**
 * `discover` finds out who a new member is, or who the others are if its first start ended early and left a log without entries,
 * which is `stored` then. It is not called for a member that has begun. `findSurvivors` is asked before --force-new-cluster removes
 * other members; default: there are none, for tools that never do. `onConverting` hears how far the conversion of an earlier release's
 * database is.
 *
 * Rejects with {@link DataDirectoryError}, DirectoryLockError, BootstrapError, or the error of the log or the database; all locks are
 * free then.
 */
export async function openDataDirectory(
  config: Config,
  platform: Platform,
  discover: (stored: WalIdentity | null) => Promise<Bootstrap>,
  findSurvivors: FindSurvivors = () => Promise.resolve([]),
  onConverting: (text: string) => void = () => {},
): Promise<OpenedMember> {
  const memberDirectory = `${config.dataDirectory}/member`;
  rejectEtcdData(config, platform.disk);
  makePrivate(config.dataDirectory, platform);
  makePrivate(memberDirectory, platform);
  const locks = [await DirectoryLock.acquire(memberDirectory)];
  try {
    freeSpaceForStart(platform.disk, memberDirectory, platform.log);
    const machine = storageMachine(config.isSynced, platform.disk);
    const databases = new DatabaseDirectories(memberDirectory, snapshotDirectoryOf(config), platform.log, machine);
    const hasLog = (): boolean => Wal.exists({ disk: platform.disk, directory: config.walDirectory });
    if (!hasLog() && databases.hasState()) {
      throw new DataDirectoryError(
        `${memberDirectory} has a database but ${config.walDirectory} has no WAL: refusing to start a new member over it; if the WAL is permanently lost and no other member has the data, create its directory if that is missing, and salvage the database: ${rescueCommandFor(config)}`,
      );
    }
    // Two members with data directories of their own could still share one log, by --wal-dir or by a copied symbolic link.
    makePrivate(config.walDirectory, platform);
    const owner = ownerOf(config.walDirectory);
    if (owner !== null && owner !== realpathSync(memberDirectory)) locks.push(await DirectoryLock.acquire(owner));
    locks.push(await DirectoryLock.acquire(config.walDirectory));
    let created: Bootstrap | null = null;
    if (!hasLog()) {
      created = await discover(null);
      new MemberIdFile({ disk: platform.disk, directory: memberDirectory, log: platform.log }).remove();
      createWal(created, config.walDirectory, platform);
    }
    const leftover = etcdLeftover({ memberDirectory, walDirectory: config.walDirectory, disk: platform.disk });
    if (leftover !== null) {
      const text =
        "an etcd was started on this data directory by mistake; the empty database that it left can be removed";
      platform.log.warn(text, { path: leftover });
    }
    await databases.convert(onConverting);
    const storages = databases.open();
    const options = { settings: config, storages, databases, memberDirectory, platform, created, findSurvivors };
    const onForcing = (forcing: ForceNewClusterPlan): void =>
      recordForcedStart(forcing, config.advertisePeerUrls, config.dataDirectory, platform);
    return { parts: await openMember({ ...options, identify: discover, onForcing }), locks };
  } catch (error) {
    for (const lock of locks) lock.release();
    throw error;
  }
}

/** The member's directory that contains the log, if any. Earlier releases lock only that directory, and not the log's own. */
function ownerOf(walDirectory: string): string | null {
  const above = dirname(realpathSync(walDirectory));
  return existsSync(`${above}/db/version`) ? above : null;
}

/** Throws {@link DataDirectoryError} for a directory in which an etcd has data. */
export function rejectEtcdData({ dataDirectory, walDirectory }: Config, disk: Disk): void {
  const obstacle = etcdObstacle({ memberDirectory: `${dataDirectory}/member`, walDirectory, disk });
  if (obstacle !== null) throw new DataDirectoryError(obstacle);
}

/**
 * Makes a directory that only its owner may enter. An existing one keeps its rights, because a mounted volume may belong to
 * another user and be open to us through its group; a warning says if others could read the data.
 */
export function makePrivate(directory: string, { disk, log }: { disk: Disk; log: Log }): void {
  makeDurably(directory, { disk, log });
  const loose = describeLoosePermissions(directory);
  if (loose !== null) log.warn("check file permission", { error: loose });
}

/**
 * Makes a directory, and those missing above it, for their owner alone, and syncs the parent. Existing directories are synced as
 * well, because a crash may have come between making and syncing one. A parent that we may not read cannot be synced: a warning
 * leaves that to the operator. Throws {@link DataDirectoryError} if a file is in the way.
 */
export function makeDurably(directory: string, { disk, log }: { disk: Disk; log: Log }): void {
  const parent = dirname(directory);
  if (!existsSync(parent)) makeDurably(parent, { disk, log });
  // Not `recursive`: on a file system that takes no directories (/proc) that never returns.
  if (!existsSync(directory)) mkdirSync(directory, { mode: 0o700 });
  else if (!statSync(directory).isDirectory()) throw new DataDirectoryError(`${directory} is not a directory`);
  try {
    disk.syncDirectory(parent);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EACCES") throw error;
    log.warn("cannot sync the directory above the data directory", { directory: parent, error });
  }
}

const RECOMMENDED = 0o700;
const SETUID = 0o4000;
const SETGID = 0o2000;
const STICKY = 0o1000;

/**
 * The warning that etcd logs about a data directory which other users may enter, with the mode as Go writes it.
 *
 * Null if the directory, which must exist, has the recommended rights.
 */
function describeLoosePermissions(directory: string): string | null {
  const { mode } = statSync(directory);
  if ((mode & 0o777) === RECOMMENDED) return null;
  return `directory ${JSON.stringify(directory)} exist, but the permission is "${modeText(mode)}". The recommended permission is "${modeText(RECOMMENDED)}" to prevent possible unprivileged access to the data`;
}

/** As Go's FileMode.String for files and directories: "dgrwxrwxr-x". */
function modeText(mode: number): string {
  let text = (mode & constants.S_IFMT) === constants.S_IFDIR ? "d" : "";
  if ((mode & SETUID) !== 0) text += "u";
  if ((mode & SETGID) !== 0) text += "g";
  if ((mode & STICKY) !== 0) text += "t";
  if (text === "") text = "-";
  for (let bit = 8; bit >= 0; bit--) text += (mode & (1 << bit)) === 0 ? "-" : "rwx"[(8 - bit) % 3];
  return text;
}

interface MemberLocation {
  readonly memberDirectory: string;
  /** Where the log is; null if the caller does not know. */
  readonly walDirectory: string | null;
  readonly disk: Disk;
}

const IMPORT_ADVICE =
  'start with --import-etcd to convert it in place ("import-etcd: true" in a configuration file), or convert a copy with "quorate utl import-etcd"';
const META = Buffer.from("meta");
const APPLIED_INDEX = Buffer.from("consistent_index");

/**
 * Tells what an etcd has left where a member of ours lives, or is about to.
 *
 *   <data-dir>/member/snap/db                  etcd's database, which it makes before it looks for its log
 *                          <term>-<index>.snap membership at a snapshot; the database may still be <index>.snap.db beside it then
 *   <wal-dir>/<sequence>-<index>.wal           a segment of its log; ours have shorter names
 *
 * Somebody may start an etcd on our directory by mistake. It ends as soon as it finds a log that it cannot read, and leaves an empty
 * database beside ours. That one must not keep our member from its data. But an etcd that has its log elsewhere, by --wal-dir, runs
 * there and stores what its clients write. So the contents decide, and whatever they are, nobody here changes or removes the file.
 *
 * The empty database that an etcd has left beside our member's data; null if there is none.
 */
export function etcdLeftover({ memberDirectory, disk }: MemberLocation): string | null {
  const path = `${memberDirectory}/snap/db`;
  return existsSync(path) && contentsOf(path, disk) === "nothing" ? path : null;
}

/**
 * Why a member of ours must not be opened or begun here: an etcd has data in the place, or was here first. Null if nothing speaks
 * against it.
 */
export function etcdObstacle(paths: MemberLocation): string | null {
  const { memberDirectory, walDirectory, disk } = paths;
  const snapDirectory = `${memberDirectory}/snap`;
  const path = `${snapDirectory}/db`;
  const hasSnapshot = hasEtcdSnapshot(disk, memberDirectory);
  const wasHere = hasSnapshot || existsSync(path);
  const isOurs =
    hasDatabase(memberDirectory) || (walDirectory !== null && Wal.exists({ disk, directory: walDirectory }));
  if (isConversionUnfinished(disk, dirname(memberDirectory))) {
    return `${memberDirectory} is being converted from or to etcd's format, or that was interrupted: "quorate serve" and "quorate utl export-etcd --in-place" finish it`;
  }
  if (wasHere && !isOurs) {
    return `${memberDirectory} is the data directory of an etcd member: it was not touched; ${IMPORT_ADVICE}`;
  }
  if (walDirectory !== null && hasEtcdWal(disk, walDirectory)) {
    // --import-etcd has no effect on such a directory, because either member's data may be the current one.
    if (isOurs) {
      const wal = Wal.exists({ disk, directory: walDirectory })
        ? [`the WAL segments with short names in ${walDirectory}`]
        : [];
      const ours = [...databasesIn(disk, memberDirectory), ...wal].join(" and ");
      return `${walDirectory} has the WAL of an etcd member, but there is also data of Quorate: neither was touched; check --data-dir and --wal-dir. If etcd's data is the current one, move ${ours} to a safe place outside of the directory, and then ${IMPORT_ADVICE}`;
    }
    return `${walDirectory} has the WAL of an etcd member: it was not touched; check --data-dir and --wal-dir, and if they are that member's, ${IMPORT_ADVICE}`;
  }
  if (!wasHere) return null;
  switch (hasSnapshot ? "data" : contentsOf(path, disk)) {
    case "nothing":
      // It may store something at any time, and whoever removes the file by our warning would take it away from that etcd.
      return (lockedFiles([path]) ?? []).length > 0
        ? `${path} is locked: an etcd is running on it, stop it first`
        : null;
    case "unreadable":
      return `${memberDirectory} belongs to Quorate, but an etcd was started there, and this user may not read ${path} to see whether it has stored anything: grant the user read permission, or move the file to a safe place outside of the directory`;
    case "data":
      return `${memberDirectory} has the data of two members, Quorate's and that of an etcd that was started there: neither was touched; to continue with Quorate's, move etcd's, all of ${snapDirectory}, to a safe place outside of the directory. To continue with etcd's, give the --wal-dir that etcd had`;
  }
}

/** "nothing": no entry was ever applied to the database, and it has no rows but those that describe itself. */
function contentsOf(path: string, disk: Disk): "nothing" | "data" | "unreadable" {
  let file: DiskFile;
  try {
    file = disk.open(path, "read");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EACCES") return "unreadable";
    throw error;
  }
  try {
    if (file.sizeBytes() === 0) return "nothing";
    const database = new BboltReader(file);
    const appliedIndex = database.get(META, APPLIED_INDEX);
    if (appliedIndex?.some((byte) => byte !== 0)) return "data";
    let isFound = false;
    const visitor = {
      visit: (): boolean => {
        isFound = true;
        return false;
      },
    };
    for (const name of database.bucketNames()) if (!META.equals(name)) database.visit(name, visitor);
    return isFound ? "data" : "nothing";
  } catch (error) {
    // A damaged database may still be precious to somebody.
    if (error instanceof BboltDamagedError) return "data";
    throw error;
  } finally {
    file.close();
  }
}
