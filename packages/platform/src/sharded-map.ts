/**
 * A map for millions of entries. JavaScript's Map grows by rehashing all its entries at once, which blocks the event
 * loop for more than a tenth of a second at a million entries. So from {@link SHARDING_THRESHOLD} entries on, this map
 * is split into 256 shards by a hash of the key.
 */

/** The number of entries at which the map is split into shards. Moving this many entries takes a few milliseconds. */
export const SHARDING_THRESHOLD = 16_384;
const MAP_COUNT_BITS = 8;

export class ShardedMap<Key extends bigint | string, Value> {
  #maps: Map<Key, Value>[] = [new Map()];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: Key): Value | undefined {
    return this.#mapOf(key).get(key);
  }

  has(key: Key): boolean {
    return this.#mapOf(key).has(key);
  }

  set(key: Key, value: Value): void {
    const map = this.#mapOf(key);
    const before = map.size;
    map.set(key, value);
    if (map.size === before) return;
    this.#size++;
    if (this.#size === SHARDING_THRESHOLD && this.#maps.length === 1) this.#shard();
  }

  /** Removes the entry. Returns false if there was none. */
  delete(key: Key): boolean {
    const isDeleted = this.#mapOf(key).delete(key);
    if (isDeleted) this.#size--;
    return isDeleted;
  }

  clear(): void {
    this.#maps = [new Map()];
    this.#size = 0;
  }

  /**
   * Yields all values, in no particular order once the map is sharded. Entries added or removed during the iteration
   * may or may not be included.
   */
  *values(): Generator<Value, void> {
    for (const map of this.#maps) yield* map.values();
  }

  /** The number of entries in the largest shard. */
  get largestShardSize(): number {
    return Math.max(...this.#maps.map((map) => map.size));
  }

  #mapOf(key: Key): Map<Key, Value> {
    if (this.#maps.length === 1) return this.#maps[0]!;
    return this.#maps[typeof key === "bigint" ? shardOfNumber(key) : shardOfText(key)]!;
  }

  /**
   * Distributes the entries over 256 shards. The old map is left unchanged, because a caller may be iterating over it.
   */
  #shard(): void {
    const all = this.#maps[0]!;
    this.#maps = Array.from({ length: 1 << MAP_COUNT_BITS }, () => new Map<Key, Value>());
    for (const [key, value] of all) this.#mapOf(key).set(key, value);
  }
}

/**
 * Returns the shard of an ID, from a hash of all the ID's bits. All bits are needed because any subset of them might be
 * the same in every ID: members assign IDs sequentially, and clients choose their own.
 */
function shardOfNumber(id: bigint): number {
  const low = Number(BigInt.asUintN(32, id));
  const high = Number(BigInt.asUintN(32, id >> 32n));
  return shardOf(low ^ Math.imul(high, 0x9e3779b1));
}

/** Hashes a string with FNV-1a. */
function shardOfText(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return shardOf(hash);
}

/**
 * Returns the shard for a hash, after scattering adjacent hashes with MurmurHash3's finalizer. Without the scattering,
 * consecutive IDs would fill all shards at exactly the same rate. All shards would then rehash in the same event-loop
 * turn.
 */
function shardOf(hash: number): number {
  let mixed = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> (32 - MAP_COUNT_BITS);
}
