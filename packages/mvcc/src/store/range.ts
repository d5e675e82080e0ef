/**
 * Evaluates range requests.
 *
 *     scan of the index ─▶ visible at the revision? count ─▶ filters ─▶ in key order     the first `limit` are kept
 *                                                                  └──▶ any other order  RangeSorter sorts, then truncates
 *
 * The steps run in etcd's order: fetch limit, revision filters, sort, limit. `count` covers the whole range, regardless
 * of filters and limit. The filters and all sort targets except VALUE need only the index. Every lock waiter requests
 * the oldest or newest key under a prefix. If the prefix has many keys, that request is served without a scan
 * (create-revision-cache.ts).
 *
 * A range may cover ten million keys, so a long one is evaluated in short steps over several event-loop turns. The
 * store may change between steps. The result does not, because the caller protects the read revision from compaction
 * (`Store.pin`).
 */
import { hasRevisionFilter, SortOrder, SortTarget } from "@quorate/api";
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
  /** The revision for the response header: the newest revision that this read could see. */
  readonly revision: number;
  /** The revision at which the records were read. Pass it to `Store.pin` to keep them readable. */
  readonly readRevision: number;
  readonly records: RecordList;
  readonly more: boolean;
  /** The number of keys in the range at the read revision, before limit and filters. */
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
 * Evaluates a range in one call. `current` is the store's revision, or that of the open write transaction, whose own
 * changes are then visible. Throws {@link FutureRevisionError} or {@link CompactedError}.
 */
export function evaluateRange(state: StoreState, current: number, range: RangeInput): RangeResult {
  const scan = new RangeScan(state, current, readRevision(state, current, range.revision), range);
  while (scan.step(UNLIMITED_BUDGET)) {
    // Even without a work limit, `step` returns early when it is time to sort. So keep calling it until the scan is
    // complete.
  }
  return scan.result;
}

/** Resolves a request's revision, where 0 or less means the current one. Throws like {@link checkRevision}. */
export function readRevision(state: StoreState, current: number, requested: number): number {
  const revision = requested <= 0 ? current : requested;
  checkRevision(revision, current, state.compactRevision);
  return revision;
}

/**
 * Throws {@link FutureRevisionError} if `revision` is above `current`, and {@link CompactedError} if it is below
 * `compactRevision`.
 */
export function checkRevision(revision: number, current: number, compactRevision: number): void {
  if (revision > current) throw new FutureRevisionError(revision, current);
  if (revision < compactRevision) throw new CompactedError(revision, compactRevision);
}

/**
 * Evaluates a range request incrementally: call `step` until it returns false, then read `result`. If the scan spans
 * several event-loop turns, the caller must protect `readRevision` from compaction with `Store.pin`. The request's
 * bytes must stay unchanged until the first call to `step` returns.
 */
export class RangeScan extends RangeWalk {
  /** The revision at which the range is read. */
  readonly readRevision: number;
  readonly #state: StoreState;
  readonly #current: number;
  readonly #range: RangeInput;
  readonly #isCounted: boolean;
  readonly #isFiltered: boolean;
  readonly #isKeysOnly: boolean;
  /** The maximum number of keys to collect, in index order, before sorting. */
  readonly #keptMax: number;
  readonly #nodes: NodeList;
  /** For a keys_only response, the ID (slot) in the key index of each key found. Null if whole records are returned. */
  readonly #slots: NodeList | null;
  /** Sorts the result; null if the response is in index order. */
  readonly #sorter: RangeSorter | null;
  /**
   * A copy of the range's prefix if the create-revision cache can serve this kind of request
   * ({@link isCacheableRange}); otherwise null.
   */
  readonly #prefix: Uint8Array | null;
  #isBegun = false;
  #isWalking = true;
  #isSorting = false;
  #count = 0;
  /** The number of keys that passed the filters. */
  #passed = 0;
  /** The node of the first key after the limit, if the range may be one page of a list; otherwise NONE. */
  #nextPageNode: number = NONE;
  /** The work that this scan has done so far, where visiting one key counts as 1. */
  #workDone = 0;

  /**
   * Reads the range at `revision`, which {@link readRevision} has validated. `current` is the revision for the response
   * header. If `isCounted` is false, the scan may stop as soon as it has found more keys than the limit. The result's
   * `count` is then exact only if the result's `more` flag is false.
   */
  constructor(state: StoreState, current: number, revision: number, range: RangeInput, isCounted = true) {
    super(state.index, range.key, range.rangeEnd);
    this.#state = state;
    state.counts.ranges++;
    this.#current = current;
    this.readRevision = revision;
    this.#range = range;
    this.#isCounted = isCounted;
    this.#isFiltered = !range.countOnly && hasRevisionFilter(range);
    this.#isKeysOnly = range.keysOnly;
    this.#keptMax = keptMax(range);
    const isSorted = !range.countOnly && !isInKeyOrder(range);
    this.#sorter = isSorted ? new RangeSorter(state, range.sortTarget, range.sortOrder, limitOf(range)) : null;
    this.#prefix = isSorted && isCacheableRange(range) ? new Uint8Array(range.key) : null;
    const capacity = isSorted || isSingleKey(range.rangeEnd) ? 1 : Math.min(this.#keptMax, FIRST_CAPACITY);
    this.#nodes = new NodeList(capacity);
    this.#slots = range.keysOnly && !isSorted ? new NodeList(capacity) : null;
  }

  /**
   * Continues the scan, for about as long as visiting `budget` keys takes. Returns false when the result is complete.
   */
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

  /** Takes the result from the create-revision cache. Returns false on a cache miss. */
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
   * Continues caching the prefix's keys in create-revision order, so that later requests for the prefix's oldest or
   * newest key need no scan. Does at most as much work as the current step spent on the scan itself, which is given as
   * `work`.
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
        if (!this.#isWalking) this.#noteNextPage();
        if (this.#sorter === null) return this.#isWalking;
        this.#isSorting = !this.#isWalking || this.#sorter.isFull;
      }
    }
    return true;
  }

  /** The memory used by the keys collected so far, in bytes. */
  get heldBytes(): number {
    if (this.#sorter !== null) return this.#sorter.heldBytes;
    return this.#nodes.length * NODE_BYTES * (this.#slots === null ? 1 : 2);
  }

  /** The result, valid once `step` has returned false. Each access creates a new object. */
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

  /** Processes one key of the range. Hot path: see bench/range-large.ts. */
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
      this.#count++;
      const isFirstBeyond = this.#passed++ === this.#keptMax;
      return this.#isCounted && !(isFirstBeyond && this.#endPage(node));
    }
    if (this.#sorter !== null) {
      if (this.#sorter.isFull) return this.pause(slot);
      this.#sorter.add(node, slot);
      this.left -= this.#sorter.costOf(node);
    } else {
      this.#nodes.push(node);
      this.#slots?.push(slot);
    }
    // keys_only returns the lease, as in etcd 3.6, because programs such as Vitess' TryLock read it. etcd 3.7 omits it
    // (https://github.com/etcd-io/etcd/issues/22209).
    if (this.#isKeysOnly && this.index.hasLeaseAt(node)) this.#cacheLease(node);
    this.#passed++;
    this.#count++;
    return true;
  }

  /** Call with the first key after the limit. Returns true if the previous page has left the count of the range. */
  #endPage(nextNode: number): boolean {
    const { pageCounts, revision } = this.#state;
    // The keys of an open write transaction can still change.
    if (this.#isFiltered || this.#nodes.length === 0 || this.readRevision > revision) return false;
    this.#nextPageNode = nextNode;
    const count = pageCounts.take(this.#nodes.nodes[0]!, this.rangeEnd, this.readRevision);
    if (count >= 0) this.#count = count;
    return count >= 0;
  }

  #noteNextPage(): void {
    const left = this.#count - this.#keptMax;
    // The last page needs no count.
    if (this.#nextPageNode === NONE || left <= this.#keptMax) return;
    this.#state.pageCounts.add(this.#nextPageNode, this.rangeEnd, this.readRevision, left);
  }

  /**
   * Reads the lease ID of this revision of a key from its record, and caches the ID in the key index. A keys_only
   * response can then be encoded from the index alone. The read happens during the scan because the scan counts its
   * cost and can pause.
   */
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
 * True if the result is in index order and needs no sorting: the target is the key, and the order is ascending or
 * unspecified.
 */
function isInKeyOrder(range: RangeInput): boolean {
  return range.sortTarget === SortTarget.KEY && range.sortOrder !== SortOrder.DESCEND;
}

/** A limit that no range reaches. It is a small integer (Smi), which V8 compares fastest. */
const NO_LIMIT: number = 2 ** 30;

function limitOf({ limit }: RangeInput): number {
  return limit <= 0 || limit >= NO_LIMIT ? NO_LIMIT : limit;
}

/**
 * Returns the maximum number of keys to collect from those that pass the filters.
 *
 * QUIRK, as in etcd: a request with sort order NONE is limited in key order, even if its sort target is not the key. If
 * such a request has a limit and no filter, only the first limit + 1 keys in key order are collected. Those keys are
 * then sorted and truncated.
 */
function keptMax(range: RangeInput): number {
  if (range.countOnly) return 0;
  if (isInKeyOrder(range)) return limitOf(range);
  return range.sortOrder === SortOrder.NONE && !hasRevisionFilter(range) ? limitOf(range) + 1 : NO_LIMIT;
}

/**
 * A request for the uncompacted versions of one key. The index links versions from newest to oldest, so the cost is
 * proportional to the number returned.
 */
export interface VersionsInput {
  readonly key: Uint8Array;
  /** The newest revision to include; 0 or less means the current revision. */
  readonly revision: number;
  /** The maximum number of versions to return; at least 1. */
  readonly limit: number;
}

export interface KeyVersion {
  readonly modRevision: number;
  /** The key's create revision at this version. For a deletion, both this field and `version` are 0. */
  readonly createRevision: number;
  readonly version: number;
}

export interface KeyVersions {
  /**
   * The key's versions, newest first. The oldest version may predate the compact revision, if it was still the key's
   * value at that revision.
   */
  readonly versions: readonly KeyVersion[];
  /** True if the key has uncompacted versions that are older than those in `versions`. */
  readonly more: boolean;
}

/** Returns the uncompacted versions of one key. Throws CompactedError or FutureRevisionError. */
export function versionsOf(state: StoreState, { key, revision, limit }: VersionsInput): KeyVersions {
  const { compactRevision, index } = state;
  const newest = readRevision(state, state.revision, revision);
  const slot = index.find(key, 0, key.length);
  const versions: KeyVersion[] = [];
  for (let node = slot === NONE ? NONE : index.newestAtOrBefore(slot, newest); node !== NONE;) {
    const modRevision = index.main(node);
    // The index may still contain revisions that a pending compaction is about to remove.
    const isCompacted = modRevision <= compactRevision;
    if (isCompacted && index.isTombstone(node)) break;
    if (versions.length === limit) return { versions, more: true };
    versions.push({ modRevision, createRevision: index.createRevisionAt(node), version: index.versionAt(node) });
    node = isCompacted ? NONE : index.older(node);
  }
  return { versions, more: false };
}
