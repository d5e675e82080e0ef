/**
 * The write-behind layer for applied state. Changes are readable from memory immediately and become durable later, in
 * batches that end on Raft entry boundaries. The store, lessor, auth and membership write here while entries are
 * applied. The member decides when to flush, and truncates the WAL only up to `flushedIndex`.
 *
 *     append, drop, put ──▶ open ──applied(index)──▶ sealed ──flush──▶ in flight ──done──▶ storage
 *                          this entry              whole entries       one batch
 *
 * Invariants:
 * - A batch contains all effects of the entries up to its index, no effects of later entries, and that index and term.
 *   After a crash, storage is therefore exactly the state at `flushedIndex`, and no entry is applied twice or skipped.
 * - A record is evicted from memory only after it is in storage, so every record is always readable.
 * - A large delete keeps its tombstones as runs (record-frame.ts), whose keys are read from the key index. A tombstone
 *   is never read after it was dropped, and is not dropped while a flush may read it.
 * - A dropped record is hidden from scans immediately, even while it is still in storage.
 * - A failed flush is never retried: the OS may mark the unwritten pages clean, so a second fsync could succeed without
 *   them. Reads and applies continue until the member exits. A full disk is the exception: that batch is requeued and
 *   becomes part of the next one.
 */

import { assert, copyBytes } from "@quorate/platform";
import { DropQueue } from "./drop-queue.ts";
import { MergingVisitor } from "./merging-visitor.ts";
import { RecordBuffer } from "./record-buffer.ts";
import { readBigEndian64, writeBigEndian64 } from "./revision-key.ts";
import { RevisionMetadataTable } from "./revision-metadata.ts";
import {
  type DeletedKeys,
  RecordSpan,
  type RecordVisitor,
  type Storage,
  type StorageBatch,
  StorageFullError,
  TABLE_KEY_BYTES_MAX,
  type Table,
  type TableChange,
  TableKeySizeError,
  type UnreadableDrop,
} from "./storage.ts";
import { TableQueue } from "./table-queue.ts";

export interface BackendOptions {
  storage: Storage;
  /** The chunk size of the record buffer, in bytes; a multiple of 8. Default 1 MiB. */
  chunkBytes?: number;
  /** The memory for caching flushed records, in bytes, used in whole chunks. Default 64 MiB. */
  cacheBytes?: number;
  /**
   * The bytes of tombstones that are copied into the record buffer between two flushes. Further ones are kept as runs,
   * which saves memory and costs the event loop time during the flush. Default 1 MiB.
   */
  copiedTombstoneBytes?: number;
}

const DEFAULT_CHUNK_BYTES = 1024 * 1024;
const DEFAULT_CACHE_BYTES = 64 * 1024 * 1024;
const DEFAULT_COPIED_TOMBSTONE_BYTES = 1024 * 1024;

/** Keys in the table "meta". As in etcd, their values are 8-byte big-endian integers. */
const CONSISTENT_INDEX: Uint8Array = Buffer.from("consistent_index");
const TERM: Uint8Array = Buffer.from("term");

export class Backend {
  readonly storage: Storage;
  readonly revisionMetadata: RevisionMetadataTable;
  /**
   * True while a write transaction is open, which may span many event-loop turns. Meanwhile no changes may be sealed
   * (marked as ready to flush). Set by the store.
   */
  isTxnOpen = false;
  readonly #recordBuffer: RecordBuffer;
  readonly #reserved = new RecordSpan();
  readonly #merging: MergingVisitor;

  readonly #tables = new TableQueue();
  readonly #drops = new DropQueue();
  #recordCount = 0;
  #writtenRecords = 0;
  #sealedRecordCount = 0;
  #sealedPosition = 0;
  readonly #copiedTombstoneBytesMax: number;
  /** The bytes of the tombstones that were copied into the record buffer since the last flush began. */
  #copiedTombstoneBytes = 0;
  /** Running totals of the sizes of the tombstones in runs: all that were added, sealed and flushed. */
  readonly #runBytes = { added: 0, sealed: 0, flushed: 0 };

  #appliedIndex: number;
  #appliedTerm: number;
  #flushedIndex: number;
  #flushedTerm: number;

  #isFlushing = false;
  #flushingRecordCount = 0;
  #hasFailed = false;
  #isScanning = false;

  constructor(options: BackendOptions) {
    this.storage = options.storage;
    this.revisionMetadata = new RevisionMetadataTable(options.storage);
    this.#recordBuffer = new RecordBuffer(
      options.chunkBytes ?? DEFAULT_CHUNK_BYTES,
      options.cacheBytes ?? DEFAULT_CACHE_BYTES,
    );
    this.#copiedTombstoneBytesMax = options.copiedTombstoneBytes ?? DEFAULT_COPIED_TOMBSTONE_BYTES;
    this.#merging = new MergingVisitor(this.#drops);
    this.#flushedIndex = this.#storedNumber(CONSISTENT_INDEX);
    this.#flushedTerm = this.#storedNumber(TERM);
    this.#appliedIndex = this.#flushedIndex;
    this.#appliedTerm = this.#flushedTerm;
  }

  /** The index of the last fully applied Raft entry. */
  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  get appliedTerm(): number {
    return this.#appliedTerm;
  }

  /**
   * The index of the last Raft entry whose effects are durable in storage. The WAL may be truncated up to this index.
   */
  get flushedIndex(): number {
    return this.#flushedIndex;
  }

  get flushedTerm(): number {
    return this.#flushedTerm;
  }

  get isFlushing(): boolean {
    return this.#isFlushing;
  }

  /**
   * The number of changes that are not yet durable: new records, removals of compacted records, and metadata table
   * changes. Includes the batch being flushed.
   */
  get unflushedCount(): number {
    return this.#recordCount + this.#flushingRecordCount + this.unflushedDrops + this.unflushedChanges;
  }

  /** The number of compacted records whose removal is not yet durable. Their disk space cannot be reclaimed before. */
  get unflushedDrops(): number {
    return this.#drops.count;
  }

  /** The number of records added since the backend was created. */
  get writtenRecords(): number {
    return this.#writtenRecords;
  }

  /**
   * The number of records that compaction has dropped since the last flush began. The next flush removes these records
   * from storage.
   */
  get pendingDrops(): number {
    return this.#drops.waitingCount;
  }

  /** The number of table changes that are not yet durable. */
  get unflushedChanges(): number {
    return this.#tables.count;
  }

  /** The memory used by all changes that are not yet durable, in bytes. */
  get unflushedBytes(): number {
    const recordBytes = this.#recordBuffer.endPosition - this.#recordBuffer.flushedPosition;
    return recordBytes + this.#drops.sizeBytes + this.#tables.sizeBytes;
  }

  /** What those changes will add to storage, uncompressed. Unlike {@link unflushedBytes}, it has the keys of runs. */
  get unstoredBytes(): number {
    return this.unflushedBytes + this.#runBytes.added - this.#runBytes.flushed;
  }

  /** Returns the database size reported to clients, which is never less than the size in use. */
  sizeBytes(): number {
    return Math.max(this.storage.sizeBytes(), this.sizeInUseBytes());
  }

  /** Returns the database size in use, including changes that are not yet durable. */
  sizeInUseBytes(): number {
    return this.storage.sizeInUseBytes() + this.unstoredBytes;
  }

  /** Copies the record into the record buffer and returns its position. Revisions must be strictly ascending. */
  append(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): number {
    const span = this.reserve(main, sub, isTombstone, end - start);
    copyBytes(bytes, start, end, span.buffer, span.start);
    return span.position;
  }

  /**
   * Adds a record of `sizeBytes` to the in-memory buffer, and returns the memory range (span) into which the caller
   * writes the record's bytes. The span object is reused, and is valid until the next `reserve` or `append`.
   *
   * The caller must fill the span before its next call to the backend. Only a put's long value may be written later, at
   * any time while the transaction is open. That is safe because the memory is neither moved nor flushed until the
   * transaction ends.
   */
  reserve(main: number, sub: number, isTombstone: boolean, sizeBytes: number): RecordSpan {
    this.#countRecord();
    this.#recordBuffer.reserve(main, sub, isTombstone, sizeBytes, this.#reserved);
    return this.#reserved;
  }

  /**
   * Adds the tombstone of a key, which takes `sizeBytes`, and returns its position. `keys` supplies its bytes, now or
   * at any time until it is dropped, and must be the same object in every call.
   */
  appendTombstone(main: number, sub: number, sizeBytes: number, keyId: number, keys: DeletedKeys): number {
    this.#copiedTombstoneBytes += sizeBytes;
    if (this.#copiedTombstoneBytes <= this.#copiedTombstoneBytesMax) {
      const { buffer, start, position } = this.reserve(main, sub, true, sizeBytes);
      keys.copyTombstone(keyId, buffer, start);
      return position;
    }

    this.#countRecord();
    this.#runBytes.added += sizeBytes;
    return this.#recordBuffer.addToRun(main, sub, sizeBytes, keyId, keys);
  }

  #countRecord(): void {
    assert(!this.#isScanning, "nothing is added during a scan");
    this.#recordCount += 1;
    this.#writtenRecords += 1;
  }

  /** True if the flush in progress may still read the keys of tombstones up to this revision, which must not be dropped. */
  readsDeletedKeys(revision: number): boolean {
    if (!this.#isFlushing || this.#recordBuffer.unflushedKeys === undefined) return false;

    const first = { main: 0, sub: 0 };
    return this.#recordBuffer.firstUnflushed(first) && first.main <= revision;
  }

  /** Removes a compacted record. Scans skip it immediately, and the next batch removes it from storage. */
  drop(main: number, sub: number, isTombstone: boolean): void {
    assert(!this.#isScanning, "nothing is dropped during a scan");
    this.#drops.add(main, sub, isTombstone);
  }

  /**
   * Removes corrupt records without reading them. Used when a StorageCorruptError has reported the records and a
   * compaction would discard all of them anyway. Must be called between Raft entries. Scans that reach the records fail
   * until the next flush is durable.
   */
  dropUnreadable(drop: UnreadableDrop): void {
    assert(!this.isTxnOpen && !this.#isScanning, "unreadable records are dropped between entries");
    this.#drops.addUnreadable(drop);
  }

  /**
   * Sets a key in a metadata table; a null value deletes the key. Key and value are copied.
   * @throws TableKeySizeError
   */
  put(table: Table, key: Uint8Array, value: Uint8Array | null): void {
    if (key.length === 0 || key.length > TABLE_KEY_BYTES_MAX) throw new TableKeySizeError(table, key.length);
    this.#tables.open.put(table, key, value);
  }

  /** Returns the table changes since the last call of {@link applied}, or null if there are none. */
  openChanges(): readonly TableChange[] | null {
    const { open } = this.#tables;
    return open.count === 0 ? null : [...open];
  }

  /**
   * Seals all changes so far: marks them as the complete effects of the Raft entries up to `index`, ready to flush.
   * Must be called after every entry, whatever its outcome. To seal work done between entries, such as part of a
   * compaction, call this method again with the current index.
   */
  applied(index: number, term: number): void {
    assert(!this.isTxnOpen, "only whole entries are sealed");
    assert(index >= this.#appliedIndex, "the applied index never goes back");
    assert(term >= this.#appliedTerm, "the applied term never goes back");
    this.#appliedIndex = index;
    this.#appliedTerm = term;
    this.#sealedPosition = this.#recordBuffer.endPosition;
    this.#sealedRecordCount = this.#recordCount;
    this.#runBytes.sealed = this.#runBytes.added;
    this.#drops.seal();
    this.#tables.seal();
  }

  /**
   * Finds a record and sets `span` to the location of its bytes. The record is taken from the in-memory buffer if it is
   * still there at `position`, and is otherwise read from storage. The bytes are valid until the next call to the
   * backend. The record must exist.
   */
  read(position: number, main: number, sub: number, isTombstone: boolean, span: RecordSpan): void {
    // Storage reuses one read buffer, so a read would overwrite the record that the scan's visitor is using.
    assert(!this.#isScanning, "nothing is read during a scan");
    if (position >= 0 && this.#recordBuffer.read(position, main, sub, isTombstone, span)) return;
    assert(this.storage.readRecord(main, sub, isTombstone, span), "a record that left memory is in storage");
  }

  /** True if the record at this position is still in the in-memory buffer. */
  isInMemory(position: number): boolean {
    return position >= this.#recordBuffer.firstPosition;
  }

  /**
   * Prefetches a record from disk like Storage.fetchRecord, unless the record is still in the in-memory buffer at
   * `position`.
   */
  fetch(position: number, main: number, sub: number, done: () => void): boolean {
    return !this.isInMemory(position) && this.storage.fetchRecord(main, sub, done);
  }

  /**
   * Visits each record from (main, sub) on, in ascending order, until the visitor returns false. The scan is
   * synchronous; a caller may stop and later resume at the next revision. The bytes are borrowed until `visit` returns.
   * `visit` must not call the backend.
   */
  scanRecords(main: number, sub: number, visitor: RecordVisitor): void {
    assert(!this.#isScanning, "scans do not nest");
    this.#isScanning = true;
    try {
      const merging = this.#merging;
      merging.begin(visitor, this.#recordBuffer);
      this.storage.scanRecords(main, sub, merging);
      if (!merging.isEnded) {
        merging.startMemoryPhase();
        this.#recordBuffer.scanUnflushed(main, sub, merging);
      }
    } finally {
      this.#merging.end();
      this.#isScanning = false;
    }
  }

  /** True if a compaction dropped the record. Storage may still contain it, but scans must skip it. */
  isDropped(main: number, sub: number, isTombstone: boolean): boolean {
    return this.#drops.has(main, sub, isTombstone);
  }

  /**
   * Starts a durable commit of everything up to the last `applied` call. Only one flush may run at a time, and `done`
   * is never called synchronously. A {@link StorageFullError} leaves the state as it was before the call. After any
   * other error the process should exit, and every later flush reports the same error.
   *
   * @param liveBytes The size of the store's live records, by which the cache is sized. Default: the cache's maximum.
   */
  flush(done: (error: Error | null) => void, liveBytes?: number): void {
    assert(!this.#isFlushing, "one flush at a time");
    assert(!this.#isScanning, "no flush during a scan");
    this.#isFlushing = true;
    if (this.#hasFailed) {
      this.storage.commit(EMPTY_BATCH, (error) => {
        this.#isFlushing = false;
        assert(error !== null, "storage commits nothing after a failure");
        done(error);
      });
      return;
    }

    const index = this.#appliedIndex;
    const term = this.#appliedTerm;
    const position = this.#sealedPosition;
    const runBytes = this.#runBytes.sealed;
    const changes = this.#tables.beginFlush();
    this.revisionMetadata.takeChanges((key, value) => changes.put("stamps", key, value));
    // If nothing changed, the batch stays empty and storage completes it without disk I/O.
    if (this.#sealedRecordCount > 0 || this.#drops.hasSealed || changes.count > 0 || this.#isAppliedAhead()) {
      changes.put("meta", CONSISTENT_INDEX, bigEndian64(index));
      if (term > 0) changes.put("meta", TERM, bigEndian64(term));
    }

    this.#flushingRecordCount = this.#sealedRecordCount;
    this.#copiedTombstoneBytes = 0;
    this.#recordCount -= this.#sealedRecordCount;
    this.#sealedRecordCount = 0;

    const batch = {
      regions: this.#recordBuffer.regionsBefore(position),
      recordCount: this.#flushingRecordCount,
      deletedKeys: this.#recordBuffer.unflushedKeys,
      ...this.#drops.beginFlush(),
      changes,
    };
    this.storage.commit(batch, (error) => {
      this.#isFlushing = false;
      if (error instanceof StorageFullError) {
        this.#requeueBatch();
        done(error);
        return;
      }
      if (error !== null) {
        // The flush failed permanently. Its batch stays readable in memory and still counts as unflushed, because the
        // batch will never reach storage.
        this.#hasFailed = true;
        done(error);
        return;
      }
      this.#recordBuffer.flushedTo(position, liveBytes);
      this.#runBytes.flushed = runBytes;
      this.#flushedIndex = index;
      this.#flushedTerm = term;
      this.#flushingRecordCount = 0;
      this.#drops.flushed();
      this.#tables.flushed();
      done(null);
    });
  }

  /** Returns everything up to the last `applied` call that is not durable, even if its flush is running or has failed. */
  unflushedBatch(): StorageBatch {
    const changes = this.#tables.unflushed();
    changes.put("meta", CONSISTENT_INDEX, bigEndian64(this.#appliedIndex));
    changes.put("meta", TERM, bigEndian64(this.#appliedTerm));
    return {
      regions: this.#recordBuffer.regionsBefore(this.#sealedPosition),
      recordCount: this.#flushingRecordCount + this.#sealedRecordCount,
      deletedKeys: this.#recordBuffer.unflushedKeys,
      drops: this.#drops.unflushed(),
      changes,
    };
  }

  /** Puts the batch that could not be flushed back in the flush queue, ahead of all newer changes. */
  #requeueBatch(): void {
    this.#tables.requeue();
    this.#drops.requeue();
    this.#recordCount += this.#flushingRecordCount;
    this.#sealedRecordCount += this.#flushingRecordCount;
    this.#flushingRecordCount = 0;
  }

  #isAppliedAhead(): boolean {
    return this.#appliedIndex !== this.#flushedIndex || this.#appliedTerm !== this.#flushedTerm;
  }

  #storedNumber(key: Uint8Array): number {
    const value = this.storage.get("meta", key);
    if (value === undefined) return 0;
    assert(value.length === 8, "a stored index or term has 8 bytes");
    const number = readBigEndian64(value, 0);
    assert(Number.isSafeInteger(number), "a stored index or term is below 2^53");
    return number;
  }
}

const EMPTY_BATCH: StorageBatch = { regions: [], recordCount: 0, drops: new Float64Array(0), changes: [] };

function bigEndian64(value: number): Uint8Array {
  const bytes = new Uint8Array(8);
  writeBigEndian64(bytes, 0, value);
  return bytes;
}
