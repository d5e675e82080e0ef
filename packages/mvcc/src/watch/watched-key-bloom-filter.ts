/**
 * Rules out most unwatched keys before the key map and the interval tree are searched. With 100,000 watchers those
 * lookups cost a string allocation and about thirty scattered heap reads; this filter costs one pass over the key and
 * one or two reads.
 *
 * It is a counting Bloom filter with one hash function. A watched key is counted under its own hash, and a range under
 * the hash of its *stem*, the common prefix of all keys in the range:
 *
 *     [pods/a/, pods/a0)   stem "pods/a/"          [pods/a, pods/m)   stem "pods/"          [a, no end)   the empty stem
 *
 * Invariant: false positives are possible, but false negatives are not.
 *
 * Hot path: see "idle-watchers" in bench/observers.ts.
 */
import { assert, NO_BYTES } from "@quorate/platform";

/**
 * The filter has 2^20 counters. 100,000 watched keys and ranges use a tenth of the counters. The OS commits the memory
 * only as it is written.
 */
const COUNTER_BITS = 20;
/** A counter saturates at this value and is never decremented afterwards. */
const COUNT_MAX = 255;
/**
 * The maximum number of bytes that the filter hashes. For a watched range, these are the first bytes of the prefix that
 * all its keys share. For a single key, they are the key's last bytes.
 */
const HASHED_BYTES_MAX = 128;
/**
 * Single keys and the common prefixes (stems) of ranges use different hash seeds, so that a watched key is not mistaken
 * for a watched prefix.
 */
const [KEY_SEED, STEM_SEED] = [0x2c1b_3c6d, 0x297a_2d39];

export class WatchedKeyBloomFilter {
  #counters: Uint8Array = NO_BYTES;
  /**
   * The number of watched ranges, indexed by the length of the range's common prefix (its stem). The last element is
   * never 0.
   */
  readonly #stemCounts: number[] = [];

  /** Adds (`change` = 1) or removes (`change` = -1) a watched key or range. */
  count(key: Uint8Array, rangeEnd: Uint8Array | "open" | null, change: 1 | -1): void {
    if (this.#counters === NO_BYTES) this.#counters = new Uint8Array(1 << COUNTER_BITS);
    if (rangeEnd === null) return this.#change(keyHashOf(key, 0, key.length), change);
    const length = rangeEnd === "open" ? 0 : Math.min(stemLengthOf(key, rangeEnd), HASHED_BYTES_MAX);
    const counts = this.#stemCounts;
    while (counts.length <= length) counts.push(0);
    counts[length]! += change;
    while (counts.at(-1) === 0) counts.pop();
    this.#change(hashOf(STEM_SEED, key, 0, length), change);
  }

  clear(): void {
    this.#counters = NO_BYTES;
    this.#stemCounts.length = 0;
  }

  /** Returns false only if `buffer[start, end)` is definitely not watched as a single key. */
  mayHaveKey(buffer: Uint8Array, start: number, end: number): boolean {
    return this.#counters[counterIndexOf(keyHashOf(buffer, start, end))]! > 0;
  }

  /** Returns false only if `buffer[start, end)` is definitely not in any watched range. */
  mayHaveRange(buffer: Uint8Array, start: number, end: number): boolean {
    const counts = this.#stemCounts;
    const longest = Math.min(end - start, counts.length - 1);
    let hash = STEM_SEED;
    for (let length = 0; length <= longest; length++) {
      if (length > 0) hash = withByte(hash, buffer[start + length - 1]!);
      if (counts[length]! > 0 && this.#counters[counterIndexOf(hash)]! > 0) return true;
    }
    return false;
  }

  #change(hash: number, change: number): void {
    const counterIndex = counterIndexOf(hash);
    assert(this.#counters[counterIndex]! + change >= 0, "only what was counted is removed");
    if (this.#counters[counterIndex]! < COUNT_MAX) this.#counters[counterIndex]! += change;
  }
}

/** Returns the length of the common prefix of all keys in [start, end). */
function stemLengthOf(start: Uint8Array, end: Uint8Array): number {
  let length = 0;
  while (length < start.length && start[length] === end[length]) length++;
  const isPrefixRange = length < start.length && end.length === length + 1 && end[length] === start[length]! + 1;
  return isPrefixRange ? length + 1 : length;
}

function keyHashOf(buffer: Uint8Array, start: number, end: number): number {
  return hashOf(KEY_SEED, buffer, Math.max(start, end - HASHED_BYTES_MAX), end);
}

function hashOf(seed: number, buffer: Uint8Array, start: number, end: number): number {
  let hash = seed;
  for (let at = start; at < end; at++) hash = withByte(hash, buffer[at]!);
  return hash;
}

/** Adds one byte to an FNV-1a hash. */
function withByte(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, 0x0100_0193);
}

function counterIndexOf(hash: number): number {
  return Math.imul(hash ^ (hash >>> 15), 0x85eb_ca6b) >>> (32 - COUNTER_BITS);
}
