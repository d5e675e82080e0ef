/**
 * Recovers as much data as possible from a stopped member's corrupt files, writes it to a snapshot, and reports what is
 * lost. The member's files are only read. `cluster rescue` (recovery from quorum loss) then starts a new cluster from
 * the snapshot.
 *
 * 1. Pick a starting point with no missing data: the database, the database as of a commit before its first missing
 *    revision, a backup, or an empty database. Replay the WAL onto it. If the WAL has no gap from that point to its
 *    end, nothing is lost, and the remaining steps are skipped.
 * 2. Give each key its newest known value (missing-revision-replay.ts, mvcc/src/salvage/merged-keys.ts).
 * 3. Bring the other tables, such as leases and users, to the same Raft index as the keys.
 * 4. Replay the rest of the WAL onto the keys and tables (taint-tracking-replay.ts).
 *
 * Other members' files, even corrupt ones, can supply missing WAL entries (donor-wal-merge.ts), and missing records for
 * step 2. Such a member is called a donor.
 *
 * As always with `cluster rescue`, entries that the member did not know to be committed are applied too.
 *
 * Guarantees, which salvage.property.test.ts and salvage.test.ts check:
 * - the {@link Loss} covers every key that differs from what intact files would have produced;
 * - no user has access to the result that they did not have on the member (lost-auth-and-leases.ts);
 * - a backup or a donor is used only if nothing in the member's files contradicts it.
 */
import { RaftOp } from "@quorate/api";
import { revisionsOf } from "@quorate/mvcc";
import {
  copySnapshot,
  DatabaseFiles,
  type DatabaseState,
  differ,
  joined,
  type KeyLoss,
  type MergedKeys,
  mergeKeys,
  overlap,
  type StoredRecord,
  Tables,
  type UnnamedLoss,
} from "@quorate/mvcc/salvage";
import type { Entry } from "@quorate/raft";
import type { LogGap } from "@quorate/wal/log-reading";
import { decodeIdentity } from "../startup/open-member.ts";
import { areOfDifferentClusters, shareRequest, withDonatedEntries } from "./donor-wal-merge.ts";
import { effectsOf } from "./entry-effects.ts";
import { keysWithoutLease, lockDown, type RevokedRoles } from "./lost-auth-and-leases.ts";
import type { MemberFiles } from "./member-files.ts";
import { fillHoles } from "./missing-revision-replay.ts";
import { type ScratchPlatform, ScratchState } from "./scratch-state.ts";
import { TaintTrackingReplay } from "./taint-tracking-replay.ts";
import { candidateEntries, contiguousEntriesAfter, contradicts, gapsAfter } from "./wal-alignment.ts";

export interface SalvageOptions extends ScratchPlatform {
  readonly files: MemberFiles;
  /** The paths of backups (snapshots in bbolt format) that might be from this member's cluster. */
  readonly backupPaths: readonly string[];
  /**
   * The files of other members, keyed by data directory, from which missing data may be taken. They may be corrupt too,
   * and may turn out to belong to another cluster. Default: none.
   */
  readonly donors?: ReadonlyMap<string, MemberFiles>;
  /**
   * The hexadecimal IDs of the cluster's members, as far as they are known without reading the corrupt database. A
   * backup is used only if it lists one of these members, or one that the database still lists.
   */
  readonly memberIds: readonly string[];
  /** An empty directory, which the caller removes afterwards. */
  readonly scratchDirectory: string;
  /** The path of the snapshot to create. */
  readonly snapshotPath: string;
  /** Called if root needs a new password. Returns its bcrypt hash. */
  readonly newRootPasswordHash: () => Uint8Array;
}

export interface Salvage {
  /** What could not be recovered; null if nothing was lost. */
  readonly loss: Loss | null;
  readonly lastEntry: { readonly index: number; readonly term: number };
  /** The number of WAL entries that were replayed. */
  readonly replayedCount: number;
  /** The `backupPaths` that were used for the result. */
  readonly usedBackups: readonly string[];
  /**
   * The data directories of the other members (`donors`) that proved to be from the same cluster history, and so could
   * supply missing data.
   */
  readonly usedDonors: readonly string[];
  /**
   * The `backupPaths` that were not used because their contents show that they are not backups of this member's data.
   */
  readonly rejectedBackups: readonly string[];
}

/**
 * Describes what could not be recovered from a member's corrupt files. Keys are latin1 strings, one character per byte.
 */
export interface Loss {
  readonly keys: ReadonlyMap<string, KeyLoss>;
  /**
   * Keys whose recovered value may be wrong, because replaying a write from the WAL may have had a different effect
   * than the write had originally.
   */
  readonly uncertainKeys: readonly string[];
  /** Keys that are omitted, because their last known value is attached to a lease that no longer exists. */
  readonly expiredKeys: readonly string[];
  readonly unnamed: readonly UnnamedLoss[];
  /**
   * The ranges of Raft entries that are missing from the WAL and whose effects are not in the database either. They may
   * have changed any key.
   */
  readonly entries: readonly LogGap[];
  /**
   * True if part of the database's journal of commits (the manifest) is lost. Further damage may then go undetected:
   * the checksum of a compression dictionary may be gone, and so may the only record that the newest data file existed.
   */
  readonly isManifestIncomplete: boolean;
  /** True if changes to leases, users, roles or members might have been lost. */
  readonly areRowsLost: boolean;
  /**
   * The leases that were lost to corruption although keys are still attached to them. Salvage has granted these leases
   * again (lost-auth-and-leases.ts).
   */
  readonly recreatedLeases: readonly bigint[];
  /**
   * The roles that were revoked from users as a precaution, because changes to permissions may have been lost
   * (lost-auth-and-leases.ts). Null if that was not necessary.
   */
  readonly revokedRoles: RevokedRoles | null;
}

/** A database state with no missing data, and the backup that the state came from, if any. */
interface Source extends DatabaseState {
  readonly backupPath?: string | undefined;
}

const KEY_OPS: readonly RaftOp[] = [RaftOp.Put, RaftOp.DeleteRange, RaftOp.Txn, RaftOp.Compaction];
/**
 * Enabling auth takes three calls, one after the other: add root, grant its role, and enable. So a gap in the WAL that
 * lost fewer than three write batches cannot hide all of them.
 */
const BATCHES_TO_ENABLE_AUTH = 3;

/**
 * Builds a snapshot from a member's corrupt files. Throws SnapshotCorruptError if a backup is corrupt, and rethrows
 * disk errors.
 */
export function salvage(options: SalvageOptions): Salvage {
  return new Salvager(options).run();
}

class Salvager {
  readonly #options: SalvageOptions;
  readonly #files: MemberFiles;
  readonly #donors: ReadonlyMap<string, MemberFiles>;
  #directoryCount = 0;
  #replayedCount = 0;

  constructor(options: SalvageOptions) {
    this.#options = options;
    const { files, donors = [] } = options;
    this.#donors = new Map([...donors].filter(([, donor]) => isSameHistory(files, donor)));
    this.#files = {
      ...files,
      log: [...this.#donors.values()].map(({ log }) => log).reduce(withDonatedEntries, files.log),
    };
  }

  run(): Salvage {
    const { database, log } = this.#files;
    const offered = this.#options.backupPaths.map((path) => this.#readBackup(path));
    const backups = offered.filter((backup) => this.#fits(backup));
    const rejectedBackups = offered.filter((each) => !backups.includes(each)).map(({ backupPath }) => backupPath!);
    const replayed = this.#replayCompleteState(backups);
    const states = replayed === null ? backups : [replayed, ...backups];
    const isComplete =
      replayed !== null &&
      replayed.revision >= database.revision &&
      replayed.appliedIndex >= database.appliedIndex &&
      gapsAfter(log, replayed.appliedIndex).length === 0;
    const loss = isComplete ? null : this.#merge(states);
    if (isComplete) this.#scratch(replayed).closeInto(this.#options.snapshotPath);
    const ends = [database.state, ...states].map(({ appliedIndex, appliedTerm }) => ({
      index: appliedIndex,
      term: appliedTerm,
    }));
    const { index, term } = [...ends, ...log.entries.slice(-1)].reduce((one, other) =>
      other.index > one.index ? other : one,
    );
    const used = (isComplete ? [replayed] : backups).flatMap(({ backupPath }) => backupPath ?? []);
    return {
      loss,
      lastEntry: { index, term },
      replayedCount: this.#replayedCount,
      usedBackups: used,
      usedDonors: [...this.#donors.keys()],
      rejectedBackups,
    };
  }

  #readBackup(backupPath: string): Source {
    const directory = this.#freeDirectory();
    copySnapshot(this.#options.disk, backupPath, directory);
    return { ...new DatabaseFiles(this.#options.disk, directory).state, backupPath };
  }

  /**
   * True if the backup was taken from the same data as the member's corrupt files. IDs and Raft indexes alone cannot
   * show that: separate clusters started with the same flags have the same IDs, and a restore resets the Raft index. So
   * the contents are compared too.
   */
  #fits(backup: DatabaseState): boolean {
    const { database, log } = this.#files;
    const own = database.state;
    const memberIds = [...this.#options.memberIds];
    own.tables.scan("members", (id) => memberIds.push(Buffer.from(id).toString()));
    const sharesMember = memberIds.some((id) => backup.tables.get("members", Buffer.from(id)) !== undefined);
    return sharesMember && areInOrder(own, backup) && !contradicts(log, backup) && this.#agrees(backup);
  }

  #agrees(state: DatabaseState): boolean {
    const { database } = this.#files;
    return (
      differ(state.records(), database.state.records()) === null &&
      differ(state.records(), database.foundRecords()) === null
    );
  }

  /**
   * Tries to rebuild the database by WAL replay alone. The possible starting points are those with no missing data: the
   * member's own database before its first unreadable record, an empty database, and each backup. Picks the one from
   * which the WAL can be replayed farthest, and returns the result of the replay, or null if none is usable.
   */
  #replayCompleteState(backups: readonly Source[]): Source | null {
    const { database, log } = this.#files;
    const firstHole = database.holes[0]?.from.main ?? Infinity;
    const own = firstHole > database.state.revision ? database.state : database.completeStateBefore(firstHole);
    const empty = { appliedIndex: 0, appliedTerm: 0, revision: 1, tables: new Tables(), records: () => [] };
    const candidates = [...(own === null ? [] : [own]), empty, ...backups]
      .map((base: Source) => ({ base, entries: contiguousEntriesAfter(log, base.appliedIndex) }))
      .map((each) => ({ ...each, reach: each.base.appliedIndex + each.entries.length }))
      .filter(({ reach }) => reach > 0)
      .sort((one, other) => other.reach - one.reach);
    for (const { base, entries } of candidates) {
      if (entries.length === 0) return base;
      const scratch = this.#scratch(base);
      for (const entry of entries) scratch.apply(entry);
      const state = scratch.close();
      if (!this.#agrees(state)) continue;
      this.#replayedCount += entries.length;
      return { ...state, backupPath: base.backupPath };
    }
    return null;
  }

  /**
   * Writes the snapshot from what remains of the corrupt database, giving each key its newest value that can be
   * recovered. Returns what was lost, or null if nothing was.
   */
  #merge(states: readonly DatabaseState[]): Loss | null {
    const { database, log, checkpoint } = this.#files;
    const isCovered = database.holes.every((hole) => states.some(({ revision }) => revision >= revisionsOf(hole).last));
    const filled = isCovered ? null : fillHoles(this.#files, (state) => this.#scratch(state));
    this.#replayedCount += filled?.replayedCount ?? 0;
    const donors = [...this.#donors.values()].map((donor) => donor.database);
    const keys = mergeKeys(database, filled === null ? states : [...states, filled.state], checkpoint, donors);
    const base = states.reduce((one, other) => (other.appliedIndex > one.appliedIndex ? other : one), database.state);
    const isAligned =
      database.isManifestComplete || (base.revision >= keys.revision && base.appliedIndex >= database.appliedIndex);
    const candidates = isAligned ? [] : candidateEntries(log, this.#lastRecords(keys));
    const flushedIndex = Math.max(base.appliedIndex, database.appliedIndex, isAligned ? 0 : (log.mark?.index ?? 0));
    // Decide where the WAL replay resumes. It may be unknown which of several WAL entries (`candidates`) the database
    // applied last. Assume the earliest, because applying an entry twice is better than skipping it.
    const appliedIndex = Math.max(flushedIndex, candidates[0]?.index ?? 0);
    const rowGaps = gapsAfter(log, base.appliedIndex);
    const lacksRows = rowGaps.some(({ firstIndex }) => firstIndex <= appliedIndex);
    const stored = lacksRows ? database.tablesAfter(base) : base.tables;
    const tables = this.#tablesAt(stored, lacksRows ? flushedOf(base, database) : base.appliedIndex, appliedIndex);

    const scratch = this.#scratch({ records: keys.records, tables });
    const replay = new TaintTrackingReplay(scratch, keys);
    if (lacksRows || (!isAligned && candidates.length !== 1)) replay.diverge({ areRowsLost: lacksRows });
    // Mark the keys of the last transaction that the database may have applied as uncertain. A crash in the middle of a
    // database commit may have stored only some of that transaction's changes.
    for (const candidate of candidates)
      if (candidate.index > flushedIndex && effectsOf(candidate).op !== RaftOp.Put) replay.taint(candidate);
    let next = appliedIndex + 1;
    for (const entry of log.entries.filter(({ index }) => index > appliedIndex)) {
      if (entry.index > next) replay.diverge({ areRowsLost: true });
      replay.apply(entry);
      next = entry.index + 1;
      this.#replayedCount++;
    }

    const areRowsLost = rowGaps.length > 0;
    const isAuthKnown =
      !areRowsLost || this.#isAuthKnown(scratch, rowGaps, candidates, hasSameAuthRevision(stored, base.tables));
    const revokedRoles = isAuthKnown ? null : lockDown(scratch.state.auth, this.#options.newRootPasswordHash());
    if (areRowsLost) replay.diverge({ areRowsLost });
    const expiredKeys = [...keysWithoutLease(scratch.state).values()].flat();
    deleteKeys(scratch, expiredKeys);
    scratch.closeInto(this.#options.snapshotPath);

    const loss: Loss = {
      keys: replay.losses,
      uncertainKeys: [...new Set([...replay.uncertainKeys, ...(isAuthKnown ? [] : replay.unauthorizedKeys)])].sort(),
      expiredKeys,
      unnamed: keys.unnamed.map((each) => ({
        ...each,
        likelyKeys: each.likelyKeys.filter((key) => !replay.settledKeys.has(key)),
      })),
      entries: gapsAfter(log, appliedIndex),
      isManifestIncomplete: !database.isManifestComplete,
      areRowsLost,
      recreatedLeases: [...replay.recreatedLeases].filter((id) => scratch.state.lessor.exists(id)),
      revokedRoles,
    };
    const count =
      loss.keys.size + loss.uncertainKeys.length + expiredKeys.length + loss.unnamed.length + loss.entries.length;
    return count === 0 && !loss.isManifestIncomplete && !areRowsLost ? null : loss;
  }

  #lastRecords({ revision }: MergedKeys): Parameters<typeof candidateEntries>[1] {
    const records = [];
    for (const record of this.#files.database.foundRecords())
      if (record.main === revision && record.bytes.length > 0) records.push(record);
    return records;
  }

  /**
   * Returns the non-key tables, such as leases and users, brought forward from Raft index `fromIndex` to `untilIndex`
   * by replaying the WAL. Changes to keys are ignored, because the recovered records already include them.
   */
  #tablesAt(tables: Tables, fromIndex: number, untilIndex: number): Tables {
    const entries = this.#files.log.entries.filter(({ index }) => index > fromIndex && index <= untilIndex);
    if (entries.length === 0) return tables;
    const scratch = this.#scratch({ records: () => [], tables });
    for (const entry of entries) if (!KEY_OPS.includes(effectsOf(entry).op)) scratch.apply(entry);
    return scratch.close().tables;
  }

  /** True if the entries that are missing from the WAL cannot have revoked any user's access. */
  #isAuthKnown(
    { state: { auth } }: ScratchState,
    gaps: readonly LogGap[],
    candidates: readonly Entry[],
    isRevisionCounted: boolean,
  ): boolean {
    const isLater = ({ index }: Entry): boolean => index > gaps.at(-1)!.lastIndex;
    if (auth.isEnabled) {
      // Use the auth revision to check whether the WAL's gaps hid an auth change. Every auth change increments that
      // counter, and every authenticated entry records the counter's value when it was proposed. If the highest value
      // recorded after the gaps equals the value in the recovered data, no change was lost.
      const later = this.#files.log.entries.filter(isLater);
      return (
        isRevisionCounted &&
        later.reduce((most, entry) => Math.max(most, effectsOf(entry).authRevision), 0) === auth.revision
      );
    }
    // Auth is off in the recovered data, but a lost WAL entry may have enabled it. Look for proof that it was still off
    // after the lost entries: an unauthenticated write that succeeded, which auth would have rejected. That proves it
    // only for the time of the write: if user records are lost, auth could have been enabled afterwards.
    const isAnonymous = (entry: Entry): boolean =>
      isLater(entry) && effectsOf(entry).user === "" && effectsOf(entry).op !== RaftOp.LeaseRevoke;
    const enablesAt =
      this.#files.log.entries.findLast((entry) => effectsOf(entry).op === RaftOp.AuthEnable)?.index ?? 0;
    if (candidates.length > 0 && candidates.every(isAnonymous) && enablesAt < candidates[0]!.index) return true;
    const batchCount = gaps.reduce((sum, { batchCountMax }) => sum + batchCountMax, 0);
    return batchCount < BATCHES_TO_ENABLE_AUTH && enablesAt === 0 && [...auth.users()].length === 0;
  }

  #scratch(state: Pick<DatabaseState, "records" | "tables">): ScratchState {
    return new ScratchState(this.#options, this.#freeDirectory(), state.records(), state.tables);
  }

  #freeDirectory(): string {
    return `${this.#options.scratchDirectory}/db-${++this.#directoryCount}`;
  }
}

/** True if the revisions of the two states are in the same order as their applied indexes. */
function areInOrder(one: DatabaseState, other: DatabaseState): boolean {
  if (one.appliedIndex === other.appliedIndex) return one.revision === other.revision;
  return (other.appliedIndex - one.appliedIndex) * (other.revision - one.revision) >= 0;
}

/**
 * True if another member's files (`donor`) hold the same cluster's data as the files being recovered (`own`), and so
 * can fill their gaps.
 *
 * The cluster IDs must match. If either WAL has lost its cluster ID, the two member lists must have a member in common
 * instead. That is not enough, because separate clusters started with the same flags have the same IDs. So both members
 * must also have stored a common client request or key change.
 */
function isSameHistory(own: MemberFiles, donor: MemberFiles): boolean {
  const [ownId, donorId] = [own, donor].map(({ log }) => log.metadata && decodeIdentity(log.metadata).clusterId);
  const [ownState, donorState] = [own.database.state, donor.database.state];
  let sharesMember = false;
  ownState.tables.scan("members", (id) => {
    sharesMember ||= donorState.tables.get("members", id) !== undefined;
  });
  const recordsOf = ({ database }: MemberFiles): Iterable<StoredRecord> =>
    joined([database.state.records(), database.foundRecords()]);
  return (
    (ownId !== null && donorId !== null ? ownId === donorId : sharesMember) &&
    (ownState.appliedIndex === 0 || donorState.appliedIndex === 0 || areInOrder(ownState, donorState)) &&
    !areOfDifferentClusters(own.log, donor.log) &&
    differ(recordsOf(own), recordsOf(donor)) === null &&
    (shareRequest(own.log, donor.log) || overlap(recordsOf(own), recordsOf(donor)))
  );
}

function flushedOf(base: DatabaseState, database: DatabaseFiles): number {
  return Math.max(base.appliedIndex, database.appliedIndex);
}

/**
 * True if both sets of tables store the same auth revision (the counter of auth changes).
 *
 * Data recovery uses this after a database commit was lost. If that commit changed users or roles, the stored counter
 * is too low, which reveals the loss. But if a later, readable commit has stored a new counter value, the counter looks
 * right and hides the loss. So it is reliable only if the later commits left it unchanged.
 */
function hasSameAuthRevision(one: Tables, other: Tables): boolean {
  const revisionIn = (tables: Tables): string =>
    Buffer.from(tables.get("auth", Buffer.from("authRevision")) ?? []).toString("hex");
  return revisionIn(one) === revisionIn(other);
}

function deleteKeys({ state }: ScratchState, keys: readonly string[]): void {
  const write = state.store.begin();
  for (const key of keys.map((text) => Buffer.from(text, "latin1"))) write.delete(key, 0, key.length);
  write.commit();
}
