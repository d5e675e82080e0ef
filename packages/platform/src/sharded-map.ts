/**
 * A map for millions of entries. JavaScript's own Map grows by moving all its entries at once, which holds up the event
 * loop for more than a tenth of a second at a million entries. So from {@link SHARDING_THRESHOLD} entries on this is 256 maps,
 * and a hash of the key decides which of them an entry is in.
 */

/** Moving this many entries takes a few milliseconds. */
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

  /** Removes the entry. False if there was none. */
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
   * All values; from {@link SHARDING_THRESHOLD} entries on they are in no particular order. Entries that are added or removed
   * before the caller has read all values may be among them or not.
   */
  *values(): Generator<Value, void> {
    for (const map of this.#maps) yield* map.values();
  }

  /** The number of entries in the fullest of the maps. */
  get largestShardSize(): number {
    return Math.max(...this.#maps.map((map) => map.size));
  }

  #mapOf(key: Key): Map<Key, Value> {
    if (this.#maps.length === 1) return this.#maps[0]!;
    return this.#maps[typeof key === "bigint" ? shardOfNumber(key) : shardOfText(key)]!;
  }

  /** Moves the entries from the one map into 256. The old map stays as it is, since a caller may be reading its values. */
  #shard(): void {
    const all = this.#maps[0]!;
    this.#maps = Array.from({ length: 1 << MAP_COUNT_BITS }, () => new Map<Key, Value>());
    for (const [key, value] of all) this.#mapOf(key).set(key, value);
  }
}

/** Uses all bits of an id: members count ids up and clients choose their own, so any of the bits may always be the same. */
function shardOfNumber(id: bigint): number {
  const low = Number(BigInt.asUintN(32, id));
  const high = Number(BigInt.asUintN(32, id >> 32n));
  return shardOf(low ^ Math.imul(high, 0x9e3779b1));
}

/** Hashes a text by FNV-1a. */
function shardOfText(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return shardOf(hash);
}

/**
 * Scatters neighbouring hashes with the last steps of MurmurHash3. Without that, consecutive ids would fill all maps
 * evenly, and all of them would grow in the same turn.
 */
function shardOf(hash: number): number {
  let mixed = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> (32 - MAP_COUNT_BITS);
}
