/** Decides which reads the audit log records: none, all, or those whose range overlaps one of some key prefixes. */

export type AuditedReads = "none" | "all" | readonly Uint8Array[];

export class ReadSelection {
  /** True if every read is recorded, including those that name no key. */
  readonly isAll: boolean;
  readonly isNone: boolean;
  /** In ascending order. None starts with another. */
  readonly #prefixes: Uint8Array[] = [];

  constructor(reads: AuditedReads) {
    this.isAll = reads === "all";
    this.isNone = reads === "none";
    for (const prefix of typeof reads === "string" ? [] : reads.toSorted(Buffer.compare)) {
      const last = this.#prefixes.at(-1);
      if (last === undefined || compareStart(prefix, last) !== 0) this.#prefixes.push(prefix);
    }
  }

  /**
   * True if a read of this range is recorded. `rangeEnd` is empty for one key, and a zero byte for no upper bound.
   * Hot path: a binary search for the prefix that holds `key`, or else the next one.
   */
  includes(key: Uint8Array, rangeEnd: Uint8Array): boolean {
    if (this.isAll) return true;
    let low = 0;
    let high = this.#prefixes.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      const order = compareStart(key, this.#prefixes[middle]!);
      if (order === 0) return true;
      if (order < 0) high = middle;
      else low = middle + 1;
    }
    const next = this.#prefixes[low];
    if (next === undefined || rangeEnd.length === 0) return false;
    return isUnbounded(rangeEnd) || Buffer.compare(rangeEnd, next) > 0;
  }
}

/**
 * Returns 0 if `key` starts with `prefix`, a negative number if it sorts before all such keys, and else a positive one.
 * For short keys, this loop is several times as fast as a call of Buffer.compare.
 */
function compareStart(key: Uint8Array, prefix: Uint8Array): number {
  const length = Math.min(key.length, prefix.length);
  for (let i = 0; i < length; i++) if (key[i] !== prefix[i]) return key[i]! - prefix[i]!;
  return length - prefix.length;
}

function isUnbounded(rangeEnd: Uint8Array): boolean {
  return rangeEnd.length === 1 && rangeEnd[0] === 0;
}
