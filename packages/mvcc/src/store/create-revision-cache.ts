/**
 * Caches the keys under a prefix, sorted by create revision ({@link CreationOrder}). The cache serves range requests
 * for the first or last key created under a prefix. Locks and elections send such requests to find the owner, or a
 * waiter's predecessor.
 *
 *     range under "l/", one key by create revision ─┬─ hit ───▶ served from the cache
 *                                                   └─ miss ──▶ scan all keys ─▶ if many: as much work again to cache them
 *     put or delete of "l/5" ─▶ updates the cached keys of "l/", and of any other cached prefix of the key
 *
 * The cache affects only speed, never results. Only prefixes that end in a slash are cached. The cached prefixes of a
 * changed key can therefore be found in one pass over its bytes, by looking up the running hash at each slash.
 */
import { SortOrder, SortTarget } from "@quorate/api";
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { ROWS_PER_KEY, RowSort, Rows } from "./incremental-merge-sort.ts";
import { RangeWalk } from "./range-walk.ts";
import type { RangeInput } from "./requests.ts";

/**
 * A prefix's keys are cached in create-revision order once a request for that prefix has had to scan at least this many
 * keys.
 */
export const BUILD_KEYS_MIN = 256;
/**
 * The maximum number of entries in the cache over all prefixes, at about 40 bytes each. Beyond this limit, the least
 * recently used prefixes are evicted.
 */
const ENTRIES_MAX = 100_000;
/** The fixed memory overhead of caching one prefix, expressed as a number of cache entries. */
const ENTRIES_PER_ORDER = 16;
/**
 * A prefix with more keys than this is not added to the cache, so that several prefixes fit. A prefix that is already
 * cached may grow beyond this limit.
 */
const BUILD_KEYS_MAX: number = ENTRIES_MAX / 4;
/**
 * A prefix is not cached if it is longer than `PREFIX_BYTES_MAX` or has more than `SLASHES_MAX` slashes. These limits
 * bound the cost of a write.
 */
const PREFIX_BYTES_MAX = 1024;
const SLASHES_MAX = 16;
const SLASH = 0x2f;

/** The parameters of the FNV-1a hash. */
const HASH_START: number = 0x811c9dc5 | 0;
const HASH_FACTOR = 0x01000193;

export class CreateRevisionCache {
  readonly #index: KeyIndex;
  /**
   * For each cached prefix, its keys in create-revision order. Keyed by the prefix's hash, most recently used last. On
   * a hash collision, the newer prefix replaces the older.
   */
  readonly #orders = new Map<number, CreationOrder>();
  #entryCount = 0;

  constructor(index: KeyIndex) {
    this.#index = index;
  }

  /** True if no prefix is cached, in which case the store need not report key creations and deletions to this cache. */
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
   * If the cache entry for `prefix` is still being built, continues building it for about as long as visiting `budget`
   * keys takes. Returns the part of `budget` that was used.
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
   * Starts caching the `count` keys under `prefix` in create-revision order, unless there are too many keys or the
   * prefix is already cached. `prefix` is retained. `revision` is the revision of the newest change in the key index,
   * committed or not.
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

  /**
   * Applies a key's creation or deletion to every cached prefix of the key. `slot` is the key's ID in the index, or
   * NONE for a deletion.
   */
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
  /** The found key's ID (slot) in the key index; NONE if no key was found. */
  readonly slot: number;
  /** True if other keys under the prefix also pass the request's max_create_revision filter. */
  readonly more: boolean;
  /** The total number of keys under the prefix, regardless of create revision. */
  readonly count: number;
}

/** A prefix's cache entries for deleted keys are pruned only if the prefix has at least this many entries. */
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
  /**
   * The oldest revision at which this cached key list can serve reads. No key under the prefix has been created or
   * deleted since that revision.
   */
  #validFrom: number;
  /** The incremental scan and sort that fills this key list; null once the list is complete. */
  #builder: OrderBuilder | null;

  // Parallel arrays with one entry for each revision at which keys under the prefix were created.
  #created: number[] = [];
  /**
   * For each entry, the ID (slot) in the key index of the key that was created at the entry's revision; NONE if that
   * revision created several keys.
   */
  #slots: number[] = [];
  #keyCounts: number[] = [];
  #nearest: number[] = [];
  /**
   * The index of the first entry whose keys are not all deleted, or the number of entries if there is no such entry.
   */
  #first = 0;
  #count = 0;
  #emptyEntries = 0;

  /**
   * Covers the keys in [prefix, end), and retains `prefix` and `end` without copying. `revision` is the revision of the
   * newest change in the key index.
   */
  constructor(index: KeyIndex, prefix: Uint8Array, end: Uint8Array, revision: number) {
    this.prefix = prefix;
    this.#validFrom = revision;
    this.#builder = new OrderBuilder(index, prefix, end);
  }

  /**
   * The memory used by this key list, as a number of entries. While the list is being built, this is the builder's
   * entry count.
   */
  get entryCount(): number {
    return this.#builder?.entryCount ?? this.#created.length;
  }

  /** True if this key list is completely built and can serve a read at `revision`. */
  isValidAt(revision: number): boolean {
    return this.#builder === null && revision >= this.#validFrom;
  }

  /**
   * Continues building the sorted key list, for about as long as visiting `budget` keys takes. Returns the part of
   * `budget` that was used.
   */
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
   * Returns the position of the last list entry whose create revision is at most `maxCreated`, even if that entry's
   * keys have been deleted. Returns -1 if there is none.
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

  /**
   * Returns the last entry at or before `entry` whose keys are not all deleted, or -1. Uses path compression, so that
   * later searches skip the deleted entries faster.
   */
  #nearestTo(entry: number): number {
    const nearest = this.#nearest;
    let found = entry;
    while (found >= 0 && nearest[found] !== found) found = nearest[found]!;
    for (let at = entry; at > found;) {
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

/**
 * Builds the cached list of a prefix's keys (CreationOrder) in short steps: scans all keys under the prefix, then sorts
 * them by create revision.
 */
class OrderBuilder extends RangeWalk {
  /**
   * The keys, sorted by create revision once the build is done. Keys created after the scan are appended, which
   * preserves the order.
   */
  readonly rows: Rows = new Rows();
  /** The create revisions of keys that were deleted after the scan had visited them. */
  readonly deleted: number[] = [];
  /** The sort of the scanned keys by create revision; null while the keys are still being scanned. */
  #sort: RowSort | null = null;

  get entryCount(): number {
    return this.rows.length + this.deleted.length;
  }

  /**
   * Continues scanning or sorting, for about as long as visiting `budget` keys takes. Returns false when all keys are
   * sorted.
   */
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
