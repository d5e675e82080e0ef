/**
 * The interface through which a node reads its durable Raft log, and an in-memory implementation. The node never writes
 * to it: the caller adds the entries, hard states and snapshots of each Ready (see raw-node.ts) once they are on disk,
 * so everything read here is durable.
 *
 *       compacted        readable
 *   ─────────────────┼──────────────────┼──▶ index
 *            firstIndex - 1         lastIndex        the term of firstIndex - 1 is known, its entry is not
 */
import { assert, NO_BYTES } from "@quorate/platform";
import { entrySizeBytes } from "./codec.ts";
import { Compacted, SnapshotOutOfDate } from "./errors.ts";
import type { Snapshot } from "./message.ts";
import { type ConfState, EMPTY_CONF_STATE, type Entry, type HardState, type Index, type Term } from "./types.ts";

export interface LogStorage {
  /** Returns the persisted state. Called once, when a node starts. */
  initialState(): { readonly hardState: HardState; readonly confState: ConfState };
  /**
   * The entries in [lo, hi), in order: as many as fit `maxSizeBytes` (by `entrySizeBytes`), but at least one. Undefined
   * if `lo` is compacted. `hi` is at most lastIndex + 1. The array is the caller's; the entries are shared, immutable.
   */
  entries(lo: Index, hi: Index, maxSizeBytes: number): Entry[] | undefined;
  /**
   * Returns the term of the entry at `index`, which can be in [firstIndex - 1, lastIndex]. For any other index,
   * including a compacted one, returns undefined and never 0.
   */
  term(index: Index): Term | undefined;
  firstIndex(): Index;
  lastIndex(): Index;
  /**
   * Returns the newest snapshot, for a follower that needs compacted entries, or undefined if it is temporarily
   * unavailable. The snapshot must cover at least firstIndex - 1, so that the log can continue from it.
   */
  snapshot(): Snapshot | undefined;
}

export const EMPTY_HARD_STATE: HardState = { term: 0 as Term, vote: 0n, commit: 0 as Index };

export const EMPTY_SNAPSHOT: Snapshot = {
  data: NO_BYTES,
  metadata: { confState: EMPTY_CONF_STATE, index: 0 as Index, term: 0 as Term },
};

/**
 * Returns how many entries from `start` on fit in `maxSizeBytes`. The result is at least 1, unless the range [start,
 * end) is empty.
 */
export function countWithin(entries: readonly Entry[], start: number, end: number, maxSizeBytes: number): number {
  let at = start;
  let size = 0;
  while (at < end) {
    size += entrySizeBytes(entries[at]!);
    if (size > maxSizeBytes && at > start) break;
    at++;
  }
  return at - start;
}

/** An in-memory Raft log storage. A member uses it for the tail of its Raft log, in addition to the WAL on disk. */
export class MemoryLogStorage implements LogStorage {
  #hardState: HardState = EMPTY_HARD_STATE;
  #snapshot: Snapshot = EMPTY_SNAPSHOT;
  /** The index and term of the entry just before `#entries[0]`. */
  #compactedIndex: Index = 0 as Index;
  #compactedTerm: Term = 0 as Term;
  #entries: Entry[] = [];
  #sizeBytes = 0;

  /** Data bytes of the entries held. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  initialState(): { readonly hardState: HardState; readonly confState: ConfState } {
    return { hardState: this.#hardState, confState: this.#snapshot.metadata.confState };
  }

  setHardState(state: HardState): void {
    this.#hardState = state;
  }

  entries(lo: Index, hi: Index, maxSizeBytes: number): Entry[] | undefined {
    if (lo <= this.#compactedIndex) return undefined;
    assert(hi <= this.lastIndex() + 1, "entries are read up to the last index");
    const start = lo - this.#compactedIndex - 1;
    const end = hi - this.#compactedIndex - 1;
    return this.#entries.slice(start, start + countWithin(this.#entries, start, end, maxSizeBytes));
  }

  term(index: Index): Term | undefined {
    if (index === this.#compactedIndex) return this.#compactedTerm;
    return this.#entries[index - this.#compactedIndex - 1]?.term;
  }

  firstIndex(): Index {
    return (this.#compactedIndex + 1) as Index;
  }

  lastIndex(): Index {
    return (this.#compactedIndex + this.#entries.length) as Index;
  }

  snapshot(): Snapshot {
    return this.#snapshot;
  }

  /**
   * Appends entries, after removing all stored entries at or after the first new entry's index. Retains the entries but
   * not the array. Entries that are already compacted are skipped. A gap before the first new entry is a bug in the
   * caller.
   */
  append(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    const skip = Math.max(0, this.#compactedIndex + 1 - entries[0]!.index);
    if (skip >= entries.length) return;
    const at = entries[skip]!.index - this.#compactedIndex - 1;
    assert(at <= this.#entries.length, "entries are appended without a gap");
    for (let i = at; i < this.#entries.length; i++) this.#sizeBytes -= this.#entries[i]!.data.length;
    if (at < this.#entries.length) this.#entries.length = at;
    for (let i = skip; i < entries.length; i++) {
      this.#entries.push(entries[i]!);
      this.#sizeBytes += entries[i]!.data.length;
    }
  }

  /** Returns the lowest index to which the log must be compacted so that at most `sizeBytes` of entry data remain. */
  indexBefore(sizeBytes: number): Index {
    let at = this.#entries.length;
    for (let size = 0; at > 0; at--) {
      size += this.#entries[at - 1]!.data.length;
      if (size > sizeBytes) break;
    }
    return (this.#compactedIndex + at) as Index;
  }

  /**
   * Removes the entries up to and including `index`. A snapshot should cover these entries first. Throws Compacted if
   * they were already removed.
   */
  compact(index: Index): void {
    if (index <= this.#compactedIndex) throw new Compacted(index);
    assert(index <= this.lastIndex(), "a log is compacted up to its last index");
    const count = index - this.#compactedIndex;
    this.#compactedTerm = this.#entries[count - 1]!.term;
    this.#compactedIndex = index;
    for (let i = 0; i < count; i++) this.#sizeBytes -= this.#entries[i]!.data.length;
    this.#entries = this.#entries.slice(count);
  }

  /**
   * Replaces the whole log with a snapshot from the leader. Throws SnapshotOutOfDate unless the snapshot is newer than
   * the stored snapshot.
   */
  applySnapshot(snapshot: Snapshot): void {
    const { index, term } = snapshot.metadata;
    if (index <= this.#snapshot.metadata.index) throw new SnapshotOutOfDate(index);
    this.#snapshot = snapshot;
    this.#compactedIndex = index;
    this.#compactedTerm = term;
    this.#entries = [];
    this.#sizeBytes = 0;
  }

  /**
   * Records a snapshot that this node took at `index`, which must be in the log. Removes no entries, and retains
   * `data`. Throws SnapshotOutOfDate unless the snapshot is newer than the stored snapshot.
   */
  createSnapshot(index: Index, confState: ConfState, data: Uint8Array): Snapshot {
    if (index <= this.#snapshot.metadata.index) throw new SnapshotOutOfDate(index);
    const term = this.term(index);
    assert(term !== undefined, "a snapshot is taken inside the log");
    this.#snapshot = { data, metadata: { confState, index, term } };
    return this.#snapshot;
  }
}
