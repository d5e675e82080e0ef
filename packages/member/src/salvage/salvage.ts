/**
 * Makes a snapshot of everything that can be had from the corrupt files of a stopped member, and says what it lacks. `cluster rescue`
 * begins a new cluster with the snapshot. The member's files are only read.
 *
 *   1. A complete state, and the WAL from there on. The state is the database, the database at a commit before its first hole, a backup,
 *      or the empty one. If the WAL reaches from there to its end, nothing is lost.
 *   2. Otherwise each key gets its newest known value (missing-revision-replay.ts, mvcc/src/salvage/merged-keys.ts), the tables are brought to the same
 *      entry, and the rest of the WAL is applied to both (taint-tracking-replay.ts).
 *
 * Other members' corrupt files, the donors, add their entries to the WAL (donor-wal-merge.ts) and their records to step 2.
 *
 * As in every rescue, entries that the member did not know to be committed are applied too.
 *
 * Invariants:
 *  - a key that is not as the member's files would have made it is covered by the {@link Loss};
 *  - nobody has access to the result who would have had none to the member (lost-auth-and-leases.ts);
 *  - a backup or a donor is used only if nothing in the member's files contradicts it.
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
  /** Snapshots in bbolt's form that may be of the same cluster. */
  readonly backupPaths: readonly string[];
  /** The corrupt files of members that may be of the same cluster, by the paths of their data directories. Default: none. */
  readonly donors?: ReadonlyMap<string, MemberFiles>;
  /** The cluster's members as far as they are known without the database, in hexadecimal. A backup must have one of them. */
  readonly memberIds: readonly string[];
  /** An empty directory, which is the caller's to remove. */
  readonly scratchDirectory: string;
  /** The file to make. */
  readonly snapshotPath: string;
  /** Called if root needs a new password: the text of its bcrypt hash. */
  readonly newRootPasswordHash: () => Uint8Array;
}

export interface Salvage {
  /** Null if the snapshot has everything. */
  readonly loss: Loss | null;
  readonly lastEntry: { readonly index: number; readonly term: number };
  /** How many entries of the WAL were applied. */
  readonly replayedCount: number;
  /** Those of `backupPaths` that the result builds on. */
  readonly usedBackups: readonly string[];
  /** The paths of those `donors` that are of the same history. */
  readonly usedDonors: readonly string[];
  /** Those of `backupPaths` that are of another history. */
  readonly rejectedBackups: readonly string[];
}

/** Keys are latin1 text, one character for each byte. */
export interface Loss {
  readonly keys: ReadonlyMap<string, KeyLoss>;
  /** Keys that a write in the WAL may have changed otherwise than in the snapshot. */
  readonly uncertainKeys: readonly string[];
  /** Keys that are left out, because the value that is known of them is attached to a lease that has ended. */
  readonly expiredKeys: readonly string[];
  readonly unnamed: readonly UnnamedLoss[];
  /** Entries that neither the WAL nor the database has. They may have changed any key. */
  readonly entries: readonly LogGap[];
  /** The manifest has lost commits, so a dictionary may lack its checksum, and nothing tells whether the newest file is there. */
  readonly isManifestIncomplete: boolean;
  /** Changes of leases, users, roles or members may be lost. */
  readonly areRowsLost: boolean;
  /** Leases that keys are attached to and whose rows are lost. They were granted again (lost-auth-and-leases.ts). */
  readonly recreatedLeases: readonly bigint[];
  /** Null unless the state was locked down (lost-auth-and-leases.ts). */
  readonly revokedRoles: RevokedRoles | null;
}

/** A complete state, and the backup that it stems from. */
interface Source extends DatabaseState {
  readonly backupPath?: string | undefined;
}

const KEY_OPS: readonly RaftOp[] = [RaftOp.Put, RaftOp.DeleteRange, RaftOp.Txn, RaftOp.Compaction];
/** Turning authentication on takes three calls, one after the other: add root, grant it its role, enable. */
const BATCHES_TO_ENABLE_AUTH = 3;

/** Throws SnapshotCorruptError for a backup that is corrupt, and the disk's error. */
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

  /** Clusters that were started with the same flags have the same ids, and a restore begins the entries again: so the contents decide. */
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

  /** The farthest that the WAL takes any complete state; null if there is no such state. */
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

  /** Writes the snapshot from what is left of the database. Returns null if that turns out to be everything. */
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
    // If several entries could have made the last revision, applying some again is better than leaving some out.
    const appliedIndex = Math.max(flushedIndex, candidates[0]?.index ?? 0);
    const rowGaps = gapsAfter(log, base.appliedIndex);
    const lacksRows = rowGaps.some(({ firstIndex }) => firstIndex <= appliedIndex);
    const stored = lacksRows ? database.tablesAfter(base) : base.tables;
    const tables = this.#tablesAt(stored, lacksRows ? flushedOf(base, database) : base.appliedIndex, appliedIndex);

    const scratch = this.#scratch({ records: keys.records, tables });
    const replay = new TaintTrackingReplay(scratch, keys);
    if (lacksRows || (!isAligned && candidates.length !== 1)) replay.diverge({ areRowsLost: lacksRows });
    // A crash in the middle of a commit may have left a part of the last transaction.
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

  /** Applies what the entries behind `fromIndex`, up to `untilIndex`, do to the tables. Their keys are among the records already. */
  #tablesAt(tables: Tables, fromIndex: number, untilIndex: number): Tables {
    const entries = this.#files.log.entries.filter(({ index }) => index > fromIndex && index <= untilIndex);
    if (entries.length === 0) return tables;
    const scratch = this.#scratch({ records: () => [], tables });
    for (const entry of entries) if (!KEY_OPS.includes(effectsOf(entry).op)) scratch.apply(entry);
    return scratch.close().tables;
  }

  /** Whether the entries in the gaps cannot have taken access away from anybody. */
  #isAuthKnown(
    { state: { auth } }: ScratchState,
    gaps: readonly LogGap[],
    candidates: readonly Entry[],
    isRevisionCounted: boolean,
  ): boolean {
    const isLater = ({ index }: Entry): boolean => index > gaps.at(-1)!.lastIndex;
    if (auth.isEnabled) {
      // Each change raises the auth revision, and each entry of a user states the revision at which it was proposed.
      const later = this.#files.log.entries.filter(isLater);
      return (
        isRevisionCounted &&
        later.reduce((most, entry) => Math.max(most, effectsOf(entry).authRevision), 0) === auth.revision
      );
    }
    // With authentication on, no write without a user makes a revision. But users that are lost could turn it on afterwards.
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

/** Whether the revisions of the two states are in the order of their entries. */
function areInOrder(one: DatabaseState, other: DatabaseState): boolean {
  if (one.appliedIndex === other.appliedIndex) return one.revision === other.revision;
  return (other.appliedIndex - one.appliedIndex) * (other.revision - one.revision) >= 0;
}

/**
 * A donor whose WAL has lost its ids must have a member in common with `own`. Clusters that were started with the same flags have the same
 * ids, so each donor must also have a request or a record in common with `own`.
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

/** If a commit behind a lost one has changed the auth revision, that number no longer shows what the other rows lack. */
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
