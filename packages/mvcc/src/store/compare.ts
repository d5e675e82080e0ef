/**
 * Evaluates a transaction's compare at a revision, for one key or for every existing key in a range. A range may have
 * ten million keys, so it is scanned incrementally.
 */

import { CompareResult, CompareTarget } from "@quorate/api";
import { NONE } from "../key-index/limits.ts";
import type { RecordView } from "./key-value.ts";
import { RangeWalk } from "./range-walk.ts";
import type { CompareInput } from "./requests.ts";
import { compareKeys } from "./requests.ts";
import type { StoreState } from "./state.ts";

/**
 * Evaluates one compare of a txn incrementally: call `step` until it returns false, then read the result from `holds`.
 */
export class CompareScan extends RangeWalk {
  readonly #state: StoreState;
  readonly #revision: number;
  readonly #compare: CompareInput;
  #hasKeys = false;
  #holds = true;
  /** The total size of the records read so far, in bytes. */
  readBytes = 0;

  /**
   * `revision` must be readable. If the scan spans several event-loop turns, the caller must protect `revision` from
   * compaction with `Store.pin`. `compare` must stay unchanged until the last call to `step` returns.
   */
  constructor(state: StoreState, revision: number, compare: CompareInput) {
    super(state.index, compare.key, compare.rangeEnd);
    this.#state = state;
    this.#revision = revision;
    this.#compare = compare;
  }

  /** Evaluates the compare for about `budget` more keys. Returns false once the result is available in `holds`. */
  step(budget: number): boolean {
    this.allow(budget);
    return this.walk();
  }

  get holds(): boolean {
    return this.#hasKeys ? this.#holds : absentHolds(this.#compare);
  }

  override visit(slot: number): boolean {
    if (this.left <= 0) return this.pause(slot);
    this.left--;
    const node = this.index.visibleAt(slot, this.#revision, this);
    if (node === NONE) return this.reached === NONE || this.pause(slot);
    this.#hasKeys = true;
    this.#holds = this.#nodeHolds(node);
    return this.#holds;
  }

  #nodeHolds(node: number): boolean {
    const compare = this.#compare;
    const { index } = this;
    switch (compare.target) {
      case CompareTarget.VERSION:
        return orderMatches(compare.result, index.versionAt(node) - compare.version);
      case CompareTarget.CREATE:
        return orderMatches(compare.result, index.createRevisionAt(node) - compare.createRevision);
      case CompareTarget.MOD:
        return orderMatches(compare.result, index.main(node) - compare.modRevision);
      case CompareTarget.VALUE: {
        const view = this.#read(node);
        const stored = view.buffer.subarray(view.valueStart, view.valueEnd);
        return orderMatches(compare.result, compareKeys(stored, compare.value));
      }
      case CompareTarget.LEASE: {
        if (!index.hasLeaseAt(node)) return orderMatches(compare.result, orderOfLeases(0n, compare.lease));
        return orderMatches(compare.result, orderOfLeases(this.#read(node).lease, compare.lease));
      }
      default:
        return orderMatches(compare.result, 0);
    }
  }

  #read(node: number): RecordView {
    const sizeBytes = this.index.sizeBytes(node);
    this.readBytes += sizeBytes;
    this.left -= readingCost(sizeBytes);
    return this.#state.view(node);
  }
}

/**
 * Cost model: reading a record takes as long as visiting this many index keys (2 µs compared with 25 ns). A read from
 * the OS page cache can take ten times as long, because it copies the whole record even if only a few bytes are needed.
 */
const KEYS_PER_RECORD = 64;
const BYTES_PER_KEY = 256;

/**
 * Returns the estimated cost of reading a record of this size, in units where visiting one index key costs 1. Long
 * scans add up these costs to decide when to yield to the event loop.
 */
export function readingCost(sizeBytes: number): number {
  return KEYS_PER_RECORD + Math.floor(sizeBytes / BYTES_PER_KEY);
}

/**
 * Evaluates a txn compare on a key that does not exist. A value compare always fails. The other fields count as 0, so
 * `create_revision = 0` succeeds.
 */
function absentHolds(compare: CompareInput): boolean {
  switch (compare.target) {
    case CompareTarget.VERSION:
      return orderMatches(compare.result, -compare.version);
    case CompareTarget.CREATE:
      return orderMatches(compare.result, -compare.createRevision);
    case CompareTarget.MOD:
      return orderMatches(compare.result, -compare.modRevision);
    case CompareTarget.VALUE:
      return false;
    case CompareTarget.LEASE:
      return orderMatches(compare.result, orderOfLeases(0n, compare.lease));
    default:
      return orderMatches(compare.result, 0);
  }
}

function orderOfLeases(a: bigint, b: bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

function orderMatches(result: number, order: number): boolean {
  switch (result) {
    case CompareResult.EQUAL:
      return order === 0;
    case CompareResult.GREATER:
      return order > 0;
    case CompareResult.LESS:
      return order < 0;
    case CompareResult.NOT_EQUAL:
      return order !== 0;
    default:
      return true;
  }
}
