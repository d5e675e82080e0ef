/**
 * Answers ranges: which records, at which revision, in which order.
 *
 *     walk of the index ─▶ visible at the revision? count ─▶ filters ─▶ in key order     the first `limit` are kept
 *                                                                  └──▶ any other order  RowOrder sorts, then cuts
 *
 * The order of steps is etcd's: fetch limit, revision filters, sort, limit; `count` is of the whole range, whatever the
 * filters and the limit leave. The index answers the filters and all sort targets but VALUE. A request for the oldest
 * or the newest key of many under a prefix, which every client in a queue for a lock sends, is answered without a walk
 * (create-revision-cache.ts).
 *
 * A range may cover ten million keys, so a long one is answered in slices. Between two slices the store may change in
 * any way, but the answer does not: the caller pins the revision that is read (`Store.pin`).
 */
import { SortOrder, SortTarget } from "@quorate/api";
import { NONE } from "../key-index/limits.ts";
import { NodeList } from "../key-index/revision-nodes.ts";
import { readingCost } from "./compare.ts";
import { BUILD_KEYS_MIN, isCacheableRange } from "./create-revision-cache.ts";
import { RangeSorter } from "./range-sorter.ts";
import { RangeWalk, UNLIMITED_BUDGET } from "./range-walk.ts";
import { NODE_BYTES, RecordList } from "./record-list.ts";
import { CompactedError, FutureRevisionError, isSingleKey, type RangeInput } from "./requests.ts";
import type { StoreState } from "./state.ts";

export class RangeResult {
  /** For the answer's header: the newest revision that this read could see. */
  readonly revision: number;
  /** The revision at which the records were read; `Store.pin` takes it. */
  readonly readRevision: number;
  readonly records: RecordList;
  readonly more: boolean;
  /** Keys in the range at that revision, before limit and filters. */
  readonly count: number;

  constructor(revision: number, readRevision: number, records: RecordList, more: boolean, count: number) {
    this.revision = revision;
    this.readRevision = readRevision;
    this.records = records;
    this.more = more;
    this.count = count;
  }
}

/**
 * Answers a range at once. `current` is the store's revision, or that of the open write transaction, whose own changes
 * are then seen. Throws {@link FutureRevisionError} or {@link CompactedError}.
 */
export function evaluateRange(state: StoreState, current: number, range: RangeInput): RangeResult {
  const scan = new RangeScan(state, current, readRevision(state, current, range.revision), range);
  while (scan.step(UNLIMITED_BUDGET)) {
    // The scan pauses where it has to sort.
  }
  return scan.result;
}

/** The revision that a request for `requested` reads: 0 or less means now. Throws as {@link checkRevision}. */
export function readRevision(state: StoreState, current: number, requested: number): number {
  const revision = requested <= 0 ? current : requested;
  checkRevision(revision, current, state.compactRevision);
  return revision;
}

/** Throws {@link FutureRevisionError} or {@link CompactedError}. */
export function checkRevision(revision: number, current: number, compactRevision: number): void {
  if (revision > current) throw new FutureRevisionError(revision, current);
  if (revision < compactRevision) throw new CompactedError(revision, compactRevision);
}

/**
 * A range being answered: call `step` until it returns false, then take the `result`. From the first pause on
 * `readRevision` must be pinned. The request's bytes are borrowed until the first step returns.
 */
export class RangeScan extends RangeWalk {
  /** The revision that it reads. */
  readonly readRevision: number;
  readonly #state: StoreState;
  readonly #current: number;
  readonly #range: RangeInput;
  readonly #isCounted: boolean;
  readonly #isFiltered: boolean;
  readonly #isKeysOnly: boolean;
  /** Most keys to keep, in the order of the index, before anything is sorted. */
  readonly #keptMax: number;
  readonly #nodes: NodeList;
  /** The slot of each node's key; null if the answer shows whole records. */
  readonly #slots: NodeList | null;
  /** Sorts the keys; null if the answer has the order of the index. */
  readonly #sorter: RangeSorter | null;
  /** A copy of the range's prefix if a known creation order could answer it ({@link isCacheableRange}); else null. */
  readonly #prefix: Uint8Array | null;
  #isBegun = false;
  #isWalking = true;
  #isSorting = false;
  #count = 0;
  /** Keys that passed the filters. */
  #passed = 0;
  /** Work of all steps so far, in keys looked at. */
  #workDone = 0;

  /**
   * Reads at `revision`, which {@link readRevision} has checked; `current` is for the header. With `isCounted` false
   * the walk may end as soon as it has found more keys than the limit, so `count` is right only if `more` is false.
   */
  constructor(state: StoreState, current: number, revision: number, range: RangeInput, isCounted = true) {
    super(state.index, range.key, range.rangeEnd);
    this.#state = state;
    state.counts.ranges++;
    this.#current = current;
    this.readRevision = revision;
    this.#range = range;
    this.#isCounted = isCounted;
    this.#isFiltered = !range.countOnly && isFiltered(range);
    this.#isKeysOnly = range.keysOnly;
    this.#keptMax = keptMax(range);
    const isSorted = !range.countOnly && !isInKeyOrder(range);
    this.#sorter = isSorted ? new RangeSorter(state, range.sortTarget, range.sortOrder, limitOf(range)) : null;
    this.#prefix = isSorted && isCacheableRange(range) ? new Uint8Array(range.key) : null;
    const capacity = isSorted || isSingleKey(range.rangeEnd) ? 1 : Math.min(this.#keptMax, FIRST_CAPACITY);
    this.#nodes = new NodeList(capacity);
    this.#slots = range.keysOnly && !isSorted ? new NodeList(capacity) : null;
  }

  /** Works for about as long as looking at `budget` keys takes; false when the result is complete. */
  step(budget: number): boolean {
    this.allow(budget);
    if (this.#prefix === null) return this.#scan();
    if (!this.#isBegun) {
      this.#isBegun = true;
      if (this.#readFromCache()) return false;
    }
    const allowed = this.left;
    const hasMore = this.#scan();
    this.#buildOrder(this.#prefix, allowed - this.left, hasMore);
    return hasMore;
  }

  /** Takes the answer from a known creation order; false if none can give it. */
  #readFromCache(): boolean {
    const found = this.#state.createRevisionCache.find(this.#range, this.readRevision);
    if (found === null) return false;
    this.left--;
    this.#count = found.count;
    if (found.slot === NONE) return true;
    this.#sorter!.add(this.index.nodeAt(found.slot, this.readRevision), found.slot);
    this.#passed = found.more ? 2 : 1;
    return true;
  }

  /**
   * Learns the creation order of the prefix, so that the next such request need not look at all its keys. This step has
   * done `work`, and as much again may be spent on learning.
   */
  #buildOrder(prefix: Uint8Array, work: number, hasMore: boolean): void {
    const { backend, createRevisionCache: creations, revision } = this.#state;
    this.#workDone += work;
    if (!hasMore && this.#workDone >= BUILD_KEYS_MIN) {
      creations.begin(prefix, this.#count, backend.isTxnOpen ? revision + 1 : revision);
    }
    this.left -= creations.build(prefix, work);
  }

  #scan(): boolean {
    while (this.left > 0) {
      if (this.#isSorting) {
        if (this.#sorter!.sortAndTruncate(this.left)) return true;
        this.#isSorting = false;
        if (!this.#isWalking) return false;
        this.left--;
      } else {
        this.#isWalking = this.walk();
        if (this.#sorter === null) return this.#isWalking;
        this.#isSorting = !this.#isWalking || this.#sorter.isFull;
      }
    }
    return true;
  }

  /** Memory that the keys found so far take. */
  get heldBytes(): number {
    if (this.#sorter !== null) return this.#sorter.heldBytes;
    return this.#nodes.length * NODE_BYTES * (this.#slots === null ? 1 : 2);
  }

  /** The answer, once `step` has returned false. A new object at each call. */
  get result(): RangeResult {
    const { keysOnly, countOnly } = this.#range;
    let nodes = this.#nodes;
    let slots = this.#slots;
    if (this.#sorter !== null) {
      const { rows } = this.#sorter;
      nodes = NodeList.of(rows.nodes, rows.length);
      slots = keysOnly ? NodeList.of(rows.slots, rows.length) : null;
    }
    const records = new RecordList(this.#state, nodes, slots);
    const more = !countOnly && this.#passed > limitOf(this.#range);
    return new RangeResult(this.#current, this.readRevision, records, more, this.#count);
  }

  /** Called by the walk of the index. Hot: bench/range-large.ts. */
  override visit(slot: number): boolean {
    if (this.left <= 0) return this.pause(slot);
    this.left--;
    const node = this.index.visibleAt(slot, this.readRevision, this);
    if (node === NONE) return this.reached === NONE || this.pause(slot);
    if (this.#isFiltered && !this.#passes(node)) {
      this.#count++;
      return true;
    }
    if (this.#passed >= this.#keptMax) {
      this.#passed++;
      this.#count++;
      return this.#isCounted;
    }
    if (this.#sorter !== null) {
      if (this.#sorter.isFull) return this.pause(slot);
      this.#sorter.add(node, slot);
      this.left -= this.#sorter.costOf(node);
    } else {
      this.#nodes.push(node);
      this.#slots?.push(slot);
    }
    if (this.#isKeysOnly && this.index.hasLeaseAt(node)) this.#cacheLease(node);
    this.#passed++;
    this.#count++;
    return true;
  }

  /** Reads a lease that the index lacks here, where the budget counts it. The answer is then made from the index alone. */
  #cacheLease(node: number): void {
    if (this.index.cachedLease(node) !== 0n) return;
    this.#state.leaseAt(node);
    this.left -= readingCost(this.index.sizeBytes(node));
  }

  #passes(node: number): boolean {
    const range = this.#range;
    const mod = this.index.main(node);
    const create = this.index.createRevisionAt(node);
    return (
      (range.maxModRevision === 0 || mod <= range.maxModRevision) &&
      (range.minModRevision === 0 || mod >= range.minModRevision) &&
      (range.maxCreateRevision === 0 || create <= range.maxCreateRevision) &&
      (range.minCreateRevision === 0 || create >= range.minCreateRevision)
    );
  }
}

const FIRST_CAPACITY = 64;

/**
 * Whether the answer has the order of the index, so that nothing is sorted: ascending by key, or by key in no stated
 * order.
 */
function isInKeyOrder(range: RangeInput): boolean {
  return range.sortTarget === SortTarget.KEY && range.sortOrder !== SortOrder.DESCEND;
}

function isFiltered(range: RangeInput): boolean {
  return (
    range.minModRevision !== 0 ||
    range.maxModRevision !== 0 ||
    range.minCreateRevision !== 0 ||
    range.maxCreateRevision !== 0
  );
}

/** A limit that no range reaches, in small integers, which are quickest to count. */
const NO_LIMIT: number = 2 ** 30;

function limitOf({ limit }: RangeInput): number {
  return limit <= 0 || limit >= NO_LIMIT ? NO_LIMIT : limit;
}

/**
 * Most keys to keep of those that pass the filters. QUIRK, as etcd: an order of NONE counts as key order here even with
 * another target. So a limited range without filters keeps the first limit + 1 in key order, and only those are sorted
 * and cut.
 */
function keptMax(range: RangeInput): number {
  if (range.countOnly) return 0;
  if (isInKeyOrder(range)) return limitOf(range);
  return range.sortOrder === SortOrder.NONE && !isFiltered(range) ? limitOf(range) + 1 : NO_LIMIT;
}

/**
 * Which versions of one key are kept. The index links them from newest to oldest, so finding some costs as much as they are many.
 */
export interface VersionsInput {
  readonly key: Uint8Array;
  /** The newest revision to look at; 0 or less means now. */
  readonly revision: number;
  /** At least 1. */
  readonly limit: number;
}

export interface KeyVersion {
  readonly modRevision: number;
  /** 0 for a deletion, and so is `version`. */
  readonly createRevision: number;
  readonly version: number;
}

export interface KeyVersions {
  /** Newest first. The last may be older than the compacted revision: the key had it there. */
  readonly versions: readonly KeyVersion[];
  /** Older ones are kept, too. */
  readonly more: boolean;
}

/** Throws CompactedError or FutureRevisionError. */
export function versionsOf(state: StoreState, { key, revision, limit }: VersionsInput): KeyVersions {
  const { compactRevision, index } = state;
  const newest = readRevision(state, state.revision, revision);
  const slot = index.find(key, 0, key.length);
  const versions: KeyVersion[] = [];
  for (let node = slot === NONE ? NONE : index.newestAtOrBefore(slot, newest); node !== NONE; ) {
    const modRevision = index.main(node);
    // The index may still have what a compaction is about to remove.
    const isCompacted = modRevision <= compactRevision;
    if (isCompacted && index.isTombstone(node)) break;
    if (versions.length === limit) return { versions, more: true };
    versions.push({ modRevision, createRevision: index.createRevisionAt(node), version: index.versionAt(node) });
    node = isCompacted ? NONE : index.older(node);
  }
  return { versions, more: false };
}
