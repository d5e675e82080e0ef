/**
 * In-memory Storage, for tests. A {@link MemoryImage} plays the role of the disk: it changes only
 * when a commit completes and survives `crash()`, and a new MemoryStorage over the same image simulates a reopen. The
 * caller controls when a commit completes (`step` or `schedule`), so runs are deterministic.
 *
 * A commit reads its batch only on completion, the latest moment allowed, so that tests catch buffers that are reused
 * too early.
 */
import { assert, BrokenInvariant } from "@quorate/platform";
import { firstNotBefore } from "@quorate/platform/binary-search";
import { FRAME_HEADER_BYTES, FrameView } from "../record-frame.ts";
import type { SnapshotTarget } from "../snapshot-file.ts";
import {
  type RecordSpan,
  type RecordVisitor,
  type Storage,
  type StorageBatch,
  StorageFailedError,
  type Table,
} from "../storage.ts";
import { withoutRuns } from "../tombstone-runs.ts";

export interface MemoryStorageOptions {
  /** The state of the simulated disk. Default: empty. */
  image?: MemoryImage;
  /**
   * Decides when a commit, defragmentation or close completes, for example `queueMicrotask`; must not call `complete`
   * synchronously. Default: when {@link MemoryStorage.step} is called.
   */
  schedule?: (complete: () => void) => void;
}

export class MemoryStorage implements Storage {
  readonly image: MemoryImage;
  readonly #schedule: ((complete: () => void) => void) | null;
  /** Pending operations in FIFO order. They run one at a time, as on the worker thread of a real storage. */
  readonly #queue: (() => void)[] = [];
  #isClosed = false;
  #isCommitting = false;
  #nextFailure: Error | null = null;
  #failure: StorageFailedError | null = null;

  constructor(options: MemoryStorageOptions = {}) {
    this.image = options.image ?? new MemoryImage();
    this.#schedule = options.schedule ?? null;
  }

  get(table: Table, key: Uint8Array): Uint8Array | undefined {
    this.#assertOpen();
    return this.image.table(table).get(hex(key))?.slice();
  }

  scan(table: Table, visit: (key: Uint8Array, value: Uint8Array) => void): void {
    this.#assertOpen();
    const entries = this.image.table(table);
    // The keys are stored as lowercase hex strings, which sort in the same order as the key bytes.
    for (const name of [...entries.keys()].sort()) visit(Buffer.from(name, "hex"), entries.get(name)!.slice());
  }

  readRecord(main: number, sub: number, isTombstone: boolean, span: RecordSpan): boolean {
    this.#assertOpen();
    const records = this.image.records;
    const record = records[firstAtOrAfter(records, main, sub)];
    if (record === undefined || record.main !== main || record.sub !== sub || record.isTombstone !== isTombstone) {
      return false;
    }
    span.buffer = record.bytes;
    span.start = 0;
    span.end = record.bytes.length;
    span.position = -1;
    return true;
  }

  scanRecords(main: number, sub: number, visitor: RecordVisitor): void {
    this.#assertOpen();
    const records = this.image.records;
    for (let i = firstAtOrAfter(records, main, sub); i < records.length; i++) {
      const record = records[i]!;
      if (!visitor.visit(record.main, record.sub, record.isTombstone, record.bytes, 0, record.bytes.length)) return;
    }
  }

  commit(batch: StorageBatch, done: (error: Error | null) => void): void {
    this.#assertOpen();
    assert(!this.#isCommitting, "one commit at a time");
    this.#isCommitting = true;
    this.#enqueue(() => {
      this.#isCommitting = false;
      if (this.#failure === null && this.#nextFailure !== null) {
        this.#failure = new StorageFailedError("commit", this.#nextFailure.message);
        this.#failure.cause = this.#nextFailure;
      }
      if (this.#failure === null) this.image.apply(batch);
      done(this.#failure);
    });
  }

  shouldFetch(): boolean {
    return false;
  }

  fetchRecord(): boolean {
    return false;
  }

  sizeBytes(): number {
    return this.image.sizeBytes;
  }

  sizeInUseBytes(): number {
    return this.image.sizeInUseBytes;
  }

  tableBytes(): number {
    return this.image.tableBytes;
  }

  diskBytes(): number {
    return this.image.sizeBytes;
  }

  defragment(done: (error: Error | null) => void): void {
    this.#assertOpen();
    this.#enqueue(() => {
      this.image.compact();
      done(null);
    });
  }

  /** Not supported: there is no disk to write a snapshot to. */
  writeSnapshot(): never {
    throw new BrokenInvariant("an in-memory storage cannot write snapshots");
  }

  /** Does nothing: in-memory commits hold no resources. */
  releaseIdleResources(): void {}

  close(done: (error: Error | null) => void): void {
    this.#assertOpen();
    this.#enqueue(() => {
      this.#isClosed = true;
      done(null);
    });
  }

  /**
   * Completes the oldest pending operation, or returns false if there is none. Not allowed with the `schedule` option.
   */
  step(): boolean {
    assert(this.#schedule === null, "operations complete either manually or by schedule, not both");
    return this.#completeFirst();
  }

  /** Makes the next commit fail with this cause. Neither that commit nor any later one changes the image. */
  failNextCommit(cause: Error): void {
    this.#nextFailure = cause;
  }

  /**
   * Simulates a process crash: pending operations never complete, no callback runs, and no method may be called
   * afterwards.
   */
  crash(): void {
    this.#isClosed = true;
    this.#queue.length = 0;
  }

  #enqueue(work: () => void): void {
    this.#queue.push(work);
    if (this.#queue.length === 1) this.#schedule?.(this.#scheduled);
  }

  readonly #scheduled = (): void => {
    this.#completeFirst();
    if (this.#queue.length > 0) this.#schedule?.(this.#scheduled);
  };

  #completeFirst(): boolean {
    const work = this.#queue[0];
    if (work === undefined) return false;
    // Remove the operation from the queue only after it has run, so that any operation that it enqueues is not
    // scheduled twice.
    work();
    this.#queue.shift();
    return true;
  }

  #assertOpen(): void {
    assert(!this.#isClosed, "the storage is open");
  }
}

interface StoredRecord {
  readonly main: number;
  readonly sub: number;
  readonly isTombstone: boolean;
  readonly bytes: Uint8Array;
}

/**
 * The contents of the simulated disk. Like a real file, it shrinks only when it is defragmented, not when records are
 * removed.
 */
export class MemoryImage implements SnapshotTarget {
  /** The stored records, in ascending revision order. */
  records: StoredRecord[] = [];
  readonly #tables = new Map<Table, Map<string, Uint8Array>>();
  #sizeBytes = 0;
  #recordBytes = 0;
  #tableBytes = 0;

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get sizeInUseBytes(): number {
    return this.#recordBytes + this.#tableBytes;
  }

  get tableBytes(): number {
    return this.#tableBytes;
  }

  /** Returns a table's rows, keyed by the lowercase hex of their keys. */
  table(table: Table): Map<string, Uint8Array> {
    let entries = this.#tables.get(table);
    if (entries === undefined) {
      entries = new Map();
      this.#tables.set(table, entries);
    }
    return entries;
  }

  apply(batch: StorageBatch): void {
    this.#add(withoutRuns(batch));
    this.#drop(batch.drops);
    for (const change of batch.changes) {
      const entries = this.table(change.table);
      const name = hex(change.key);
      const old = entries.get(name);
      if (old !== undefined) this.#tableBytes -= change.key.length + old.length;
      if (change.value === null) entries.delete(name);
      else {
        entries.set(name, Buffer.from(change.value));
        this.#tableBytes += change.key.length + change.value.length;
      }
    }
    this.#sizeBytes = Math.max(this.#sizeBytes, this.sizeInUseBytes);
  }

  /** Adds a record from a snapshot. Its revision must be greater than all previous ones. */
  addRecord(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    const record = { main, sub, isTombstone, bytes: Uint8Array.from(bytes.subarray(start, end)) };
    this.records.push(record);
    this.#recordBytes += RECORD_KEY_BYTES + record.bytes.length;
    this.#sizeBytes = Math.max(this.#sizeBytes, this.sizeInUseBytes);
  }

  /** Adds a table row from a snapshot. Its key must not exist yet. */
  addRow(table: Table, key: Uint8Array, value: Uint8Array): void {
    this.table(table).set(hex(key), Uint8Array.from(value));
    this.#tableBytes += key.length + value.length;
    this.#sizeBytes = Math.max(this.#sizeBytes, this.sizeInUseBytes);
  }

  compact(): void {
    this.#sizeBytes = this.sizeInUseBytes;
  }

  #add(batch: StorageBatch): void {
    let added = 0;
    for (const region of batch.regions) {
      const frames = new FrameView(region.shared);
      for (let at = region.start; at < region.end; at = frames.next(at)) {
        const main = frames.main(at);
        const sub = frames.sub(at);
        const last = this.records[this.records.length - 1];
        assert(
          last === undefined || last.main < main || (last.main === main && last.sub < sub),
          "new records are greater than the stored ones",
        );
        const start = at + FRAME_HEADER_BYTES;
        // Copy into a plain Uint8Array: slice() of a Buffer over shared memory would still be shared.
        const bytes = Uint8Array.from(frames.bytes.subarray(start, start + frames.sizeBytes(at)));
        this.records.push({ main, sub, isTombstone: frames.isTombstone(at), bytes });
        this.#recordBytes += RECORD_KEY_BYTES + bytes.length;
        added++;
      }
    }
    assert(added === batch.recordCount, "the batch counts its records");
  }

  #drop(drops: Float64Array): void {
    if (drops.length === 0) return;
    const dropped = new Set<string>();
    for (let i = 0; i < drops.length; i += 2) dropped.add(`${drops[i]}/${drops[i + 1]}`);
    this.records = this.records.filter((record) => {
      const isDropped = dropped.has(`${record.main}/${record.sub * 2 + (record.isTombstone ? 1 : 0)}`);
      if (isDropped) this.#recordBytes -= RECORD_KEY_BYTES + record.bytes.length;
      return !isDropped;
    });
  }
}

const RECORD_KEY_BYTES = 17;

function hex(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString("hex");
}

/** Returns the index of the first record with a revision >= (main, sub). */
function firstAtOrAfter(records: readonly StoredRecord[], main: number, sub: number): number {
  return firstNotBefore(records, (record) => record.main < main || (record.main === main && record.sub < sub));
}
