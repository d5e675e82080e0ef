/**
 * The revisions of all keys, one node per revision, stored outside the JavaScript heap. KeyIndex links each key's nodes
 * into a chain from newest to oldest.
 *
 *   node, ten 32-bit words
 *     0  main revision, low 32 bits
 *     1  main revision, high 21 bits | version, high 11 bits above them
 *     2  create revision, low 32 bits
 *     3  create revision, high 21 bits | flags above them
 *     4  version, low 32 bits
 *     5  position, low 32 bits            position: offset in the record buffer, −1 = only on disk
 *     6  position, high 32 bits
 *     7  sub revision
 *     8  the older node of the same key, or NONE; in a free node, the next free node
 *     9  size of the record in bytes
 *
 * Every node stores its own create revision and version (both 0 in a tombstone). That costs 16 bytes for each revision
 * after a key's first, but a read at an old revision needs only one node, whatever compaction has removed around it.
 *
 * Lease IDs are cached in parallel arrays, so that a keys_only range reads no records. That costs 8 bytes per node in
 * every chunk where some node has a lease. Checkpoints do not include lease IDs.
 */
import { assert } from "@quorate/platform";
import { RECORD_OVERHEAD_BYTES } from "../backend/storage.ts";
import { KeyIndexLimitError, NONE, REVISION_MAX, VERSION_MAX } from "./limits.ts";

/**
 * A growable typed array of revision node IDs or key IDs (slots). It collects the result of a range request without
 * allocating an object per key.
 */
export class NodeList {
  /** The backing array, replaced on growth. Entries from `length` on are unused. */
  nodes: Uint32Array;
  length = 0;

  constructor(capacity = 64) {
    this.nodes = new Uint32Array(Math.max(1, capacity));
  }

  /** Wraps the first `length` entries of `nodes`. The list takes ownership of the array. */
  static of(nodes: Uint32Array, length: number): NodeList {
    const list = new NodeList(1);
    list.nodes = nodes;
    list.length = length;
    return list;
  }

  push(node: number): void {
    if (this.length === this.nodes.length) this.#grow();
    this.nodes[this.length] = node;
    this.length++;
  }

  clear(): void {
    this.length = 0;
  }

  #grow(): void {
    const grown = new Uint32Array(grownCapacity(this.nodes.length));
    grown.set(this.nodes);
    this.nodes = grown;
  }
}

/**
 * An array's capacity doubles up to this length and then grows sixteenfold, so that growing never copies more than a
 * few MiB. The large capacity is cheap, because the OS commits memory only when it is written.
 */
const DOUBLED_MAX = 1 << 16;

/** Returns the next capacity for an array that is full at `length`. */
export function grownCapacity(length: number): number {
  return length < DOUBLED_MAX ? length * 2 : length * 16;
}

const NODE_WORDS = 10;
const NODE_SHIFT = 11;
const NODES_PER_CHUNK = 1 << NODE_SHIFT;
const NODE_MASK = NODES_PER_CHUNK - 1;

const HIGH_BITS = 21;
const HIGH_MASK = (1 << HIGH_BITS) - 1;
const TWO_32 = 2 ** 32;

export const TOMBSTONE = 1;
const HAS_LEASE = 2;
const FREE = 4;

/**
 * The size of one revision node in a saved copy of the key index, in bytes. The saved form omits the record's buffer
 * position and the link to the key's older revision.
 */
export const SAVED_NODE_BYTES = 28;

export class RevisionNodes {
  readonly #chunks: Uint32Array[] = [];
  /** The cached lease IDs for each chunk of nodes, 0 where none is cached. A chunk's array is null until first used. */
  readonly #leaseChunks: (BigInt64Array | null)[] = [];
  #leaseChunkCount = 0;
  #firstFree: number = NONE;
  #freshCount = 0;
  #count = 0;
  #totalBytes = 0;
  #recordBytes = 0;
  /** The union of the flags of all nodes ever allocated. */
  #seenFlags = 0;

  get hasHadLeases(): boolean {
    return (this.#seenFlags & HAS_LEASE) !== 0;
  }

  /** The number of allocated nodes. */
  get count(): number {
    return this.#count;
  }

  /** The number of nodes that were freed and not allocated again. */
  get freeCount(): number {
    return this.#freshCount - this.#count;
  }

  /** The sum of {@link countedBytes} over the nodes in use. */
  get totalBytes(): number {
    return this.#totalBytes;
  }

  /** The bytes of the tombstones that {@link countedBytes} leaves out. */
  get uncountedBytes(): number {
    return this.#recordBytes + RECORD_OVERHEAD_BYTES * this.#count - this.#totalBytes;
  }

  get memoryBytes(): number {
    return (this.#chunks.length * NODE_WORDS * 4 + this.#leaseChunkCount * 8) * NODES_PER_CHUNK;
  }

  /** See KeyIndex.release. */
  release(): void {
    this.#chunks.length = 0;
    this.#leaseChunks.length = 0;
  }

  /** Allocates a node and returns its ID. Throws KeyIndexLimitError. */
  allocate(
    older: number,
    main: number,
    sub: number,
    createRevision: number,
    version: number,
    position: number,
    sizeBytes: number,
    flags: number,
  ): number {
    assert(main <= REVISION_MAX, "a revision is an exact number");
    assert(version <= VERSION_MAX, "a version fits 43 bits");
    assert(sub <= NONE && sizeBytes <= NONE, "a sub revision and a record's size fit 32 bits");
    const node = this.#take();
    const words = this.#chunks[node >>> NODE_SHIFT]!;
    const at = (node & NODE_MASK) * NODE_WORDS;
    words[at] = main;
    words[at + 1] = high(main) | (high(version) << HIGH_BITS);
    words[at + 2] = createRevision;
    words[at + 3] = high(createRevision) | (flags << HIGH_BITS);
    words[at + 4] = version;
    words[at + 5] = position;
    words[at + 6] = position < 0 ? NONE : high(position);
    words[at + 7] = sub;
    words[at + 8] = older;
    words[at + 9] = sizeBytes;
    this.#recordBytes += sizeBytes;
    this.#seenFlags |= flags;
    this.#totalBytes += this.countedBytes(node);
    return node;
  }

  free(node: number): void {
    const words = this.#chunks[node >>> NODE_SHIFT]!;
    const at = (node & NODE_MASK) * NODE_WORDS;
    assert((words[at + 3]! & (FREE << HIGH_BITS)) === 0, "a freed node was in use");
    this.#totalBytes -= this.countedBytes(node);
    this.#recordBytes -= this.sizeBytes(node);
    const leases = this.#leaseChunks[node >>> NODE_SHIFT]!;
    if (leases !== null) leases[node & NODE_MASK] = 0n;
    words[at + 3] = FREE << HIGH_BITS;
    words[at + 8] = this.#firstFree;
    this.#firstFree = node;
    this.#count--;
  }

  main(node: number): number {
    const words = this.#chunks[node >>> NODE_SHIFT]!;
    const at = (node & NODE_MASK) * NODE_WORDS;
    return (words[at + 1]! & HIGH_MASK) * TWO_32 + words[at]!;
  }

  createRevision(node: number): number {
    const words = this.#chunks[node >>> NODE_SHIFT]!;
    const at = (node & NODE_MASK) * NODE_WORDS;
    return (words[at + 3]! & HIGH_MASK) * TWO_32 + words[at + 2]!;
  }

  version(node: number): number {
    const words = this.#chunks[node >>> NODE_SHIFT]!;
    const at = (node & NODE_MASK) * NODE_WORDS;
    return (words[at + 1]! >>> HIGH_BITS) * TWO_32 + words[at + 4]!;
  }

  position(node: number): number {
    const words = this.#chunks[node >>> NODE_SHIFT]!;
    const at = (node & NODE_MASK) * NODE_WORDS;
    const highWord = words[at + 6]!;
    return highWord === NONE ? -1 : highWord * TWO_32 + words[at + 5]!;
  }

  sub(node: number): number {
    return this.#chunks[node >>> NODE_SHIFT]![(node & NODE_MASK) * NODE_WORDS + 7]!;
  }

  older(node: number): number {
    return this.#chunks[node >>> NODE_SHIFT]![(node & NODE_MASK) * NODE_WORDS + 8]!;
  }

  setOlder(node: number, older: number): void {
    this.#totalBytes -= this.countedBytes(node);
    this.#chunks[node >>> NODE_SHIFT]![(node & NODE_MASK) * NODE_WORDS + 8] = older;
    this.#totalBytes += this.countedBytes(node);
  }

  sizeBytes(node: number): number {
    return this.#chunks[node >>> NODE_SHIFT]![(node & NODE_MASK) * NODE_WORDS + 9]!;
  }

  /**
   * Returns the bytes that a revision node's record counts against the space limits. A tombstone with no older node
   * counts as 0. Such a tombstone remains after a compaction at exactly the tombstone's revision, and cannot be removed
   * until the next write. If it counted, the history could stay at its size limit and block that write forever.
   */
  countedBytes(node: number): number {
    return this.isTombstone(node) && this.older(node) === NONE ? 0 : RECORD_OVERHEAD_BYTES + this.sizeBytes(node);
  }

  /** Returns {@link countedBytes} for a put, and 0 for a tombstone. */
  putBytes(node: number): number {
    return this.isTombstone(node) ? 0 : RECORD_OVERHEAD_BYTES + this.sizeBytes(node);
  }

  isTombstone(node: number): boolean {
    return (this.#flags(node) & TOMBSTONE) !== 0;
  }

  hasLease(node: number): boolean {
    return (this.#flags(node) & HAS_LEASE) !== 0;
  }

  /** Returns the node's lease ID, or 0n if it has no lease or the ID is not cached. */
  cachedLease(node: number): bigint {
    return this.#leaseChunks[node >>> NODE_SHIFT]?.[node & NODE_MASK] ?? 0n;
  }

  cacheLease(node: number, lease: bigint): void {
    assert(this.hasLease(node), "only a node with a lease has a lease ID");
    let leases = this.#leaseChunks[node >>> NODE_SHIFT]!;
    if (leases === null) {
      leases = new BigInt64Array(NODES_PER_CHUNK);
      this.#leaseChunks[node >>> NODE_SHIFT] = leases;
      this.#leaseChunkCount++;
    }
    leases[node & NODE_MASK] = lease;
  }

  /**
   * Serializes the node for a saved copy of the key index: writes the node's 32-bit words 0–4, 7 and 9
   * (SAVED_NODE_BYTES in all) to `into` at `at`, little-endian.
   */
  save(node: number, into: DataView, at: number): void {
    const words = this.#chunks[node >>> NODE_SHIFT]!;
    const from = (node & NODE_MASK) * NODE_WORDS;
    for (let i = 0; i < 5; i++) into.setUint32(at + i * 4, words[from + i]!, true);
    into.setUint32(at + 20, words[from + 7]!, true);
    into.setUint32(at + 24, words[from + 9]!, true);
  }

  /**
   * Creates a revision node from the bytes that {@link save} wrote. Its position in the record buffer is −1, which
   * means that the record is only on disk. Returns NONE if the flags are invalid.
   */
  load(from: DataView, at: number, older: number): number {
    const flags = from.getUint32(at + 12, true) >>> HIGH_BITS;
    if (flags > HAS_LEASE) return NONE;
    const node = this.#take();
    const words = this.#chunks[node >>> NODE_SHIFT]!;
    const to = (node & NODE_MASK) * NODE_WORDS;
    for (let i = 0; i < 5; i++) words[to + i] = from.getUint32(at + i * 4, true);
    words[to + 5] = NONE;
    words[to + 6] = NONE;
    words[to + 7] = from.getUint32(at + 20, true);
    words[to + 8] = older;
    words[to + 9] = from.getUint32(at + 24, true);
    this.#recordBytes += this.sizeBytes(node);
    this.#seenFlags |= flags;
    this.#totalBytes += this.countedBytes(node);
    return node;
  }

  #flags(node: number): number {
    return this.#chunks[node >>> NODE_SHIFT]![(node & NODE_MASK) * NODE_WORDS + 3]! >>> HIGH_BITS;
  }

  #take(): number {
    let node = this.#firstFree;
    if (node !== NONE) {
      this.#firstFree = this.older(node);
    } else {
      node = this.#freshCount;
      // The highest node ID is unusable, because the SlotNodes map stores ID + 1 in 32 bits, where NONE is reserved.
      if (node === NONE - 1) throw new KeyIndexLimitError(`put: key index holds ${node} revisions, its limit`);
      if ((node & NODE_MASK) === 0) {
        this.#chunks.push(new Uint32Array(NODES_PER_CHUNK * NODE_WORDS));
        this.#leaseChunks.push(null);
      }
      this.#freshCount++;
    }
    this.#count++;
    return node;
  }
}

/** Returns the node flags for a put. */
export function leaseFlag(hasLease: boolean): number {
  return hasLease ? HAS_LEASE : 0;
}

/** Returns the bits above the low 32 of a non-negative safe integer. */
function high(value: number): number {
  return Math.floor(value / TWO_32);
}

const SKIP_INTERVAL = 16;

/**
 * A skip index for the revision chains of frequently updated keys. A chain is linked from newest to oldest, so reading
 * an old revision costs one step per later revision. Doing that repeatedly, as a watcher with prev_kv does when it
 * replays a counter's whole history, would block the event loop for seconds. KeyIndex uses this index once a traversal
 * gets long.
 *
 *   slot 7 ─▶ every 16th node, oldest to newest: [ 4, 31, 58, … ]
 *
 * A key's array is built on its first long traversal and extended on later ones.
 *
 * Invariant: adjacent nodes in an array are 16 steps apart in the chain, and the chain's oldest node is at most 16
 * steps from the array's first. This holds because chains change only at their newest end, except in a compaction,
 * which calls `invalidate` before it removes a node.
 *
 * No memory limit is needed, because a chain is several times larger than its array.
 */
export class ChainSkipIndex {
  readonly #nodes: RevisionNodes;
  readonly #chains: Map<number, NodeList> = new Map();
  /** The number of revision nodes traversed so far to build the skip index. */
  stepCount = 0;

  constructor(nodes: RevisionNodes) {
    this.#nodes = nodes;
  }

  get memoryBytes(): number {
    let total = 0;
    for (const chain of this.#chains.values()) total += chain.nodes.byteLength;
    return total;
  }

  /**
   * Returns the key's newest revision node with main <= `revision`, or NONE if there is none. `slot` identifies the
   * key, and `newest` is the key's newest node of all.
   */
  newestAtOrBefore(slot: number, newest: number, revision: number): number {
    const chain = this.#chainOf(slot, newest);
    const nodes = this.#nodes;
    let low = 0;
    let high = chain.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (nodes.main(chain.nodes[middle]!) <= revision) low = middle + 1;
      else high = middle;
    }
    // Start the linear search at the oldest node in the skip index that is newer than `revision`. The wanted node is at
    // most 16 nodes further down the key's revision chain.
    let node = low === chain.length ? newest : chain.nodes[low]!;
    while (node !== NONE && nodes.main(node) > revision) node = nodes.older(node);
    return node;
  }

  /** Discards the key's entries in the skip index. Must be called before any of the key's revisions is removed. */
  invalidate(slot: number): void {
    this.#chains.delete(slot);
  }

  #chainOf(slot: number, newest: number): NodeList {
    const nodes = this.#nodes;
    let chain = this.#chains.get(slot);
    const last = chain === undefined ? NONE : chain.nodes[chain.length - 1]!;
    const added: number[] = [];
    let steps = 0;
    for (let node = newest; node !== last; node = nodes.older(node)) {
      if (++steps % SKIP_INTERVAL === 0) added.push(node);
    }
    this.stepCount += steps;
    if (chain === undefined) {
      chain = new NodeList(added.length);
      this.#chains.set(slot, chain);
    }
    for (let i = added.length - 1; i >= 0; i--) chain.push(added[i]!);
    return chain;
  }
}
