/**
 * Determines the best recoverable value for each key of a corrupt database. Besides the database's readable records,
 * there are three kinds of sources:
 *
 * - A complete state has all keys and values at its revision. An example is a backup, possibly with the WAL replayed
 *   onto it.
 * - The checkpoint is a saved copy of the key index. It has all keys at its revision, but no values.
 * - A donor is another member's database, possibly corrupt too (donor-database.ts). It supplies its readable records.
 *
 * Each key gets the newest change found in any source. Older changes are omitted, because `cluster rescue` (recovery
 * from quorum loss) compacts the history.
 *
 * Up to the revision of the newest complete state or checkpoint, all keys are known, so a loss is reported by key, in
 * `losses`. Unreadable records after that revision are reported as a revision range, in `unnamed`, unless a donor has
 * them.
 *
 * What the caller gets:
 * - Every record in the result was its key's value at some revision.
 * - Every key that differs from the uncorrupted database is in `losses`, or is covered by an entry in `unnamed`.
 */
import { type Corruption, type Disk, NO_BYTES, readOrZeroes, withFile } from "@quorate/platform";
import { firstNotBefore } from "@quorate/platform/binary-search";
import { latin1Text } from "@quorate/platform/bytes";
import {
  comparePositions,
  isInRange,
  type RecordPosition,
  type RevisionRange,
  revisionsOf,
} from "../backend/storage.ts";
import { KeyIndexCheckpointError } from "../key-index/checkpoint.ts";
import { storedCompactions } from "../store/compactor.ts";
import { type Checkpoint, CheckpointMismatchError, readCheckpointAlone } from "../store/index-restore.ts";
import { RecordView } from "../store/key-value.ts";
import type { DatabaseFiles, DatabaseState, Hole } from "./database-files.ts";
import { Donor } from "./donor-database.ts";
import { joined, type StoredRecord } from "./record-streams.ts";

/** Describes the data loss for one key. Keys in this module are latin1 strings, one character per byte. */
export type KeyLoss =
  /**
   * The value written at `revision` is lost. The key has the value from `olderRevision` instead, or is missing if
   * `olderRevision` is 0.
   */
  | { readonly kind: "value"; readonly revision: number; readonly olderRevision: number }
  /** The key has the value written at `revision`, but a later deletion may have been lost. */
  | { readonly kind: "deletion"; readonly revision: number };

/** A range of lost changes whose keys are unknown. */
export interface UnnamedLoss extends RevisionRange {
  /** The number of lost records. Null if it is unknown, in which case it may be 0. */
  readonly recordCount: number | null;
  /**
   * True if the lost changes may have left keys with stale values, or made deleted keys reappear. If false, the only
   * possible effect is that keys are missing.
   */
  readonly mayHideChanges: boolean;
  /**
   * The keys that could be parsed from the corrupt bytes ({@link Hole.likelyKeys}), excluding keys that were written
   * again later.
   */
  readonly likelyKeys: readonly string[];
}

export interface MergedKeys {
  readonly revision: number;
  readonly losses: ReadonlyMap<string, KeyLoss>;
  readonly unnamed: readonly UnnamedLoss[];
  /** True if the key's value, or its absence, in {@link records} may be wrong. */
  isDoubtful(key: string): boolean;
  /**
   * Returns the recovered records, one per key, in revision order. If no key was last changed at {@link revision}, an
   * empty record is added there so that the store still reaches that revision.
   */
  records(): Iterable<StoredRecord>;
}

interface KeyState {
  /** The revision of the key's newest known change. */
  newest: RecordPosition;
  isTombstone: boolean;
  /**
   * True if the key's newest known change was read from the corrupt database itself, and its journal of commits (the
   * manifest) lists that record as not compacted. False if the change is known only from a file scan or another source,
   * such as a backup.
   */
  isCataloged: boolean;
  /** The revision of the newest readable put; null if there is none or the key was deleted since. */
  value: RecordPosition | null;
  /**
   * True if the key appears in the newest full list of keys that is available to the recovery. That list comes from a
   * database with no missing data, such as a backup, or from a saved copy of the key index.
   */
  isListed: boolean;
}

/**
 * Reads a checkpoint (a saved copy of the key index). Returns null if it is missing or corrupt, and calls `report` if
 * it is corrupt.
 */
export function readIndexCheckpoint(
  disk: Disk,
  path: string,
  report: (corruption: Corruption) => void,
): Checkpoint | null {
  if (!disk.exists(path)) return null;
  const bytes = withFile(disk.open(path, "read"), (file) => readOrZeroes(file, 0, file.sizeBytes()));
  let at = 0;
  try {
    return readCheckpointAlone((length) => {
      at += length;
      return bytes.subarray(at - length, at);
    });
  } catch (error) {
    if (!(error instanceof CheckpointMismatchError) && !(error instanceof KeyIndexCheckpointError)) throw error;
    report({ path, offset: 0, detail: "the checkpoint of the key index is corrupt", severity: "harmless" });
    return null;
  }
}

/**
 * Determines the best recoverable value of each key from a corrupt database (`files`) and all other sources, holding
 * every key in memory. `states` (such as backups) and `donorFiles` (other members' databases) must come from the same
 * cluster history as `files`.
 */
export function mergeKeys(
  files: DatabaseFiles,
  states: readonly DatabaseState[],
  index: Checkpoint | null,
  donorFiles: readonly DatabaseFiles[] = [],
): MergedKeys {
  // Check that the saved key index (the checkpoint) belongs to this database. If the database has lost no commit, its
  // own checkpoint cannot be newer than its last revision, so a newer one is ignored.
  const checkpoint = index !== null && (!files.isManifestComplete || index.lastMain <= files.revision) ? index : null;
  const listedRevision = Math.max(0, checkpoint?.lastMain ?? 0, ...states.map(({ revision }) => revision));
  const revision = Math.max(files.revision, listedRevision);
  const keys = new KeyStates();
  keys.addRecords(files.state.records(), { isCataloged: true, isListed: false });
  keys.addRecords(files.foundRecords(), { isCataloged: false, isListed: false });
  for (const state of states)
    keys.addRecords(state.records(), { isCataloged: false, isListed: state.revision === listedRevision });
  const donors = donorFiles.map((each) => new Donor(each, revision));
  for (const donor of donors) keys.addRecords(donor.records(), { isCataloged: false, isListed: false });
  if (checkpoint !== null) keys.addCheckpoint(checkpoint, checkpoint.lastMain === listedRevision);
  const holes = donors.reduce((left: readonly Hole[], donor) => donor.remainderOf(left), files.holes);
  const donorKeys = donors.map((donor) => ({ donor, heldKeys: keys.newestAmong(donor.records()) }));

  const { scheduled, finished } = storedCompactions(files.state.tables);
  const losses = new Map<string, KeyLoss>();
  for (const [key, state] of keys.all) {
    const { newest } = state;
    const isInHole = holeAt(files.holes, newest) !== undefined;
    const isBeyondCatalog = newest.main > files.state.revision;
    const isCompacted = !state.isCataloged && !isInHole && !isBeyondCatalog;
    const isDeleted = state.isTombstone || (newest.main <= listedRevision && !state.isListed);
    // Check whether another member's database (a donor) has compacted away the newest record that is known for this
    // key. Compaction removes only superseded records, so the key must have changed again. That change was a deletion,
    // unless it is among the records that no member can read.
    const dropper = donorKeys.find(
      ({ donor, heldKeys }) =>
        newest.main <= donor.compactedRevision && !heldKeys.has(key) && donor.hasAllRecords(newest, newest.main),
    )?.donor;
    const mayBeOverwritten = ({ from, until }: Hole): boolean =>
      from.main <= dropper!.compactedRevision && comparePositions(newest, until) < 0;
    if (isCompacted || isDeleted || (dropper !== undefined && !holes.some(mayBeOverwritten))) state.value = null;
    else if (state.value === null || comparePositions(state.value, newest) !== 0) {
      losses.set(key, { kind: "value", revision: newest.main, olderRevision: state.value?.main ?? 0 });
    } else if (dropper !== undefined) {
      losses.set(key, { kind: "deletion", revision: newest.main });
    } else if (!state.isCataloged && !isBeyondCatalog && scheduled > Math.max(newest.main, listedRevision)) {
      // The key's newest known record is unreadable in the database being recovered, so the value came from another
      // source. A compaction was scheduled after that record. If the key was deleted in between, the compaction has
      // left no trace of the deletion. So report a possibly lost deletion, unless another member's database shows that
      // the key still exists.
      const isKnownToLive = donorKeys.some(({ donor, heldKeys }) => {
        const main = Math.max(newest.main, donor.settledRevision + 1);
        return heldKeys.has(key) && (main > scheduled || donor.hasAllRecords({ main, sub: 0 }, scheduled));
      });
      if (!isKnownToLive) losses.set(key, { kind: "deletion", revision: newest.main });
    }
  }

  const unnamed = holes.flatMap((hole): UnnamedLoss[] => {
    const { first, last } = revisionsOf(hole);
    if (last <= listedRevision) return [];
    const isLost = (key: string): boolean => {
      const newest = keys.all.get(key)?.newest;
      if (newest === undefined) return true;
      const isDonated =
        holeAt(files.holes, newest) !== undefined && donorKeys.some(({ heldKeys }) => heldKeys.has(key));
      return newest.main <= last && !isDonated;
    };
    const likelyKeys = [...new Set(hole.likelyKeys.map(latin1Text))].filter(isLost);
    const recordCount = first > listedRevision ? hole.recordCount : null;
    // Up to the revision of a finished compaction, each key has only one record. Losing such a record makes the key
    // disappear, but cannot bring back an older value.
    return [
      { first: Math.max(first, listedRevision + 1), last, recordCount, mayHideChanges: last > finished, likelyKeys },
    ];
  });
  const isDoubtful = (key: string): boolean => {
    const state = keys.all.get(key);
    const hides = ({ last, mayHideChanges }: UnnamedLoss): boolean =>
      (state?.newest.main ?? 0) <= last && (mayHideChanges || (state?.value ?? null) === null);
    return losses.has(key) || unnamed.some(hides);
  };
  function* records(): Generator<StoredRecord> {
    let lastMain = 1;
    for (const record of joined([
      files.state.records(),
      files.foundRecords(),
      ...[...states, ...donors].map((source) => source.records()),
    ])) {
      const value = record.bytes.length === 0 ? null : keys.all.get(keys.keyOf(record))!.value;
      if (value === null || comparePositions(value, record) !== 0) continue;
      lastMain = record.main;
      yield record;
    }
    if (lastMain < revision) yield { main: revision, sub: 0, isTombstone: false, bytes: NO_BYTES };
  }
  return { revision, losses, unnamed, isDoubtful, records };
}

class KeyStates {
  readonly all = new Map<string, KeyState>();
  readonly #view = new RecordView();

  keyOf({ main, sub, bytes }: StoredRecord): string {
    this.#view.parse(bytes, 0, bytes.length, main, sub);
    return latin1Text(bytes.subarray(this.#view.keyStart, this.#view.keyEnd));
  }

  addRecords(records: Iterable<StoredRecord>, origin: Pick<KeyState, "isCataloged" | "isListed">): void {
    for (const record of records) {
      if (record.bytes.length === 0) continue;
      const position = { main: record.main, sub: record.sub };
      const state = this.#add(this.keyOf(record), position, record.isTombstone, origin);
      if (!record.isTombstone && (state.value === null || comparePositions(state.value, position) < 0))
        state.value = position;
    }
  }

  /**
   * Returns the keys whose newest change is among `records`. The records must already have been added to this key set.
   */
  newestAmong(records: Iterable<StoredRecord>): Set<string> {
    const keys = new Set<string>();
    for (const record of records) {
      if (record.bytes.length === 0) continue;
      const key = this.keyOf(record);
      if (comparePositions(this.all.get(key)!.newest, record) === 0) keys.add(key);
    }
    return keys;
  }

  /** Adds the keys from a checkpoint (a saved copy of the key index). Must be called after all records are added. */
  addCheckpoint({ index }: Checkpoint, isListed: boolean): void {
    index.walk(NO_BYTES, null, {
      visit: (slot) => {
        const key = Buffer.allocUnsafe(index.keyLength(slot));
        index.copyKey(slot, key, 0);
        const node = index.newest(slot);
        const position = { main: index.main(node), sub: index.sub(node) };
        const state = this.#add(latin1Text(key), position, index.isTombstone(node), { isCataloged: false, isListed });
        // Discard a value from an earlier generation, before the key was deleted and recreated.
        if (state.newest === position && (state.value?.main ?? 0) < index.createRevision(slot)) state.value = null;
        return true;
      },
    });
  }

  #add(
    key: string,
    newest: RecordPosition,
    isTombstone: boolean,
    origin: Pick<KeyState, "isCataloged" | "isListed">,
  ): KeyState {
    let state = this.all.get(key);
    if (state === undefined) {
      state = { newest, isTombstone, isCataloged: origin.isCataloged, value: null, isListed: false };
      this.all.set(key, state);
    } else if (comparePositions(state.newest, newest) < 0) {
      state.newest = newest;
      state.isTombstone = isTombstone;
      state.isCataloged = origin.isCataloged;
    }
    state.isListed ||= origin.isListed;
    return state;
  }
}

function holeAt(holes: readonly Hole[], position: RecordPosition): Hole | undefined {
  const hole = holes[firstNotBefore(holes, ({ until }) => comparePositions(until, position) <= 0)];
  return hole !== undefined && isInRange(position, hole) ? hole : undefined;
}
