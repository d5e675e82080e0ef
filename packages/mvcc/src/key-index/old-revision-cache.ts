/**
 * Caches which node of each key is visible at an old revision that is read repeatedly while the keys keep changing. A
 * paginated list reads all pages at the revision of the first page, and each page counts the whole range. With this
 * cache each key's revision chain is traversed once, so later pages cost the same however much is written meanwhile.
 *
 *     at 900     key a ─▶ node 17     key b ─▶ none     key c ─▶ (few changes since: not cached)
 *     at 1200    key a ─▶ node 21     …
 *
 * A read at an uncached revision starts from the cached node of the next newer revision.
 *
 * A cached node stays correct while its revision is readable, because compaction never removes readable
 * data. Compaction may remove a tombstone older than the revision, so such a tombstone is cached as NONE.
 */
import type { KeySlab } from "./key-slab.ts";
import { NONE } from "./limits.ts";
import type { RevisionNodes } from "./revision-nodes.ts";

/** Returned for a key that has no cached node. */
export const UNKNOWN = -1;

/**
 * A sparse map from a key's ID (slot) to the ID of one of that key's revisions (node), at 4 bytes per key. Keys are
 * stored in memory chunks (key-slab.ts). The map allocates one array per chunk, when the first key in that chunk is
 * set.
 */
export class SlotNodes {
  readonly #slab: KeySlab;
  /**
   * The stored revision node of each key, indexed by the key's chunk and block in the key slab. Each value is node + 1,
   * NONE for "no node", or 0 for "not set".
   */
  readonly #found: (Uint32Array | undefined)[] = [];
  #memoryBytes = 0;

  constructor(slab: KeySlab) {
    this.#slab = slab;
  }

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** Returns the value stored for the key: a node, NONE, or UNKNOWN if none was stored. */
  get(slot: number): number {
    const slab = this.#slab;
    const found = this.#found[slab.chunkOf(slot)]?.[slab.blockOf(slot)] ?? 0;
    return found === NONE ? NONE : found - 1;
  }

  /**
   * Stores a revision node, or NONE, for the key. The store might be ignored, in which case the key stays UNKNOWN. The
   * reason is that this map has one fixed-size array per memory chunk of keys. If a chunk is later reused for shorter
   * keys, it holds more keys than its array has entries.
   */
  set(slot: number, node: number): void {
    const slab = this.#slab;
    const chunk = slab.chunkOf(slot);
    let found = this.#found[chunk];
    if (found === undefined) {
      found = new Uint32Array(slab.capacityOf(chunk));
      this.#found[chunk] = found;
      this.#memoryBytes += found.byteLength;
    }
    found[slab.blockOf(slot)] = node === NONE ? NONE : node + 1;
  }
}

/**
 * The state of a pausable search through a key's revisions: how much work may still be done before yielding to the
 * event loop, and where to resume after a pause.
 */
export interface ChainWalk {
  /**
   * How much work may still be done before the search pauses, which it does at 0. One unit is the cost of visiting one
   * key. Each revision traversed costs {@link STEP_COST} units.
   */
  left: number;
  /**
   * The revision node at which the last search paused because `left` reached 0, or NONE if it did not pause. After a
   * pause, the next search must be for the same key, and resumes at this node.
   */
  reached: number;
}

/**
 * The cost of traversing one of a key's revisions, in units where visiting one key costs 1. Long reads add up these
 * costs to decide when to yield to the event loop. Traversal costs more because each revision node may be a CPU cache
 * miss.
 */
export const STEP_COST = 2;

/** A key is cached only if the lookup had to traverse at least this many revisions. */
const CACHED_STEPS_MIN = 4;

/** The maximum number of cached revisions. Several paginated lists may run concurrently, each at its own revision. */
const REVISIONS_MAX = 16;
const MEMORY_BYTES_MAX = 64 * 1024 * 1024;

interface CachedRevision {
  readonly revision: number;
  readonly nodes: SlotNodes;
}

export class OldRevisionCache {
  readonly #slab: KeySlab;
  readonly #nodes: RevisionNodes;
  /** The cached revisions in LRU order, most recently used last. */
  #revisions: CachedRevision[] = [];
  /** The cache of the most recently read revision. */
  #current: CachedRevision | null = null;
  /**
   * The cache of the oldest cached revision that is newer than the revision being read (#current). Null if no newer
   * revision is cached.
   */
  #newer: CachedRevision | null = null;

  constructor(slab: KeySlab, nodes: RevisionNodes) {
    this.#slab = slab;
    this.#nodes = nodes;
  }

  get memoryBytes(): number {
    return this.#revisions.reduce((sum, { nodes }) => sum + nodes.memoryBytes, 0);
  }

  /**
   * Returns the key's newest revision node with main <= `revision`. `newest` is the key's newest node of all, and must
   * be newer than `revision`. Returns NONE if there is no such node, if the node is a tombstone older than `revision`,
   * or if the search paused at the work limit in `walk`.
   */
  find(slot: number, newest: number, revision: number, walk: ChainWalk): number {
    if (this.#current?.revision !== revision) this.#selectRevision(revision);
    const nodes = this.#nodes;
    const isResumed = walk.reached !== NONE;
    let node = walk.reached;
    if (!isResumed) {
      const found = this.#current!.nodes.get(slot);
      if (found !== UNKNOWN) return found;
      node = this.#newer?.nodes.get(slot) ?? NONE;
      // The cache of the newer revision gives no starting point, so search from the key's newest node. Even a key that
      // did not exist at the newer revision may have existed earlier.
      if (node === UNKNOWN || node === NONE) node = newest;
    }
    let left = Math.max(walk.left, 1);
    const before = left;
    while (node !== NONE && nodes.main(node) > revision) {
      if (left <= 0) {
        walk.left = left;
        walk.reached = node;
        return NONE;
      }
      node = nodes.older(node);
      left -= STEP_COST;
    }
    walk.left -= before - left;
    walk.reached = NONE;
    if (node !== NONE && nodes.main(node) < revision && nodes.isTombstone(node)) node = NONE;
    if (isResumed || before - left >= CACHED_STEPS_MIN * STEP_COST) this.#cacheNode(slot, node);
    return node;
  }

  /** Evicts the cached revisions below `revision`, which are compacted and cannot be read. */
  evictBefore(revision: number): void {
    this.#revisions = this.#revisions.filter((known) => known.revision >= revision);
    this.#current = null;
    this.#newer = null;
  }

  #selectRevision(revision: number): void {
    this.#newer = null;
    for (const known of this.#revisions) {
      if (known.revision > revision && known.revision < (this.#newer?.revision ?? Number.POSITIVE_INFINITY)) {
        this.#newer = known;
      }
    }
    if (this.#newer !== null) this.#touch(this.#newer);
    const current = this.#revisions.find((known) => known.revision === revision);
    this.#current = current ?? { revision, nodes: new SlotNodes(this.#slab) };
    if (current !== undefined) this.#touch(current);
  }

  #cacheNode(slot: number, node: number): void {
    const { nodes } = this.#current!;
    // Add the revision to the LRU list only when its first node is cached, because adding it may evict another
    // revision.
    if (nodes.memoryBytes === 0) this.#touch(this.#current!);
    nodes.set(slot, node);
  }

  /** Marks a revision as most recently used, evicting others to stay within the limits. */
  #touch(known: CachedRevision): void {
    const at = this.#revisions.indexOf(known);
    if (at >= 0) this.#revisions.splice(at, 1);
    while (this.#revisions.length >= REVISIONS_MAX || this.memoryBytes > MEMORY_BYTES_MAX) this.#revisions.shift();
    this.#revisions.push(known);
  }
}

/**
 * Decides which changes a compaction keeps: for each key, the newest change up to the compaction revision and all later
 * changes, with two special cases:
 * - A tombstone older than the revision is dropped. If it is the key's newest change, the key is removed.
 * - A tombstone *at* the revision is kept, along with the key's later changes in that transaction, so that a watch from
 *   that revision still sees the deletion.
 *
 * A filter serves one compaction revision and may be queried in any order. Each key's chain is searched once and the
 * result is cached, at 4 bytes per key. While the filter is in use, keys may be written at newer revisions, but nothing
 * may be removed from the index.
 */
export class CompactionFilter {
  readonly #slab: KeySlab;
  readonly #nodes: RevisionNodes;
  readonly #revision: number;
  /** Caches each key's newest node with main <= revision. */
  readonly #found: SlotNodes;
  /**
   * The number of key revisions that this filter has traversed so far. Callers count them toward their limit on work
   * per event-loop turn.
   */
  walked = 0;

  constructor(slab: KeySlab, nodes: RevisionNodes, revision: number) {
    this.#slab = slab;
    this.#nodes = nodes;
    this.#revision = revision;
    this.#found = new SlotNodes(slab);
  }

  /**
   * True if the compaction keeps the key's change at revision (main, sub). `main` must not be greater than the
   * compaction revision.
   */
  keeps(slot: number, main: number, sub: number): boolean {
    const nodes = this.#nodes;
    const newest = this.#newest(slot);
    if (newest === NONE || main !== nodes.main(newest)) return false;
    if (main < this.#revision) return sub === nodes.sub(newest) && !nodes.isTombstone(newest);
    return sub >= nodes.sub(oldestKept(nodes, newest, this.#revision));
  }

  #newest(slot: number): number {
    const found = this.#found.get(slot);
    if (found !== UNKNOWN) return found;
    const nodes = this.#nodes;
    const newest = this.#slab.newest(slot);
    let node = newest;
    while (node !== NONE && nodes.main(node) > this.#revision) {
      node = nodes.older(node);
      this.walked++;
    }

    // Only a walk is worth remembering. A compaction must also fit into a member whose memory is full.
    if (node !== NONE && node !== newest) this.#found.set(slot, node);
    return node;
  }
}

/**
 * Returns the oldest of a key's revision nodes that a compaction at `revision` keeps. `newest` is the key's newest node
 * with main <= revision, and is assumed to be kept.
 */
export function oldestKept(nodes: RevisionNodes, newest: number, revision: number): number {
  let keep = newest;
  if (nodes.main(newest) < revision) return keep;
  // A transaction may delete a key and then put it again. In that case the delete is the oldest change to keep.
  for (let node = nodes.older(newest); node !== NONE && nodes.main(node) === revision; node = nodes.older(node)) {
    if (nodes.isTombstone(node)) keep = node;
  }
  return keep;
}
