/**
 * Converts a Quorate data directory into an etcd data directory, from which etcd starts as the same member. Called by
 * `quorate utl export-etcd` while neither is running, and by in-place-conversion.ts.
 *
 *   member/db, unchanged           ─▶ member/snap/db            at our applied index, which becomes consistent_index
 *   member/wal, after that index   ─▶ member/wal/*.wal          a snapshot marker at that index, the entries, the hard state
 *   the membership                 ─▶ member/snap/*.snap        the starting point for etcd before 3.7
 *
 * etcd's Raft log starts at the applied index, so if the exported member becomes leader, it sends a snapshot to any
 * lagging follower. The Quorate directory is opened as at startup, which runs crash recovery, and is otherwise
 * unchanged.
 */

import { writeEtcdLog, writeSnapFile } from "@quorate/etcd-wal";
import { exportObstacle, inspect } from "@quorate/lifecycle";
import { closeFiles } from "@quorate/lifecycle/disaster-recovery/database-steps";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { changesAfter, type Platform, type RaftLogStorage } from "@quorate/member";
import { encodeV2Store } from "@quorate/membership";
import type { SnapshotInfo } from "@quorate/mvcc";
import { assert, type Disk, settled } from "@quorate/platform";
import { type Entry, type Index, index, nextIndex, type Term } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import type { Config } from "../config/config.ts";
import { type OpenedMember, openDataDirectory } from "../data-directory/open-data-directory.ts";
import { retryWhileBusy } from "./defrag-and-migrate.ts";
import { withSalvageAdvice, withSystemErrors } from "./errors.ts";
import type { MigrationOptions, MigrationSummary } from "./import-etcd.ts";
import { configOfDirectory, createDataDirectory, machinePlatform } from "./staging-directory.ts";

/**
 * Exports the member to an etcd data directory. A failed export leaves no files behind. Rejects with RefusedError, with
 * DirectoryLockError if the member is running, or with the error that starting the member would raise.
 */
export function exportEtcd(options: MigrationOptions): Promise<MigrationSummary> {
  const { from, fromWalDirectory, to, walDirectory, timeoutMs, log } = options;
  const config = configOfDirectory(from, fromWalDirectory);
  const platform = machinePlatform(log);
  const run = async (): Promise<MigrationSummary> => {
    const opened = await openForExport(config, timeoutMs, platform);
    const build = (member: string, wal: string) => writeEtcdMember(opened, member, wal, platform.disk);
    return createDataDirectory({ dataDirectory: to, walDirectory }, platform.disk, build).finally(() => close(opened));
  };
  return withSystemErrors(() => withSalvageAdvice(config, run));
}

/**
 * Opens the member for an export. Rejects like {@link exportEtcd}. The caller must close the member's files and release
 * its locks.
 */
export async function openForExport(
  config: Config,
  timeoutMs: number | undefined,
  platform: Platform,
): Promise<OpenedMember> {
  const from = config.dataDirectory;
  const obstacle = (): string | null => {
    const why = exportObstacle(inspect(platform.disk, config));
    return why && `the member in ${from} cannot run as it is, not even as etcd: ${why}`;
  };
  const known = obstacle();
  if (known !== null) throw new RefusedError(known);
  if (!Wal.exists({ disk: platform.disk, directory: config.walDirectory })) {
    throw new RefusedError(
      `${from} is not the data directory of a Quorate member: there is no WAL in ${config.walDirectory}`,
    );
  }
  const member = await retryWhileBusy(timeoutMs, () => {
    return openDataDirectory(config, platform, () => {
      throw new RefusedError(`${from} has no entries: this member has never run, start a new one instead`);
    });
  });
  // Check again for marker files that forbid an export, because the member may have written one while this process
  // waited for the directory lock.
  const problem = obstacle() ?? contentsObstacle(member, config);
  if (problem === null) return member;
  await close(member);
  throw new RefusedError(problem);
}

/** etcd has no observers, and cannot decode a witness, whether in the database or in the entries that it would apply. */
function contentsObstacle({ parts }: OpenedMember, { dataDirectory, maxLearners }: Config): string | null {
  const { isObserver, logStorage, state } = parts;
  if (isObserver)
    return `${dataDirectory} is an observer's, and etcd has no observers: export a member's, or give etcd a snapshot by "quorate ctl snapshot save"`;
  const applied = index(state.backend.flushedIndex);
  const changes = changesAfter(applied, entriesBetween(logStorage, applied, logStorage.lastIndex()));
  if (state.membership.after(changes, maxLearners).witness !== null) {
    return `the cluster of ${dataDirectory} has a witness, which etcd does not support: start the member, run "quorate cluster witness --remove", and stop it again`;
  }
  if (state.membership.witness === null && !changes.some((change) => "witness" in change)) return null;
  return `the database in ${dataDirectory} has not applied the removal of the witness yet: start the member, and stop it when it is ready`;
}

/** Writes etcd's files into the two directories, which must exist. The caller must fsync the directories. */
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
  const cut = await settled<SnapshotInfo>((done) => state.backend.storage.writeSnapshot(`${snapDirectory}/db`, done));
  const { appliedIndex, appliedTerm, revision } = cut;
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

async function close(member: OpenedMember): Promise<void> {
  await closeFiles(member.parts);
  for (const lock of member.locks) lock.release();
}
