/** Decides which reads the audit log records: none, all, or those whose range overlaps one of some key prefixes. */
import { prefixEnd } from "@quorate/api";

export type AuditedReads = "none" | "all" | readonly Uint8Array[];

export class ReadSelection {
  /** True if every read is recorded, including those that name no key. */
  readonly isAll: boolean;
  readonly isNone: boolean;
  readonly #ranges: readonly { readonly start: Uint8Array; readonly end: Uint8Array }[];

  constructor(reads: AuditedReads) {
    this.isAll = reads === "all";
    this.isNone = reads === "none";
    this.#ranges = typeof reads === "string" ? [] : reads.map((start) => ({ start, end: prefixEnd(start) }));
  }

  /** True if a read of this range is recorded. `rangeEnd` is empty for one key, and a zero byte for no upper bound. */
  includes(key: Uint8Array, rangeEnd: Uint8Array): boolean {
    if (this.isAll) return true;
    for (const { start, end } of this.#ranges) {
      if (!isUnbounded(end) && Buffer.compare(key, end) >= 0) continue;
      if (Buffer.compare(key, start) >= 0) return true;
      if (isUnbounded(rangeEnd) || Buffer.compare(rangeEnd, start) > 0) return true;
    }
    return false;
  }
}

function isUnbounded(rangeEnd: Uint8Array): boolean {
  return rangeEnd.length === 1 && rangeEnd[0] === 0;
}
