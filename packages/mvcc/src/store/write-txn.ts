/**
 * The store's only write transaction. All its changes share one main revision and are numbered by sub revision in the
 * order in which they are made. Readers see none of them before `commit`; the transaction itself sees each at once.
 *
 *     begin ──▶ put / delete … ──▶ commit        without a change the revision stays as it is
 *
 * It may stay open over many turns, when millions of keys change: readers go on at the revision before, nothing is
 * sealed for storage, and no other transaction is opened meanwhile.
 *
 * There is no rollback. A change goes into the index and the record log as it is made, and a request that fails halfway
 * would leave half of it behind. So callers check everything that could refuse a request first, and then execute it.
 *
 * Hot: bench/store.ts. One object per store, reused; a put allocates nothing unless a lease is involved.
 */
import { assert, type SlicedWork, type WorkBudget } from "@quorate/platform";
import { StorageCorruptError } from "../backend/storage.ts";
import { NONE } from "../key-index/limits.ts";
import { NodeList } from "../key-index/revision-nodes.ts";
import { readingCost } from "./compare.ts";
import { recordSize, tombstoneSize, writeRecord, writeRecordAround, writeTombstone } from "./key-value.ts";
import { RangeWalk } from "./range-walk.ts";
import { isSingleKey } from "./requests.ts";
import type { StoreState } from "./state.ts";

/**
 * A transaction with more changes is not given to the listener as a list: to make a list of millions, and to go through
 * it, would take a turn of its own.
 */
export const LISTED_CHANGES_MAX = 8192;

/** Longer values are copied over several turns: a megabyte takes up to 4 ms where memory is new to the process. */
export const LONG_VALUE_BYTES: number = 1024 * 1024;
/** Copying this many bytes takes as long as changing a key. */
const COPIED_PER_KEY_BYTES = 2048;

/** The place in the record log that a long value is to be copied to. */
interface ValueTarget {
  buffer: Uint8Array;
  start: number;
}

/** The changes of one transaction in order; change `i` has sub revision `i`. Reused: valid during the call it is given to. */
export class ChangeList {
  readonly #state: StoreState;
  readonly #nodes = new NodeList();

  constructor(state: StoreState) {
    this.#state = state;
  }

  get length(): number {
    return this.#nodes.length;
  }

  /** The index node of the change; `Store.read` gives its record, which starts with the key. */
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

/** Told of every committed transaction that changed something, in order, before anything else happens to the store. */
export interface CommitListener {
  /** `changes` is borrowed until return. Must not write. */
  committed(revision: number, changes: ChangeList): void;
  /** The revision has more than {@link LISTED_CHANGES_MAX} changes: they are read from history. Must not write. */
  committedMany(revision: number): void;
  /** Called before a compaction at `revision`: what was before it cannot be read any more after this call. */
  compacting?(revision: number): void;
}

export class WriteTxn {
  readonly #state: StoreState;
  readonly #changes: ChangeList;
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
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Keys that existed when the transaction was opened. */
  get keyCountBefore(): number {
    return this.#keyCountBefore;
  }

  /**
   * The revision that reads within the transaction see, and that answers state: one more than the store's once
   * something changed.
   */
  get revision(): number {
    return this.#changeCount === 0 ? this.#state.revision : this.#state.revision + 1;
  }

  /** Counts bytes that had to be read or copied besides those that {@link put} writes, such as the previous value. */
  copied(sizeBytes: number): void {
    this.#copiedBytes += sizeBytes;
  }

  /**
   * The cost of all copying since the last call, in keys changed. It cannot be told from the requests, which may name
   * long values in few bytes.
   */
  takeCopied(): number {
    const cost = Math.floor(this.#copiedBytes / COPIED_PER_KEY_BYTES);
    this.#copiedBytes = 0;
    return cost;
  }

  /** For `Store.begin` and `Store.listen` only. */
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

  /** For `Store.compact` only. */
  compacting(revision: number): void {
    this.#listener?.compacting?.(revision);
  }

  /**
   * Sets a key, which must not be empty; key and value are copied. `lease` 0n detaches the key from its lease; a lease
   * that no longer exists is recorded but nothing is attached (only a put that keeps an old lease can name one).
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
   * {@link put} at a pace, for a value that may be very long. Key and value stay borrowed until it ends. Nobody sees
   * the record before it is complete: its revision is not committed, and nothing is sealed meanwhile.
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

  /** With `valueTarget` the value is not copied; instead `valueTarget` is pointed at the place for it. */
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
    const { index, backend, counts } = this.#state;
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
      // A request, or a turn, may bring very many values that are each just short enough to be copied at once.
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
    if (slot === NONE) slot = index.put(key, keyStart, keyEnd, main, sub, position, size, lease !== 0n);
    else index.putAt(slot, main, sub, position, size, lease !== 0n);
    if (lease !== 0n) index.cacheLease(index.newest(slot), lease);
    this.#changed(slot);
    const { createRevisionCache: creations } = this.#state;
    if (!isUpdate && !creations.isEmpty) creations.created(key.subarray(keyStart, keyEnd), slot, main);
    if (oldLease !== lease) this.#moveLease(key.subarray(keyStart, keyEnd), oldLease, lease);
  }

  /**
   * Deletes one key; false, and no change, if it does not exist. A caller that knows the key's lease passes it as
   * `lease`, which saves reading the record, perhaps from the disk.
   */
  delete(key: Uint8Array, keyStart: number, keyEnd: number, lease?: bigint): boolean {
    assert(this.#isOpen, "a delete is within a transaction");
    const slot = this.#state.index.find(key, keyStart, keyEnd);
    if (slot === NONE || !this.#state.index.isLive(slot)) return false;
    this.#tombstone(slot, lease ?? this.#leaseOf(slot));
    return true;
  }

  /**
   * Deletes the keys of a range in ascending order; returns how many there were. The nodes they had go to `previous`,
   * if given. `key` and `rangeEnd` stay borrowed to the end.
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

  /** Makes the changes visible, tells the listener, and returns the store's revision. */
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
    if (keyLength > this.#key.length) this.#key = new Uint8Array(2 * keyLength);
    const key = this.#key;
    index.copyKey(slot, key, 0);
    const size = tombstoneSize(keyLength);
    const span = backend.reserve(main, sub, true, size);
    const createRevision = index.createRevision(slot);
    writeTombstone(span.buffer, span.start, key, 0, keyLength);
    index.tombstone(slot, main, sub, span.position, size);
    this.#changed(slot);
    const { createRevisionCache: creations } = this.#state;
    if (!creations.isEmpty) creations.deleted(key.subarray(0, keyLength), createRevision, main);
    if (oldLease !== 0n) this.#moveLease(key.subarray(0, keyLength), oldLease, 0n);
  }

  /** The lease of a live key; 0n if it has none. */
  #leaseOf(slot: number): bigint {
    const { index } = this.#state;
    if (!index.hasLease(slot)) return 0n;
    const node = index.newest(slot);
    this.copied(index.sizeBytes(node));
    try {
      return this.#state.view(node).lease;
    } catch (error) {
      // A corrupt key can still be overwritten or deleted, which is how it is repaired.
      const { leases } = this.#state;
      if (!(error instanceof StorageCorruptError) || leases.leaseOf === undefined) throw error;
      const key = new Uint8Array(index.keyLength(slot));
      index.copyKey(slot, key, 0);
      return leases.leaseOf(key);
    }
  }

  /** A lease that does not exist has no keys attached: a restart found it missing and attached none. */
  #moveLease(key: Uint8Array, from: bigint, to: bigint): void {
    const { leases } = this.#state;
    if (from !== 0n && leases.exists(from)) leases.detach(from, key);
    if (to !== 0n && leases.exists(to)) leases.attach(to, key);
  }
}

/** Deleting a key takes as long as passing this many keys that no longer exist. */
const DELETED_KEY = 8;
/**
 * Copying this many bytes of a key, once out of the index and once into the tombstone, takes as long as passing a key.
 */
const KEY_BYTES_PER_STEP = 128;

/**
 * Finds the keys that a deletion of a range has to delete, a slice at a time: those of a slice are deleted before the
 * next is looked for.
 */
class DeleteRangeScan extends RangeWalk {
  /** Index slots of the live keys that the last step has found, in ascending order of the keys. */
  readonly slots: NodeList = new NodeList();

  /** Finds as many keys as the pace leaves time to delete, and takes that time from it; false if there are no more. */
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
