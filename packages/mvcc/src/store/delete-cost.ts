/** Estimates the memory that a delete takes: each key gets one more revision in the key index, whatever its length. */
import type { KeyIndex } from "../key-index/key-index.ts";
import { compareKeys, type DeleteRangeInput, isSingleKey, upperBound } from "./requests.ts";

/** A tombstone takes 48 bytes for its node in the index, and 8 for its entry in a run. */
export const DELETED_KEY_BYTES = 56;

/**
 * True if deleting the live keys of these ranges would take at most `limitBytes`. Ranges may overlap. Single keys are
 * left out, because the size of a request bounds them. Visits each key at most once, without pausing.
 */
export function deleteFits(index: KeyIndex, ranges: readonly DeleteRangeInput[], limitBytes: number): boolean {
  if (index.liveKeyCount * DELETED_KEY_BYTES <= limitBytes) return true;

  let leftBytes = limitBytes;
  const visit = (slot: number): boolean => {
    if (index.isLive(slot)) leftBytes -= DELETED_KEY_BYTES;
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
