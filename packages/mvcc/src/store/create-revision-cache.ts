/**
 * Caches the keys under a prefix in create-revision order ({@link CreationOrder}). It serves ranges for the first or
 * last key created under a prefix, which is how locks and elections find the owner or a waiter's predecessor.
 *
 *     range under "l/", one key by create revision ─┬─ hit ───▶ served from the cache
 *                                                   └─ miss ──▶ scan all keys ─▶ if many: as much work again to build the order
 *     put or delete of "l/5" ─▶ updates the order of "l/", and of any other cached prefix of the key
 *
 * The cache affects only speed, never results. Only prefixes that end in a slash are cached, so a changed key finds its
 * orders in one pass over its bytes, by looking up the running hash at each slash.
 */
import { SortOrder, SortTarget } from "@quorate/api";
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { ROWS_PER_KEY, RowSort, Rows } from "./incremental-merge-sort.ts";
import { RangeWalk } from "./range-walk.ts";
import type { RangeInput } from "./requests.ts";

/** An order is built once an uncached request has visited at least this many keys. */
export const BUILD_KEYS_MIN = 256;
/**
 * The maximum number of entries over all cached orders, at about 40 bytes each. Beyond it, the least recently used
 * orders are evicted.
 */
const ENTRIES_MAX = 100_000;
/** The fixed overhead of an order, expressed in entries. */
const ENTRIES_PER_ORDER = 16;
/**
 * The maximum number of keys for which an order is built, so that several orders fit in the cache. An order may grow
 * larger later.
 */
const BUILD_KEYS_MAX: number = ENTRIES_MAX / 4;
/** Prefixes that are longer or have more slashes are not cached, which bounds the cost of a write. */
const PREFIX_BYTES_MAX = 1024;
const SLASHES_MAX = 16;
const SLASH = 0x2f;

/** The parameters of the FNV-1a hash. */
const HASH_START: number = 0x811c9dc5 | 0;
const HASH_FACTOR = 0x01000193;

export class CreateRevisionCache {
  readonly #index: KeyIndex;
  /**
   * The cached orders by prefix hash, most recently used last. On a hash collision, the newer order replaces the older.
   */
  readonly #orders = new Map<number, CreationOrder>();
  #entryCount = 0;

  constructor(index: KeyIndex) {
    this.#index = index;
  }

  /** True if no order is cached, in which case key changes need not be reported. */
  get isEmpty(): boolean {
    return this.#orders.size === 0;
  }

  /** Serves a range that passed {@link isCacheableRange} at `revision`. Returns null on a cache miss. */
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
   * Continues building the prefix's order, if a build has started, for about `budget` key visits. Returns the budget
   * used.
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
   * Starts building the order of the `count` keys under `prefix`, unless there are too many or it is already cached.
   * `prefix` is retained. `revision` is that of the newest change in the index, committed or not.
   */
  begin(prefix: Uint8Array, count: number, revision: number): void {
    const hash = hashOf(prefix);
    const other = this.#orders.get(hash);
    if (count > BUILD_KEYS_MAX || (other !== undefined && isPrefixOf(other.prefix, prefix, prefix.length))) return;
    if (other !== undefined) this.#evict(hash, other);
    this.#orders.set(hash, new CreationOrder(this.#index, prefix, endOf(prefix), revision));
    this.#grown(ENTRIES_PER_ORDER);
  }

  /** Records that a key was created at `revision`. */
  created(key: Uint8Array, slot: number, revision: number): void {
    this.#changed(key, slot, revision, revision);
  }

  /** Records that a key with create revision `created` was deleted at `revision`. */
  deleted(key: Uint8Array, created: number, revision: number): void {
    this.#changed(key, NONE, created, revision);
  }

  /** Updates the cached orders of all the key's prefixes. `slot` is NONE for a deletion. */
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
 * True if the cache can serve the range: it requests one key by create revision, over a whole prefix that ends in a
 * slash.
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

/** True if `prefix` equals the first `length` bytes of `key`. */
function isPrefixOf(prefix: Uint8Array, key: Uint8Array, length: number): boolean {
  if (prefix.length !== length) return false;
  for (let i = 0; i < length; i++) if (prefix[i] !== key[i]) return false;
  return true;
}

interface FoundByCreation {
  /** The key's slot; NONE if there is no such key. */
  readonly slot: number;
  /** True if other keys also satisfy the maximum create revision. */
  readonly more: boolean;
  /** The total number of keys under the prefix, regardless of create revision. */
  readonly count: number;
}

/** Empty entries are pruned only from orders with at least this many entries. */
const PRUNED_MIN = 64;

/**
 * The keys under one prefix, sorted by create revision. Finds the oldest key, or the newest key created up to a
 * revision, in logarithmic time. Clients waiting for a lock or an election send these queries repeatedly.
 *
 *     entry      0    1    2    3    4           one entry per revision at which keys were created;
 *     created    4    6    7    9   12           new entries are appended
 *     key        a    ·    ·    d    e, f        stored only if a single key was created at that revision
 *     nearest    0 ◀─ 0 ◀─ 1    3    4           for an entry whose keys are deleted: the next entry to try
 *                └ first
 *
 * The order is built incrementally, while keys are being created and deleted:
 *
 *     scanning all keys ─▶ sorting them ─▶ built
 *       └─ changes to keys already scanned are recorded ─┘
 */
class CreationOrder {
  readonly prefix: Uint8Array;
  /** The order is valid for reads at this revision or later, because no key has been created or deleted since. */
  #validFrom: number;
  /** The incremental build in progress; null once the order is built. */
  #builder: OrderBuilder | null;

  // Parallel arrays, indexed by entry.
  #created: number[] = [];
  /** The key's slot; NONE if several keys were created at that revision. */
  #slots: number[] = [];
  #keyCounts: number[] = [];
  #nearest: number[] = [];
  /** The first entry that has keys, or the number of entries if none has. */
  #first = 0;
  #count = 0;
  #emptyEntries = 0;

  /**
   * The order covers the keys in [prefix, end), and retains both arrays. `revision` is that of the newest change in the
   * index.
   */
  constructor(index: KeyIndex, prefix: Uint8Array, end: Uint8Array, revision: number) {
    this.prefix = prefix;
    this.#validFrom = revision;
    this.#builder = new OrderBuilder(index, prefix, end);
  }

  /** The memory used, as a number of entries: those of the order, or the builder's while it is being built. */
  get entryCount(): number {
    return this.#builder?.entryCount ?? this.#created.length;
  }

  /** True if the order is built and valid for a read at `revision`. */
  isValidAt(revision: number): boolean {
    return this.#builder === null && revision >= this.#validFrom;
  }

  /** Continues the build for about `budget` key visits. Returns the budget used. */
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

  /** Records that a key with create revision `created` was deleted at `revision`. */
  deleted(key: Uint8Array, created: number, revision: number): void {
    this.#validFrom = revision;
    if (this.#builder === null) this.#remove(created);
    else if (this.#builder.hasSeen(key)) this.#builder.deleted.push(created);
  }

  /**
   * Finds the newest or oldest key created up to `maxCreated`. Returns null if several keys share that create revision,
   * because ties are broken by key bytes, which are not stored here.
   */
  find(isNewest: boolean, maxCreated: number): FoundByCreation | null {
    const count = this.#count;
    const newest = this.#nearestTo(this.#lastUpTo(maxCreated));
    if (newest < 0) return { slot: NONE, more: false, count };
    const slot = this.#slots[isNewest ? newest : this.#first]!;
    return slot === NONE ? null : { slot, more: newest !== this.#first, count };
  }

  /** Appends a key whose create revision is at least that of all other keys. */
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

  /**
   * Returns the last entry with a create revision up to `maxCreated`, even if its keys are deleted; -1 if there is
   * none.
   */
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

  /** Returns the last non-empty entry at or before `entry`, or -1. Compresses the path for later searches. */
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

  /** Removes the entries whose keys are all deleted. */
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

/** Builds a CreationOrder incrementally: scans all keys under the prefix, then sorts them by create revision. */
class OrderBuilder extends RangeWalk {
  /**
   * The keys, sorted by create revision once the build is done. Keys created after the scan are appended, which
   * preserves the order.
   */
  readonly rows: Rows = new Rows();
  /** The create revisions of keys that were deleted after the scan had visited them. */
  readonly deleted: number[] = [];
  /** Null during the scan phase. */
  #sort: RowSort | null = null;

  get entryCount(): number {
    return this.rows.length + this.deleted.length;
  }

  /** Works for about `budget` key visits. Returns false when the order is built. */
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
