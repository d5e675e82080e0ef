/**
 * Bounds the keys that a transaction which writes may scan. Entries are applied one at a time, so all other writes wait
 * for its ranges and compares. A read-only transaction holds nobody up, and has no such limit.
 */
import { CompareTarget, SortTarget } from "@quorate/api";
import type { KeyIndex } from "../key-index/key-index.ts";
import { readingCost } from "./compare.ts";
import { isSingleKey, type TxnInput, upperBound } from "./requests.ts";
import { isShortTxn } from "./txn.ts";
import { walkOps } from "./txn-check.ts";

/** Visiting this many keys takes some hundreds of milliseconds. */
const SCANNED_KEYS_MAX = 2_000_000;
/** In a larger store, each branch may still read or delete all keys, as a single request could. */
const WHOLE_SCANS_MAX = 2;

/**
 * True if the ranges, deletes and compares of both branches together are within the limit. A key whose record must be
 * read counts by that cost. `keysMax` is the limit in a small store.
 */
export function isWithinScanLimit(index: KeyIndex, txn: TxnInput, keysMax: number = SCANNED_KEYS_MAX): boolean {
  if (isShortTxn(txn)) return true;

  let leftKeys = Math.max(keysMax, WHOLE_SCANS_MAX * index.keyCount);
  const charge = ({ key, rangeEnd }: { key: Uint8Array; rangeEnd: Uint8Array }, readsRecords: boolean): boolean => {
    const keyCount = isSingleKey(rangeEnd) ? 1 : index.countKeys(key, upperBound(rangeEnd));
    leftKeys -= readsRecords ? keyCount * readingCost(0) : keyCount;
    return leftKeys >= 0;
  };

  return walkOps(txn, {
    compare: (compare) => charge(compare, compare.target === CompareTarget.VALUE),
    range: (range) => charge(range, range.sortTarget === SortTarget.VALUE),
    deleteRange: (deleteRange) => charge(deleteRange, false),
  });
}
