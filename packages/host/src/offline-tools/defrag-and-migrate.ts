/**
 * `quorate utl defrag` and `migrate`: operations on the database of a stopped member, under the same lock that a
 * running member holds.
 */

import { resolve } from "node:path";
import type { MemberPaths } from "@quorate/lifecycle";
import { closeDatabase, commitRows } from "@quorate/lifecycle/disaster-recovery/database-steps";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { compareVersions, parseVersion, VERSIONS, type Version } from "@quorate/membership";
import type { Storage } from "@quorate/mvcc";
import type { Log } from "@quorate/platform";
import { settled } from "@quorate/platform";
import { Wal } from "@quorate/wal";
import { DatabaseDirectories, hasDatabase } from "../data-directory/database-directories.ts";
import { etcdObstacle } from "../data-directory/open-data-directory.ts";
import { salvageAdvice } from "../data-directory/salvage-advice.ts";
import { DirectoryLock, DirectoryLockError, lockPathsIn } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { exists } from "../system/file-lookup.ts";
import { EtcdRunningError, withSalvageAdvice, withSystemErrors } from "./errors.ts";

export interface StoppedMemberOptions {
  /** The data directory. */
  readonly directory: string;
  /** How long to wait for a process that is using the directory; 0 waits forever. */
  readonly timeoutMs: number;
  /** If true, the directory is not locked. Use it for a directory that no other process knows about. Default: false. */
  readonly isPrivate?: boolean;
  readonly log: Log;
}

type Work<Result> = (storage: Storage) => Result | Promise<Result>;

/**
 * Runs `work` with exclusive access to the database. Rejects with RefusedError if the directory has no usable database,
 * with DirectoryLockError if it is still in use after the timeout, or with the error of `work`.
 */
export function withStoppedMember<Result>(options: StoppedMemberOptions, work: Work<Result>): Promise<Result> {
  return withSystemErrors(() => withSalvageAdvice(pathsOf(options), () => withDatabase(options, work)));
}

function pathsOf({ directory }: StoppedMemberOptions): MemberPaths {
  return { dataDirectory: directory, walDirectory: `${directory}/member/wal` };
}

async function withDatabase<Result>(options: StoppedMemberOptions, work: Work<Result>): Promise<Result> {
  const { directory, timeoutMs, isPrivate = false, log } = options;
  const memberDirectory = resolve(directory, "member");
  const obstacle = etcdObstacle({ memberDirectory, walDirectory: null, disk: new NodeDisk() });
  if (obstacle !== null) throw new RefusedError(obstacle);
  if (!exists(memberDirectory) || !hasDatabase(memberDirectory))
    throw new RefusedError(`stat ${directory}/member/db: no such file or directory`);
  const databases = new DatabaseDirectories(memberDirectory, `${memberDirectory}/snap`, log);
  const lock = isPrivate ? null : await retryWhileBusy(timeoutMs, () => DirectoryLock.acquire(memberDirectory));
  try {
    await databases.convert();
    const storages = databases.open();
    try {
      if (storages.length === 1) return await work(storages[0]!);
    } finally {
      for (const storage of storages) await closeDatabase(storage);
    }
    throw new RefusedError(
      `${memberDirectory} has ${storages.length} databases: the member exited while it was installing a snapshot; start it once`,
    );
  } finally {
    lock?.release();
  }
}

const RETRY_MS = 100;

/**
 * Waits for a directory that another process is using, such as a member that is still shutting down.
 *
 * Retries `attempt` for `timeoutMs` while it fails because a member or an etcd has locked a file. A timeout of 0
 * retries forever, and undefined tries only once. Rejects with the last attempt's error.
 */
export async function retryWhileBusy<Result>(
  timeoutMs: number | undefined,
  attempt: () => Promise<Result>,
): Promise<Result> {
  const endMs = timeoutMs === 0 ? Number.POSITIVE_INFINITY : performance.now() + (timeoutMs ?? 0);
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      const isBusy = error instanceof DirectoryLockError || error instanceof EtcdRunningError;
      if (!isBusy || performance.now() + RETRY_MS > endMs) throw error;
      await new Promise((wake) => setTimeout(wake, RETRY_MS));
    }
  }
}

/** Resolves with true if a process holds the data directory's lock. Rejects with file system errors. */
export async function isRunningIn(dataDirectory: string): Promise<boolean> {
  if (!lockPathsIn(`${dataDirectory}/member`).some(exists)) return false;
  try {
    (await DirectoryLock.acquire(`${dataDirectory}/member`)).release();
    return false;
  } catch (error) {
    if (error instanceof DirectoryLockError && error.cause === undefined) return true;
    throw error;
  }
}

/**
 * `quorate utl defrag`: reclaims the unused space in the database of a stopped member.
 *
 * Rejects with RefusedError, DirectoryLockError or DefragmentError, and the database remains usable then.
 */
export async function defragmentDirectory(options: StoppedMemberOptions): Promise<void> {
  const { log } = options;
  await withStoppedMember(options, async (storage) => {
    await requireNotCorrupt(pathsOf(options));
    const path = `${options.directory}/member/db`;
    const beforeBytes = storage.sizeBytes();
    log.info("defragmenting", {
      path,
      "current-db-size-bytes": beforeBytes,
      "current-db-size-in-use-bytes": storage.sizeInUseBytes(),
    });
    await settled((done) => storage.defragment(done));
    log.info("finished defragmenting directory", {
      path,
      "current-db-size-bytes-diff": storage.sizeBytes() - beforeBytes,
      "current-db-size-bytes": storage.sizeBytes(),
      "current-db-size-in-use-bytes": storage.sizeInUseBytes(),
    });
  });
}

/**
 * Verifies all database files before a defragmentation. Defragmentation reads only the files that it rewrites, so it
 * would miss corruption in the other files.
 */
async function requireNotCorrupt(place: MemberPaths): Promise<void> {
  const { readDatabaseFiles, readMemberFiles } = await import("@quorate/member/salvage");
  const paths = { memberDirectory: `${place.dataDirectory}/member`, walDirectory: place.walDirectory };
  const disk = new NodeDisk();
  const hasLog = Wal.exists({ disk, directory: place.walDirectory });
  const { corruptions } = hasLog ? readMemberFiles(disk, paths) : readDatabaseFiles(disk, paths.memberDirectory);
  const found = corruptions.find(({ severity }) => severity !== "harmless");
  if (found === undefined) return;
  throw new RefusedError(
    `${found.path} is corrupt at offset ${found.offset}: ${found.detail}; ${salvageAdvice(place)}`,
  );
}

interface MigrateOptions extends StoppedMemberOptions {
  /** The target storage version, such as "3.6.0". At least 3.5. */
  readonly targetVersion: string;
  /** If true, the target storage version is stored even if there is no migration path from the current version. */
  readonly isForced: boolean;
}

const STORAGE_VERSION = Buffer.from("storageVersion");
/** The minor versions of etcd 3 whose storage schema is supported. */
const KNOWN_MINORS: readonly number[] = [5, 6, 7];

/**
 * `quorate utl migrate`: changes the storage version in a stopped member's database. Quorate's own file format is the
 * same for every etcd version. The stored version is copied into the member's snapshots and exports, and determines
 * which etcd versions accept them.
 *
 *     3.5 ◀──▶ 3.6 ◀──▶ 3.7        one minor version at a time; 3.5 files store no version
 *
 * Rejects with RefusedError or DirectoryLockError, without changing anything.
 */
export async function migrateDirectory(options: MigrateOptions): Promise<void> {
  const { targetVersion, isForced, log } = options;
  await withStoppedMember(options, async (storage) => {
    const stored = storage.get("meta", STORAGE_VERSION);
    const current = stored === undefined ? VERSIONS.cluster : Buffer.from(stored).toString();
    if (current === targetVersion) {
      log.info("storage version up-to-date", { "storage-version": shortOf(current) });
      return;
    }
    const problem = problemOf(versionOf(current), versionOf(targetVersion));
    if (problem !== null) {
      if (!isForced) throw new RefusedError(`cannot create migration plan: ${problem}`);
      log.info("normal migrate failed, trying with force", { error: problem });
    }
    await commitRows(storage, [{ table: "meta", key: STORAGE_VERSION, value: Buffer.from(targetVersion) }]);
    if (problem === null) log.info("updated storage version", { "new-storage-version": targetVersion });
    else log.warn("forcefully set storage version", { "storage-version": shortOf(targetVersion) });
  });
}

/** Returns etcd's error text if `current` cannot be migrated to `target`, or null if it can. */
function problemOf(current: Version, target: Version): string | null {
  if (current.major !== target.major) return "changing major storage version is not supported";
  const step = compareVersions(target, current) > 0 ? 1 : -1;
  for (let minor = current.minor; minor !== target.minor; minor += step) {
    // etcd lists the schema changes between two adjacent minor versions (say 3.5 and 3.6) under the higher one. So the
    // higher version must be supported, for upgrades and downgrades alike.
    const higher = step > 0 ? minor + 1 : minor;
    if (!KNOWN_MINORS.includes(higher)) return `version "${current.major}.${higher}.0" is not supported`;
  }
  return null;
}

function versionOf(text: string): Version {
  const version = parseVersion(text);
  if (version === null) throw new RefusedError(`cannot detect storage schema version: ${JSON.stringify(text)}`);
  return version;
}

function shortOf(version: string): string {
  const { major, minor } = versionOf(version);
  return `${major}.${minor}`;
}
