/**
 * The index of all keys and their revisions: the equivalent of etcd's treeIndex, in packed memory outside the
 * JavaScript heap. The store consults it on every read and updates it on every write. The records themselves are in the
 * backend.
 *
 *     KeyTree  key order → slot          KeySlab  slot → key bytes, newest node          RevisionNodes  node → revision
 *
 *     "a" ─▶ slot 7 ─▶ node (9,0) tombstone ─▶ node (4,1) version 2 ─▶ node (3,0) version 1, created 3
 *            newest ───────────────────────────────────────────────▶ oldest not compacted
 *
 * A *slot* is the ID of a key while the key is in the index. A *node* is the ID of one revision of a key until that
 * revision is compacted. Both are below 2^32 and are reused afterwards. etcd's generations need no separate structure:
 * a generation starts at a key's first put or at a put after a tombstone, and every put's node stores its own version
 * and create revision.
 *
 * Invariants:
 * - Every key has at least one node. Only a compaction removes a key.
 * - Along a key's chain, from newest to oldest, (main, sub) strictly decreases.
 * - A tombstone follows a put. Only the oldest node of a chain may be a tombstone with no predecessor (see
 *   restoreTombstone and compactSlice).
 *
 * All methods are synchronous. Buffer arguments are borrowed until return, and keys are copied. Node and slot arguments
 * must be in the index.
 */
import { assert } from "@quorate/platform";
import { CheckpointReader, CheckpointSave } from "./checkpoint.ts";
import { HEADER_BYTES, KeySlab } from "./key-slab.ts";
import { KeyTree } from "./key-tree.ts";
import { NONE } from "./limits.ts";
import { type ChainWalk, CompactionFilter, OldRevisionCache, oldestKept } from "./old-revision-cache.ts";
import { ChainSkipIndex, leaseFlag, RevisionNodes, TOMBSTONE } from "./revision-nodes.ts";

/** Called for each key in order; returns false to stop the iteration. Must not modify the index. */
export interface SlotVisitor {
  visit(slot: number): boolean;
}

/**
 * The multiplier used to pack a resume position into the one number that `compactSlice` returns as its cursor. The
 * position is a memory chunk and a block (one key) in that chunk: cursor = chunk · CURSOR_STRIDE + block + 1. A chunk
 * has fewer blocks than CURSOR_STRIDE. The + 1 reserves cursor 0 for a fresh start, which differs from resuming partway
 * through the first key's revisions.
 */
const CURSOR_STRIDE = 8192;

/**
 * The maximum number of a key's revisions that a lookup traverses one by one before it switches to the skip index
 * (ChainSkipIndex).
 */
const WALK_MAX = 64;

/** The memory of a revision node, with its lease. */
const NODE_BYTES = 48;
/** The most memory of a key's entry in the tree. */
const ENTRY_BYTES = 24;

/** Estimates the memory of a new key of this length, with its first revision. */
export function newKeyBytes(keyBytes: number): number {
  return keyBytes + HEADER_BYTES + ENTRY_BYTES + NODE_BYTES;
}

export class KeyIndex {
  readonly #slab: KeySlab;
  readonly #tree: KeyTree;
  readonly #nodes: RevisionNodes;
  readonly #skipIndex: ChainSkipIndex;
  readonly #oldRevisions: OldRevisionCache;
  #keyCount = 0;
  #liveKeyCount = 0;
  #liveBytes = 0;

  /**
   * The revision node at which compaction resumes, if compaction paused partway through a key with many revisions. NONE
   * means that compaction starts at the key's newest revision.
   */
  #compactionNode: number = NONE;

  constructor() {
    this.#slab = new KeySlab();
    this.#tree = new KeyTree(this.#slab);
    this.#nodes = new RevisionNodes();
    this.#skipIndex = new ChainSkipIndex(this.#nodes);
    this.#oldRevisions = new OldRevisionCache(this.#slab, this.#nodes);
  }

  /** The number of keys in the index, including keys whose newest revision is a tombstone. */
  get keyCount(): number {
    return this.#keyCount;
  }

  /** The number of keys whose newest revision is a put. */
  get liveKeyCount(): number {
    return this.#liveKeyCount;
  }

  /**
   * The bytes that the current records of all live keys count against the quota. Compaction does not change this
   * number.
   */
  get liveBytes(): number {
    return this.#liveBytes;
  }

  /**
   * The bytes that all superseded records and tombstones count against the quota. A compaction at the newest revision
   * reduces this number to 0.
   */
  get historyBytes(): number {
    return this.#nodes.totalBytes - this.#liveBytes;
  }

  /** The number of key revisions in the index. */
  get revisionCount(): number {
    return this.#nodes.count;
  }

  /** False if no revision with a lease has ever been in the index. */
  get hasHadLeases(): boolean {
    return this.#nodes.hasHadLeases;
  }

  /** Returns the memory allocated outside the JavaScript heap, including free blocks, in bytes. */
  memoryBytes(): number {
    const { memoryBytes } = this.#nodes;
    const derivedBytes = this.#skipIndex.memoryBytes + this.#oldRevisions.memoryBytes;
    return this.#slab.memoryBytes + this.#tree.memoryBytes + memoryBytes + derivedBytes;
  }

  /** Estimates the part of that memory in use. {@link keptTombstoneBytes} is left out. */
  get usedBytes(): number {
    return (
      this.#slab.usedBytes + ENTRY_BYTES * this.#keyCount + NODE_BYTES * this.#nodes.count - this.keptTombstoneBytes
    );
  }

  /** The memory of compacted revisions, which only new revisions can use. */
  get spareRevisionBytes(): number {
    return NODE_BYTES * this.#nodes.freeCount;
  }

  /** Estimates the memory of the keys that were deleted at the compact revision, and are only a tombstone. */
  get keptTombstoneBytes(): number {
    return this.#nodes.uncountedBytes;
  }

  /**
   * Leaves the memory of all keys and revisions to the garbage collector, even if a reader still refers to the index.
   * Reading a key or revision afterwards throws, so the index never looks empty. A flush may read keys, so it must have
   * ended, and every other reader must notice first that its store is gone.
   */
  release(): void {
    this.#slab.release();
    this.#tree.release();
    this.#nodes.release();
  }

  // Writing.

  /**
   * Adds a put as the newest revision of a key, inserting the key if it is new, and returns the key's slot (its ID in
   * the index). A live key keeps its create revision and increments its version; otherwise the key is created at `main`
   * with version 1. (main, sub) must be greater than all previous revisions. Throws KeyIndexLimitError for a key longer
   * than KEY_BYTES_MAX.
   */
  put(
    buffer: Uint8Array,
    start: number,
    end: number,
    main: number,
    sub: number,
    position: number,
    sizeBytes: number,
    hasLease: boolean,
  ): number {
    const slot = this.#tree.find(buffer, start, end);
    if (slot === NONE)
      return this.#add(buffer, start, end, main, sub, main, 1, position, sizeBytes, leaseFlag(hasLease));
    this.putAt(slot, main, sub, position, sizeBytes, hasLease);
    return slot;
  }

  /**
   * Like {@link put}, for a key whose slot (its ID in the index) the caller has already looked up. Hot path: see
   * bench/store.ts.
   */
  putAt(slot: number, main: number, sub: number, position: number, sizeBytes: number, hasLease: boolean): void {
    const nodes = this.#nodes;
    const newest = this.#slab.newest(slot);
    if (nodes.isTombstone(newest)) {
      this.#push(slot, main, sub, main, 1, position, sizeBytes, leaseFlag(hasLease));
      this.#liveKeyCount++;
    } else {
      const version = nodes.version(newest) + 1;
      this.#push(slot, main, sub, nodes.createRevision(newest), version, position, sizeBytes, leaseFlag(hasLease));
    }
  }

  /** Adds a tombstone as the newest revision of a live key. */
  tombstone(slot: number, main: number, sub: number, position: number, sizeBytes: number): void {
    assert(this.isLive(slot), "only a live key is deleted");
    this.#push(slot, main, sub, 0, 0, position, sizeBytes, TOMBSTONE);
    this.#liveKeyCount--;
  }

  /**
   * Like {@link put}, for a record read from storage, which carries its own create revision and version. Records must
   * be restored in ascending order.
   */
  restorePut(
    buffer: Uint8Array,
    start: number,
    end: number,
    main: number,
    sub: number,
    createRevision: number,
    version: number,
    position: number,
    sizeBytes: number,
    hasLease: boolean,
  ): number {
    const flags = leaseFlag(hasLease);
    const slot = this.#tree.find(buffer, start, end);
    if (slot === NONE) {
      return this.#add(buffer, start, end, main, sub, createRevision, version, position, sizeBytes, flags);
    }
    if (!this.isLive(slot)) this.#liveKeyCount++;
    this.#push(slot, main, sub, createRevision, version, position, sizeBytes, flags);
    return slot;
  }

  /**
   * Like {@link tombstone}, for a record read from storage. The key may be new to the index: after a compaction at the
   * exact revision of a delete, only the tombstone remains, and a watch from that revision must still see it.
   */
  restoreTombstone(
    buffer: Uint8Array,
    start: number,
    end: number,
    main: number,
    sub: number,
    position: number,
    sizeBytes: number,
  ): number {
    const slot = this.#tree.find(buffer, start, end);
    if (slot === NONE) return this.#add(buffer, start, end, main, sub, 0, 0, position, sizeBytes, TOMBSTONE);
    if (this.isLive(slot)) this.#liveKeyCount--;
    this.#push(slot, main, sub, 0, 0, position, sizeBytes, TOMBSTONE);
    return slot;
  }

  #add(
    buffer: Uint8Array,
    start: number,
    end: number,
    main: number,
    sub: number,
    createRevision: number,
    version: number,
    position: number,
    sizeBytes: number,
    flags: number,
  ): number {
    // Allocate memory for the key first, so that nothing has changed if the allocator rejects the key as too long.
    const slot = this.#slab.allocate(buffer, start, end, 0);
    const node = this.#nodes.allocate(NONE, main, sub, createRevision, version, position, sizeBytes, flags);
    this.#slab.setNewest(slot, node);
    this.#liveBytes += this.#nodes.putBytes(node);
    this.#tree.insertHere(slot);
    this.#keyCount++;
    if ((flags & TOMBSTONE) === 0) this.#liveKeyCount++;
    return slot;
  }

  #push(
    slot: number,
    main: number,
    sub: number,
    createRevision: number,
    version: number,
    position: number,
    sizeBytes: number,
    flags: number,
  ): void {
    const nodes = this.#nodes;
    const newest = this.#slab.newest(slot);
    const newestMain = nodes.main(newest);
    assert(main > newestMain || (main === newestMain && sub > nodes.sub(newest)), "a key's revisions ascend");
    const node = nodes.allocate(newest, main, sub, createRevision, version, position, sizeBytes, flags);
    this.#slab.setNewest(slot, node);
    this.#liveBytes += nodes.putBytes(node) - nodes.putBytes(newest);
  }

  // Reading one key.

  /**
   * Returns the key's slot (its ID in the index), or NONE if the key is absent. Also finds a key whose newest revision
   * is a tombstone.
   */
  find(buffer: Uint8Array, start: number, end: number): number {
    return this.#tree.find(buffer, start, end);
  }

  isLive(slot: number): boolean {
    return !this.#nodes.isTombstone(this.#slab.newest(slot));
  }

  /** Returns the key's current create revision, or 0 if the key is deleted. */
  createRevision(slot: number): number {
    return this.#nodes.createRevision(this.#slab.newest(slot));
  }

  /** Returns the key's current version, or 0 if the key is deleted. */
  version(slot: number): number {
    return this.#nodes.version(this.#slab.newest(slot));
  }

  /** True if the key's newest revision has a lease; false for a tombstone. */
  hasLease(slot: number): boolean {
    return this.#nodes.hasLease(this.#slab.newest(slot));
  }

  /** Returns the ID of the node that holds the key's newest revision, which may be a tombstone. */
  newest(slot: number): number {
    return this.#slab.newest(slot);
  }

  /**
   * Returns the ID of the node that holds the key's revision as seen by a read at `revision`: the newest one with main
   * <= revision. Returns NONE if there is no such node or the node is a tombstone. HashKV assumes that a compaction at
   * `revision` would keep this node and none of the key's other nodes up to `revision`.
   */
  nodeAt(slot: number, revision: number): number {
    const node = this.newestAtOrBefore(slot, revision);
    return node === NONE || this.#nodes.isTombstone(node) ? NONE : node;
  }

  /**
   * Returns the ID of the node that holds the key's newest revision with main <= `revision`, even if that is a
   * tombstone. Returns NONE if there is no such revision.
   */
  newestAtOrBefore(slot: number, revision: number): number {
    const nodes = this.#nodes;
    const newest = this.#slab.newest(slot);
    let node = newest;
    for (let steps = 0; node !== NONE && nodes.main(node) > revision; steps++) {
      if (steps === WALK_MAX) return this.#skipIndex.newestAtOrBefore(slot, newest, revision);
      node = nodes.older(node);
    }
    return node;
  }

  /** Returns and resets the number of revisions that {@link nodeAt} has traversed. Short traversals are not counted. */
  takeStepsBack(): number {
    const steps = this.#skipIndex.stepCount;
    this.#skipIndex.stepCount = 0;
    return steps;
  }

  /**
   * Like {@link nodeAt}, for callers that read many keys at one revision, which must be readable. `walk` holds the work
   * budget (how much work may be done before yielding to the event loop), and each revision traversed reduces it. If
   * `walk.reached` is not NONE afterwards, the budget ran out and the result is meaningless: the caller must retry the
   * same key. Hot path: see bench/range-large.ts.
   */
  visibleAt(slot: number, revision: number, walk: ChainWalk): number {
    const newest = this.#slab.newest(slot);
    const node = this.#nodes.main(newest) <= revision ? newest : this.#oldRevisions.find(slot, newest, revision, walk);
    return node === NONE || this.#nodes.isTombstone(node) ? NONE : node;
  }

  main(node: number): number {
    return this.#nodes.main(node);
  }

  sub(node: number): number {
    return this.#nodes.sub(node);
  }

  isTombstone(node: number): boolean {
    return this.#nodes.isTombstone(node);
  }

  sizeBytes(node: number): number {
    return this.#nodes.sizeBytes(node);
  }

  /**
   * Returns the bytes that this revision of a key counts against the quota, as part of {@link liveBytes} or
   * {@link historyBytes}.
   */
  countedBytes(node: number): number {
    return this.#nodes.countedBytes(node);
  }

  position(node: number): number {
    return this.#nodes.position(node);
  }

  /**
   * Returns the node of the same key's previous revision, or NONE if there is no such revision or it has been
   * compacted.
   */
  older(node: number): number {
    return this.#nodes.older(node);
  }

  /** Returns the key's version at this node, or 0 for a tombstone. */
  versionAt(node: number): number {
    return this.#nodes.version(node);
  }

  /** Returns the key's create revision at this node, or 0 for a tombstone. */
  createRevisionAt(node: number): number {
    return this.#nodes.createRevision(node);
  }

  /** True if the node is a put with a lease. */
  hasLeaseAt(node: number): boolean {
    return this.#nodes.hasLease(node);
  }

  /**
   * Returns the lease ID of this revision of a key. Returns 0n if the revision has no lease, or if {@link cacheLease}
   * has not been called for it.
   */
  cachedLease(node: number): bigint {
    return this.#nodes.cachedLease(node);
  }

  /**
   * Caches the lease ID of one revision of a key, for as long as that revision is in the index. The revision must have
   * a lease.
   */
  cacheLease(node: number, lease: bigint): void {
    this.#nodes.cacheLease(node, lease);
  }

  keyLength(slot: number): number {
    return this.#slab.length(slot);
  }

  /** Copies the key into into[at, at + keyLength); returns its length. */
  copyKey(slot: number, into: Uint8Array, at: number): number {
    return this.#slab.copyKey(slot, into, at);
  }

  // Reading ranges.

  /**
   * Visits the keys in [start, end) in ascending order until the visitor returns false. A null `end` means no upper
   * bound.
   */
  walk(start: Uint8Array, end: Uint8Array | null, visitor: SlotVisitor): void {
    const tree = this.#tree;
    if (end !== null && Buffer.compare(start, end) >= 0) return;
    let lastLeaf = NONE;
    let lastEnd = 0;
    if (end !== null) {
      if (!tree.seek(end, 0, end.length)) return;
      lastLeaf = tree.seekPage;
      lastEnd = tree.seekIndex;
    }
    if (!tree.seek(start, 0, start.length)) return;
    let index = tree.seekIndex;
    for (let leaf = tree.seekPage; leaf !== NONE; leaf = tree.nextLeaf(leaf)) {
      const stop = leaf === lastLeaf ? lastEnd : tree.countOf(leaf);
      for (; index < stop; index++) if (!visitor.visit(tree.slotAt(leaf, index))) return;
      if (leaf === lastLeaf) return;
      index = 0;
    }
  }

  /** Returns the number of keys that {@link walk} would visit. It visits only their leaves. */
  countKeys(start: Uint8Array, end: Uint8Array | null): number {
    const tree = this.#tree;
    const isEmpty = end !== null && Buffer.compare(start, end) >= 0;
    if (isEmpty || !tree.seek(start, 0, start.length)) return 0;

    let leaf = tree.seekPage;
    let count = -tree.seekIndex;
    const hasEnd = end !== null && tree.seek(end, 0, end.length);
    for (const lastLeaf = hasEnd ? tree.seekPage : NONE; leaf !== lastLeaf; leaf = tree.nextLeaf(leaf)) {
      count += tree.countOf(leaf);
    }
    return hasEnd ? count + tree.seekIndex : count;
  }

  /**
   * Visits about `budget` keys in memory order, which is several times faster than key order. The cursor works as in
   * {@link compactSlice}.
   */
  visitSlice(cursor: number, budget: number, visit: (slot: number) => void): number {
    const slab = this.#slab;
    const resumeAt = Math.max(0, cursor - 1);
    let block = resumeAt % CURSOR_STRIDE;
    let left = budget;
    for (let chunk = Math.floor(resumeAt / CURSOR_STRIDE); chunk < slab.chunkCount; chunk++, block = 0) {
      for (const count = slab.blockCountOf(chunk); block < count; block++) {
        const slot = slab.keyAt(chunk, block);
        if (slot === NONE) continue;
        if (left-- <= 0) return chunk * CURSOR_STRIDE + block + 1;
        visit(slot);
      }
    }
    return -1;
  }

  // Compaction.

  /**
   * Returns a filter that reports which changes a compaction at `revision` keeps. The filter is valid only until that
   * compaction starts removing revisions from the index, in its first call to {@link compactSlice}.
   */
  compactionFilter(revision: number): CompactionFilter {
    return new CompactionFilter(this.#slab, this.#nodes, revision);
  }

  /**
   * Runs one short step of the compaction at `revision`, removing the key revisions that the compaction does not keep
   * ({@link CompactionFilter}). Pass cursor 0 to the first call and the returned cursor to each following call, until
   * −1 is returned. A call processes about `budget` (at least 1) keys and revisions. Keys may be written between calls,
   * at newer revisions only. A compaction at a different revision starts at cursor 0.
   */
  compactSlice(revision: number, cursor: number, budget: number): number {
    const slab = this.#slab;
    if (cursor === 0) {
      this.#compactionNode = NONE;
      this.#oldRevisions.evictBefore(revision);
    }
    const resumeAt = Math.max(0, cursor - 1);
    let chunk = Math.floor(resumeAt / CURSOR_STRIDE);
    let block = resumeAt % CURSOR_STRIDE;
    let left = budget;
    while (chunk < slab.chunkCount) {
      // Re-read the block count on each iteration, because removing a chunk's last key frees the chunk.
      while (block < slab.blockCountOf(chunk)) {
        if (left <= 0) return chunk * CURSOR_STRIDE + block + 1;
        left--;
        const slot = slab.keyAt(chunk, block);
        if (slot !== NONE) {
          left = this.#compactKey(slot, revision, left);
          if (left < 0) return chunk * CURSOR_STRIDE + block + 1;
        }
        block++;
      }
      left--; // a chunk with no keys also counts toward this call's work limit
      chunk++;
      block = 0;
    }
    return -1;
  }

  /**
   * Compacts one key. `budget` is the number of keys and revisions that may still be processed before pausing, and the
   * result is what remains of it. A negative result means that the budget ran out, and the next step must resume this
   * key at #compactionNode.
   */
  #compactKey(slot: number, revision: number, budget: number): number {
    const nodes = this.#nodes;
    let left = budget;
    let after = this.#compactionNode; // the neighbor of `node` on its newer side; NONE if `node` is the newest
    let node = after === NONE ? this.#slab.newest(slot) : nodes.older(after);
    this.#compactionNode = NONE;
    while (node !== NONE && nodes.main(node) > revision) {
      after = node;
      node = nodes.older(node);
      left--;
      if (left < 0) {
        this.#compactionNode = after;
        return left;
      }
    }
    if (node === NONE) return left;
    this.#skipIndex.invalidate(slot);

    const keep = oldestKept(nodes, node, revision);
    // Remove the key's older revisions before its tombstone. Otherwise, if the compaction paused in between, the
    // deleted value would become visible again.
    let toDelete = nodes.older(keep);
    while (toDelete !== NONE && left >= 0) {
      const older = nodes.older(toDelete);
      nodes.free(toDelete);
      toDelete = older;
      left--;
    }
    nodes.setOlder(keep, toDelete);
    if (toDelete !== NONE) {
      this.#compactionNode = after;
      return left;
    }
    if (nodes.isTombstone(keep) && nodes.main(keep) < revision) {
      if (after === NONE) this.#removeKey(slot);
      else nodes.setOlder(after, NONE);
      nodes.free(keep);
    }
    return Math.max(0, left);
  }

  #removeKey(slot: number): void {
    this.#tree.remove(slot);
    this.#slab.free(slot);
    this.#keyCount--;
  }

  // Checkpoint.

  /**
   * Serializes the whole index as a checkpoint, from which {@link load} can recreate it. Each chunk of output is valid
   * only until `write` returns. The records' positions in the in-memory record buffer are not saved.
   */
  save(write: (chunk: Uint8Array) => void): void {
    const saving = this.startSave(Number.POSITIVE_INFINITY, write);
    while (!saving.slice(Number.POSITIVE_INFINITY)) {
      // The step has no work limit, so a single call serializes the whole index.
    }
  }

  /**
   * Starts a {@link save} that runs in short steps, so that a large index does not block the event loop. The saved copy
   * contains the index as of `revision`, which must be at least the newest revision so far; later writes are excluded.
   * No compaction may run until the save is complete.
   */
  startSave(revision: number, write: (chunk: Uint8Array) => void): CheckpointSave {
    return new CheckpointSave(this.#slab, this.#tree, this.#nodes, revision, write);
  }

  /**
   * Loads an index from the bytes that {@link save} wrote. `read` returns the next `length` bytes (fewer only at the
   * end), borrowed until the next read. Throws KeyIndexCheckpointError for invalid input. All record positions are −1.
   */
  static load(read: (length: number) => Uint8Array): KeyIndex {
    const index = new KeyIndex();
    const reader = new CheckpointReader(index.#slab, index.#tree, index.#nodes, read);
    reader.run();
    index.#keyCount = reader.keyCount;
    index.#liveKeyCount = reader.liveKeyCount;
    index.#liveBytes = reader.liveBytes;
    return index;
  }
}
