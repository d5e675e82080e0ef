/**
 * The creation orders that are known ({@link CreationOrder}), by their prefixes. They answer ranges that want the first or
 * the last key created under a prefix: the owner of a lock, or the key that the next client in the queue waits for.
 *
 *     range under "l/", one key by creation ─┬─ known ──▶ answered
 *                                            └─ not ────▶ all keys looked at ─▶ if many: as much work again to learn their order
 *     put or delete of "l/5" ─▶ updates the order of "l/", and of other known prefixes of the key
 *
 * What is known only saves time: the answers are the same without it. Only prefixes that end in a slash can be known.
 * So a changed key finds its orders in one pass over its first bytes, by their hash up to each slash.
 */
import { SortOrder, SortTarget } from "@quorate/api";
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { ROWS_PER_KEY, RowSort, Rows } from "./incremental-merge-sort.ts";
import { RangeWalk } from "./range-walk.ts";
import type { RangeInput } from "./requests.ts";

/** An order is learnt when a request without it has looked at this many keys. */
export const BUILD_KEYS_MIN = 256;
/**
 * Most places in all orders together, at some 40 bytes each; beyond it the orders go that were not asked for longest.
 */
const ENTRIES_MAX = 100_000;
/** Memory for an order without keys, in places. */
const ENTRIES_PER_ORDER = 16;
/** Most keys of an order when it is learnt, so that several orders have room; it may grow beyond later. */
const BUILD_KEYS_MAX: number = ENTRIES_MAX / 4;
/** Longer prefixes, and those with more slashes, cannot be known, so that the cost of a change has a bound. */
const PREFIX_BYTES_MAX = 1024;
const SLASHES_MAX = 16;
const SLASH = 0x2f;

/** The hash is FNV-1a. */
const HASH_START: number = 0x811c9dc5 | 0;
const HASH_FACTOR = 0x01000193;

export class CreateRevisionCache {
  readonly #index: KeyIndex;
  /**
   * Orders by the hash of their prefixes; of two with equal hashes the newer stays. Sorted by use, the last used last.
   */
  readonly #orders = new Map<number, CreationOrder>();
  #entryCount = 0;

  constructor(index: KeyIndex) {
    this.#index = index;
  }

  /** Whether no order is known, so that changes need not be reported. */
  get isEmpty(): boolean {
    return this.#orders.size === 0;
  }

  /** Answers a range that passed {@link isCacheableRange}, at `revision`; null if no known order can. */
  find({ key, sortOrder, maxCreateRevision }: RangeInput, revision: number): FoundByCreation | null {
    const hash = hashOf(key);
    const order = this.#orders.get(hash);
    if (order === undefined || !isPrefixOf(order.prefix, key, key.length)) return null;
    this.#orders.delete(hash);
    this.#orders.set(hash, order);
    if (!order.isValidAt(revision)) return null;
    return order.find(
      sortOrder === SortOrder.DESCEND,
      maxCreateRevision === 0 ? Number.POSITIVE_INFINITY : maxCreateRevision,
    );
  }

  /**
   * Goes on learning the order of a prefix, if that has begun, for about as long as looking at `budget` keys takes.
   * Returns how much of the budget was used.
   */
  build(prefix: Uint8Array, budget: number): number {
    const order = this.#orders.get(hashOf(prefix));
    if (order === undefined || !isPrefixOf(order.prefix, prefix, prefix.length)) return 0;
    const before = order.entryCount;
    const used = order.build(budget);
    this.#grown(order.entryCount - before);
    return used;
  }

  /**
   * Begins to learn the order of the `count` keys under `prefix`, which is kept, unless they are too many or their
   * order is known. `revision` is that of the newest change in the index, committed or not.
   */
  begin(prefix: Uint8Array, count: number, revision: number): void {
    const hash = hashOf(prefix);
    const other = this.#orders.get(hash);
    if (count > BUILD_KEYS_MAX || (other !== undefined && isPrefixOf(other.prefix, prefix, prefix.length))) return;
    if (other !== undefined) this.#evict(hash, other);
    this.#orders.set(hash, new CreationOrder(this.#index, prefix, endOf(prefix), revision));
    this.#grown(ENTRIES_PER_ORDER);
  }

  /** Tells of a key that the change at `revision` created. */
  created(key: Uint8Array, slot: number, revision: number): void {
    this.#changed(key, slot, revision, revision);
  }

  /** Tells of a key, created at `created`, that the change at `revision` deleted. */
  deleted(key: Uint8Array, created: number, revision: number): void {
    this.#changed(key, NONE, created, revision);
  }

  /** `slot` is NONE if the key is deleted. */
  #changed(key: Uint8Array, slot: number, created: number, revision: number): void {
    const length = Math.min(key.length, PREFIX_BYTES_MAX);
    let hash = HASH_START;
    let slashes = 0;
    for (let i = 0; i < length && slashes < SLASHES_MAX; i++) {
      const byte = key[i]!;
      hash = Math.imul(hash ^ byte, HASH_FACTOR);
      if (byte !== SLASH) continue;
      slashes++;
      const order = this.#orders.get(hash);
      if (order === undefined || !isPrefixOf(order.prefix, key, i + 1)) continue;
      const before = order.entryCount;
      if (slot === NONE) order.deleted(key, created, revision);
      else order.created(key, slot, revision);
      this.#grown(order.entryCount - before);
    }
  }

  #grown(entries: number): void {
    this.#entryCount += entries;
    if (this.#entryCount <= ENTRIES_MAX) return;
    for (const [hash, order] of this.#orders) {
      this.#evict(hash, order);
      if (this.#entryCount <= ENTRIES_MAX) return;
    }
  }

  #evict(hash: number, order: CreationOrder): void {
    this.#orders.delete(hash);
    this.#entryCount -= order.entryCount + ENTRIES_PER_ORDER;
  }
}

/**
 * Whether a range asks for one key by its creation, under a whole prefix that ends in a slash: only such ranges can be
 * answered from an order.
 */
export function isCacheableRange(range: RangeInput): boolean {
  return (
    range.limit === 1 &&
    range.sortTarget === SortTarget.CREATE &&
    range.sortOrder !== SortOrder.NONE &&
    !range.countOnly &&
    range.minModRevision === 0 &&
    range.maxModRevision === 0 &&
    range.minCreateRevision === 0 &&
    isWholePrefix(range.key, range.rangeEnd)
  );
}

function isWholePrefix(key: Uint8Array, rangeEnd: Uint8Array): boolean {
  const last = key.length - 1;
  if (last < 0 || last >= PREFIX_BYTES_MAX || rangeEnd.length !== key.length) return false;
  if (key[last] !== SLASH || rangeEnd[last] !== SLASH + 1) return false;
  let slashes = 1;
  for (let i = 0; i < last; i++) {
    if (key[i] !== rangeEnd[i]) return false;
    if (key[i] === SLASH) slashes++;
  }
  return slashes <= SLASHES_MAX;
}

function endOf(prefix: Uint8Array): Uint8Array {
  const end = new Uint8Array(prefix);
  end[end.length - 1] = SLASH + 1;
  return end;
}

function hashOf(prefix: Uint8Array): number {
  let hash = HASH_START;
  for (let i = 0; i < prefix.length; i++) hash = Math.imul(hash ^ prefix[i]!, HASH_FACTOR);
  return hash;
}

/** Whether `prefix` is the first `length` bytes of `key`. */
function isPrefixOf(prefix: Uint8Array, key: Uint8Array, length: number): boolean {
  if (prefix.length !== length) return false;
  for (let i = 0; i < length; i++) if (prefix[i] !== key[i]) return false;
  return true;
}

interface FoundByCreation {
  /** The key's slot; NONE if there is no such key. */
  readonly slot: number;
  /** Whether other keys were created up to that revision as well. */
  readonly more: boolean;
  /** Number of keys under the prefix, whenever they were created. */
  readonly count: number;
}

/** With fewer places the empty ones are not removed. */
const PRUNED_MIN = 64;

/**
 * The keys under one prefix in the order of their creation. It finds the oldest key, and the newest one created up to a
 * revision, in logarithmic time: clients that wait in a queue of keys, for a lock or an election, ask for these again
 * and again.
 *
 *     place      0    1    2    3    4           a place for each revision at which keys were created;
 *     created    4    6    7    9   12           new ones come at the end
 *     key        a    ·    ·    d    e, f        known only where it was created alone
 *     nearest    0 ◀─ 0 ◀─ 1    3    4           from a place whose keys are gone: the next one to look at
 *                └ first
 *
 * The order is learnt in steps, between which keys come and go:
 *
 *     looking at all keys ─▶ sorting them ─▶ learnt
 *       └─ changes of keys already looked at, and all later changes, are noted ─┘
 */
class CreationOrder {
  readonly prefix: Uint8Array;
  /** The order is valid for reads from this revision on: no key has been created or deleted since. */
  #validFrom: number;
  /** Null once the order is learnt. */
  #builder: OrderBuilder | null;

  // Indexed by place.
  #created: number[] = [];
  /** The key's slot; NONE if several keys were created at that revision. */
  #slots: number[] = [];
  #keyCounts: number[] = [];
  #nearest: number[] = [];
  /** The first place that has keys, or the end. */
  #first = 0;
  #count = 0;
  #emptyEntries = 0;

  /**
   * The order covers the keys from `prefix` on and before `end`, both of which are kept. `revision` is that of the newest change in the
   * index.
   */
  constructor(index: KeyIndex, prefix: Uint8Array, end: Uint8Array, revision: number) {
    this.prefix = prefix;
    this.#validFrom = revision;
    this.#builder = new OrderBuilder(index, prefix, end);
  }

  /** Memory in use, in places: those of the order, or the notes from which they will be made. */
  get entryCount(): number {
    return this.#builder?.entryCount ?? this.#created.length;
  }

  /** Whether the order is learnt and valid for a read at `revision`. */
  isValidAt(revision: number): boolean {
    return this.#builder === null && revision >= this.#validFrom;
  }

  /** Goes on learning for about as long as looking at `budget` keys takes; returns how much of it was used. */
  build(budget: number): number {
    const builder = this.#builder;
    if (builder === null || budget <= 0) return 0;
    if (!builder.step(budget)) {
      this.#builder = null;
      const { orders, slots, length } = builder.rows;
      for (let i = 0; i < length; i++) this.#add(slots[i]!, orders[i]!);
      for (const created of builder.deleted) this.#remove(created);
    }
    return budget - builder.left;
  }

  created(key: Uint8Array, slot: number, revision: number): void {
    this.#validFrom = revision;
    if (this.#builder === null) this.#add(slot, revision);
    else if (this.#builder.hasSeen(key)) this.#builder.rows.add(revision, 0, slot);
  }

  /** Tells of the deletion, at `revision`, of a key that was created at `created`. */
  deleted(key: Uint8Array, created: number, revision: number): void {
    this.#validFrom = revision;
    if (this.#builder === null) this.#remove(created);
    else if (this.#builder.hasSeen(key)) this.#builder.deleted.push(created);
  }

  /**
   * Finds the newest or the oldest of the keys created up to `maxCreated`. Null if others were created at the same
   * revision: then the order of their bytes decides, which is not known here.
   */
  find(isNewest: boolean, maxCreated: number): FoundByCreation | null {
    const count = this.#count;
    const newest = this.#nearestTo(this.#lastUpTo(maxCreated));
    if (newest < 0) return { slot: NONE, more: false, count };
    const slot = this.#slots[isNewest ? newest : this.#first]!;
    return slot === NONE ? null : { slot, more: newest !== this.#first, count };
  }

  /** Adds a key that was created after all others, or together with the last of them. */
  #add(slot: number, created: number): void {
    const entry = this.#created.length;
    this.#count++;
    if (this.#created[entry - 1] === created && this.#hasKeys(entry - 1)) {
      this.#slots[entry - 1] = NONE;
      this.#keyCounts[entry - 1]!++;
    } else this.#push(created, slot, 1);
  }

  #push(created: number, slot: number, keyCount: number): void {
    this.#nearest.push(this.#created.length);
    this.#created.push(created);
    this.#slots.push(slot);
    this.#keyCounts.push(keyCount);
  }

  #remove(created: number): void {
    const entry = this.#lastUpTo(created);
    this.#count--;
    if (--this.#keyCounts[entry]! > 0) return;
    this.#nearest[entry] = entry - 1;
    this.#emptyEntries++;
    const end = this.#created.length;
    while (this.#first < end && !this.#hasKeys(this.#first)) this.#first++;
    if (end >= PRUNED_MIN && this.#emptyEntries * 2 > end) this.#prune();
  }

  #hasKeys(entry: number): boolean {
    return this.#keyCounts[entry]! > 0;
  }

  /** The last place of a revision up to `maxCreated`, whether its keys still exist or not; -1 if there is none. */
  #lastUpTo(maxCreated: number): number {
    let low = 0;
    let high = this.#created.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#created[middle]! <= maxCreated) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** The last place up to this one that has keys; -1 if there is none. Shortens the way for the next search. */
  #nearestTo(entry: number): number {
    const nearest = this.#nearest;
    let found = entry;
    while (found >= 0 && nearest[found] !== found) found = nearest[found]!;
    for (let at = entry; at > found; ) {
      const next = nearest[at]!;
      nearest[at] = found;
      at = next;
    }
    return found;
  }

  /** Removes the places that have no keys. */
  #prune(): void {
    const created = this.#created;
    const slots = this.#slots;
    const keyCounts = this.#keyCounts;
    this.#created = [];
    this.#slots = [];
    this.#keyCounts = [];
    this.#nearest = [];
    this.#first = 0;
    this.#emptyEntries = 0;
    for (let i = 0; i < created.length; i++) if (keyCounts[i]! > 0) this.#push(created[i]!, slots[i]!, keyCounts[i]!);
  }
}

/** Looks at all keys, then sorts them. */
class OrderBuilder extends RangeWalk {
  /**
   * The keys, sorted by creation in the end. Keys created after all had been looked at come after the others, where
   * they belong.
   */
  readonly rows: Rows = new Rows();
  /** Create revisions of the keys that were deleted after they had been looked at. */
  readonly deleted: number[] = [];
  /** Null while keys are looked at. */
  #sort: RowSort | null = null;

  get entryCount(): number {
    return this.rows.length + this.deleted.length;
  }

  /** Works for about as long as looking at `budget` keys takes; false when the order is learnt. */
  step(budget: number): boolean {
    this.allow(budget);
    if (this.#sort === null) {
      if (this.walk()) return true;
      this.#sort = new RowSort(this.rows);
      this.#sort.begin(0, this.rows.length);
    }
    const isSorting = this.#sort.step(Math.max(1, this.left) * ROWS_PER_KEY);
    if (isSorting) this.left = 0;
    return isSorting;
  }

  override visit(slot: number): boolean {
    const { index } = this;
    if (this.left <= 0) return this.pause(slot);
    this.left--;
    if (index.isLive(slot)) this.rows.add(index.createRevision(slot), 0, slot);
    return true;
  }
}
