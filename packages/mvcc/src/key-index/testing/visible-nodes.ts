/** Range reads directly on the key index, for its tests and benchmarks. The store uses `RangeScan` instead. */
import type { KeyIndex } from "../key-index.ts";
import { NONE } from "../limits.ts";
import { NodeList } from "../revision-nodes.ts";

/**
 * Returns the nodes visible at `revision` for the keys in [start, end), in key order. A null `end` means no upper
 * bound.
 */
export function visibleNodes(index: KeyIndex, start: Uint8Array, end: Uint8Array | null, revision: number): NodeList {
  const found = new NodeList();
  index.walk(start, end, {
    visit: (slot) => {
      const node = index.nodeAt(slot, revision);
      if (node !== NONE) found.push(node);
      return true;
    },
  });
  return found;
}
