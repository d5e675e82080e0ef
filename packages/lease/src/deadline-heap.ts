/**
 * A binary min-heap of entries by deadline. Entries with the same deadline are sorted by `order`, so that runs are
 * deterministic. Each entry stores its heap index, so it can be moved or removed without a search.
 *
 * The lessor does not move a lease's entry on renewal, but only when the old deadline arrives. A renewal therefore
 * takes just a few memory writes, and the entry moves at most once per TTL, however often the lease is renewed.
 */

import { assert } from "@quorate/platform";

export const NOT_IN_HEAP = -1;

export interface DeadlineEntry {
  /** The entry's deadline. Only the heap may write this field and `heapIndex`. */
  dueMs: number;
  heapIndex: number;
  readonly order: bigint;
}

export class DeadlineHeap<Entry extends DeadlineEntry> {
  #entries: Entry[] = [];

  get size(): number {
    return this.#entries.length;
  }

  /** Returns the entry with the earliest deadline; null if the heap is empty. */
  peek(): Entry | null {
    return this.#entries[0] ?? null;
  }

  /** Adds the entry, or changes its deadline if it is already in the heap. */
  schedule(entry: Entry, dueMs: number): void {
    entry.dueMs = dueMs;
    if (entry.heapIndex === NOT_IN_HEAP) {
      entry.heapIndex = this.#entries.length;
      this.#entries.push(entry);
    }
    this.#siftUp(entry);
    this.#siftDown(entry);
  }

  /** Removes the entry, if it is in the heap. */
  remove(entry: Entry): void {
    const index = entry.heapIndex;
    if (index === NOT_IN_HEAP) return;
    assert(this.#entries[index] === entry, "an entry's heapIndex is its position in the heap");
    entry.heapIndex = NOT_IN_HEAP;
    const last = this.#entries.pop()!;
    if (last === entry) return;
    this.#put(last, index);
    this.#siftUp(last);
    this.#siftDown(last);
  }

  clear(): void {
    for (const entry of this.#entries) entry.heapIndex = NOT_IN_HEAP;
    this.#entries = [];
  }

  #siftUp(entry: Entry): void {
    let index = entry.heapIndex;
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = this.#entries[parentIndex]!;
      if (!isBefore(entry, parent)) break;
      this.#put(parent, index);
      index = parentIndex;
    }
    this.#put(entry, index);
  }

  #siftDown(entry: Entry): void {
    const entries = this.#entries;
    let index = entry.heapIndex;
    for (;;) {
      let childIndex = 2 * index + 1;
      let child = entries[childIndex];
      if (child === undefined) break;
      const right = entries[childIndex + 1];
      if (right !== undefined && isBefore(right, child)) {
        child = right;
        childIndex++;
      }
      if (!isBefore(child, entry)) break;
      this.#put(child, index);
      index = childIndex;
    }
    this.#put(entry, index);
  }

  #put(entry: Entry, index: number): void {
    this.#entries[index] = entry;
    entry.heapIndex = index;
  }
}

function isBefore(a: DeadlineEntry, b: DeadlineEntry): boolean {
  return a.dueMs !== b.dueMs ? a.dueMs < b.dueMs : a.order < b.order;
}
