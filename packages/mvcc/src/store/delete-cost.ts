/** Estimates the memory that a delete takes: until its revision is flushed, each tombstone holds a copy of its key. */
import { frameBytes } from "../backend/record-frame.ts";
import { type KeyIndex, NODE_BYTES } from "../key-index/key-index.ts";
import { tombstoneSize } from "./key-value.ts";
import { compareKeys, type DeleteRangeInput, isSingleKey, upperBound } from "./requests.ts";

/**
 * True if deleting the live keys of these ranges would take at most `limitBytes`. Ranges may overlap. Single keys are
 * left out, because the size of a request bounds them. Visits each key at most once, without pausing.
 */
export function deleteFits(index: KeyIndex, ranges: readonly DeleteRangeInput[], limitBytes: number): boolean {
  // A key takes more in the index than its tombstone would.
  if (index.usedBytes <= limitBytes) return true;
  let leftBytes = limitBytes;
  const visit = (slot: number): boolean => {
    if (index.isLive(slot)) leftBytes -= frameBytes(tombstoneSize(index.keyLength(slot))) + NODE_BYTES;
    return leftBytes >= 0;
  };
  const sorted = ranges.filter(({ rangeEnd }) => !isSingleKey(rangeEnd)).sort((a, b) => compareKeys(a.key, b.key));
  let reached: Uint8Array = new Uint8Array(0);
  for (const { key, rangeEnd } of sorted) {
    const end = upperBound(rangeEnd);
    index.walk(compareKeys(key, reached) > 0 ? key : reached, end, { visit });
    if (end === null || leftBytes < 0) break;
    if (compareKeys(end, reached) > 0) reached = end;
  }
  return leftBytes >= 0;
}
