/**
 * Holds the applied state: readable at once from memory, and made durable a little later, in batches that end between
 * entries. The store, the lessor, auth and membership write into it while entries are applied. The member decides when
 * to flush, and cuts the log only up to `flushedIndex`.
 *
 *     append, drop, put ──▶ open ──applied(index)──▶ sealed ──flush──▶ in flight ──done──▶ storage
 *                          this entry              whole entries       one batch
 *
 * Invariants:
 *  - a batch holds all effects of the entries up to its index, nothing of later ones, and that index and term
 *    themselves. So after a crash storage is exactly the state at `flushedIndex`, and no entry is applied twice or left
 *    out;
 *  - a record leaves memory only when storage has it, so every record is readable at every moment;
 *  - a dropped record is hidden from scans at once, whether storage still has it or not;
 *  - after a failed flush nothing is flushed again: the system may take pages that it failed to write for clean, so
 *    another sync could succeed without them. Reading and applying go on until the member ends. A flush that found the volume
 *    full has not failed in this sense: its batch is sealed again, and is part of the next one.
 */
import { assert, copyBytes } from "@quorate/platform";
import { CompactedRevisionList } from "./compacted-revision-list.ts";
import { RecordBuffer } from "./record-buffer.ts";
import { RevisionMetadataTable } from "./revision-metadata.ts";
import {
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

export interface BackendOptions {
  storage: Storage;
  /** Size of the record log's pieces, a multiple of 8. Default 1 MiB. */
  chunkBytes?: number;
  /** Memory for records that storage already has, in whole chunks. Default 64 MiB. */
  cacheBytes?: number;
}

const DEFAULT_CHUNK_BYTES = 1024 * 1024;
const DEFAULT_CACHE_BYTES = 64 * 1024 * 1024;

/** An entry with more records than this has deleted keys that existed: no request brings so many. */
const LARGE_ENTRY_RECORDS = 250_000;

/** Keys of the table "meta", as etcd has them: 8 bytes, big-endian. */
const CONSISTENT_INDEX: Uint8Array = Buffer.from("consistent_index");
const TERM: Uint8Array = Buffer.from("term");

export class Backend {
  readonly storage: Storage;
  readonly revisionMetadata: RevisionMetadataTable;
  /** True while a transaction is open, perhaps for many turns: nothing may be sealed. Set by the store. */
  isTxnOpen = false;
  readonly #recordBuffer: RecordBuffer;
  readonly #reserved = new RecordSpan();
  readonly #merging: MergingVisitor;

  #openChanges = new TableChanges();
  #sealedChanges = new TableChanges();
  /** Records dropped since the last flush began; the first #sealedDrops belong to whole entries. */
  #drops = new CompactedRevisionList();
  #sealedDrops = 0;
  readonly #unreadableDrops: UnreadableDrop[] = [];
  #recordCount = 0;
  #writtenRecords = 0;
  #sealedRecordCount = 0;
  #sealedPosition = 0;
  /** Bytes of large entries that are sealed but not being flushed yet. */
  #sealedLargeBytes = 0;

  #appliedIndex: number;
  #appliedTerm: number;
  #flushedIndex: number;
  #flushedTerm: number;

  #isFlushing = false;
  #flushingDrops = new CompactedRevisionList();
  #flushingChangeCount = 0;
  #flushingChangeBytes = 0;
  #flushingRecordCount = 0;
  #flushingLargeBytes = 0;
  #hasFailed = false;
  #isScanning = false;

  constructor(options: BackendOptions) {
    this.storage = options.storage;
    this.revisionMetadata = new RevisionMetadataTable(options.storage);
    this.#recordBuffer = new RecordBuffer(
      options.chunkBytes ?? DEFAULT_CHUNK_BYTES,
      options.cacheBytes ?? DEFAULT_CACHE_BYTES,
    );
    this.#merging = new MergingVisitor(this);
    this.#flushedIndex = this.#storedNumber(CONSISTENT_INDEX);
    this.#flushedTerm = this.#storedNumber(TERM);
    this.#appliedIndex = this.#flushedIndex;
    this.#appliedTerm = this.#flushedTerm;
  }

  /** Index of the last entry whose effects are complete here. */
  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  get appliedTerm(): number {
    return this.#appliedTerm;
  }

  /** Index of the last entry whose effects are durable in storage: the log may be cut up to it. */
  get flushedIndex(): number {
    return this.#flushedIndex;
  }

  get flushedTerm(): number {
    return this.#flushedTerm;
  }

  get isFlushing(): boolean {
    return this.#isFlushing;
  }

  /** Records, drops and table changes that are not durable yet, those in flight included. */
  get unflushedCount(): number {
    return this.#recordCount + this.#flushingRecordCount + this.#unflushedDrops + this.unflushedChanges;
  }

  get #unflushedDrops(): number {
    return this.#drops.length + this.#flushingDrops.length + this.#unreadableDrops.length;
  }

  /** Records added since the backend was made. */
  get writtenRecords(): number {
    return this.#writtenRecords;
  }

  /** Records dropped since the last flush began, which the next one removes from storage. */
  get pendingDrops(): number {
    return this.#drops.length;
  }

  /** Table changes that are not durable yet. */
  get unflushedChanges(): number {
    return this.#openChanges.count + this.#sealedChanges.count + this.#flushingChangeCount;
  }

  /** Memory that everything not durable yet takes. */
  get unflushedBytes(): number {
    return (
      this.#recordBuffer.endPosition -
      this.#recordBuffer.flushedPosition +
      this.#unflushedDrops * DROP_BYTES +
      this.#openChanges.sizeBytes +
      this.#sealedChanges.sizeBytes +
      this.#flushingChangeBytes
    );
  }

  /**
   * The part of {@link unflushedBytes} that belongs to entries which each deleted very many keys. It is in memory
   * already, so making other writes wait until it is flushed would gain nothing.
   */
  get largeEntryBytes(): number {
    return this.#sealedLargeBytes + this.#flushingLargeBytes + this.#openLargeBytes;
  }

  get #openLargeBytes(): number {
    const openRecords = this.#recordCount - this.#sealedRecordCount;
    return openRecords > LARGE_ENTRY_RECORDS ? this.#recordBuffer.endPosition - this.#sealedPosition : 0;
  }

  /** Size of the storage as it is told to clients: never less than what is in use. */
  sizeBytes(): number {
    return Math.max(this.storage.sizeBytes(), this.sizeInUseBytes());
  }

  /** Bytes of the storage in use, with everything that is not durable yet. */
  sizeInUseBytes(): number {
    return this.storage.sizeInUseBytes() + this.unflushedBytes;
  }

  /** Copies the record into memory; returns its position. Revisions ascend strictly. */
  append(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): number {
    const span = this.reserve(main, sub, isTombstone, end - start);
    copyBytes(bytes, start, end, span.buffer, span.start);
    return span.position;
  }

  /**
   * Adds a record whose `sizeBytes` bytes the caller writes into the span itself, before it calls anything else here. Only a
   * put's long value may be written later, while the backend is held: its place is neither moved nor sealed until then. The
   * span is one reused object, valid until the next reserve or append.
   */
  reserve(main: number, sub: number, isTombstone: boolean, sizeBytes: number): RecordSpan {
    assert(!this.#isScanning, "nothing is added during a scan");
    this.#recordBuffer.reserve(main, sub, isTombstone, sizeBytes, this.#reserved);
    this.#recordCount += 1;
    this.#writtenRecords += 1;
    return this.#reserved;
  }

  /** Removes a record for a compaction: scans no longer show it, and the next batch removes it from storage. */
  drop(main: number, sub: number, isTombstone: boolean): void {
    assert(!this.#isScanning, "nothing is dropped during a scan");
    this.#drops.add(main, sub, isTombstone);
  }

  /**
   * Removes the records that a StorageDamagedError has named, for a compaction that keeps none of them. Call it between entries. Scans
   * that come to them fail until the next batch is durable.
   */
  dropUnreadable(drop: UnreadableDrop): void {
    assert(!this.isTxnOpen && !this.#isScanning, "unreadable records are dropped between entries");
    this.#unreadableDrops.push(drop);
  }

  /**
   * Sets a key of a small table; null removes it. Key and value are copied.
   * @throws TableKeySizeError
   */
  put(table: Table, key: Uint8Array, value: Uint8Array | null): void {
    if (key.length === 0 || key.length > TABLE_KEY_BYTES_MAX) throw new TableKeySizeError(table, key.length);
    this.#openChanges.put(table, key, value);
  }

  /**
   * Seals everything before this call as the effects of the entries up to `index`. Must be called after every entry,
   * whatever came of it. Work between entries, such as a slice of a compaction, is sealed by repeating the current
   * index.
   */
  applied(index: number, term: number): void {
    assert(!this.isTxnOpen, "only whole entries are sealed");
    assert(index >= this.#appliedIndex, "the applied index never goes back");
    assert(term >= this.#appliedTerm, "the applied term never goes back");
    this.#appliedIndex = index;
    this.#appliedTerm = term;
    this.#sealedLargeBytes += this.#openLargeBytes;
    this.#sealedPosition = this.#recordBuffer.endPosition;
    this.#sealedRecordCount = this.#recordCount;
    this.#sealedDrops = this.#drops.length;
    if (this.#openChanges.count > 0) this.#sealedChanges.mergeFrom(this.#openChanges);
  }

  /**
   * Points `span` at the record, in memory if it is still held at `position`, else as read from storage. Borrowed until
   * the next call of any method here. The record must exist.
   */
  read(position: number, main: number, sub: number, isTombstone: boolean, span: RecordSpan): void {
    // Storage lends one buffer: the record read would overwrite the one that the visitor is looking at.
    assert(!this.#isScanning, "nothing is read during a scan");
    if (position >= 0 && this.#recordBuffer.read(position, main, sub, isTombstone, span)) return;
    assert(this.storage.readRecord(main, sub, isTombstone, span), "a record that left memory is in storage");
  }

  /** As Storage.fetchRecord, for a record that may still be in memory at `position`. */
  fetch(position: number, main: number, sub: number, done: () => void): boolean {
    return position < this.#recordBuffer.firstPosition && this.storage.fetchRecord(main, sub, done);
  }

  /**
   * Shows the visitor all records from (main, sub) on, ascending, each once, until it returns false. Synchronous; a
   * caller may stop and go on from the next revision any time later. The bytes are borrowed until `visit` returns.
   * `visit` must not call anything here.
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

  /** Whether a compaction dropped the record, so that storage may still have it but scans must not show it. */
  isDropped(main: number, sub: number, isTombstone: boolean): boolean {
    return this.#drops.has(main, sub, isTombstone) || this.#flushingDrops.has(main, sub, isTombstone);
  }

  /**
   * Starts one durable commit of everything up to the last `applied`. One at a time. `done` is never called
   * synchronously; after an error the process should end, and every later flush reports the same error. After a
   * {@link StorageFullError} everything is as before the call.
   */
  flush(done: (error: Error | null) => void): void {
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
    const changes = this.#sealedChanges;
    this.revisionMetadata.takeChanges((key, value) => changes.put("stamps", key, value));
    const unreadableDrops = this.#unreadableDrops.splice(0);
    const hasDrops = this.#sealedDrops > 0 || unreadableDrops.length > 0;
    // Without changes the batch is empty, and storage completes it without touching the disk.
    if (this.#sealedRecordCount > 0 || hasDrops || changes.count > 0 || this.#isAppliedAhead()) {
      changes.put("meta", CONSISTENT_INDEX, bigEndian64(index));
      if (term > 0) changes.put("meta", TERM, bigEndian64(term));
    }

    this.#flushingDrops = this.#takeSealedDrops();
    this.#flushingChangeCount = changes.count;
    this.#flushingChangeBytes = changes.sizeBytes;
    this.#flushingRecordCount = this.#sealedRecordCount;
    this.#flushingLargeBytes = this.#sealedLargeBytes;
    this.#sealedLargeBytes = 0;
    this.#recordCount -= this.#sealedRecordCount;
    this.#sealedRecordCount = 0;
    this.#sealedChanges = new TableChanges();

    const batch = {
      regions: this.#recordBuffer.regionsBefore(position),
      recordCount: this.#flushingRecordCount,
      drops: this.#flushingDrops.toPairs(),
      unreadableDrops,
      changes: changes.toArray(),
    };
    this.storage.commit(batch, (error) => {
      this.#isFlushing = false;
      if (error instanceof StorageFullError) {
        this.#unreadableDrops.unshift(...unreadableDrops);
        this.#requeueBatch(changes);
        done(error);
        return;
      }
      if (error !== null) {
        // The batch stays counted and readable: it is still in memory alone, and will never be flushed.
        this.#hasFailed = true;
        done(error);
        return;
      }
      this.#recordBuffer.flushedTo(position);
      this.#flushedIndex = index;
      this.#flushedTerm = term;
      this.#clearBatch();
      done(null);
    });
  }

  /** Puts the batch in flight, whose table changes these are, in front of what was sealed since. */
  #requeueBatch(changes: TableChanges): void {
    changes.mergeFrom(this.#sealedChanges);
    this.#sealedChanges = changes;
    this.#sealedDrops += this.#flushingDrops.length;
    this.#flushingDrops.append(this.#drops);
    this.#drops = this.#flushingDrops;
    this.#recordCount += this.#flushingRecordCount;
    this.#sealedRecordCount += this.#flushingRecordCount;
    this.#sealedLargeBytes += this.#flushingLargeBytes;
    this.#clearBatch();
  }

  #clearBatch(): void {
    this.#flushingDrops = new CompactedRevisionList();
    this.#flushingChangeCount = 0;
    this.#flushingChangeBytes = 0;
    this.#flushingRecordCount = 0;
    this.#flushingLargeBytes = 0;
  }

  #isAppliedAhead(): boolean {
    return this.#appliedIndex !== this.#flushedIndex || this.#appliedTerm !== this.#flushedTerm;
  }

  #takeSealedDrops(): CompactedRevisionList {
    const count = this.#sealedDrops;
    this.#sealedDrops = 0;
    if (count < this.#drops.length) return this.#drops.takeFirst(count);
    const all = this.#drops;
    this.#drops = new CompactedRevisionList();
    return all;
  }

  #storedNumber(key: Uint8Array): number {
    const value = this.storage.get("meta", key);
    if (value === undefined) return 0;
    assert(value.length === 8, "a stored index or term has 8 bytes");
    const view = new DataView(value.buffer, value.byteOffset, 8);
    const number = view.getUint32(0) * 0x1_0000_0000 + view.getUint32(4);
    assert(Number.isSafeInteger(number), "a stored index or term is below 2^53");
    return number;
  }
}

const EMPTY_BATCH: StorageBatch = { regions: [], recordCount: 0, drops: new Float64Array(0), changes: [] };

/** Memory that one drop takes in a batch. */
const DROP_BYTES = 16;

/**
 * Joins storage and memory in one scan. Storage may already show records of the batch in flight, which memory shows as
 * well. So the part from storage ends before the first record that is not flushed.
 */
class MergingVisitor implements RecordVisitor {
  readonly #backend: Backend;
  #visitor: RecordVisitor | null = null;
  #limit = { main: Number.POSITIVE_INFINITY, sub: 0 };
  /** True once the caller's visitor has ended the scan. */
  isEnded = false;

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  begin(visitor: RecordVisitor, recordBuffer: RecordBuffer): void {
    this.#visitor = visitor;
    this.isEnded = false;
    if (!recordBuffer.firstUnflushed(this.#limit)) this.startMemoryPhase();
  }

  /** Lifts the limit, for the part of the scan that comes from memory. */
  startMemoryPhase(): void {
    this.#limit.main = Number.POSITIVE_INFINITY;
    this.#limit.sub = 0;
  }

  end(): void {
    this.#visitor = null;
  }

  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    if (main > this.#limit.main || (main === this.#limit.main && sub >= this.#limit.sub)) return false;
    if (this.#backend.isDropped(main, sub, isTombstone)) return true;
    if (this.#visitor!.visit(main, sub, isTombstone, bytes, start, end)) return true;
    this.isEnded = true;
    return false;
  }
}

function bigEndian64(value: number): Uint8Array {
  const bytes = new Uint8Array(8);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, Math.floor(value / 0x1_0000_0000));
  view.setUint32(4, value >>> 0);
  return bytes;
}

/**
 * Pending changes of the small tables, the last one of each key. Keys and values are copied, because the caller may
 * reuse its memory.
 */
class TableChanges {
  readonly #byKey = new Map<string, TableChange>();
  #sizeBytes = 0;

  get count(): number {
    return this.#byKey.size;
  }

  /** Bytes of keys and values held. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  put(table: Table, key: Uint8Array, value: Uint8Array | null): void {
    // Not slice(): a Buffer's slice is a view of the same memory.
    this.#set({ table, key: new Uint8Array(key), value: value === null ? null : new Uint8Array(value) });
  }

  /** Takes over all changes of `newer`, which replace those of the same keys here, and empties it. */
  mergeFrom(newer: TableChanges): void {
    for (const change of newer.#byKey.values()) this.#set(change);
    newer.#byKey.clear();
    newer.#sizeBytes = 0;
  }

  toArray(): TableChange[] {
    return [...this.#byKey.values()];
  }

  #set(change: TableChange): void {
    const name = nameOf(change);
    const old = this.#byKey.get(name);
    if (old !== undefined) this.#sizeBytes -= sizeOf(old);
    this.#byKey.set(name, change);
    this.#sizeBytes += sizeOf(change);
  }
}

/** Table names hold no slash, so the first one ends the table; latin1 keeps every byte of the key apart. */
function nameOf(change: TableChange): string {
  const { table, key } = change;
  return `${table}/${Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString("latin1")}`;
}

function sizeOf(change: TableChange): number {
  return change.key.length + (change.value === null ? 0 : change.value.length);
}
