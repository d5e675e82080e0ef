/**
 * The replicated key-value store: revisions, transactions, ranges, compaction and hashes, on top of the key index and
 * the backend. It is synchronous and deterministic: its results depend only on the applied entries, so all members that
 * have applied the same entries have the same state.
 *
 *            requests                 commits
 *     member ────────▶  Store  ────────────────▶ watch
 *                      ╱  │   ╲
 *              KeyIndex   │    LeaseRegistry
 *              (memory)   │    (lessor)
 *                      Backend ──▶ Storage
 *                      (records, write-behind)
 *
 * The member applies entries (`put`, `deleteRange`, `txn`, `begin`, `compact`), serves reads (`get`, `range`), and
 * drives `compactionStep` and hashes when it is idle. `watch/` reads history. The store is single-threaded and not
 * reentrant.
 *
 * Invariants:
 * - The revision increases by exactly one for each transaction that changes something, and never otherwise.
 * - A request is rejected before its first change or not at all.
 * - compactRevision ≤ any readable revision ≤ revision.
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
import type { KeyIndex } from "../key-index/key-index.ts";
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
import type { RangeSizes } from "./range-sizes.ts";
import { ReadTxn } from "./read-txn.ts";
import type { DeleteRangeInput, PutInput, RangeInput, TxnInput } from "./requests.ts";
import { CompactedError, FutureRevisionError } from "./requests.ts";
import type { LeaseRegistry } from "./state.ts";
import { type OperationCounts, StoreState } from "./state.ts";
import { StoreOpening } from "./store-opening.ts";
import { type DeleteRangeResult, Executor, type PutResult, type TxnResult } from "./txn.ts";
import { type CommitListener, WriteTxn } from "./write-txn.ts";

export interface StoreOptions {
  /** A newly created backend, with no unflushed changes. */
  backend: Backend;
  /** The lease registry, with its leases restored but no keys attached yet. */
  leases: LeaseRegistry;
  log: Log;
  /**
   * Reads a checkpoint: a saved copy of the key index. Default: none, and the index is rebuilt from all records. A
   * checkpoint that does not match the records is logged and ignored.
   */
  checkpoint?: CheckpointReader | undefined;
  /**
   * A rebuild of the key index that has begun on a copy of the storage's records. The store takes it over and continues
   * it, and ignores `checkpoint`. Default: none.
   */
  restore?: IndexRestore | undefined;
  /** The number of records indexed per scan. Default 10000. */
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
   * Opens the store from the records in storage, at startup or when installing a snapshot. Requeues an interrupted
   * compaction.
   */
  static open(options: StoreOptions): Store {
    const opening = Store.startOpening(options);
    while (opening.step(options.restoreChunkRecords ?? RESTORE_CHUNK_RECORDS)) {
      // Call `step` until the store is open.
    }
    return opening.store;
  }

  /**
   * An incremental {@link open}: call `step` on the result until it returns false, then read its `store`. Nothing else
   * may use the backend or the lease registry meanwhile. The operation can be abandoned at any time without cleanup.
   * The checkpoint (the saved copy of the key index), if any, is read in full within this call.
   */
  static startOpening(options: StoreOptions): StoreOpening<Store> {
    const { backend, leases, log } = options;
    assert(backend.unflushedCount === 0, "a store is opened on what is in storage");
    const { checkpoint } = options;
    const restore = options.restore ?? new IndexRestore(checkpoint && loadCheckpoint(backend, checkpoint, log));
    const state = new StoreState(restore.index, restore.bumps, backend, leases, log);
    const store = new Store(state);
    store.#compactor.restore();
    return new StoreOpening(store, state, restore);
  }

  /** The main revision of the newest transaction; 1 for a store that was never written to. */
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

  /** The number of keys that exist at {@link revision}. */
  get keyCount(): number {
    return this.#write.isOpen ? this.#write.keyCountBefore : this.#state.index.liveKeyCount;
  }

  get rangeSizes(): RangeSizes {
    return this.#state.rangeSizes;
  }

  get backend(): Backend {
    return this.#state.backend;
  }

  get counts(): OperationCounts {
    return this.#state.counts;
  }

  /** Registers the listener for all future commits. There can be only one. */
  listen(listener: CommitListener): void {
    this.#write.listen(listener);
  }

  // Writing.

  /** Opens the write transaction, which `commit` closes. The same object is reused for every transaction. */
  begin(): WriteTxn {
    this.#write.open();
    return this.#write;
  }

  /**
   * Executes a put that passed `checkPut`. Throws LeaseNotFoundError or KeyNotFoundError before changing anything.
   * `respond` is false if another member answers the client, in which case the result has no records.
   */
  put(put: PutInput, respond = true): PutResult {
    return this.#executor.put(put, respond);
  }

  /**
   * A {@link put} that is spread over several event-loop turns, for values longer than LONG_VALUE_BYTES. The caller
   * must follow the same rules as for {@link deleteRangeIncrementally}.
   */
  putIncrementally(put: PutInput, respond: boolean, budget: WorkBudget): SlicedWork<PutResult> {
    return this.#executor.putIncrementally(put, respond, budget);
  }

  deleteRange(deleteRange: DeleteRangeInput, respond = true): DeleteRangeResult {
    const budget = unlimitedBudget();
    return runToCompletion(this.#executor.deleteRange(deleteRange, respond, budget), budget);
  }

  /**
   * A {@link deleteRange} that is spread over several event-loop turns. While it is paused, reads see the previous
   * revision, and the caller must not write, compact or call `Backend.applied`. The caller must run the delete to
   * completion, or discard the whole store.
   */
  deleteRangeIncrementally(
    deleteRange: DeleteRangeInput,
    respond: boolean,
    budget: WorkBudget,
  ): SlicedWork<DeleteRangeResult> {
    return this.#executor.deleteRange(deleteRange, respond, budget);
  }

  /**
   * Executes a txn that passed `checkTxn`. The txn may be read-only. Throws LeaseNotFoundError, KeyNotFoundError,
   * CompactedError or FutureRevisionError before changing anything. `respond` is false if another member answers the
   * client, and ranges are then not evaluated and no records returned. `respond` affects nothing else, because all
   * members must apply and reject exactly the same requests.
   */
  txn(txn: TxnInput, respond = true): TxnResult {
    return this.#executor.txn(txn, respond);
  }

  /**
   * A {@link txn} that is spread over several event-loop turns, for any txn for which `isShortTxn` is false. The caller
   * must follow the same rules as for {@link deleteRangeIncrementally}. Any rejection is thrown before the first
   * change.
   */
  txnIncrementally(txn: TxnInput, respond: boolean, budget: WorkBudget): SlicedWork<TxnResult> {
    return this.#executor.txnIncrementally(txn, respond, budget);
  }

  /**
   * Returns the estimated cost of the bytes that write operations have read and copied since the last call of this
   * method. The unit is the cost of changing one key. See {@link WriteTxn.takeCopied}.
   */
  takeCopied(): number {
    return this.#write.takeCopied();
  }

  /** True while a write transaction is open. Its changes are invisible to reads. */
  get isWriting(): boolean {
    return this.#write.isOpen;
  }

  // Read methods. The records that they return are valid only until compaction next runs, unless the caller protects
  // their revision with `pin`.

  /**
   * Looks up one key at `revision` (0 or less means the current one), and sets `span` to the location of the key's
   * record. The bytes are valid until the next call to the store. Returns false if the key does not exist. Throws
   * CompactedError or FutureRevisionError. Hot path: see bench/store.ts.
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
   * Prefetches the key's current record from disk without blocking the thread; see Storage.shouldFetch. Returns false
   * if no fetch is needed, and otherwise calls `done` later.
   */
  fetch(key: Uint8Array, keyStart: number, keyEnd: number, done: () => void): boolean {
    const { index, backend, revision } = this.#state;
    const slot = index.find(key, keyStart, keyEnd);
    const node = slot === NONE ? NONE : index.nodeAt(slot, revision);
    return node !== NONE && backend.fetch(index.position(node), index.main(node), index.sub(node), done);
  }

  /** Returns the uncompacted versions of one key. Throws CompactedError or FutureRevisionError. */
  versions(input: VersionsInput): KeyVersions {
    return versionsOf(this.#state, input);
  }

  /** Evaluates a range that passed `checkRange`. Throws CompactedError or FutureRevisionError. */
  range(range: RangeInput): RangeResult {
    return evaluateRange(this.#state, this.#state.revision, range);
  }

  /**
   * An incremental {@link range}: call `step` on the returned scan until it returns false. If the first call does not
   * finish the scan, protect the scan's `readRevision` from compaction by calling {@link pin} in the same event-loop
   * turn. If `isCounted` is false, the scan may stop as soon as it has found more keys than the limit. The result's
   * `count` is then exact only if its `more` flag is false. Throws CompactedError or FutureRevisionError.
   */
  startRange(range: RangeInput, isCounted = true): RangeScan {
    const { revision } = this.#state;
    return new RangeScan(this.#state, revision, readRevision(this.#state, revision, range.revision), range, isCounted);
  }

  /**
   * Like {@link startRange}, for the next part of a read that is served in parts. The caller must have protected the
   * read's revision from compaction with {@link pin}. Works even if a compaction beyond that revision has been accepted
   * since.
   */
  startNextRange(range: RangeInput, isCounted: boolean): RangeScan {
    assert(this.#compactor.isPinned(range.revision), "the revision is pinned");
    return new RangeScan(this.#state, this.#state.revision, range.revision, range, isCounted);
  }

  /** Starts an incremental txn that passed `isReadOnlyTxn`. The rules of {@link startRange} apply. */
  startReadTxn(txn: TxnInput): ReadTxn {
    return new ReadTxn(this.#state, txn);
  }

  /**
   * Prevents compaction from removing data visible at `revision` until `unpin` is called. Reads and responses that span
   * event-loop turns need this protection. A compaction beyond `revision` is still accepted, and new reads below its
   * compact revision are then rejected. Throws FutureRevisionError if the store has not reached `revision`. Throws
   * CompactedError if `revision` is compacted and no existing pin protects it.
   */
  pin(revision: number): void {
    const { revision: current } = this.#state;
    if (revision > current || !this.#compactor.isPinned(revision)) this.#state.checkReadable(revision);
    this.#compactor.pin(revision);
  }

  unpin(revision: number): void {
    this.#compactor.unpin(revision);
  }

  /**
   * The number of revision pins, which reads and responses in progress hold to keep compaction from removing their
   * data.
   */
  get pinCount(): number {
    return this.#compactor.pinCount;
  }

  /**
   * Reads the record of one revision of a key (a node in the key index), and sets `span` to the location of its bytes.
   * The record may be a tombstone. The bytes are valid until the next call to the store.
   */
  read(node: number, span: RecordSpan): void {
    this.#state.read(node, span);
  }

  /**
   * Visits every stored change from (revision, sub) on, in ascending order, until the visitor returns false. `sub` lets
   * a reader resume in the middle of a revision. The visitor may read the index but must not call the store. The
   * history is complete from the compact revision on. Throws CompactedError for an earlier revision, unless {@link pin}
   * has protected that revision from compaction.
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
   * Looks up the prev_kv of a change at `revision`: sets `span` to the location of the key's record as of `revision -
   * 1`. Returns false if the key did not exist then or that revision is compacted.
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

  /** Returns and resets the cost of reads at old revisions, as the number of key revisions traversed. */
  takeStepsBack(): number {
    return this.#state.index.takeStepsBack();
  }

  // Compaction.

  /**
   * Schedules a compaction. Reads below `revision` are rejected from now on, and their records are removed in the
   * background. Throws CompactedError or FutureRevisionError before changing anything.
   */
  compact(revision: number): void {
    assert(!this.#write.isOpen, "a compaction is not part of a transaction");
    this.#compactor.check(revision);
    this.#write.compacting(revision);
    this.#compactor.accept(revision);
  }

  /** The number of records written since the store was opened, including tombstones. */
  get writtenRecords(): number {
    return this.#state.backend.writtenRecords;
  }

  /**
   * Continues the pending compaction, for about as long as processing `budget` small records takes. Returns true if
   * more work can be done now. Returns false if the compaction is finished, or must wait for a read in progress at an
   * older revision, or for the flush of a large delete. Call this only between Raft entries, because it marks all changes so far as ready to flush, under
   * the current applied index.
   *
   * With `mayWait`, the compaction leaves most of its work to storage's thread. The caller must then let that thread's
   * responses arrive between steps (see {@link isCompactionWaiting}).
   */
  compactionStep(budget: number, mayWait = false): boolean {
    assert(!this.#write.isOpen, "compaction steps come between transactions");
    return this.#compactor.step(budget, mayWait);
  }

  /** True if a compaction step would do nothing, because storage's thread has yet to read records or end a flush. */
  get isCompactionWaiting(): boolean {
    return this.#compactor.isWaiting;
  }

  /**
   * True if the pending compaction cannot proceed, because some records that it has to keep are unreadable. The work is
   * retried when the next compaction is accepted.
   */
  get isCompactionStuck(): boolean {
    return this.#compactor.isStuck;
  }

  /** The revision of the last compaction that has finished, and so has freed its memory; -1 if there was none. */
  get finishedCompactRevision(): number {
    return this.#compactor.finishedRevision;
  }

  /** Number of compactions that were accepted and are not finished. */
  get pendingCompactions(): number {
    return this.#compactor.jobCount;
  }

  /**
   * Calls the waiter once all pending compactions have finished, or immediately if there are none. At that point the
   * removal of the compacted records has not yet been flushed to storage.
   */
  whenCompacted(waiter: CompactionWaiter): void {
    this.#compactor.whenDone(waiter);
  }

  // Hashes.

  /**
   * Starts HashKV at `revision` (0 means the current one): call `step` on the result until it returns false, or cancel
   * it. If a compaction at that revision has already computed a hash, the result is that hash, with the compact
   * revision that applied then. Later compactions are blocked until the hash is complete. Throws CompactedError or
   * FutureRevisionError.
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

  /** Starts etcd's Hash over all tables in storage. It covers only durable data, so flush first. */
  startTablesHash(): TablesHashing {
    return new TablesHashing(this.#state.backend.storage);
  }

  // Saving the key index as a checkpoint file.

  /**
   * Starts writing a checkpoint: a saved copy of the key index, which spares the next startup from reading every
   * record. Call `step` on the result until it returns false, or cancel it. The checkpoint reflects this moment,
   * regardless of later writes. It is usable only once storage has everything applied so far, so rename the file into
   * place after the next flush.
   *
   * Returns null in three cases:
   * - A compaction is pending, which takes priority. A compaction that is stuck on unreadable records does not count.
   * - Nothing was ever written.
   * - A snapshot restore has bumped the revision, which a checkpoint cannot represent.
   */
  startCheckpoint(write: CheckpointWriter): CheckpointTask | null {
    const isCompacting = this.#compactor.jobCount > 0 && !this.#compactor.isStuck;
    if (isCompacting || !this.#state.bumps.isEmpty) return null;
    const header = checkpointHeader(this.#state, this.#compactor.finishedRevision);
    return header === null ? null : new CheckpointTask(this.#state, this.#compactor, header, write);
  }
}

/** A HashKV computation in progress. */
export class HashTask {
  readonly #result: KvHash;
  readonly #hashing: KvHashing | null;
  /**
   * The compactor that this task has told to hold back later compactions until the hash is complete; null once the task
   * has released that hold.
   */
  #pinned: Compactor | null;

  constructor(result: KvHash, hashing: KvHashing | null, pins: Compactor | null) {
    this.#result = result;
    this.#hashing = hashing;
    this.#pinned = pins;
    pins?.pin(result.compactRevision);
  }

  /** Hashes about `budget` records. Returns false when the hash is complete. */
  step(budget: number): boolean {
    if (this.#hashing?.step(budget)) return true;
    this.cancel();
    return false;
  }

  /** Abandons the hash, so that the compactions that it was holding back can proceed. Not needed after completion. */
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

/**
 * Wraps a record visitor so that the scan stops after `revision`. This hides the records of a write transaction that is
 * still open.
 */
function upTo(revision: number, visitor: RecordVisitor): RecordVisitor {
  return {
    visit: (main, sub, isTombstone, bytes, start, end) =>
      main <= revision && visitor.visit(main, sub, isTombstone, bytes, start, end),
  };
}

/** Wraps a visitor so that it skips revision bumps, which are empty records that change no key (state.ts). */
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
