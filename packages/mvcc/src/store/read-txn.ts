/**
 * Evaluates a read-only transaction, over several event-loop turns if necessary. All results reflect the state when the
 * transaction began, regardless of later writes and compactions.
 *
 *     compares, until one fails ──▶ revision checks of every chosen range ──▶ ranges in order
 *
 * The caller has validated the request and checked that it is read-only (txn-check.ts), so it has no nested
 * transactions.
 */

import { CompareScan } from "./compare.ts";
import { checkRevision, RangeScan } from "./range.ts";
import type { OpInput, RangeInput, TxnInput } from "./requests.ts";
import type { StoreState } from "./state.ts";
import type { OpResult, TxnResult } from "./txn.ts";
import { walkOps } from "./txn-check.ts";

/**
 * Evaluates a read-only txn incrementally: call `step` until it returns false, then read `result`. If the txn spans
 * several event-loop turns, the caller must protect `readRevision` from compaction with `Store.pin`.
 */
export class ReadTxn {
  readonly #state: StoreState;
  readonly #txn: TxnInput;
  readonly #current: number;
  readonly #compactRevision: number;
  /** The index of the compare being evaluated. All earlier compares succeeded. */
  #nextCompare = 0;
  #compare: CompareScan | null = null;
  /** The ranges of the chosen branch; null until the branch is known. */
  #ranges: RangeScan[] | null = null;
  #nextRange = 0;
  #succeeded = true;
  #readRevision: number | null = null;

  /** `txn` is borrowed until the last call to `step` returns. */
  constructor(state: StoreState, txn: TxnInput) {
    state.counts.txns++;
    this.#state = state;
    this.#txn = txn;
    this.#current = state.revision;
    this.#compactRevision = state.compactRevision;
  }

  /** The oldest revision that the transaction may read. Computed on first access and constant afterwards. */
  get readRevision(): number {
    this.#readRevision ??= this.#oldestRevision();
    return this.#readRevision;
  }

  /**
   * Continues the txn, for about as long as visiting `budget` keys takes. Returns false when the result is complete.
   * Throws CompactedError or FutureRevisionError, which aborts the txn.
   */
  step(budget: number): boolean {
    let left = budget;
    while (this.#ranges === null) {
      if (this.#nextCompare === this.#txn.compare.length || !this.#succeeded) {
        this.#ranges = this.#chosenRanges();
      } else {
        if (left <= 0) return true;
        this.#compare ??= new CompareScan(this.#state, this.#current, this.#txn.compare[this.#nextCompare]!);
        if (this.#compare.step(left)) return true;
        left = this.#compare.left;
        this.#succeeded = this.#compare.holds;
        this.#compare = null;
        this.#nextCompare++;
      }
    }
    while (this.#nextRange < this.#ranges.length) {
      const range = this.#ranges[this.#nextRange]!;
      if (left <= 0 || range.step(left)) return true;
      left = range.left;
      this.#nextRange++;
    }
    return false;
  }

  /**
   * Removes this transaction's operations from the metrics counters, because its request is being restarted as a new
   * transaction and would otherwise be counted twice.
   */
  supersede(): void {
    const { counts } = this.#state;
    counts.txns--;
    counts.ranges -= this.#ranges?.length ?? 0;
  }

  /** The memory used by the results collected so far, in bytes. */
  get heldBytes(): number {
    let total = 0;
    for (let i = 0; i <= this.#nextRange && i < (this.#ranges?.length ?? 0); i++) total += this.#ranges![i]!.heldBytes;
    return total;
  }

  /** The result, valid once `step` has returned false. Each access creates a new object. */
  get result(): TxnResult {
    return { revision: this.#current, succeeded: this.#succeeded, responses: this.#ranges!.map(responseOf) };
  }

  #chosenRanges(): RangeScan[] {
    const ranges = (this.#succeeded ? this.#txn.success : this.#txn.failure).map(rangeOf);
    for (const { revision } of ranges) {
      // Only 0 means the current revision here. A negative revision counts as below any compact revision (QUIRK, as in
      // etcd).
      if (revision !== 0) checkRevision(revision, this.#current, this.#compactRevision);
    }
    return ranges.map((range) => {
      const revision = range.revision <= 0 ? this.#current : range.revision;
      return new RangeScan(this.#state, this.#current, revision, range);
    });
  }

  /**
   * Returns the oldest revision read by the chosen branch, or by either branch if none is chosen yet. Ignores compacted
   * revisions.
   */
  #oldestRevision(): number {
    let oldest = this.#current;
    if (this.#ranges !== null) {
      for (const range of this.#ranges) oldest = Math.min(oldest, range.readRevision);
      return oldest;
    }
    walkOps(this.#txn, {
      range: ({ revision }) => {
        if (revision > 0 && revision >= this.#compactRevision) oldest = Math.min(oldest, revision);
        return true;
      },
    });
    return oldest;
  }
}

function rangeOf({ request }: OpInput): RangeInput {
  return request as RangeInput;
}

function responseOf(range: RangeScan): OpResult {
  return { responseRange: range.result, responsePut: null, responseDeleteRange: null, responseTxn: null };
}
