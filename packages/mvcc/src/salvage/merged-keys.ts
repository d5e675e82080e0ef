/**
 * Decides what each key of a corrupt database is worth, from its readable records and from what else is known:
 *
 *     a complete state   a backup, or what the WAL has made of one: all keys with their values, as of its revision
 *     the checkpoint     of the key index: all keys without their values, as of its revision
 *     a donor            another member's corrupt database (donor-database.ts): the records outside its own holes
 *
 * Each key gets its newest change that any of them has. A rescue compacts the history, so older changes are left out. The newest of
 * the first two names everything in the holes up to its revision. What later holes have is unknown unless a donor has it, and is reported
 * as such.
 *
 * Invariants:
 *  - each record of the result was once the key's value;
 *  - a key that differs from what it was in the database is in `losses`, or one of `unnamed` says that it may.
 */
import { type Corruption, type Disk, NO_BYTES, readOrZeroes } from "@quorate/platform";
import {
  comparePositions,
  isInRange,
  type RecordPosition,
  type RevisionRange,
  revisionsOf,
} from "../backend/storage.ts";
import { KeyIndexCheckpointError } from "../key-index/checkpoint.ts";
import { withFile } from "../storage/manifest.ts";
import { storedCompactions } from "../store/compactor.ts";
import { type Checkpoint, CheckpointMismatchError, readCheckpointAlone } from "../store/index-restore.ts";
import { RecordView } from "../store/key-value.ts";
import type { DatabaseFiles, DatabaseState, Hole } from "./database-files.ts";
import { Donor } from "./donor-database.ts";
import { joined, type StoredRecord } from "./record-streams.ts";

/** What is wrong with one key. Keys are latin1 text here, one character for each byte. */
export type KeyLoss =
  /** The value written at `revision` is lost. The key has that of `olderRevision`; 0: it is missing. */
  | { readonly kind: "value"; readonly revision: number; readonly olderRevision: number }
  /** The key has the value written at `revision`, and may have been deleted since. */
  | { readonly kind: "deletion"; readonly revision: number };

/** Lost changes whose keys nothing names. */
export interface UnnamedLoss extends RevisionRange {
  /** Null if it is not known, and may be 0. */
  readonly recordCount: number | null;
  /** Keys may have an older value than they should, or be back after their deletion. Otherwise keys can only be missing. */
  readonly mayHideChanges: boolean;
  /** See {@link Hole.likelyKeys}; without those that were written again later. */
  readonly likelyKeys: readonly string[];
}

export interface MergedKeys {
  readonly revision: number;
  readonly losses: ReadonlyMap<string, KeyLoss>;
  readonly unnamed: readonly UnnamedLoss[];
  /** Whether the key may be otherwise than {@link records} has it, or lacks it. */
  isDoubtful(key: string): boolean;
  /** One for each key, ascending, and an empty one at {@link revision} if no key has that. */
  records(): Iterable<StoredRecord>;
}

interface KeyState {
  /** Its newest change. */
  newest: RecordPosition;
  isTombstone: boolean;
  /** Whether that change is one of those that the catalog has as living. */
  isCataloged: boolean;
  /** The newest put whose bytes can be read; null if there is none, or the key was deleted since. */
  value: RecordPosition | null;
  /** The newest complete state or checkpoint has the key. */
  isListed: boolean;
}

/** Null if there is no checkpoint, or if it is corrupt, which `report` hears. */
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

/** `states` and `donorFiles` must be of the same history as `files`. Holds all keys in memory. */
export function mergeKeys(
  files: DatabaseFiles,
  states: readonly DatabaseState[],
  index: Checkpoint | null,
  donorFiles: readonly DatabaseFiles[] = [],
): MergedKeys {
  // A checkpoint that is ahead of a complete manifest is none of this database.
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
    // A donor's compaction has dropped this record, so a later change exists. Unless a hole hides it, that was a deletion.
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
      // A compaction removes a deleted key without a trace, and the hole cannot show whether this record was dropped.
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
    const likelyKeys = [...new Set(hole.likelyKeys.map(textOf))].filter(isLost);
    const recordCount = first > listedRevision ? hole.recordCount : null;
    // Up to a finished compaction each key has one record, so none is left that a lost one would have replaced.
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
    return textOf(bytes.subarray(this.#view.keyStart, this.#view.keyEnd));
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

  /** The keys whose newest change is one of `records`, which have been added. */
  newestAmong(records: Iterable<StoredRecord>): Set<string> {
    const keys = new Set<string>();
    for (const record of records) {
      if (record.bytes.length === 0) continue;
      const key = this.keyOf(record);
      if (comparePositions(this.all.get(key)!.newest, record) === 0) keys.add(key);
    }
    return keys;
  }

  /** Comes after all records. */
  addCheckpoint({ index }: Checkpoint, isListed: boolean): void {
    index.walk(NO_BYTES, null, {
      visit: (slot) => {
        const key = Buffer.allocUnsafe(index.keyLength(slot));
        index.copyKey(slot, key, 0);
        const node = index.newest(slot);
        const position = { main: index.main(node), sub: index.sub(node) };
        const state = this.#add(textOf(key), position, index.isTombstone(node), { isCataloged: false, isListed });
        // A value from before the key was deleted and created again is no older value of it.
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
  let [low, high] = [0, holes.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (comparePositions(holes[middle]!.until, position) <= 0) low = middle + 1;
    else high = middle;
  }
  return holes[low] !== undefined && isInRange(position, holes[low]!) ? holes[low] : undefined;
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}
