/**
 * Keeps the live bytes of some key ranges up to date, for the storage limits of roles. A new range is first counted by a
 * scan of the key index, in steps. The write transaction reports each change, which counts if the scan has passed its key.
 *
 *     ├── counted, and kept up to date ──┼── not yet counted ──┤
 *     key                           the scan               rangeEnd
 *
 * The sizes are no part of the replicated state. Without ranges, a write pays one comparison.
 */
import { assert, compareBytes } from "@quorate/platform";
import { RECORD_OVERHEAD_BYTES } from "../backend/storage.ts";
import type { KeyIndex } from "../key-index/key-index.ts";
import { NONE } from "../key-index/limits.ts";
import { recordSize } from "./key-value.ts";
import { RangeWalk } from "./range-walk.ts";
import { compareKeys } from "./requests.ts";

/** The keys [begin, end) in byte order; a null `end` is unbounded. */
export interface KeyInterval {
  readonly begin: Uint8Array;
  readonly end: Uint8Array | null;
}

/** A put, as far as its size goes. The key is buffer[keyStart, keyEnd). */
export interface PutSize {
  readonly buffer: Uint8Array;
  readonly keyStart: number;
  readonly keyEnd: number;
  readonly valueBytes: number;
  readonly lease: bigint;
}

export class RangeSizes {
  readonly #store: { readonly index: KeyIndex; readonly revision: number };
  #ranges: readonly RangeSize[] = [];
  /** The ranges before this position are counted completely. */
  #countedRanges = 0;

  constructor(store: { readonly index: KeyIndex; readonly revision: number }) {
    this.#store = store;
  }

  get isEmpty(): boolean {
    return this.#ranges.length === 0;
  }

  /** Replaces the ranges, which must ascend and not overlap. One that was there before keeps its count. */
  track(intervals: readonly KeyInterval[]): void {
    this.#ranges = intervals.map((interval, i) => {
      const previous = intervals[i - 1];
      assert(previous === undefined || !endsAfter(previous, interval.begin), "the ranges ascend and do not overlap");

      const known = this.#ranges[this.find(interval.begin, 0, interval.begin.length)];
      return known && isSameInterval(known.interval, interval) ? known : new RangeSize(this.#store.index, interval);
    });
    this.#countedRanges = 0;
  }

  /** Counts about `budget` keys of the new ranges. Returns true if some remain. */
  step(budget: number): boolean {
    let left = budget;
    while (this.#countedRanges < this.#ranges.length && left > 0) {
      const range = this.#ranges[this.#countedRanges]!;
      if (!range.isCounted) left = range.count(left) - 1;
      if (range.isCounted) this.#countedRanges++;
    }
    return this.#countedRanges < this.#ranges.length;
  }

  /** Returns the live bytes of the range at this position, as the quota counts them; too few until it is counted. */
  bytesAt(position: number): number {
    return this.#ranges[position]!.bytes;
  }

  /** Returns the position of the range that has the key buffer[start, end), or -1. */
  find(buffer: Uint8Array, start: number, end: number): number {
    const ranges = this.#ranges;
    let low = 0;
    let high = ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const { begin } = ranges[middle]!.interval;
      if (compareBytes(begin, 0, begin.length, buffer, start, end) <= 0) low = middle + 1;
      else high = middle;
    }
    if (low === 0) return -1;

    const bound = ranges[low - 1]!.interval.end;
    return bound === null || compareBytes(buffer, start, end, bound, 0, bound.length) < 0 ? low - 1 : -1;
  }

  /**
   * Returns the live bytes that a put would add now; 0 or less if its value is no longer than the present one. The few
   * bytes by which the revision and the version of an existing key may grow are left out.
   */
  growthOf({ buffer, keyStart, keyEnd, valueBytes, lease }: PutSize): number {
    const { index, revision } = this.#store;
    const keyBytes = keyEnd - keyStart;
    const slot = index.find(buffer, keyStart, keyEnd);
    if (slot === NONE || !index.isLive(slot)) {
      return RECORD_OVERHEAD_BYTES + recordSize(keyBytes, revision + 1, revision + 1, 1, valueBytes, lease);
    }

    const node = index.newest(slot);
    const bytes = recordSize(
      keyBytes,
      index.createRevision(slot),
      index.main(node),
      index.version(slot),
      valueBytes,
      lease,
    );
    return bytes - index.sizeBytes(node);
  }

  /** Notes that the live bytes of the key buffer[start, end) have changed. Only the write transaction calls this. */
  changed(buffer: Uint8Array, start: number, end: number, changeBytes: number): void {
    const position = this.find(buffer, start, end);
    if (position < 0) return;

    const range = this.#ranges[position]!;
    if (range.isCounted || range.hasSeen(buffer.subarray(start, end))) range.bytes += changeBytes;
    assert(range.bytes >= 0, "a range loses only bytes that were counted");
  }
}

const NO_END = Uint8Array.of(0);

class RangeSize extends RangeWalk {
  readonly interval: KeyInterval;
  bytes = 0;
  isCounted = false;

  constructor(index: KeyIndex, interval: KeyInterval) {
    super(index, interval.begin, interval.end ?? NO_END);
    this.interval = interval;
  }

  /** Counts up to `budget` more keys, and returns what is left of the budget. */
  count(budget: number): number {
    this.allow(budget);
    this.isCounted = !this.walk();
    return this.left;
  }

  override visit(slot: number): boolean {
    if (this.left <= 0) return this.pause(slot);

    this.left--;
    if (this.index.isLive(slot)) this.bytes += this.index.countedBytes(this.index.newest(slot));
    return true;
  }
}

function endsAfter({ end }: KeyInterval, key: Uint8Array): boolean {
  return end === null || compareKeys(end, key) > 0;
}

function isSameInterval(a: KeyInterval, b: KeyInterval): boolean {
  const hasSameEnd = a.end === null || b.end === null ? a.end === b.end : compareKeys(a.end, b.end) === 0;
  return hasSameEnd && compareKeys(a.begin, b.begin) === 0;
}
