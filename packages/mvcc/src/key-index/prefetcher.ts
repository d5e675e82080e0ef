/**
 * Looks up a batch of keys ahead of their use, so that their cache misses overlap. A lookup reads a leaf, a key and a
 * revision node, each of which is rarely in the CPU's cache, and each address depends on the previous read. Here every
 * step is taken for all keys before the next step, so the CPU waits for many reads at once (bench/put.ts).
 *
 *     add, add, … ─▶ run ─▶ KeyIndex.find asks `slotOf` first, and searches the tree if that finds nothing
 *
 * Prefetching never changes the result of a lookup: `slotOf` compares the whole key before it returns a slot.
 *
 * Every remembered slot is in the index, because KeyIndex calls `forget` before it removes a key.
 */
import { NO_BYTES } from "@quorate/platform";
import type { KeySlab } from "./key-slab.ts";
import type { KeyBatch, KeyTree } from "./key-tree.ts";
import { NONE } from "./limits.ts";
import type { RevisionNodes } from "./revision-nodes.ts";

/** The most keys in a batch. The memory that their lookups read fits in the first-level cache. */
export const PREFETCH_KEYS_MAX = 64;
/** Fewer keys than this have too few cache misses to overlap. */
const KEYS_MIN = 4;
const TABLE_BITS = 10;
/** The hash covers this many bytes at the end of a key, where keys differ most. */
const HASHED_BYTES = 8;

export class KeyPrefetcher {
  readonly #slab: KeySlab;
  readonly #tree: KeyTree;
  readonly #nodes: RevisionNodes;
  readonly #batch: KeyBatch = {
    count: 0,
    buffers: new Array<Uint8Array>(PREFETCH_KEYS_MAX).fill(NO_BYTES),
    starts: new Int32Array(PREFETCH_KEYS_MAX),
    ends: new Int32Array(PREFETCH_KEYS_MAX),
    refs: new Uint32Array(PREFETCH_KEYS_MAX),
    counts: new Int32Array(PREFETCH_KEYS_MAX),
    indexes: new Int32Array(PREFETCH_KEYS_MAX),
    heads: new Float64Array(PREFETCH_KEYS_MAX),
  };
  /** A direct-mapped table of the prefetched keys: the hash of each, or 0 for an empty row, and its probable slot. */
  readonly #hashes = new Int32Array(1 << TABLE_BITS);
  readonly #slots = new Uint32Array(1 << TABLE_BITS);
  #isEmpty = true;

  constructor(slab: KeySlab, tree: KeyTree, nodes: RevisionNodes) {
    this.#slab = slab;
    this.#tree = tree;
    this.#nodes = nodes;
  }

  /** Adds a key to the batch, unless the batch is full. `buffer` is borrowed until {@link run} returns. */
  add(buffer: Uint8Array, start: number, end: number): void {
    const batch = this.#batch;
    if (batch.count === PREFETCH_KEYS_MAX) return;
    batch.buffers[batch.count] = buffer;
    batch.starts[batch.count] = start;
    batch.ends[batch.count++] = end;
  }

  /** Looks up the keys of the batch, and empties the batch. */
  run(): void {
    const batch = this.#batch;
    if (batch.count >= KEYS_MIN) {
      this.#tree.guessSlots(batch);
      this.#remember(batch);
      this.#readNewest(batch);
    }
    for (let i = 0; i < batch.count; i++) batch.buffers[i] = NO_BYTES;
    batch.count = 0;
  }

  /** Returns the slot of a key that was recently prefetched. NONE does not mean that the key is absent. */
  slotOf(buffer: Uint8Array, start: number, end: number): number {
    if (this.#isEmpty) return NONE;
    const hash = hashOf(buffer, start, end);
    const row = hash >>> (32 - TABLE_BITS);
    if (this.#hashes[row] !== hash) return NONE;
    const slot = this.#slots[row]!;
    return this.#slab.compare(slot, buffer, start, end, 0) === 0 ? slot : NONE;
  }

  /** Forgets all slots. */
  forget(): void {
    if (this.#isEmpty) return;
    this.#hashes.fill(0);
    this.#isEmpty = true;
  }

  #remember({ count, buffers, starts, ends, refs }: KeyBatch): void {
    for (let i = 0; i < count; i++) {
      if (refs[i] === NONE) continue;
      const hash = hashOf(buffers[i]!, starts[i]!, ends[i]!);
      this.#hashes[hash >>> (32 - TABLE_BITS)] = hash;
      this.#slots[hash >>> (32 - TABLE_BITS)] = refs[i]!;
      this.#isEmpty = false;
    }
  }

  /**
   * Reads both ends of each key and of its newest node, since either may span two cache lines. The values are stored
   * only so that the compiler keeps the reads.
   */
  #readNewest({ count, refs, indexes }: KeyBatch): void {
    const slab = this.#slab;
    const nodes = this.#nodes;
    for (let i = 0; i < count; i++) {
      const slot = refs[i]!;
      if (slot === NONE) continue;
      indexes[i] = slab.bytesOf(slot)[slab.startOf(slot) + slab.length(slot) - 1]!;
      refs[i] = slab.newest(slot);
    }
    for (let i = 0; i < count; i++) {
      const node = refs[i]!;
      if (node !== NONE) indexes[i] = nodes.main(node) + nodes.sizeBytes(node);
    }
  }
}

/** Returns a 32-bit hash that is never 0. */
function hashOf(buffer: Uint8Array, start: number, end: number): number {
  let hash = (end - start) | 0;
  for (let i = Math.max(start, end - HASHED_BYTES); i < end; i++) hash = (Math.imul(hash, 31) + buffer[i]!) | 0;
  return Math.imul(hash, 0x9e37_79b1) | 1;
}
