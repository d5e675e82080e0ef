/**
 * Remembers which node of each key is visible at an old revision that is read again and again while the keys go on
 * changing. A client that lists a range in pages reads all pages at the revision of the first, and each page counts the
 * whole range. The way back along a key's chain is walked once, and costs the next pages nothing, however much is
 * written meanwhile.
 *
 *     at 900     key a ─▶ node 17     key b ─▶ none     key c ─▶ (few changes since: not noted)
 *     at 1200    key a ─▶ node 21     …
 *
 * A read at a new revision starts from what is known of the next newer one.
 *
 * Invariant: what is noted stays true for as long as the revision can be read, whatever is written or compacted,
 * because no compaction removes what can be read. Only a tombstone from before the revision may be removed: it counts
 * as none.
 */
import type { KeySlab } from "./key-slab.ts";
import { NONE } from "./limits.ts";
import type { RevisionNodes } from "./revision-nodes.ts";

/** Nothing was noted for the key. */
export const UNKNOWN = -1;

/**
 * Notes a node for some of the keys, in 4 bytes a key. Memory is taken for one chunk of the slab at a time, when the
 * first of its keys is noted.
 */
export class SlotNodes {
  readonly #slab: KeySlab;
  /** By chunk and block of the slab: the node plus 1, NONE for none, 0 for nothing noted. */
  readonly #found: (Uint32Array | undefined)[] = [];
  #memoryBytes = 0;

  constructor(slab: KeySlab) {
    this.#slab = slab;
  }

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** What was noted for the key: a node, NONE, or UNKNOWN. */
  get(slot: number): number {
    const slab = this.#slab;
    const found = this.#found[slab.chunkOf(slot)]?.[slab.blockOf(slot)] ?? 0;
    return found === NONE ? NONE : found - 1;
  }

  /**
   * Notes a node, or NONE, for the key. If the slab has reused the chunk with smaller blocks since, some of its keys
   * have no place here and stay unknown.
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

/** The budget of a caller that looks at many keys, and the place where it ran out. */
export interface ChainWalk {
  /**
   * What is left, in keys looked at. Each revision gone back over costs {@link STEP_COST}; when nothing is left the
   * search ends.
   */
  left: number;
  /**
   * NONE unless the last search ran out of budget. Then the next one must be for the same key, and goes on from this
   * node.
   */
  reached: number;
}

/** The cost of going back over one revision, in keys looked at: it may lie anywhere in memory. */
export const STEP_COST = 2;

/** Keys that have changed fewer times since are not noted. */
const CACHED_STEPS_MIN = 4;

/** Most revisions to remember: several lists may be read at the same time, each at its revision. */
const REVISIONS_MAX = 16;
const MEMORY_BYTES_MAX = 64 * 1024 * 1024;

interface CachedRevision {
  readonly revision: number;
  readonly nodes: SlotNodes;
}

export class OldRevisionCache {
  readonly #slab: KeySlab;
  readonly #nodes: RevisionNodes;
  /** Sorted by use: the revision read last comes last. */
  #revisions: CachedRevision[] = [];
  /** The nodes found for the revision that was read last. */
  #current: CachedRevision | null = null;
  /** The nodes found for the next newer revision that was read. */
  #newer: CachedRevision | null = null;

  constructor(slab: KeySlab, nodes: RevisionNodes) {
    this.#slab = slab;
    this.#nodes = nodes;
  }

  get memoryBytes(): number {
    return this.#revisions.reduce((sum, { nodes }) => sum + nodes.memoryBytes, 0);
  }

  /**
   * Finds the newest node with main <= revision of the key whose chain begins with `newest`, which must be newer. NONE
   * if there is none, if it is a tombstone from before the revision, or if the budget of `walk` ran out.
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
      // A key that did not exist at the newer revision may have existed before.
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

  /** Forgets revisions below `revision`, which can no longer be read. */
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
    // A revision is remembered, perhaps in place of another, only once there is something to note.
    if (nodes.memoryBytes === 0) this.#touch(this.#current!);
    nodes.set(slot, node);
  }

  /** Remembers a revision as the one used last. */
  #touch(known: CachedRevision): void {
    const at = this.#revisions.indexOf(known);
    if (at >= 0) this.#revisions.splice(at, 1);
    while (this.#revisions.length >= REVISIONS_MAX || this.memoryBytes > MEMORY_BYTES_MAX) this.#revisions.shift();
    this.#revisions.push(known);
  }
}

/**
 * Decides what a compaction keeps: of each key the newest change up to the compaction's revision, and all later ones,
 * except that
 *  - a tombstone older than the revision is not kept; if it is the key's newest change, the key goes with it;
 *  - a tombstone *at* the revision is kept, so that a watch from there still sees the deletion (and whatever the same
 *    transaction did to the key after it).
 *
 * Answers for one revision and for many changes of the same keys, in any order. The place where a key's chain reaches
 * the revision is looked for once, however much has been written since, and remembered in 4 bytes for each key.
 * Meanwhile keys may be written, at newer revisions only, but nothing may be removed from the index.
 */
export class CompactionFilter {
  readonly #slab: KeySlab;
  readonly #nodes: RevisionNodes;
  readonly #revision: number;
  /** For each key the newest node with main <= revision. */
  readonly #found: SlotNodes;
  /** Nodes passed so far, for callers with a budget. */
  walked = 0;

  constructor(slab: KeySlab, nodes: RevisionNodes, revision: number) {
    this.#slab = slab;
    this.#nodes = nodes;
    this.#revision = revision;
    this.#found = new SlotNodes(slab);
  }

  /** Whether the key's change (main, sub) is kept; main <= revision. */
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
    let node = this.#slab.newest(slot);
    while (node !== NONE && nodes.main(node) > this.#revision) {
      node = nodes.older(node);
      this.walked++;
    }
    if (node !== NONE) this.#found.set(slot, node);
    return node;
  }
}

/**
 * The oldest node that is kept together with `newest`, which is a key's newest node with main <= revision, if that is
 * kept at all.
 */
export function oldestKept(nodes: RevisionNodes, newest: number, revision: number): number {
  let keep = newest;
  if (nodes.main(newest) < revision) return keep;
  // A transaction may delete a key and put it again: then the delete is the oldest change at this revision to keep.
  for (let node = nodes.older(newest); node !== NONE && nodes.main(node) === revision; node = nodes.older(node)) {
    if (nodes.isTombstone(node)) keep = node;
  }
  return keep;
}
