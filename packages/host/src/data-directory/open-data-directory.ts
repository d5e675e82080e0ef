/**
 * Locks a data directory, creates what is missing in it, and opens its member, in an order that is safe against a crash
 * at any point. member/src/startup/open-member.ts opens the member's components.
 *
 *   <data-dir>/authority/     the built-in CA and certificates, with --address or --join (pki/built-in-ca.ts)
 *   <data-dir>/observer.json  marks the directory as that of an observer (observer-state-file.ts)
 *   <data-dir>/unmerged.json  after recovery from quorum loss: the former members that hold writes which the recovered
 *                             cluster lacks (recovery/unmerged-writes-file.ts)
 *   <data-dir>/dismissed.json former members whose extra writes an operator has copied into the cluster or discarded
 *   <data-dir>/member/        locked by the process that uses it
 *     wal/                    the WAL, which is the source of truth (or in --wal-dir); has its own lock
 *     db/                     the applied state (mvcc/src/storage); or db.<index>, built from the leader's snapshot at that index
 *     snap/                   snapshot files being received or sent; nothing in it outlives the process
 *     index                   a saved copy of the in-memory key index; only a cache
 *     reserve                 an empty file that reserves space for a nearly full volume
 *     owner                   the ID of the member that the database belongs to
 *     forced                  marks that the last start had --force-new-cluster, which takes effect only once
 *     roster.json             the cached member list (member-list-cache.ts)
 *   <data-dir>/aside/         quarantined files of earlier members (staging-and-quarantine.ts)
 *
 * For a new member, the WAL is created first, atomically and with the member's identity, and then the database. A
 * directory belongs to a member as soon as it has a WAL. At a restart, the WAL identifies the member and the database
 * gives the applied index; all later entries are replayed. Each directory's parent is fsynced before anything is
 * written into the directory, because a power failure that loses the directory entry loses its files too.
 *
 * New directories have mode 0700, and new files 0600.
 *
 * A directory that holds etcd's data or another version's data, is in use, or is not writable is rejected without being
 * modified.
 */
import { mkdirSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { BboltDamagedError, BboltReader } from "@quorate/bbolt";
import { hasEtcdSnapshot, hasEtcdWal, isConversionUnfinished } from "@quorate/lifecycle";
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
import { exists } from "../system/file-lookup.ts";
import { isMissing, listedMounts, placementOf } from "../system/mount-points.ts";
import { lockedFiles } from "../system/proc-locks.ts";
import { checkWritable } from "../system/write-fence.ts";
import { DatabaseDirectories, hasDatabase } from "./database-directories.ts";
import type { HeldFiles } from "./held-files.ts";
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
 * Opens the member in the data directory.
 *
 * - `discover` determines a new member's identity and peers. It is also called if the first start was interrupted and
 *   left an empty WAL, and then receives the identity in `stored`. It is never called for a member that has Raft
 *   entries.
 * - `findSurvivors` looks for other members that still run, before --force-new-cluster removes them. The default finds
 *   none, and is for tools that never use that flag.
 * - `onConverting` receives the progress of converting an earlier release's database.
 * - `onForcing` runs before --force-new-cluster changes the WAL. The default does nothing.
 *
 * Rejects with {@link DataDirectoryError}, DirectoryLockError, BootstrapError, or a WAL or database error, after
 * releasing all locks.
 */
export async function openDataDirectory(
  config: Config,
  platform: Platform & { readonly held?: HeldFiles },
  discover: (stored: WalIdentity | null) => Promise<Bootstrap>,
  findSurvivors: FindSurvivors = () => Promise.resolve([]),
  onConverting: (text: string) => void = () => {},
  onForcing?: (forcing: ForceNewClusterPlan) => Promise<void>,
): Promise<OpenedMember> {
  const memberDirectory = `${config.dataDirectory}/member`;
  rejectEtcdData(config, platform.disk);
  makePrivate(config.dataDirectory, platform);
  makePrivate(memberDirectory, platform);
  const locks = [await DirectoryLock.acquire(memberDirectory)];
  try {
    freeSpaceForStart(platform.disk, memberDirectory, platform.log);
    const machine = storageMachine(config.isSynced, platform.disk, platform.held);
    const databases = new DatabaseDirectories(memberDirectory, snapshotDirectoryOf(config), platform.log, machine);
    const hasLog = (): boolean => Wal.exists({ disk: platform.disk, directory: config.walDirectory });
    if (!hasLog()) await rejectMissingVolume(config.walDirectory);
    if (!hasLog() && hasDatabase(memberDirectory)) throw lostWalError(config);
    // Lock the WAL too: two members with separate data directories could still share it, through --wal-dir or a copied
    // symbolic link.
    makePrivate(config.walDirectory, platform);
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
    return { parts: await openMember({ ...options, identify: discover, onForcing }), locks };
  } catch (error) {
    for (const lock of locks) lock.release();
    throw error;
  }
}

/**
 * Throws {@link DataDirectoryError} if a member has run here and has lost its WAL, unless this start can only join a
 * running cluster with an empty directory. Call it before anything contacts a peer or creates a CA, whose errors would
 * hide the cause.
 */
export function rejectLostFiles(config: Config, observes: boolean, { disk, log }: Platform): void {
  const { dataDirectory, walDirectory } = config;
  const member = `${dataDirectory}/member`;
  if (observes || Wal.exists({ disk, directory: walDirectory })) return;
  if (hasDatabase(member)) throw lostWalError(config);
  const gone = `a member has run in ${dataDirectory}, but its WAL and database are gone: they were deleted or moved, or their volume is not mounted`;
  // The built-in CA's own marker keeps such a machine from bootstrapping (lifecycle/src/join/start-plan.ts).
  if (exists(`${dataDirectory}/authority/has-run`)) {
    if (!exists(`${dataDirectory}/authority/invitation`)) log.warn(gone);
  } else if (exists(`${member}/owner`) && config.initialClusterState !== "existing") {
    throw new DataDirectoryError(
      `${gone}. Put them back. If they are lost for good, delete ${member}/owner, and replace this member ("quorate cluster replace"), restore a backup ("quorate cluster restore"), or start it as a new, empty one`,
    );
  }
}

function lostWalError(config: Config): DataDirectoryError {
  const member = `${config.dataDirectory}/member`;
  return new DataDirectoryError(
    `${member} has a database but ${config.walDirectory} has no WAL: it was deleted or moved, its volume is not mounted, or --wal-dir is wrong. ` +
      `If it is lost for good and most other members are healthy, move ${member} away and start again, which says how this member rejoins. ` +
      `If no other member has the data, create the WAL's directory if that is missing, and salvage the database: ${rescueCommandFor(config)}`,
  );
}

/**
 * Rejects with {@link DataDirectoryError} if /etc/fstab lists a volume for the directory, and that is not mounted. A new
 * member there would serve an empty store in place of the one on the volume. Rejects with the system's error if it
 * cannot tell.
 */
export async function rejectMissingVolume(directory: string): Promise<void> {
  const place = await placementOf(resolve(directory));
  const missing = (await listedMounts(place.path)).find((each) => isMissing(place, each));
  if (missing !== undefined) throw new DataDirectoryError(`cannot use ${directory}: ${missing.problem}`);
}

/** Throws {@link DataDirectoryError} if the directory contains etcd's data. */
export function rejectEtcdData({ dataDirectory, walDirectory }: Config, disk: Disk): void {
  const obstacle = etcdObstacle({ memberDirectory: `${dataDirectory}/member`, walDirectory, disk });
  if (obstacle !== null) throw new DataDirectoryError(obstacle);
}

/**
 * Creates a directory with mode 0700. An existing directory keeps its permissions, because a mounted volume may belong
 * to another user and be accessible to us through its group. Logs a warning if other users could read the data.
 */
export function makePrivate(directory: string, { disk, log }: { disk: Disk; log: Log }): void {
  makeDurably(directory, { disk, log });
  const { mode } = statSync(directory);
  if ((mode & 0o777) === 0o700) return;
  // This is etcd's warning, with the mode formatted as by Go's FileMode.String: "dgrwxrwxr-x".
  const special = [..."ugt"].filter((_, at) => mode & (0o4000 >> at)).join("");
  const access = [..."rwxrwxrwx"].map((letter, at) => (mode & (0o400 >> at) ? letter : "-")).join("");
  const error = `directory ${JSON.stringify(directory)} exist, but the permission is "d${special}${access}". The recommended permission is "-rwx------" to prevent possible unprivileged access to the data`;
  log.warn("check file permission", { error });
}

/**
 * Creates a directory and its missing parents with mode 0700, and fsyncs the parent. The parent of an existing
 * directory is fsynced too, because a crash may have occurred between the mkdir and the fsync. An unreadable parent
 * cannot be fsynced, which only logs a warning. Throws {@link DataDirectoryError} if the path is a file.
 */
export function makeDurably(directory: string, { disk, log }: { disk: Disk; log: Log }): void {
  checkWritable(directory);
  const parent = dirname(directory);
  if (!exists(parent)) makeDurably(parent, { disk, log });
  // Do not use mkdir's `recursive` option, which never returns on a file system that does not support mkdir (/proc).
  if (!exists(directory)) mkdirSync(directory, { mode: 0o700 });
  else if (!statSync(directory).isDirectory()) throw new DataDirectoryError(`${directory} is not a directory`);
  try {
    disk.syncDirectory(parent);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EACCES") throw error;
    log.warn("cannot sync the directory above the data directory", { directory: parent, error });
  }
}

interface MemberLocation {
  readonly memberDirectory: string;
  /** The WAL directory, or null if the caller does not know it. */
  readonly walDirectory: string | null;
  readonly disk: Disk;
}

const IMPORT_ADVICE =
  'start with --import-etcd to convert it in place ("import-etcd: true" in a configuration file), or convert a copy with "quorate utl import-etcd"';
const META = Buffer.from("meta");
const APPLIED_INDEX = Buffer.from("consistent_index");

/**
 * Returns the path of the empty database that etcd has left in a Quorate data directory, or null if there is none.
 *
 *   <data-dir>/member/snap/db                  etcd's database, which etcd creates before it opens its WAL
 *                          <term>-<index>.snap the membership at a snapshot; the database may still be in <index>.snap.db
 *   <wal-dir>/<sequence>-<index>.wal           a segment of etcd's WAL; Quorate's segments have shorter names
 *
 * If etcd is started on a Quorate directory by mistake, it exits on the unreadable WAL and leaves an empty database.
 * That file must not block the Quorate member. But an etcd with a separate --wal-dir does run there and stores its
 * clients' writes. So the file's contents decide, and the file is never modified or removed here.
 */
export function etcdLeftover({ memberDirectory, disk }: MemberLocation): string | null {
  const path = `${memberDirectory}/snap/db`;
  return exists(path) && contentsOf(path, disk) === "nothing" ? path : null;
}

/**
 * Returns why a Quorate member must not be opened or created in this directory: etcd has data in the directory, or used
 * the directory first. Returns null if there is no such reason.
 */
export function etcdObstacle(paths: MemberLocation): string | null {
  const { memberDirectory, walDirectory, disk } = paths;
  const snapDirectory = `${memberDirectory}/snap`;
  const path = `${snapDirectory}/db`;
  const hasSnapshot = hasEtcdSnapshot(disk, memberDirectory);
  const wasHere = hasSnapshot || exists(path);
  const isOurs =
    hasDatabase(memberDirectory) || (walDirectory !== null && Wal.exists({ disk, directory: walDirectory }));
  if (isConversionUnfinished(disk, dirname(memberDirectory))) {
    return `${memberDirectory} is being converted from or to etcd's format, or that was interrupted: "quorate serve" and "quorate utl export-etcd --in-place" finish it`;
  }
  if (wasHere && !isOurs) {
    return `${memberDirectory} is the data directory of an etcd member: it was not touched; ${IMPORT_ADVICE}`;
  }
  if (walDirectory !== null && hasEtcdWal(disk, walDirectory)) {
    // The directory holds both etcd's and Quorate's data. --import-etcd has no effect here, because it is unknown which
    // of the two is current.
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
      // etcd's database is empty, but refuse to start while etcd has it locked. A running etcd might write at any time.
      // Starting would also log a warning that calls the file a leftover, and an operator who followed that warning
      // would delete a live database.
      return (lockedFiles([path]) ?? []).length > 0
        ? `${path} is locked: an etcd is running on it, stop it first`
        : null;
    case "unreadable":
      return `${memberDirectory} belongs to Quorate, but an etcd was started there, and this user may not read ${path} to see whether it has stored anything: grant the user read permission, or move the file to a safe place outside of the directory`;
    case "data":
      return `${memberDirectory} has the data of two members, Quorate's and that of an etcd that was started there: neither was touched; to continue with Quorate's, move etcd's, all of ${snapDirectory}, to a safe place outside of the directory. To continue with etcd's, give the --wal-dir that etcd had`;
  }
}

/**
 * Classifies the contents of etcd's database file. "nothing" means that no Raft entry was ever applied, and that the
 * file has only metadata rows.
 */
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
    const visit = (): boolean => {
      isFound = true;
      return false;
    };
    for (const name of database.bucketNames()) if (!META.equals(name)) database.visit(name, { visit });
    return isFound ? "data" : "nothing";
  } catch (error) {
    // A corrupt database may still contain valuable data.
    if (error instanceof BboltDamagedError) return "data";
    throw error;
  } finally {
    file.close();
  }
}
