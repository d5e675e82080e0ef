/**
 * The index of all keys and their revisions: etcd's tree index, in packed memory outside the JavaScript heap. The store
 * asks it at every read and updates it at every write; the backend holds the records themselves.
 *
 *     KeyTree  key order → slot          KeySlab  slot → key bytes, newest node          RevisionNodes  node → revision
 *
 *     "a" ─▶ slot 7 ─▶ node (9,0) tombstone ─▶ node (4,1) version 2 ─▶ node (3,0) version 1, created 3
 *            newest ───────────────────────────────────────────────▶ oldest not compacted
 *
 * A *slot* is the number of a key for as long as the key is in the index, a *node* that of one revision of a key for as
 * long as it is not compacted. Both are below 2^32 and reused afterwards. etcd's generations need no structure here: a
 * generation begins with a put after a tombstone or with a key's first put, and every put's node has its own version
 * and create revision.
 *
 * Invariants:
 *  - every key has at least one node; a key leaves the index only in a compaction;
 *  - along a key's chain, from newest to oldest, (main, sub) strictly descends;
 *  - a tombstone follows a put; only the oldest node of a chain may be a tombstone with nothing before it (see
 *    restoreTombstone and compactSlice).
 *
 * All methods are synchronous; buffers passed in are borrowed until return, and keys are copied. Nodes and slots passed
 * in must be in the index.
 */
import { assert } from "@quorate/platform";
import { CheckpointReader, CheckpointSave } from "./checkpoint.ts";
import { KeySlab } from "./key-slab.ts";
import { KeyTree } from "./key-tree.ts";
import { NONE } from "./limits.ts";
import { type ChainWalk, CompactionFilter, OldRevisionCache, oldestKept } from "./old-revision-cache.ts";
import { ChainSkipIndex, leaseFlag, RevisionNodes, TOMBSTONE } from "./revision-nodes.ts";

/** Called with each key in order; returning false ends the walk. Must not modify the index. */
export interface SlotVisitor {
  visit(slot: number): boolean;
}

/**
 * A cursor of compactSlice is chunk · CURSOR_STRIDE + block + 1, the place to go on from; a chunk has fewer blocks than
 * the stride. The 1 distinguishes going on at the very first block, perhaps in the middle of a chain, from a start.
 */
const CURSOR_STRIDE = 8192;

/** Steps back along a chain after which LongChains takes over. */
const WALK_MAX = 64;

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
   * The node from which a compaction goes on whose last slice ran out of budget inside a long chain; NONE: from the
   * newest.
   */
  #compactionNode: number = NONE;

  constructor() {
    this.#slab = new KeySlab();
    this.#tree = new KeyTree(this.#slab);
    this.#nodes = new RevisionNodes();
    this.#skipIndex = new ChainSkipIndex(this.#nodes);
    this.#oldRevisions = new OldRevisionCache(this.#slab, this.#nodes);
  }

  /** Keys known, including those whose newest revision is a tombstone. */
  get keyCount(): number {
    return this.#keyCount;
  }

  /** Keys whose newest revision is a put. */
  get liveKeyCount(): number {
    return this.#liveKeyCount;
  }

  /** What the newest records of the live keys count. No compaction changes it. */
  get liveBytes(): number {
    return this.#liveBytes;
  }

  /** What all other records count. A compaction at the newest revision brings it to 0. */
  get historyBytes(): number {
    return this.#nodes.totalBytes - this.#liveBytes;
  }

  /** Revisions known. */
  get revisionCount(): number {
    return this.#nodes.count;
  }

  /** Bytes of memory held outside the JavaScript heap, free blocks included. */
  memoryBytes(): number {
    const { memoryBytes } = this.#nodes;
    const derivedBytes = this.#skipIndex.memoryBytes + this.#oldRevisions.memoryBytes;
    return this.#slab.memoryBytes + this.#tree.memoryBytes + memoryBytes + derivedBytes;
  }

  // Writing.

  /**
   * Adds a put as the newest revision of a key, and the key if it is new; returns its slot. If the newest revision was
   * a put, version and create revision continue; otherwise the key begins anew: version 1, created at `main`. (main,
   * sub) must be greater than any before. Throws KeyIndexLimitError for a key longer than KEY_BYTES_MAX.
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

  /** {@link put} for a key that the caller has found already, which saves the search. Hot: bench/store.ts. */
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
   * {@link put} for a record read back from storage, which states its own create revision and version. Records come in
   * ascending order.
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
   * {@link tombstone} for a record read back from storage. The key may be new: after a compaction at the very revision
   * of a delete, the tombstone is all that is left of the key, and a watch from that revision must still see it.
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
    // The slot is allocated first: the slab refuses a key that is too long, and then nothing has changed.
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

  /** The key's slot, or NONE. A key whose newest revision is a tombstone is found too. */
  find(buffer: Uint8Array, start: number, end: number): number {
    return this.#tree.find(buffer, start, end);
  }

  isLive(slot: number): boolean {
    return !this.#nodes.isTombstone(this.#slab.newest(slot));
  }

  /** Create revision of the key at its newest revision; 0 for a tombstone. */
  createRevision(slot: number): number {
    return this.#nodes.createRevision(this.#slab.newest(slot));
  }

  /** Version of the key at its newest revision; 0 for a tombstone. */
  version(slot: number): number {
    return this.#nodes.version(this.#slab.newest(slot));
  }

  /** Whether the key's newest revision has a lease; false for a tombstone. */
  hasLease(slot: number): boolean {
    return this.#nodes.hasLease(this.#slab.newest(slot));
  }

  /** The newest node, a put's or a tombstone's. */
  newest(slot: number): number {
    return this.#slab.newest(slot);
  }

  /**
   * The node visible at `revision`: the newest with main <= revision; NONE if there is none or it is a tombstone. It is
   * also the only node of the key up to that revision that HashKV counts as kept by a compaction there.
   */
  nodeAt(slot: number, revision: number): number {
    const node = this.newestAtOrBefore(slot, revision);
    return node === NONE || this.#nodes.isTombstone(node) ? NONE : node;
  }

  /** The newest node with main <= revision, a put's or a tombstone's, or NONE. */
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

  /** Revisions that {@link nodeAt} has gone back over since the last call, short ways not counted. */
  takeStepsBack(): number {
    const steps = this.#skipIndex.stepCount;
    this.#skipIndex.stepCount = 0;
    return steps;
  }

  /**
   * {@link nodeAt} for callers that look at many keys at one revision, which must be readable. Takes the cost of
   * looking back from `walk`. If `walk.reached` is not NONE afterwards, the budget ran out and the result means
   * nothing: the caller must ask for the same key again. Hot: bench/range-large.ts.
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

  /** A node's share of {@link liveBytes} or {@link historyBytes}. */
  countedBytes(node: number): number {
    return this.#nodes.countedBytes(node);
  }

  position(node: number): number {
    return this.#nodes.position(node);
  }

  /** The previous revision of the same key, or NONE if there is none or it has been compacted. */
  older(node: number): number {
    return this.#nodes.older(node);
  }

  /** Version of the key at a node; 0 for a tombstone. */
  versionAt(node: number): number {
    return this.#nodes.version(node);
  }

  /** Create revision of the key at a node; 0 for a tombstone. */
  createRevisionAt(node: number): number {
    return this.#nodes.createRevision(node);
  }

  /** Whether a node's put has a lease; false for a tombstone. */
  hasLeaseAt(node: number): boolean {
    return this.#nodes.hasLease(node);
  }

  /** The id of a node's lease; 0n if it has none, or if {@link cacheLease} was not called for it. */
  cachedLease(node: number): bigint {
    return this.#nodes.cachedLease(node);
  }

  /** Keeps the id of the lease of a node that has one, for as long as the node is in the index. */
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

  /** Shows the visitor every key >= start and < end (null: no bound), in ascending order, until it returns false. */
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

  /**
   * Shows about `budget` keys to `visit`, in the order of their places in memory, which is several times faster than their own. The
   * cursor is as that of {@link compactSlice}.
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
   * Answers what a compaction at this revision keeps. It must be made before the first slice of that compaction, and is
   * of no use after it.
   */
  compactionFilter(revision: number): CompactionFilter {
    return new CompactionFilter(this.#slab, this.#nodes, revision);
  }

  /**
   * Runs one slice of the compaction at `revision`, which removes what it does not keep ({@link CompactionFilter}). The cursor is
   * 0 for the first slice, and for each next one the number that the previous one returned, until that is −1. A slice
   * handles about `budget` (at least 1) keys and nodes. Between slices keys may be written, at newer revisions only. A
   * compaction at another revision starts at 0.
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
      // The count is read every time, because the chunk is given back with its last key.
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
      left--; // a chunk given back is a step too
      chunk++;
      block = 0;
    }
    return -1;
  }

  /** Returns the rest of the budget; below zero if the key needs another slice, which goes on from #compactionNode. */
  #compactKey(slot: number, revision: number, budget: number): number {
    const nodes = this.#nodes;
    let left = budget;
    let after = this.#compactionNode; // a node newer than the revision, or NONE: its older node is the one in question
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
    // If the tombstone is removed too, it goes last: otherwise a slice that ends here would make the deleted put
    // visible again.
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

  /** Writes the whole index in chunks, each borrowed until `write` returns. Positions are not saved. */
  save(write: (chunk: Uint8Array) => void): void {
    const saving = this.startSave(Number.POSITIVE_INFINITY, write);
    while (!saving.slice(Number.POSITIVE_INFINITY)) {
      // The first slice, which has no limit, writes everything.
    }
  }

  /**
   * {@link save} in slices, so that a large index does not hold up the turn. It writes the index as of `revision`,
   * which must not be below any revision so far, whatever is put meanwhile. If slices of a compaction run meanwhile,
   * some keys are saved as before it and some as after it; compacting the loaded index at the same revision again makes
   * them equal.
   */
  startSave(revision: number, write: (chunk: Uint8Array) => void): CheckpointSave {
    return new CheckpointSave(this.#slab, this.#tree, this.#nodes, revision, write);
  }

  /**
   * Reads exactly the bytes that {@link save} wrote: `read` returns the next `length` bytes (fewer only at the end),
   * borrowed until the next read. Throws KeyIndexCheckpointError for anything else. All positions are −1.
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
