/**
 * The replicated key-value state: revisions, transactions, ranges, compaction and hashes over the key index and the
 * backend. It is synchronous and deterministic: its answers depend on the applied entries and on nothing else, so all
 * members that applied the same entries hold the same state.
 *
 *            requests                 commits
 *     member ────────▶  Store  ────────────────▶ watch
 *                      ╱  │   ╲
 *              KeyIndex   │    LeaseBook
 *              (memory)   │    (lessor)
 *                      Backend ──▶ Storage
 *                      (records, write-behind)
 *
 * The member applies entries (`put`, `deleteRange`, `txn`, `begin`, `compact`), answers reads (`get`, `range`), and
 * drives `compactionStep` and hashes when it is idle; `watch/` reads history. All calls come from one thread, and none
 * from within another.
 *
 * Invariants:
 *  - the revision grows by exactly one with each transaction that changes something, and never otherwise;
 *  - a request is refused before its first change or not at all;
 *  - compactRevision ≤ any revision that can be read ≤ revision.
 */

import {
  assert,
  type Log,
  runToCompletion,
  type SlicedWork,
  unlimitedBudget,
  type WorkBudget,
} from "@quorate/platform";
import type { Backend } from "../backend/backend.ts";
import type { RecordSpan, RecordVisitor } from "../backend/storage.ts";
import { KeyIndexCheckpointError } from "../key-index/checkpoint.ts";
import { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { type CompactionWaiter, Compactor } from "./compactor.ts";
import { CompactionHashes, type KvHash, KvHashing, TablesHashing } from "./hash.ts";
import {
  type Checkpoint,
  CheckpointMismatchError,
  type CheckpointReader,
  CheckpointTask,
  type CheckpointWriter,
  checkpointHeader,
  IndexRestore,
  LeaseAttachment,
  RESTORE_CHUNK_RECORDS,
  readCheckpoint,
} from "./index-restore.ts";
import {
  evaluateRange,
  type KeyVersions,
  type RangeResult,
  RangeScan,
  readRevision,
  type VersionsInput,
  versionsOf,
} from "./range.ts";
import { ReadTxn } from "./read-txn.ts";
import type { DeleteRangeInput, PutInput, RangeInput, TxnInput } from "./requests.ts";
import { CompactedError, FutureRevisionError } from "./requests.ts";
import type { LeaseRegistry } from "./state.ts";
import { type OperationCounts, StoreState } from "./state.ts";
import { type DeleteRangeResult, Executor, type PutResult, type TxnResult } from "./txn.ts";
import { type CommitListener, WriteTxn } from "./write-txn.ts";

export interface StoreOptions {
  /** Newly made over its storage: nothing is waiting to be flushed. */
  backend: Backend;
  /** Its leases are restored, but no keys are attached to them yet. */
  leases: LeaseRegistry;
  log: Log;
  /**
   * Reads a checkpoint of the index. Default: none, and the index is rebuilt from all records. A checkpoint that does
   * not fit the records is logged and not used.
   */
  checkpoint?: CheckpointReader;
  /** Records restored per scan. Default 10000. */
  restoreChunkRecords?: number;
}

export class Store {
  readonly #state: StoreState;
  readonly #write: WriteTxn;
  readonly #executor: Executor;
  readonly #hashes = new CompactionHashes();
  readonly #compactor: Compactor;

  private constructor(state: StoreState) {
    this.#state = state;
    this.#write = new WriteTxn(state);
    this.#executor = new Executor(state, this.#write);
    this.#compactor = new Compactor(state, this.#hashes);
  }

  /**
   * Opens the store over the records in storage, when a member starts and when it installs a snapshot. A compaction
   * that was interrupted is queued again.
   */
  static open(options: StoreOptions): Store {
    const opening = Store.startOpening(options);
    while (opening.step(options.restoreChunkRecords ?? RESTORE_CHUNK_RECORDS)) {
      // Until it is open.
    }
    return opening.store;
  }

  /**
   * {@link open} in slices: step the result until it returns false, then take its store. Until then nobody else may use
   * the backend or the lease book. An opening can be abandoned at any time without cleaning up. The checkpoint is read
   * within this call, in one piece.
   */
  static startOpening(options: StoreOptions): StoreOpening {
    const { backend, leases, log } = options;
    assert(backend.unflushedCount === 0, "a store is opened on what is in storage");
    const checkpoint = options.checkpoint === undefined ? null : loadCheckpoint(backend, options.checkpoint, log);
    const state = new StoreState(checkpoint?.index ?? new KeyIndex(), backend, leases, log);
    const store = new Store(state);
    store.#compactor.restore();
    const restore = new IndexRestore(state, checkpoint?.lastMain ?? 0, checkpoint?.lastSub ?? -1);
    return new StoreOpening(store, state, restore);
  }

  /** Main revision of the newest transaction; 1 in a store never written to. */
  get revision(): number {
    return this.#state.revision;
  }

  /** Revisions below this one cannot be read; -1 if the store was never compacted. */
  get compactRevision(): number {
    return this.#state.compactRevision;
  }

  get index(): KeyIndex {
    return this.#state.index;
  }

  /** Keys that exist at {@link revision}. */
  get keyCount(): number {
    return this.#write.isOpen ? this.#write.keyCountBefore : this.#state.index.liveKeyCount;
  }

  get backend(): Backend {
    return this.#state.backend;
  }

  get counts(): OperationCounts {
    return this.#state.counts;
  }

  /** Tells the listener, of which there is only one, of every commit from now on. */
  listen(listener: CommitListener): void {
    this.#write.listen(listener);
  }

  // Writing.

  /** Opens the write transaction, the same object each time; `commit` closes it. */
  begin(): WriteTxn {
    this.#write.open();
    return this.#write;
  }

  /**
   * Executes a put that passed `checkPut`. Throws LeaseNotFoundError or KeyNotFoundError, having changed nothing. With
   * `respond` false no client of this member waits for the answer, which then holds no records.
   */
  put(put: PutInput, respond = true): PutResult {
    return this.#executor.put(put, respond);
  }

  /** {@link put} at a pace, as {@link deleteRangeIncrementally}, for values longer than LONG_VALUE_BYTES. */
  putIncrementally(put: PutInput, respond: boolean, budget: WorkBudget): SlicedWork<PutResult> {
    return this.#executor.putIncrementally(put, respond, budget);
  }

  deleteRange(deleteRange: DeleteRangeInput, respond = true): DeleteRangeResult {
    const budget = unlimitedBudget();
    return runToCompletion(this.#executor.deleteRange(deleteRange, respond, budget), budget);
  }

  /**
   * {@link deleteRange} at a pace. Between two steps others may read, at the revision before; nothing else may be
   * written, sealed or compacted. The caller drives it to its end, or abandons it together with the whole store.
   */
  deleteRangeIncrementally(
    deleteRange: DeleteRangeInput,
    respond: boolean,
    budget: WorkBudget,
  ): SlicedWork<DeleteRangeResult> {
    return this.#executor.deleteRange(deleteRange, respond, budget);
  }

  /**
   * Executes a txn that passed `checkTxn`, a read-only one too. Throws LeaseNotFoundError, KeyNotFoundError,
   * CompactedError or FutureRevisionError, having changed nothing. `respond` decides only whether ranges are run and
   * records listed: the member that the client is connected to must change and refuse exactly what the others do.
   */
  txn(txn: TxnInput, respond = true): TxnResult {
    return this.#executor.txn(txn, respond);
  }

  /**
   * {@link txn} at a pace, as {@link deleteRangeIncrementally}, for any txn that is not `isShortTxn`. Throws before its first
   * change.
   */
  txnIncrementally(txn: TxnInput, respond: boolean, budget: WorkBudget): SlicedWork<TxnResult> {
    return this.#executor.txnIncrementally(txn, respond, budget);
  }

  /** See {@link WriteTxn.takeCopied}. */
  takeCopied(): number {
    return this.#write.takeCopied();
  }

  /** Whether a transaction is between two of its steps. Reads see nothing of it. */
  get isWriting(): boolean {
    return this.#write.isOpen;
  }

  // Reading. Records are valid until the next compaction step unless their revision is pinned.

  /**
   * Finds one key at `revision`, where 0 or less means now, and points `span` at its record, borrowed until the next
   * call of any method here. False if the key does not exist. Throws CompactedError or FutureRevisionError. Hot:
   * bench/store.ts.
   */
  get(key: Uint8Array, keyStart: number, keyEnd: number, revision: number, span: RecordSpan): boolean {
    const state = this.#state;
    state.counts.ranges++;
    const at = readRevision(state, state.revision, revision);
    const slot = state.index.find(key, keyStart, keyEnd);
    if (slot === NONE) return false;
    const node = state.index.nodeAt(slot, at);
    if (node === NONE) return false;
    state.read(node, span);
    return true;
  }

  /**
   * Has the disk bring the key's current record, without holding the thread; see Storage.shouldFetch. Returns false
   * if there is nothing to wait for, and otherwise calls `done` later.
   */
  fetch(key: Uint8Array, keyStart: number, keyEnd: number, done: () => void): boolean {
    const { index, backend, revision } = this.#state;
    const slot = index.find(key, keyStart, keyEnd);
    const node = slot === NONE ? NONE : index.nodeAt(slot, revision);
    return node !== NONE && backend.fetch(index.position(node), index.main(node), index.sub(node), done);
  }

  /** Finds the versions of one key that are kept. Throws CompactedError or FutureRevisionError. */
  versions(input: VersionsInput): KeyVersions {
    return versionsOf(this.#state, input);
  }

  /** Answers a range that passed `checkRange`. Throws CompactedError or FutureRevisionError. */
  range(range: RangeInput): RangeResult {
    return evaluateRange(this.#state, this.#state.revision, range);
  }

  /**
   * {@link range} in slices: step the result until it returns false. Unless the first step was the last, pin the
   * result's `readRevision` before the turn of that step ends. With `isCounted` false the scan may end as soon as it
   * has found more keys than the limit, so `count` is right only if `more` is false. Throws CompactedError or
   * FutureRevisionError.
   */
  startRange(range: RangeInput, isCounted = true): RangeScan {
    const { revision } = this.#state;
    return new RangeScan(this.#state, revision, readRevision(this.#state, revision, range.revision), range, isCounted);
  }

  /**
   * {@link startRange} for the next part of a read that goes on at a revision which the caller has pinned. It works
   * even if that revision has been compacted since.
   */
  startNextRange(range: RangeInput, isCounted: boolean): RangeScan {
    assert(this.#compactor.isPinned(range.revision), "the revision is pinned");
    return new RangeScan(this.#state, this.#state.revision, range.revision, range, isCounted);
  }

  /** Starts a txn that passed `isReadOnlyTxn`, in slices, as {@link startRange}. */
  startReadTxn(txn: TxnInput): ReadTxn {
    return new ReadTxn(this.#state, txn);
  }

  /**
   * Keeps compaction from removing anything that can be read at `revision`, until `unpin`. Reads and answers that take
   * more than a turn need it. The compaction itself is accepted all the same, and new reads below it are refused.
   * Throws CompactedError or FutureRevisionError, unless an older pin already holds the revision.
   */
  pin(revision: number): void {
    const { revision: current } = this.#state;
    if (revision > current || !this.#compactor.isPinned(revision)) this.#state.checkReadable(revision);
    this.#compactor.pin(revision);
  }

  unpin(revision: number): void {
    this.#compactor.unpin(revision);
  }

  /** Number of reads and answers under way that have pinned a revision. */
  get pinCount(): number {
    return this.#compactor.pinCount;
  }

  /**
   * Points `span` at the record of an index node, a put's or a tombstone's. Borrowed until the next call of any method
   * here.
   */
  read(node: number, span: RecordSpan): void {
    this.#state.read(node, span);
  }

  /**
   * Shows the visitor every change still stored from `revision` on, ascending, until it returns false. Of `revision`
   * itself it begins at sub revision `sub`, for a reader that stopped in the middle of it. The visitor may read the
   * index but must not call the store. From the compacted revision on, no change is missing. Throws CompactedError for
   * an earlier one, unless a pin holds it.
   */
  changesFrom(revision: number, visitor: RecordVisitor, sub = 0): void {
    const { compactRevision } = this.#state;
    if (revision < compactRevision && !this.#compactor.isPinned(revision)) {
      throw new CompactedError(revision, compactRevision);
    }
    const { backend, bumps } = this.#state;
    const committed = this.#write.isOpen ? upTo(this.#state.revision, visitor) : visitor;
    backend.scanRecords(revision, sub, bumps.isEmpty ? committed : withoutBumps(committed));
  }

  /**
   * Finds the value that a key had before its change at `revision`: points `span` at the record visible at revision -
   * 1. False if there is none or if it can no longer be read.
   */
  previous(key: Uint8Array, keyStart: number, keyEnd: number, revision: number, span: RecordSpan): boolean {
    const state = this.#state;
    if (revision - 1 < state.compactRevision && !this.#compactor.isPinned(revision - 1)) return false;
    const slot = state.index.find(key, keyStart, keyEnd);
    const node = slot === NONE ? NONE : state.index.nodeAt(slot, revision - 1);
    if (node === NONE) return false;
    state.read(node, span);
    return true;
  }

  /** Cost of the reads of old revisions since the last call, in revisions of keys gone back over. */
  takeStepsBack(): number {
    return this.#state.index.takeStepsBack();
  }

  // Compaction.

  /**
   * Compacts: from now on readers are refused revisions below `revision`, and their records are removed in the
   * background. Throws CompactedError or FutureRevisionError, having changed nothing.
   */
  compact(revision: number): void {
    assert(!this.#write.isOpen, "a compaction is not part of a transaction");
    this.#compactor.check(revision);
    this.#write.compacting(revision);
    this.#compactor.accept(revision);
  }

  /** Records written since the store was opened, tombstones included. */
  get writtenRecords(): number {
    return this.#state.backend.writtenRecords;
  }

  /**
   * Goes on with the compaction under way for about as long as `budget` records of a few hundred bytes take. It seals
   * its work by telling the backend the applied index again, so it may only be called between entries. True if there is
   * more to do now; false if there is nothing left, or if a pin holds the compaction back.
   */
  compactionStep(budget: number): boolean {
    assert(!this.#write.isOpen, "compaction steps come between transactions");
    return this.#compactor.step(budget);
  }

  /** The pending compaction needs records that cannot be read. The next one tries again. */
  get isCompactionStuck(): boolean {
    return this.#compactor.isStuck;
  }

  /** Number of compactions that were accepted and are not finished. */
  get pendingCompactions(): number {
    return this.#compactor.jobCount;
  }

  /**
   * Calls the waiter once, when all pending compactions are carried out: at once if there are none. Their removals are
   * not flushed yet then.
   */
  whenCompacted(waiter: CompactionWaiter): void {
    this.#compactor.whenDone(waiter);
  }

  // Hashes.

  /**
   * Starts HashKV at `revision` (0 is now): step the result until it returns false, or cancel it. If that revision's
   * compaction hash is cached, it is the answer, together with the compacted revision at which it was taken. Later
   * compactions are held back until the hash is complete. Throws CompactedError or FutureRevisionError.
   */
  startHash(revision: number): HashTask {
    const state = this.#state;
    const cached = this.#hashes.at(revision);
    if (cached !== undefined) return new HashTask(cached, null, null);
    if (revision > 0 && revision < state.compactRevision) throw new CompactedError(revision, state.compactRevision);
    if (revision > state.revision) throw new FutureRevisionError(revision, state.revision);
    const { compactRevision } = state;
    const range = { revision: revision === 0 ? state.revision : revision, compactRevision };
    const hashing = new KvHashing(state, range);
    return new HashTask(hashing, hashing, this.#compactor);
  }

  /** The hashes of the newest compactions, at most ten, ascending by revision. */
  compactionHashes(): readonly KvHash[] {
    return this.#hashes.all();
  }

  /** Starts etcd's Hash over all tables in storage. It covers what is durable, so flush before. */
  startTablesHash(): TablesHashing {
    return new TablesHashing(this.#state.backend.storage);
  }

  // Checkpoint.

  /**
   * Starts writing a checkpoint of the index, so that the next start reads that instead of every record: step the
   * result until it returns false, or cancel it. The checkpoint is of this moment, whatever is put meanwhile. It may be
   * used only once storage has everything applied until now, so put the file in place after the flush that follows.
   *
   * Null if there can be no checkpoint now: while a compaction is pending and not stuck, which comes first; when nothing was ever
   * written; or when restoring a snapshot has raised the revision, which a checkpoint cannot express.
   */
  startCheckpoint(write: CheckpointWriter): CheckpointTask | null {
    const isCompacting = this.#compactor.jobCount > 0 && !this.#compactor.isStuck;
    if (isCompacting || !this.#state.bumps.isEmpty) return null;
    const header = checkpointHeader(this.#state, this.#compactor.finishedRevision);
    return header === null ? null : new CheckpointTask(this.#state, this.#compactor, header, write);
  }
}

/** A store being opened: its records are indexed first, then keys are attached to their leases. */
export class StoreOpening {
  readonly #store: Store;
  readonly #state: StoreState;
  readonly #leases: LeaseAttachment;
  /** Null when all records are indexed. */
  #restore: IndexRestore | null;
  #isDone = false;

  /** Made by {@link Store.startOpening}. */
  constructor(store: Store, state: StoreState, restore: IndexRestore) {
    this.#store = store;
    this.#state = state;
    this.#restore = restore;
    this.#leases = new LeaseAttachment(state);
  }

  /**
   * Indexes `budgetRecords` records, at about a microsecond each, or attaches as many keys; false when the store is
   * open.
   * @throws RecordCorruptError
   */
  step(budgetRecords: number): boolean {
    assert(budgetRecords > 0, "a slice is not empty");
    if (this.#isDone) return false;
    if (this.#restore === null) {
      this.#isDone = !this.#leases.step(budgetRecords);
    } else if (!this.#restore.step(budgetRecords)) {
      const state = this.#state;
      state.lastSub = Math.max(0, this.#restore.lastSub);
      // Compaction may have removed the records of the newest revisions, if they were tombstones. The remaining records
      // alone would lead the revision back.
      state.revision = Math.max(state.revision, this.#restore.lastMain, state.compactRevision);
      this.#restore = null;
    }
    return !this.#isDone;
  }

  /** The store, once {@link step} has returned false. */
  get store(): Store {
    assert(this.#isDone, "a store is used when it is open");
    return this.#store;
  }
}

/** A HashKV under way. */
export class HashTask {
  readonly #result: KvHash;
  readonly #hashing: KvHashing | null;
  /** The compactor that holds this task's pin; null once the pin is released. */
  #pinned: Compactor | null;

  constructor(result: KvHash, hashing: KvHashing | null, pins: Compactor | null) {
    this.#result = result;
    this.#hashing = hashing;
    this.#pinned = pins;
    pins?.pin(result.compactRevision);
  }

  /** Hashes about `budget` records; false when the hash is complete. */
  step(budget: number): boolean {
    if (this.#hashing?.step(budget)) return true;
    this.cancel();
    return false;
  }

  /** Gives the hash up and releases its pin. A complete task needs no cancel. */
  cancel(): void {
    this.#pinned?.unpin(this.#result.compactRevision);
    this.#pinned = null;
  }

  /** The hash, once {@link step} has returned false. */
  get hash(): number {
    assert(this.#hashing?.isDone ?? true, "a hash is read when it is complete");
    return this.#result.hash;
  }

  get compactRevision(): number {
    return this.#result.compactRevision;
  }

  /** The revision that was hashed. */
  get revision(): number {
    return this.#result.revision;
  }
}

/** Hides the records that an open transaction has written. */
function upTo(revision: number, visitor: RecordVisitor): RecordVisitor {
  return {
    visit: (main, sub, isTombstone, bytes, start, end) =>
      main <= revision && visitor.visit(main, sub, isTombstone, bytes, start, end),
  };
}

/** Hides the empty records that raise the revision: they change no key (state.ts). */
function withoutBumps(visitor: RecordVisitor): RecordVisitor {
  return {
    visit: (main, sub, isTombstone, bytes, start, end) =>
      start === end || visitor.visit(main, sub, isTombstone, bytes, start, end),
  };
}

function loadCheckpoint(backend: Backend, read: CheckpointReader, log: Log): Checkpoint | null {
  try {
    return readCheckpoint(backend.storage, read);
  } catch (error) {
    if (!(error instanceof CheckpointMismatchError) && !(error instanceof KeyIndexCheckpointError)) throw error;
    log.warn("the checkpoint of the key index is not used", { error });
    return null;
  }
}
