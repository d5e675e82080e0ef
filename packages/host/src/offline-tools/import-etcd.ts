/**
 * Converts an etcd member's data directory into a Quorate one: the same member of the same cluster, with the same vote,
 * entries and state. Called by `quorate utl import-etcd` while neither is running, and by in-place-conversion.ts.
 * etcd's directory is never modified.
 *
 *   member/snap/db, at its consistent_index        ─▶ member/db      the applied state, with the member tables corrected
 *   member/wal, from etcd's last snapshot marker   ─▶ member/wal     the entries, applied or not, and the hard state
 *
 * Invariants:
 * - nothing that etcd made durable is lost: the Raft log reaches at least the indexes in the database and the hard
 *   state;
 * - the imported member refuses to start if its WAL exists but its database is missing.
 *
 * Guarantees, which import-etcd.long.test.ts checks:
 * - everything is validated before the directory gets its final name: data that startup would reject, and entries that
 *   could not be applied, are rejected here;
 * - the members are those that etcd ran with, whatever its tables say, or the directory is rejected
 *   (import-etcd-membership.ts).
 */

import { readdirSync } from "node:fs";
import { BboltDamagedError, BboltReader } from "@quorate/bbolt";
import { type EtcdLog, EtcdLogDamagedError, readEtcdLog, readSnapFile, snapFileName } from "@quorate/etcd-wal";
import { FENCE_NAME } from "@quorate/lifecycle";
import {
  closeDatabase,
  commitRows,
  databaseFromSnapshot,
  type FirstLog,
  missingVersionRows,
  writeWal,
} from "@quorate/lifecycle/disaster-recovery/database-steps";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { AppliedState, confStateIn, correctionsOf, membershipIn, type Platform, termIn } from "@quorate/member";
import { type MemberList, rolesOf, rolesText } from "@quorate/membership";
import { BboltStorage } from "@quorate/mvcc";
import { assert, type Disk, type Log, silentLog } from "@quorate/platform";
import { EMPTY_CONF_STATE, index, type Snapshot, type Term } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import { storageMachine } from "../storage/storage-threads.ts";
import { exists } from "../system/file-lookup.ts";
import { lockedFiles } from "../system/proc-locks.ts";
import { retryWhileBusy } from "./defrag-and-migrate.ts";
import { EtcdRunningError, withSystemErrors } from "./errors.ts";
import { inBothForms, lastUnknownIndex } from "./etcd-entries.ts";
import { checkedMembers, type EtcdRecords } from "./import-etcd-membership.ts";
import { configOfDirectory, createDataDirectory, machinePlatform } from "./staging-directory.ts";

/** The options of an import or an export. */
export interface MigrationOptions {
  /** The existing data directory. */
  readonly from: string;
  /** Its WAL directory, if --wal-dir was used. */
  readonly fromWalDirectory?: string;
  /** The new data directory. It must be missing or empty. */
  readonly to: string;
  /** The new WAL directory, which must be missing or empty. Default: member/wal in the new data directory. */
  readonly walDirectory?: string;
  /** How long to wait for a server that is using `from`; 0 waits forever. Default: no waiting. */
  readonly timeoutMs?: number;
  /** In an import, the size of the new WAL's segments. Default: see packages/wal. */
  readonly segmentBytes?: number;
  readonly log: Log;
}

/** The identity and Raft log position of the imported or exported member. */
export interface MigrationSummary {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The latest revision in the database. Entries that are not applied yet may raise it. */
  readonly revision: number;
  readonly appliedIndex: number;
  readonly lastIndex: number;
}

/**
 * Imports the member. Rejects with RefusedError, EtcdLogDamagedError, EtcdLogMissingError, SnapshotCorruptError or
 * SnapshotError, whose messages name the file and the position in it. A failed import leaves no files behind.
 */
export function importEtcd(options: MigrationOptions): Promise<MigrationSummary> {
  const { from, fromWalDirectory, to, walDirectory, timeoutMs, segmentBytes, log } = options;
  const platform: Platform = { ...machinePlatform(log), segmentBytes };
  const etcd = etcdDirectoryOf(from, fromWalDirectory);
  return withSystemErrors(async () => {
    requireEtcdDirectory(etcd, platform.disk);
    await retryWhileBusy(timeoutMs, async () => requireNotInUse(etcd, log));
    const source = readSource(etcd, platform.disk, log);
    return createDataDirectory({ dataDirectory: to, walDirectory }, platform.disk, async (member, wal) => {
      const summary = await writeMember(source, member, wal, platform);
      // Check etcd's file locks again, because an etcd may have been started on the directory during the import.
      requireNotInUse(etcd, silentLog);
      return summary;
    });
  });
}

/**
 * Writes Quorate's database and WAL into the two directories, which must exist. The caller must fsync the directories.
 */
export async function writeMember(
  source: Source,
  memberDirectory: string,
  walDirectory: string,
  platform: Platform,
): Promise<MigrationSummary> {
  const { start, entries, hardState, appliedIndex } = source;
  assert(start.index + entries.length >= hardState.commit, "the imported log reaches what etcd has committed");
  assert(start.index <= appliedIndex, "the imported log continues from the database");
  assert(start.index > 0 || appliedIndex === 0, "the imported log cannot stand in for a lost database");
  const revision = await importDatabase(source, `${memberDirectory}/db`, platform);
  const { memberId, clusterId } = source.log.identity;
  await writeWal(walDirectory, { kind: "new", memberId, clusterId, members: [], token: "" }, source, platform);
  return { memberId, clusterId, revision, appliedIndex, lastIndex: source.lastIndex };
}

/** The contents of etcd's data directory. Everything except the database rows has been validated. */
interface Source extends FirstLog {
  readonly databasePath: string;
  /** Index of the last entry that the database has applied. */
  readonly appliedIndex: number;
  readonly appliedTerm: Term;
  /** The members at the applied index. */
  readonly list: MemberList;
  readonly log: EtcdLog;
  readonly lastIndex: number;
}

/**
 * Reads and validates etcd's WAL and database. `maxLearners` is the member's --max-learners, if it is known. Throws the
 * errors of {@link importEtcd}.
 */
export function readSource(
  etcd: EtcdDirectory,
  disk: Disk,
  log: Log,
  maxLearners: number = Number.POSITIVE_INFINITY,
): Source {
  const fence = `${etcd.walDirectory}/${FENCE_NAME}`;
  if (exists(fence)) {
    throw new RefusedError(
      `${etcd.dataDirectory} has the files that a conversion has moved aside, which lack all later writes; only if no newer data is left, remove ${fence} to use them`,
    );
  }
  const etcdLog = readEtcdLog({ disk, directory: etcd.walDirectory });
  const { start, entries, hardState, torn } = etcdLog;
  if (torn !== null) log.warn("the last WAL record was torn by a crash: it is left out, as etcd does", { ...torn });
  const lastIndex = start.index + entries.length;
  if (lastIndex === 0) {
    throw new RefusedError(`${etcd.walDirectory} has no entries: this member has never run, start a new one instead`);
  }
  const snapFile = snapFileOf(etcd, etcdLog, disk);
  const database = chooseDatabase(etcd, start.index, disk);
  const { path, appliedIndex, appliedTerm } = database;
  if (appliedIndex > lastIndex) {
    throw new RefusedError(
      `${path} has applied entries up to ${appliedIndex}, but the WAL in ${etcd.walDirectory} ends at ${lastIndex}`,
    );
  }
  const term = termAt(etcdLog, appliedIndex);
  // A restore by etcdctl 3.4 writes one entry of term 1 for each member and a snapshot marker without a configuration. In
  // the database it resets only the applied index: the term, the members and the version remain the old cluster's.
  const isRestoredBy34 =
    start.confState === null &&
    start.term === 1 &&
    appliedIndex === start.index &&
    appliedIndex === snapFile?.metadata.confState.voters.length;
  if (appliedTerm !== 0 && appliedTerm !== term && !isRestoredBy34) {
    throw new RefusedError(
      `${path} has applied entry ${appliedIndex} of term ${appliedTerm}, but in the WAL that entry has term ${term}: they do not belong together`,
    );
  }
  const { dataDirectory } = etcd;
  const list = checkedMembers({ ...database, dataDirectory, log: etcdLog, snapFile, maxLearners, isRestoredBy34 });
  const [listed, roles] = [rolesOf(database.tables.members()), rolesOf(list.members)];
  if (rolesText(listed) !== rolesText(roles)) {
    log.info("etcd's members table does not match its Raft log, and is corrected", {
      table: rolesText(listed),
      raft: rolesText(roles),
      "applied-index": appliedIndex,
    });
  }
  // If etcd has applied any entry, drop at least entry 1 from the imported Raft log. If the log began at entry 1 and
  // the database were lost, startup could mistake the member for a new member that only has to replay its log.
  const ourStart = Math.max(start.index, Math.min(1, appliedIndex), lastUnknownIndex(entries, appliedIndex));
  return {
    databasePath: path,
    appliedIndex,
    appliedTerm: term,
    list,
    confState: { ...EMPTY_CONF_STATE, ...roles },
    log: etcdLog,
    start: { index: index(ourStart), term: termAt(etcdLog, ourStart) },
    entries: entries.slice(ourStart - start.index).map(inBothForms),
    // Applied entries are committed even if the hard state has a lower commit index, because etcd does not fsync its
    // WAL for a commit index alone.
    hardState: { ...hardState, commit: index(Math.max(hardState.commit, appliedIndex)) },
    lastIndex,
  };
}

/**
 * Returns the term of the entry at index `at`, which must be between the Raft log's start and last index, inclusive.
 */
function termAt({ start, entries }: EtcdLog, at: number): Term {
  return at === start.index ? start.term : entries[at - start.index - 1]!.term;
}

/** Reads and validates the .snap file at the start of etcd's Raft log. Returns null if there is none. */
function snapFileOf({ snapDirectory }: EtcdDirectory, { start }: EtcdLog, disk: Disk): Snapshot | null {
  const path = `${snapDirectory}/${snapFileName(start)}`;
  if (start.index === 0 || !exists(path)) return null;
  const snapshot = readSnapFile(disk, path);
  const { metadata } = snapshot;
  if (metadata.index === start.index && metadata.term === start.term) return snapshot;
  throw new EtcdLogDamagedError(path, 0, `it is of entry ${metadata.index} of term ${metadata.term}`);
}

/** What the import reads from etcd's database before it writes anything. */
interface EtcdDatabase extends Pick<EtcdRecords, "appliedIndex" | "stored" | "tables"> {
  readonly path: string;
  /** 0 if it is not known. */
  readonly appliedTerm: number;
}

/**
 * Selects the etcd database to import: the member's own, or the snapshot received from the leader if etcd crashed
 * before installing that snapshot.
 */
function chooseDatabase(etcd: EtcdDirectory, startIndex: number, disk: Disk): EtcdDatabase {
  const received = `${etcd.snapDirectory}/${startIndex.toString(16).padStart(16, "0")}.snap.db`;
  for (const path of [etcd.databasePath, received]) {
    if (!exists(path)) continue;
    const database = readDatabase(path, disk);
    if (database.appliedIndex >= startIndex) return database;
  }
  throw new RefusedError(
    `the WAL in ${etcd.walDirectory} begins after entry ${startIndex}, and no database in ${etcd.snapDirectory} has applied that entry`,
  );
}

/** Also validates the structure of the entire file. */
function readDatabase(path: string, disk: Disk): EtcdDatabase {
  const file = disk.open(path, "read");
  try {
    const reader = new BboltReader(file);
    reader.check();
    const applied = Buffer.from(reader.get(Buffer.from("meta"), Buffer.from("consistent_index")) ?? new Uint8Array(8));
    const appliedIndex = applied.length === 8 ? Number(applied.readBigUInt64BE()) : Number.NaN;
    if (!Number.isSafeInteger(appliedIndex))
      throw new RefusedError(`${path} is corrupt: its applied index is no number`);
    const storage = new BboltStorage(path, file);
    return {
      path,
      appliedIndex,
      appliedTerm: termIn(storage),
      tables: membershipIn(storage),
      stored: confStateIn(storage),
    };
  } catch (error) {
    if (!(error instanceof BboltDamagedError)) throw error;
    throw new RefusedError(`${path} is corrupt at page ${error.page}, offset ${error.offset}: ${error.detail}`, {
      cause: error,
    });
  } finally {
    file.close();
  }
}

/** Returns the database's latest revision. */
async function importDatabase(source: Source, directory: string, platform: Platform): Promise<number> {
  const storage = await databaseFromSnapshot(source.databasePath, directory, storageMachine());
  try {
    const corrections = correctionsOf(storage, source.list, source.confState, source.appliedTerm);
    await commitRows(storage, [...corrections, ...missingVersionRows(storage)]);
    const { clusterId } = source.log.identity;
    const options = { ...configOfDirectory(directory), clusterId, clock: platform.clock, log: platform.log };
    // Open the state as startup does, so that unreadable rows are detected during the import.
    const { store, storageVersion } = AppliedState.open(storage, options);
    if (!storageVersion.isSupported)
      throw new RefusedError(`${source.databasePath}: ${storageVersion.unsupportedReason}`);
    return store.revision;
  } finally {
    await closeDatabase(storage);
  }
}

interface EtcdDirectory {
  readonly dataDirectory: string;
  readonly snapDirectory: string;
  readonly databasePath: string;
  readonly walDirectory: string;
}

/**
 * Returns the paths of an etcd member's files:
 *
 *   <data-dir>/member/snap/db                        the database, which etcd locks
 *                     snap/<term>-<index>.snap       the membership at a snapshot
 *                     snap/<index>.snap.db           a database received from the leader and not yet installed
 *                     wal/<sequence>-<index>.wal     the WAL (or in --wal-dir); etcd locks each segment in use
 */
export function etcdDirectoryOf(dataDirectory: string, walDirectory: string | undefined): EtcdDirectory {
  const member = `${dataDirectory}/member`;
  return {
    dataDirectory,
    snapDirectory: `${member}/snap`,
    databasePath: `${member}/snap/db`,
    walDirectory: walDirectory ?? `${member}/wal`,
  };
}

/** @throws RefusedError if the directory is not that of an etcd member. */
function requireEtcdDirectory(directory: EtcdDirectory, disk: Disk): void {
  const { dataDirectory, snapDirectory, walDirectory } = directory;
  if (Wal.exists({ disk, directory: walDirectory })) {
    throw new RefusedError(
      `${dataDirectory} is the data directory of a Quorate member already: ${walDirectory} has its WAL`,
    );
  }
  for (const needed of [snapDirectory, walDirectory]) {
    if (exists(needed)) continue;
    throw new RefusedError(`${dataDirectory} is not the data directory of an etcd member: there is no ${needed}`);
  }
}

/**
 * Throws if etcd holds a lock on the directory's files. Only logs a warning if the system cannot report file locks.
 * @throws EtcdRunningError
 */
export function requireNotInUse({ databasePath, walDirectory }: EtcdDirectory, log: Log): void {
  const segments = (exists(walDirectory) ? readdirSync(walDirectory) : []).map((name) => `${walDirectory}/${name}`);
  const locked = lockedFiles([databasePath, ...segments]);
  if (locked === null) {
    log.warn("cannot tell whether an etcd is running on the directory: make sure that none is", { path: databasePath });
  } else if (locked.length > 0) {
    throw new EtcdRunningError(`${locked[0]} is locked: an etcd is running on it, stop it first`);
  }
}
