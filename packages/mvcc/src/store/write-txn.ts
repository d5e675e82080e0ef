/**
 * The store's single write transaction. Its changes share one main revision and get consecutive sub revisions. Readers
 * see none of them before `commit`, while the transaction sees its own changes immediately.
 *
 *     begin ──▶ put / delete … ──▶ commit        without a change, the revision stays the same
 *
 * When millions of keys change, the transaction may stay open over many event-loop turns. Meanwhile, reads see the
 * previous revision, none of its changes is flushed to storage, and no other transaction is opened.
 *
 * There is no rollback: each change goes directly into the index and the record buffer. Callers must therefore run
 * every check that could reject a request before they execute it.
 *
 * Hot path: see bench/store.ts. The object is reused, and a put allocates nothing unless a lease is involved.
 */
import { assert, type SlicedWork, type WorkBudget } from "@quorate/platform";
import { StorageCorruptError } from "../backend/storage.ts";
import { NONE } from "../key-index/limits.ts";
import { NodeList } from "../key-index/revision-nodes.ts";
import { readingCost } from "./compare.ts";
import { IndexTombstones } from "./index-tombstones.ts";
import { recordSize, tombstoneSize, writeRecord, writeRecordAround } from "./key-value.ts";
import { RangeWalk } from "./range-walk.ts";
import { isSingleKey } from "./requests.ts";
import type { StoreState } from "./state.ts";

/**
 * The maximum number of changes passed to the commit listener as a list. Building and iterating a list of millions
 * would block the event loop.
 */
export const LISTED_CHANGES_MAX = 8192;

/**
 * The size above which a value is copied over several event-loop turns. Copying a megabyte into untouched memory takes
 * up to 4 ms.
 */
export const LONG_VALUE_BYTES: number = 1024 * 1024;
/** Cost model: copying this many bytes takes as long as changing a key. */
const COPIED_PER_KEY_BYTES = 2048;

/** The location in the record buffer to which a long value must be copied. */
interface ValueTarget {
  buffer: Uint8Array;
  start: number;
}

/**
 * The changes of one transaction, where change `i` has sub revision `i`. The list is reused, and is valid only during
 * the listener's call.
 */
export class ChangeList {
  readonly #state: StoreState;
  readonly #nodes = new NodeList();

  constructor(state: StoreState) {
    this.#state = state;
  }

  get length(): number {
    return this.#nodes.length;
  }

  /** Returns the index node of change `i`. `Store.read` returns its record, which starts with the key. */
  node(i: number): number {
    return this.#nodes.nodes[i]!;
  }

  isTombstone(i: number): boolean {
    return this.#state.index.isTombstone(this.node(i));
  }

  push(node: number): void {
    this.#nodes.push(node);
  }

  clear(): void {
    this.#nodes.clear();
  }
}

/** Notified synchronously and in order of every committed transaction that changed something. */
export interface CommitListener {
  /** Called for a committed revision. `changes` is borrowed until return. Must not write to the store. */
  committed(revision: number, changes: ChangeList): void;
  /**
   * Called instead of `committed` for a revision with more than {@link LISTED_CHANGES_MAX} changes, which must be read
   * from history. Must not write to the store.
   */
  committedMany(revision: number): void;
  /** Called just before a compaction at `revision`. Earlier revisions are unreadable once this call returns. */
  compacting?(revision: number): void;
}

export class WriteTxn {
  readonly #state: StoreState;
  readonly #changes: ChangeList;
  readonly #tombstones: IndexTombstones;
  #changeCount = 0;
  /** Holds a copy of the key that is being deleted; grows as needed. */
  #key = new Uint8Array(256);
  #listener: CommitListener | null = null;
  #isOpen = false;
  #keyCountBefore = 0;
  #copiedBytes = 0;

  constructor(state: StoreState) {
    this.#state = state;
    this.#changes = new ChangeList(state);
    this.#tombstones = new IndexTombstones(state.index);
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** The number of keys that existed when the transaction was opened. */
  get keyCountBefore(): number {
    return this.#keyCountBefore;
  }

  /**
   * The revision that reads inside the transaction see and that responses report: the store's revision, plus one once
   * something has changed.
   */
  get revision(): number {
    return this.#changeCount === 0 ? this.#state.revision : this.#state.revision + 1;
  }

  /**
   * Adds `sizeBytes` of extra reading or copying, such as that of a key's previous value, to the transaction's
   * estimated cost. Do not include the bytes that {@link put} writes, because `put` adds those itself.
   */
  copied(sizeBytes: number): void {
    this.#copiedBytes += sizeBytes;
  }

  /**
   * Returns the estimated cost of the bytes that writes have read and copied since the last call, where changing one
   * key costs 1. The cost cannot be derived from request sizes, because a small request may refer to long values.
   */
  takeCopied(): number {
    const cost = Math.floor(this.#copiedBytes / COPIED_PER_KEY_BYTES);
    this.#copiedBytes = 0;
    return cost;
  }

  /**
   * Opens the transaction. Only `Store.begin` may call this method, and only `Store.listen` may call {@link listen}.
   */
  open(): void {
    assert(!this.#isOpen, "one write transaction at a time");
    this.#isOpen = true;
    this.#state.backend.isTxnOpen = true;
    this.#changes.clear();
    this.#changeCount = 0;
    this.#keyCountBefore = this.#state.index.liveKeyCount;
  }

  listen(listener: CommitListener): void {
    assert(this.#listener === null, "the store has only one commit listener");
    this.#listener = listener;
  }

  /** Notifies the commit listener of an imminent compaction at `revision`. Only `Store.compact` calls this. */
  compacting(revision: number): void {
    this.#listener?.compacting?.(revision);
  }

  /**
   * Sets a non-empty key. Key and value are copied. A `lease` of 0n detaches the key from its lease. A lease that does
   * not exist is stored in the record but not attached, which only a put with ignore_lease can cause.
   */
  put(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    lease: bigint,
  ): void {
    this.#put(key, keyStart, keyEnd, value, valueStart, valueEnd, lease, null);
  }

  /**
   * A {@link put} that is spread over several event-loop turns, for a value that may be very long. Key and value must
   * stay unchanged until the put finishes. The partly written record is never visible, because its revision is neither
   * committed nor flushed meanwhile.
   */
  *putIncrementally(key: Uint8Array, value: Uint8Array, lease: bigint, budget: WorkBudget): SlicedWork<void> {
    if (value.length <= LONG_VALUE_BYTES) return this.put(key, 0, key.length, value, 0, value.length, lease);
    const valueTarget: ValueTarget = { buffer: value, start: 0 };
    this.#put(key, 0, key.length, value, 0, value.length, lease, valueTarget);
    for (let start = 0; start < value.length; start += LONG_VALUE_BYTES) {
      if (budget.left <= 0) yield;
      const part = value.subarray(start, start + LONG_VALUE_BYTES);
      valueTarget.buffer.set(part, valueTarget.start + start);
      budget.left -= Math.ceil(part.length / COPIED_PER_KEY_BYTES);
    }
  }

  /**
   * Writes a put. If `valueTarget` is given, this method does not copy the value. It instead stores in `valueTarget`
   * the location to which the caller must copy the value.
   */
  #put(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    lease: bigint,
    valueTarget: ValueTarget | null,
  ): void {
    assert(this.#isOpen, "a put is within a transaction");
    assert(keyEnd > keyStart, "a key is not empty");
    const { index, backend, counts, rangeSizes } = this.#state;
    counts.puts++;
    counts.putBytes += keyEnd - keyStart + valueEnd - valueStart;
    const main = this.#state.revision + 1;
    const sub = this.#changeCount;
    let slot = index.find(key, keyStart, keyEnd);
    const isUpdate = slot !== NONE && index.isLive(slot);
    const createRevision = isUpdate ? index.createRevision(slot) : main;
    const version = isUpdate ? index.version(slot) + 1 : 1;
    const oldLease = isUpdate ? this.#leaseOf(slot) : 0n;

    const size = recordSize(keyEnd - keyStart, createRevision, main, version, valueEnd - valueStart, lease);
    const span = backend.reserve(main, sub, false, size);
    const { position, buffer, start } = span;
    if (valueTarget === null) {
      // Count the copied bytes toward the limit on work per event-loop turn. Each value here is short enough to copy in
      // one go, but one request or turn may contain many such values.
      this.#copiedBytes += size;
      const end = writeRecord(
        buffer,
        start,
        key,
        keyStart,
        keyEnd,
        createRevision,
        main,
        version,
        value,
        valueStart,
        valueEnd,
        lease,
      );
      assert(end === span.end, "a record fills its reserved space exactly");
    } else {
      const valueLength = valueEnd - valueStart;
      valueTarget.buffer = buffer;
      valueTarget.start = writeRecordAround(
        buffer,
        start,
        key,
        keyStart,
        keyEnd,
        createRevision,
        main,
        version,
        valueLength,
        lease,
      );
    }
    const liveBytesBefore = index.liveBytes;
    if (slot === NONE) slot = index.put(key, keyStart, keyEnd, main, sub, position, size, lease !== 0n);
    else index.putAt(slot, main, sub, position, size, lease !== 0n);
    if (lease !== 0n) index.cacheLease(index.newest(slot), lease);
    this.#changed(slot);
    if (!rangeSizes.isEmpty) rangeSizes.changed(key, keyStart, keyEnd, index.liveBytes - liveBytesBefore);
    const { createRevisionCache: creations } = this.#state;
    if (!isUpdate && !creations.isEmpty) creations.created(key.subarray(keyStart, keyEnd), slot, main);
    if (oldLease !== lease) this.#moveLease(key.subarray(keyStart, keyEnd), oldLease, lease);
  }

  /**
   * Deletes one key. Returns false, changing nothing, if the key does not exist. A caller that knows the key's lease
   * can pass it as `lease` to avoid reading the record, possibly from disk.
   */
  delete(key: Uint8Array, keyStart: number, keyEnd: number, lease?: bigint): boolean {
    assert(this.#isOpen, "a delete is within a transaction");
    const slot = this.#state.index.find(key, keyStart, keyEnd);
    if (slot === NONE || !this.#state.index.isLive(slot)) return false;
    this.#tombstone(slot, lease ?? this.#leaseOf(slot));
    return true;
  }

  /**
   * Deletes the keys of a range in ascending order and returns their count. If `previous` is given, each deleted key's
   * previous revision node is appended to it. `key` and `rangeEnd` are borrowed until the delete finishes.
   */
  *deleteRange(
    key: Uint8Array,
    rangeEnd: Uint8Array,
    previous: NodeList | null,
    budget: WorkBudget,
  ): SlicedWork<number> {
    assert(this.#isOpen, "a delete is within a transaction");
    const { index } = this.#state;
    if (isSingleKey(rangeEnd)) {
      const slot = index.find(key, 0, key.length);
      if (slot === NONE || !index.isLive(slot)) return 0;
      previous?.push(index.newest(slot));
      this.#tombstone(slot, this.#leaseOf(slot));
      return 1;
    }
    const toDelete = new DeleteRangeScan(index, key, rangeEnd);
    let deleted = 0;
    for (;;) {
      const isPaused = toDelete.step(budget);
      const { nodes: slots, length } = toDelete.slots;
      for (let i = 0; i < length; i++) {
        const slot = slots[i]!;
        previous?.push(index.newest(slot));
        this.#tombstone(slot, this.#leaseOf(slot));
      }
      deleted += length;
      if (!isPaused) return deleted;
      yield;
    }
  }

  /** Makes the changes visible, notifies the listener, and returns the store's revision. */
  commit(): number {
    assert(this.#isOpen, "a commit ends an open transaction");
    this.#isOpen = false;
    this.#state.backend.isTxnOpen = false;
    if (this.#changeCount === 0) return this.#state.revision;
    const revision = ++this.#state.revision;
    this.#state.lastSub = this.#changeCount - 1;
    if (this.#changeCount <= LISTED_CHANGES_MAX) this.#listener?.committed(revision, this.#changes);
    else this.#listener?.committedMany(revision);
    return revision;
  }

  #changed(slot: number): void {
    this.#changeCount++;
    if (this.#changeCount <= LISTED_CHANGES_MAX) this.#changes.push(this.#state.index.newest(slot));
  }

  #tombstone(slot: number, oldLease: bigint): void {
    const { index, backend } = this.#state;
    this.#state.counts.deletes++;
    const main = this.#state.revision + 1;
    const sub = this.#changeCount;
    const keyLength = index.keyLength(slot);
    const size = tombstoneSize(keyLength);
    const createRevision = index.createRevision(slot);
    const position = backend.appendTombstone(main, sub, size, slot, this.#tombstones);
    const liveBytesBefore = index.liveBytes;
    index.tombstone(slot, main, sub, position, size);
    this.#changed(slot);

    const { createRevisionCache: creations, rangeSizes } = this.#state;
    if (creations.isEmpty && rangeSizes.isEmpty && oldLease === 0n) return;

    if (keyLength > this.#key.length) this.#key = new Uint8Array(2 * keyLength);
    const key = this.#key.subarray(0, index.copyKey(slot, this.#key, 0));
    if (!rangeSizes.isEmpty) rangeSizes.changed(key, 0, key.length, index.liveBytes - liveBytesBefore);
    if (!creations.isEmpty) creations.deleted(key, createRevision, main);
    if (oldLease !== 0n) this.#moveLease(key, oldLease, 0n);
  }

  /** Returns the lease ID of a live key, or 0n if it has none. */
  #leaseOf(slot: number): bigint {
    const { index } = this.#state;
    if (!index.hasLease(slot)) return 0n;
    const node = index.newest(slot);
    this.copied(index.sizeBytes(node));
    try {
      return this.#state.view(node).lease;
    } catch (error) {
      // Fall back to the lease registry, so that a key with a corrupt record can be repaired by overwriting or deleting
      // it.
      const { leases } = this.#state;
      if (!(error instanceof StorageCorruptError) || leases.leaseOf === undefined) throw error;
      const key = new Uint8Array(index.keyLength(slot));
      index.copyKey(slot, key, 0);
      return leases.leaseOf(key);
    }
  }

  /**
   * Moves a key from one lease to another. A lease that does not exist is skipped, just as a restart attaches no keys
   * to a missing lease.
   */
  #moveLease(key: Uint8Array, from: bigint, to: bigint): void {
    const { leases } = this.#state;
    if (from !== 0n && leases.exists(from)) leases.detach(from, key);
    if (to !== 0n && leases.exists(to)) leases.attach(to, key);
  }
}

/** Cost model: deleting a key takes as long as skipping this many already deleted keys. */
const DELETED_KEY = 8;
/**
 * Cost model: copying this many key bytes, out of the index and into the tombstone, takes as long as skipping one key.
 */
const KEY_BYTES_PER_STEP = 128;

/**
 * Finds the live keys of a range delete, one batch at a time. Each batch of keys is deleted before the scan continues.
 */
class DeleteRangeScan extends RangeWalk {
  /** The IDs (slots) in the key index of the live keys that the last call to `step` found, in ascending key order. */
  readonly slots: NodeList = new NodeList();

  /**
   * Finds the next keys to delete. `budget` limits the work per event-loop turn. This method finds as many keys as the
   * budget allows, and subtracts the cost of deleting them from the budget. Returns false at the end of the range.
   */
  step(budget: WorkBudget): boolean {
    this.slots.clear();
    this.allow(budget.left * DELETED_KEY);
    const isPaused = this.walk();
    budget.left = this.left / DELETED_KEY;
    return isPaused;
  }

  override visit(slot: number): boolean {
    if (this.left <= 0) return this.pause(slot);
    const { index } = this;
    if (!index.isLive(slot)) {
      this.left--;
      return true;
    }
    this.left -= DELETED_KEY + Math.floor(index.keyLength(slot) / KEY_BYTES_PER_STEP);
    // Detaching a key from its lease means reading its record, perhaps from the disk.
    if (index.hasLease(slot)) this.left -= readingCost(index.sizeBytes(index.newest(slot)));
    this.slots.push(slot);
    return true;
  }
}
