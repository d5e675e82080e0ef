/**
 * A node's Raft log: the entries in storage followed by the unstable (not yet durable) entries. Also tracks how far the
 * log is committed, delivered to the state machine (`applying`) and applied.
 *
 *   ──────────┼─────────────┼──────────────┼───────────────┼──▶ index
 *          applied       applying      committed        lastIndex
 *
 * Invariants: applied <= applying <= committed <= lastIndex. Of these four, only lastIndex can decrease. Entries are
 * contiguous, and their terms never decrease.
 *
 * The term of an index outside [firstIndex - 1, lastIndex] is unknown, not 0. Otherwise a MsgApp with log term 0 would
 * match a compacted entry, and could commit entries that the log does not have.
 */
import { assert, type Log } from "@quorate/platform";
import { entrySizeBytes } from "./codec.ts";
import { LogRollbackDetected } from "./errors.ts";
import type { Snapshot } from "./message.ts";
import { countWithin, type LogStorage } from "./storage.ts";
import type { Entry, EntryId, Index, Term } from "./types.ts";

/**
 * The tail of the Raft log that is not yet known to be durable, and any received snapshot that is not yet persisted.
 *
 *   storage            being written          write not started
 *   ───────────┼─────────────────────────┼──────────────────────────┼
 *            offset               offsetInProgress         offset + entries.length
 *
 * Invariants: offset <= offsetInProgress <= offset + entries.length; entries are contiguous from offset; a held
 * snapshot immediately precedes offset. If entries are replaced while their write is in flight, the completion of that
 * write must not mark the new entries durable: `stableTo` compares terms, and the node ignores responses from earlier
 * terms.
 */
class Unstable {
  #entries: Entry[] = [];
  #offset: Index;
  #offsetInProgress: Index;
  #snapshot: Snapshot | null = null;
  #snapshotInProgress = false;
  readonly #log: Log;

  constructor(offset: Index, log: Log) {
    this.#offset = offset;
    this.#offsetInProgress = offset;
    this.#log = log;
  }

  get offset(): Index {
    return this.#offset;
  }

  get offsetInProgress(): Index {
    return this.#offsetInProgress;
  }

  get length(): number {
    return this.#entries.length;
  }

  get snapshot(): Snapshot | null {
    return this.#snapshot;
  }

  /** Returns the log's first index if a snapshot is held; otherwise undefined, and the caller falls back to storage. */
  firstIndex(): Index | undefined {
    return this.#snapshot === null ? undefined : ((this.#snapshot.metadata.index + 1) as Index);
  }

  /** Returns the log's last index, or undefined if nothing is unstable and the caller must fall back to storage. */
  lastIndex(): Index | undefined {
    if (this.#entries.length > 0) return (this.#offset + this.#entries.length - 1) as Index;
    return this.#snapshot?.metadata.index;
  }

  term(index: Index): Term | undefined {
    if (index >= this.#offset) return this.#entries[index - this.#offset]?.term;
    const metadata = this.#snapshot?.metadata;
    return metadata !== undefined && metadata.index === index ? metadata.term : undefined;
  }

  /** Returns the entries whose write has not started. The caller owns the array. */
  nextEntries(): Entry[] {
    return this.#entries.slice(this.#offsetInProgress - this.#offset);
  }

  hasNextEntries(): boolean {
    return this.#offsetInProgress < this.#offset + this.#entries.length;
  }

  /** Returns the snapshot, unless its write has already started. */
  nextSnapshot(): Snapshot | null {
    return this.#snapshotInProgress ? null : this.#snapshot;
  }

  /** Marks all entries and the snapshot as being written. */
  acceptInProgress(): void {
    this.#offsetInProgress = (this.#offset + this.#entries.length) as Index;
    if (this.#snapshot !== null) this.#snapshotInProgress = true;
  }

  /** Marks the Raft log as durable up to the entry `id`. Does nothing if that entry has since been replaced. */
  stableTo(id: EntryId): void {
    const held = this.term(id.index);
    if (held === undefined) {
      this.#log.info(`entry at index ${id.index} missing from unstable log; ignoring`);
      return;
    }
    if (id.index < this.#offset) {
      this.#log.info(`entry at index ${id.index} matched unstable snapshot; ignoring`);
      return;
    }
    if (held !== id.term) {
      this.#log.info(
        `entry at (index,term)=(${id.index},${id.term}) mismatched with entry at (${id.index},${held}) in unstable log; ignoring`,
      );
      return;
    }
    const count = id.index + 1 - this.#offset;
    // Create a new array, so that the entries that are now durable are not kept in memory by the old array.
    this.#entries = count === this.#entries.length ? [] : this.#entries.slice(count);
    this.#offset = (id.index + 1) as Index;
    if (this.#offsetInProgress < this.#offset) this.#offsetInProgress = this.#offset;
  }

  stableSnapshotTo(index: Index): void {
    if (this.#snapshot !== null && this.#snapshot.metadata.index === index) {
      this.#snapshot = null;
      this.#snapshotInProgress = false;
    }
  }

  /** Replaces all entries by a snapshot. */
  restore(snapshot: Snapshot): void {
    this.#offset = (snapshot.metadata.index + 1) as Index;
    this.#offsetInProgress = this.#offset;
    this.#entries = [];
    this.#snapshot = snapshot;
    this.#snapshotInProgress = false;
  }

  /**
   * Appends the entries from `entries[start]` on. First removes all existing entries at or after the index of
   * `entries[start]`.
   */
  truncateAndAppend(entries: readonly Entry[], start: number): void {
    const first = entries[start]!.index;
    const end = this.#offset + this.#entries.length;
    assert(first <= end, "entries are appended without a gap");
    if (first < end || first < this.#offset) {
      if (first <= this.#offset) {
        // The new entries also replace entries that are already durable. Writing the new entries will truncate the
        // storage.
        this.#log.info(`replace the unstable entries from index ${first}`);
        this.#entries = [];
        this.#offset = first;
        this.#offsetInProgress = first;
      } else {
        this.#log.info(`truncate the unstable entries before index ${first}`);
        this.#entries.length = first - this.#offset;
        if (this.#offsetInProgress > first) this.#offsetInProgress = first;
      }
    }
    for (let i = start; i < entries.length; i++) this.#entries.push(entries[i]!);
  }

  /** Returns the entries in [lo, hi), which must all be unstable (not yet durable). The caller owns the array. */
  slice(lo: Index, hi: Index): Entry[] {
    assert(lo >= this.#offset && hi <= this.#offset + this.#entries.length, "unstable entries are read within bounds");
    return this.#entries.slice(lo - this.#offset, hi - this.#offset);
  }
}

export class RaftLog {
  readonly #storage: LogStorage;
  readonly #unstable: Unstable;
  readonly #log: Log;
  #committed: Index;
  #applying: Index;
  #applied: Index;
  /** The limit for `#applyingBytes`: the encoded size of entries delivered to the state machine but not yet applied. */
  readonly #maxApplyingBytes: number;
  #applyingBytes = 0;
  #applyingPaused = false;

  constructor(storage: LogStorage, log: Log, maxApplyingBytes: number) {
    this.#storage = storage;
    this.#log = log;
    this.#maxApplyingBytes = maxApplyingBytes;
    const before = (storage.firstIndex() - 1) as Index;
    this.#committed = before;
    this.#applying = before;
    this.#applied = before;
    this.#unstable = new Unstable((storage.lastIndex() + 1) as Index, log);
  }

  get committed(): Index {
    return this.#committed;
  }

  get applying(): Index {
    return this.#applying;
  }

  get applied(): Index {
    return this.#applied;
  }

  firstIndex(): Index {
    return this.#unstable.firstIndex() ?? this.#storage.firstIndex();
  }

  lastIndex(): Index {
    return this.#unstable.lastIndex() ?? this.#storage.lastIndex();
  }

  lastEntryId(): EntryId {
    const index = this.lastIndex();
    const term = this.term(index);
    assert(term !== undefined, "the last entry's term is known");
    return { term, index };
  }

  /** Returns the entry's term, or undefined if the entry is compacted or does not exist. */
  term(index: Index): Term | undefined {
    return this.#unstable.term(index) ?? this.#storedTerm(index);
  }

  #storedTerm(index: Index): Term | undefined {
    // While a snapshot is waiting to be persisted, storage still holds the entries that the snapshot replaces. So check
    // the log's bounds before reading from storage.
    if (index + 1 < this.firstIndex() || index > this.lastIndex()) return undefined;
    return this.#storage.term(index);
  }

  matches(id: EntryId): boolean {
    return this.term(id.index) === id.term;
  }

  /**
   * True if a candidate whose log ends with `last` is at least as up to date as this node. Every committed entry is
   * stored on a quorum, so a candidate that is as up to date as a quorum has all committed entries.
   */
  isUpToDate(last: EntryId): boolean {
    const own = this.lastEntryId();
    return last.term > own.term || (last.term === own.term && last.index >= own.index);
  }

  /**
   * Finds the last point at which this log can match another log, whose entry at `index` has `term`. Returns this log's
   * highest entry at or below `index` whose term is at most `term`. The returned term is 0 if unknown.
   */
  findConflictByTerm(index: Index, term: Term): EntryId {
    for (; index > 0; index--) {
      const own = this.term(index);
      if (own === undefined) return { index, term: 0 as Term };
      if (own <= term) return { index, term: own };
    }
    return { index: 0 as Index, term: 0 as Term };
  }

  /**
   * Appends a leader's entries, which follow the entry `previous`. Then commits up to `leaderCommit`, but not beyond
   * the appended entries. Returns the index of the last of these entries. If this log does not contain `previous`,
   * changes nothing and returns undefined.
   */
  maybeAppend(previous: EntryId, entries: readonly Entry[], leaderCommit: Index): Index | undefined {
    if (!this.matches(previous)) return undefined;
    const last = (previous.index + entries.length) as Index;
    const conflict = this.#findConflict(entries);
    if (conflict < entries.length) {
      assert(entries[conflict]!.index > this.#committed, "a leader's entries agree with what is committed");
      this.append(entries, conflict);
    }
    this.commitTo(leaderCommit < last ? leaderCommit : last);
    return last;
  }

  /**
   * True if a leader's entries, which follow the entry `previous`, conflict with entries that this node has committed.
   * `isSameData` compares two entries with the same term and index; they can differ only if a term has had two leaders.
   */
  contradictsCommitted(previous: EntryId, entries: readonly Entry[], isSameData: SameData): boolean {
    if (previous.index > this.#committed) return false;
    if (this.#contradicts(previous)) return true;
    for (let i = 0; i < entries.length && entries[i]!.index <= this.#committed; i++) {
      const entry = entries[i]!;
      if (this.#contradicts(entry)) return true;
      const own = this.slice(entry.index, (entry.index + 1) as Index, Number.POSITIVE_INFINITY)?.[0];
      if (own !== undefined && !isSameData(own, entry)) return true;
    }
    return false;
  }

  /**
   * True if this log's entry at `index` has a term other than `term`. If that entry is compacted, its term is unknown.
   * The result is then true only if `term` is later than the term at the commit index, because no compacted entry can
   * have such a late term.
   */
  #contradicts({ term, index }: EntryId): boolean {
    if (index === 0) return false;
    const own = this.term(index);
    return own === undefined ? term > (this.term(this.#committed) ?? term) : own !== term;
  }

  /** Returns the position of the first entry that this log lacks, or `entries.length` if it has them all. */
  #findConflict(entries: readonly Entry[]): number {
    // Most appends start right after this log's last entry, in which case the loop returns at the first entry.
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]!;
      const own = this.term(entry.index);
      if (own === entry.term) continue;
      if (entry.index <= this.lastIndex()) {
        this.#log.info(
          `found conflict at index ${entry.index} [existing term: ${own ?? 0}, conflicting term: ${entry.term}]`,
        );
      }
      return i;
    }
    return entries.length;
  }

  /**
   * Appends the entries from `entries[start]` on. First removes all existing entries at or after the index of
   * `entries[start]`.
   */
  append(entries: readonly Entry[], start: number): void {
    if (start === entries.length) return;
    assert(entries[start]!.index > this.#committed, "nothing at or below the commit index is replaced");
    this.#unstable.truncateAndAppend(entries, start);
  }

  /** Raises the commit index to `index`. Does nothing if the commit index is already at least that high. */
  commitTo(index: Index): void {
    if (index <= this.#committed) return;
    if (index > this.lastIndex()) throw new LogRollbackDetected();
    this.#committed = index;
  }

  /**
   * Commits up to `id.index`, which a quorum has stored, but only if that entry is from the leader's term `id.term`. A
   * later leader could still replace an entry of an earlier term, even though a quorum has stored it. Such an entry is
   * committed together with the next entry of the leader's term. Returns false if nothing was committed.
   */
  maybeCommit(id: EntryId): boolean {
    if (id.term === 0 || id.index <= this.#committed || !this.matches(id)) return false;
    this.commitTo(id.index);
    return true;
  }

  restore(snapshot: Snapshot): void {
    const { index, term } = snapshot.metadata;
    this.#log.info(`log [${this.toString()}] starts to restore snapshot [index: ${index}, term: ${term}]`);
    this.#committed = index;
    this.#unstable.restore(snapshot);
  }

  nextUnstableEntries(): Entry[] {
    return this.#unstable.nextEntries();
  }

  hasNextUnstableEntries(): boolean {
    return this.#unstable.hasNextEntries();
  }

  /** True if any entry is not yet known to be durable, whether or not its write has started. */
  hasUnstableEntries(): boolean {
    return this.#unstable.length > 0;
  }

  nextUnstableSnapshot(): Snapshot | null {
    return this.#unstable.nextSnapshot();
  }

  hasUnstableSnapshot(): boolean {
    return this.#unstable.snapshot !== null;
  }

  /** Returns the index of the snapshot that was accepted but is not yet durable, or 0 if there is none. */
  unstableSnapshotIndex(): Index {
    return this.#unstable.snapshot?.metadata.index ?? (0 as Index);
  }

  acceptUnstable(): void {
    this.#unstable.acceptInProgress();
  }

  stableTo(id: EntryId): void {
    this.#unstable.stableTo(id);
  }

  stableSnapshotTo(index: Index): void {
    this.#unstable.stableSnapshotTo(index);
  }

  /**
   * Returns the committed entries to apply next. If `allowUnstable` is true, they may include entries that are durable
   * on a quorum but not yet on this node.
   */
  nextCommittedEntries(allowUnstable: boolean): Entry[] {
    if (!this.hasNextCommittedEntries(allowUnstable)) return [];
    const lo = (this.#applying + 1) as Index;
    const hi = (this.#maxAppliable(allowUnstable) + 1) as Index;
    const remainingBytes = this.#maxApplyingBytes - this.#applyingBytes;
    assert(remainingBytes > 0, "applying pauses before its budget is spent");
    const entries = this.slice(lo, hi, remainingBytes);
    assert(entries !== undefined, "committed entries that are not applied are not compacted");
    return entries;
  }

  hasNextCommittedEntries(allowUnstable: boolean): boolean {
    if (this.#applyingPaused) return false;
    // The snapshot must be applied before the entries that follow it.
    if (this.#unstable.snapshot !== null) return false;
    return this.#applying < this.#maxAppliable(allowUnstable);
  }

  #maxAppliable(allowUnstable: boolean): Index {
    if (allowUnstable || this.#committed < this.#unstable.offset) return this.#committed;
    return (this.#unstable.offset - 1) as Index;
  }

  /** Records that entries up to `index`, totaling `sizeBytes`, were delivered to the state machine. */
  acceptApplying(index: Index, sizeBytes: number, allowUnstable: boolean): void {
    assert(index <= this.#committed, "only committed entries are applied");
    this.#applying = index;
    this.#applyingBytes += sizeBytes;
    // Pause the delivery of committed entries if the limit on unapplied bytes is reached, or if the next entry did not
    // fit within that limit.
    this.#applyingPaused = this.#applyingBytes >= this.#maxApplyingBytes || index < this.#maxAppliable(allowUnstable);
  }

  /**
   * Records that the entries up to `index` were applied, and subtracts `sizeBytes` from the bytes that are delivered
   * but not yet applied.
   */
  appliedTo(index: Index, sizeBytes: number): void {
    assert(index >= this.#applied && index <= this.#committed, "applied grows up to the commit index");
    this.#applied = index;
    if (this.#applying < index) this.#applying = index;
    this.#applyingBytes = Math.max(0, this.#applyingBytes - sizeBytes);
    this.#applyingPaused = this.#applyingBytes >= this.#maxApplyingBytes;
  }

  /** Entries from `lo` to the end, within `maxSizeBytes` but at least one if any. Undefined if `lo` is compacted. */
  entriesFrom(lo: Index, maxSizeBytes: number): Entry[] | undefined {
    const last = this.lastIndex();
    return lo > last ? [] : this.slice(lo, (last + 1) as Index, maxSizeBytes);
  }

  /** Entries in [lo, hi), within `maxSizeBytes` but at least one if lo < hi. Undefined if `lo` is compacted. */
  slice(lo: Index, hi: Index, maxSizeBytes: number): Entry[] | undefined {
    assert(lo <= hi && hi <= this.lastIndex() + 1, "entries are read within the log");
    if (lo < this.firstIndex()) return undefined;
    if (lo === hi) return [];
    const offset = this.#unstable.offset;
    if (lo >= offset) return shorten(this.#unstable.slice(lo, hi), maxSizeBytes);

    const cut = hi < offset ? hi : offset;
    const entries = this.#storage.entries(lo, cut, maxSizeBytes);
    if (entries === undefined || cut === hi || entries.length < cut - lo) return entries;
    const size = entriesSizeBytes(entries);
    if (size >= maxSizeBytes) return entries;
    const rest = shorten(this.#unstable.slice(offset, hi), maxSizeBytes - size);
    // Drop the additional entry if it exceeds the size limit. `shorten` always keeps at least one entry, even an
    // oversized one, but here the result already has other entries.
    if (rest.length === 1 && size + entrySizeBytes(rest[0]!) > maxSizeBytes) return entries;
    for (let i = 0; i < rest.length; i++) entries.push(rest[i]!);
    return entries;
  }

  snapshot(): Snapshot | undefined {
    return this.#unstable.snapshot ?? this.#storage.snapshot();
  }

  toString(): string {
    const unstable = this.#unstable;
    return (
      `committed=${this.#committed}, applied=${this.#applied}, applying=${this.#applying}, ` +
      `unstable.offset=${unstable.offset}, unstable.offsetInProgress=${unstable.offsetInProgress}, ` +
      `len(unstable.Entries)=${unstable.length}`
    );
  }
}

function shorten(entries: Entry[], maxSizeBytes: number): Entry[] {
  // Without a size limit, skip measuring the entries.
  if (maxSizeBytes === Number.POSITIVE_INFINITY) return entries;
  const count = countWithin(entries, 0, entries.length, maxSizeBytes);
  if (count < entries.length) entries.length = count;
  return entries;
}

/** Encoded bytes of all entries together. */
export function entriesSizeBytes(entries: readonly Entry[]): number {
  let size = 0;
  for (let i = 0; i < entries.length; i++) size += entrySizeBytes(entries[i]!);
  return size;
}

/** Data bytes of all entries together, without term, index and type. */
export function payloadSizeBytes(entries: readonly Entry[]): number {
  let size = 0;
  for (let i = 0; i < entries.length; i++) size += entries[i]!.data.length;
  return size;
}

export type SameData = (own: Entry, leaders: Entry) => boolean;
