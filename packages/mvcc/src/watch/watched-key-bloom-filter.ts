/**
 * Tells of most changed keys that nobody watches them, before the map of keys and the tree of ranges are asked. Among 100,000
 * watchers those cost a string and some thirty reads from all over the heap; this costs a pass over the key and a read or two.
 *
 * It is a counting Bloom filter with one hash. A watched key is counted by its own hash, a range by that of its *stem*, with which all
 * keys in it begin:
 *
 *     [pods/a/, pods/a0)   stem "pods/a/"          [pods/a, pods/m)   stem "pods/"          [a, no end)   the empty stem
 *
 * Invariant: it may say yes for a key that nobody watches, but never no for one that is watched.
 *
 * Hot: bench/observers.ts, idle-watchers.
 */
import { NO_BYTES } from "@quorate/platform";

/** With 100,000 keys and ranges, a tenth of the counters is in use. The system provides their memory only as it is written. */
const COUNTER_BITS = 20;
/** A counter that has come so far has lost count, and stays. */
const COUNT_MAX = 255;
/** Only so many bytes are hashed: the first of a stem, and the last of a key. */
const HASHED_BYTES_MAX = 128;
/** Keys and stems begin with different hashes, so that a key does not stand for the prefix of the same bytes. */
const [KEY_SEED, STEM_SEED] = [0x2c1b_3c6d, 0x297a_2d39];

export class WatchedKeyBloomFilter {
  #counters: Uint8Array = NO_BYTES;
  /** By length, the number of ranges with a stem so long. The last element is not 0. */
  readonly #stemCounts: number[] = [];

  /** Counts a key or range that is watched from now on (1), or that was counted and is not watched any more (-1). */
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

  /** False if no single key that is counted is `buffer[start, end)`. */
  mayHaveKey(buffer: Uint8Array, start: number, end: number): boolean {
    return this.#counters[counterIndexOf(keyHashOf(buffer, start, end))]! > 0;
  }

  /** False if no range that is counted contains `buffer[start, end)`. */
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
    if (this.#counters[counterIndex]! < COUNT_MAX) this.#counters[counterIndex]! += change;
  }
}

/** The number of bytes with which all keys from `start` to before `end` begin. */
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

/** A step of FNV-1a. */
function withByte(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, 0x0100_0193);
}

function counterIndexOf(hash: number): number {
  return Math.imul(hash ^ (hash >>> 15), 0x85eb_ca6b) >>> (32 - COUNTER_BITS);
}
