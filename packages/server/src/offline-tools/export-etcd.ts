/**
 * Makes an etcd data directory out of ours, on which an etcd starts as the same member. Called by `quorate utl export-etcd` while
 * neither of the two runs, and by in-place-conversion.ts.
 *
 *   member/db, as it is            ─▶ member/snap/db            at our applied index, which becomes consistent_index
 *   member/wal, behind that index  ─▶ member/wal/*.wal          a mark there, entries, the hard state
 *   who the members are            ─▶ member/snap/*.snap        where etcd before 3.7 begins
 *
 * etcd's log begins where the database ends, so the new member, if it leads, sends a snapshot to a follower that is behind. Our
 * directory is opened as a start would open it, which repairs what a crash has left, and is not changed otherwise.
 */
import { writeEtcdLog, writeSnapFile } from "@quorate/etcd-wal";
import { exportObstacle, inspect } from "@quorate/lifecycle";
import { closeDatabase } from "@quorate/lifecycle/disaster-recovery/database-steps";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import type { Platform, RaftLogStorage } from "@quorate/member";
import { encodeV2Store } from "@quorate/membership";
import type { SnapshotInfo } from "@quorate/mvcc";
import { assert, type Disk, type Log } from "@quorate/platform";
import { type Entry, type Index, index, nextIndex, type Term } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import type { Config } from "../config/config.ts";
import { type OpenedMember, openDataDirectory } from "../data-directory/open-data-directory.ts";
import { isInUse, retryWhileBusy } from "./defrag-and-migrate.ts";
import { withSalvageAdvice, withSystemErrors } from "./errors.ts";
import type { MigrationSummary } from "./import-etcd.ts";
import { configOfDirectory, machinePlatform, stagingDirectory } from "./staging-directory.ts";

export interface ExportOptions {
  /** Our data directory. */
  readonly from: string;
  /** Where our log is, if --wal-dir put it elsewhere. */
  readonly fromWalDirectory?: string;
  /** The data directory for etcd. It must not exist, or be empty. */
  readonly to: string;
  /** Where etcd's log goes; default: member/wal of its directory. Must not exist, or be empty. */
  readonly walDirectory?: string;
  /** How long to wait for a member of ours that uses the directory; 0: for ever. Default: not at all. */
  readonly timeoutMs?: number;
  readonly log: Log;
}

/**
 * Rejects with RefusedError, with DirectoryLockError while our member runs, or with the error that a start on the directory would
 * meet. Nothing is left behind then.
 */
export function exportEtcd(options: ExportOptions): Promise<MigrationSummary> {
  const paths = configOfDirectory(options.from, options.fromWalDirectory);
  return withSystemErrors(() => withSalvageAdvice(paths, () => exportMember(options)));
}

async function exportMember(options: ExportOptions): Promise<MigrationSummary> {
  const platform = machinePlatform(options.log);
  const member = await openForExport(
    configOfDirectory(options.from, options.fromWalDirectory),
    options.timeoutMs,
    platform,
  );
  try {
    const theirs = await stagingDirectory(options.to, options.walDirectory, platform.disk);
    try {
      const summary = await writeEtcdMember(member, `${theirs.directory}/member`, theirs.walDirectory, platform.disk);
      theirs.commit();
      return summary;
    } catch (error) {
      theirs.discard();
      throw error;
    }
  } finally {
    await close(member);
  }
}

/** Rejects as {@link exportEtcd}. The caller closes the member's files and releases its locks. */
export async function openForExport(
  config: Config,
  timeoutMs: number | undefined,
  platform: Platform,
): Promise<OpenedMember> {
  const from = config.dataDirectory;
  const obstacle = (): RefusedError | null => {
    const why = exportObstacle(inspect(platform.disk, config));
    return why === null
      ? null
      : new RefusedError(`the member in ${from} cannot run as it is, not even as etcd: ${why}`);
  };
  const known = obstacle();
  if (known !== null) throw known;
  if (!Wal.exists({ disk: platform.disk, directory: config.walDirectory })) {
    throw new RefusedError(
      `${from} is not the data directory of a Quorate member: there is no WAL in ${config.walDirectory}`,
    );
  }
  const member = await retryWhileBusy(timeoutMs, isInUse, () => {
    return openDataDirectory(config, platform, () => {
      throw new RefusedError(`${from} has no entries: this member has never run, start a new one instead`);
    });
  });
  // The member may have written a marker while this process waited for its lock.
  const marked = obstacle();
  if (marked === null && !member.parts.isObserver) return member;
  await close(member);
  throw (
    marked ??
    new RefusedError(
      `${from} is an observer's, and etcd has no observers: export a member's, or give etcd a snapshot by "quorate ctl snapshot save"`,
    )
  );
}

/** Writes etcd's files into the two directories, which must exist. The caller syncs the directories themselves. */
export async function writeEtcdMember(
  member: OpenedMember,
  memberDirectory: string,
  walDirectory: string,
  disk: Disk,
): Promise<MigrationSummary> {
  const { id: memberId, state, logStorage } = member.parts;
  const { membership, confState } = state;
  const { clusterId } = membership;
  const snapDirectory = `${memberDirectory}/snap`;
  disk.makeDirectory(snapDirectory);
  const { appliedIndex, appliedTerm, revision } = await writeDatabase(member, `${snapDirectory}/db`);
  const start = { index: index(appliedIndex), term: appliedTerm as Term, confState };
  if (appliedIndex > 0) writeSnapFile(disk, snapDirectory, { data: encodeV2Store(membership), metadata: start });
  disk.syncDirectory(snapDirectory);
  const lastIndex = logStorage.lastIndex();
  writeEtcdLog({
    disk,
    directory: walDirectory,
    identity: { memberId, clusterId },
    start,
    entries: entriesBetween(logStorage, start.index, lastIndex),
    hardState: logStorage.initialState().hardState,
  });
  return { memberId, clusterId, revision, appliedIndex, lastIndex };
}

/** The entries after `after`, up to and including `last`. */
function entriesBetween(logStorage: RaftLogStorage, after: Index, last: Index): Entry[] {
  if (last === after) return [];
  const entries = logStorage.entries(nextIndex(after), nextIndex(last), Number.POSITIVE_INFINITY);
  assert(entries !== undefined, "the log begins before what is applied");
  return entries;
}

function writeDatabase({ parts }: OpenedMember, path: string): Promise<SnapshotInfo> {
  return new Promise((resolve, reject) => {
    parts.state.backend.storage.writeSnapshot(path, (error, cut) => (error === null ? resolve(cut!) : reject(error)));
  });
}

/** Closes the WAL and the database, and keeps the locks. */
export function closeFiles({ parts }: OpenedMember): Promise<void> {
  parts.wal.close();
  return closeDatabase(parts.state.backend.storage);
}

async function close(member: OpenedMember): Promise<void> {
  await closeFiles(member);
  for (const lock of member.locks) lock.release();
}
