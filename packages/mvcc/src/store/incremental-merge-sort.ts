/**
 * A stable, resumable merge sort for the results of a range request, with one row per key. Sorting ten million rows
 * takes seconds, so the sort can pause at any point. The rows are stored in typed arrays, outside the JavaScript heap.
 *
 *     order   the numeric sort key, ascending          node, slot   the IDs of the revision and the key in the index
 *     4.0                                              17, 3
 *     7.0                                              5, 9
 */

import { grownCapacity } from "../key-index/revision-nodes.ts";

/**
 * A growable list of rows in parallel typed arrays, which are replaced on growth. Entries from `length` on are unused.
 */
export class Rows {
  orders: Float64Array = new Float64Array(FIRST_CAPACITY);
  nodes: Uint32Array = new Uint32Array(FIRST_CAPACITY);
  slots: Uint32Array = new Uint32Array(FIRST_CAPACITY);
  length = 0;

  add(order: number, node: number, slot: number): void {
    const at = this.length;
    if (at === this.nodes.length) this.#grow();
    this.orders[at] = order;
    this.nodes[at] = node;
    this.slots[at] = slot;
    this.length = at + 1;
  }

  #grow(): void {
    const capacity = grownCapacity(this.nodes.length);
    this.orders = moved(this.orders, new Float64Array(capacity));
    this.nodes = moved(this.nodes, new Uint32Array(capacity));
    this.slots = moved(this.slots, new Uint32Array(capacity));
  }
}

const FIRST_CAPACITY = 64;

function moved<T extends Float64Array | Uint32Array>(from: T, to: T): T {
  to.set(from);
  return to;
}

/** Cost model: moving this many rows takes as long as visiting one index key. */
export const ROWS_PER_KEY = 8;

/** Blocks of this many rows are insertion-sorted before merging begins. */
const BLOCK_ROWS = 16;

/**
 * Sorts rows [from, to): call `begin`, then `step` until it returns false. Can be reused for further sorts of the same
 * rows.
 */
export class RowSort {
  readonly #rows: Rows;
  /** A scratch copy of the left one of the two sorted sequences being merged. Its capacity is reused across merges. */
  readonly #left = new Rows();
  #from = 0;
  #to = 0;
  #stage: "looking" | "reversing" | "blocks" | "merging" | "done" = "done";
  /** The index of the next row that the sort's current stage processes. */
  #at = 0;
  /** The length of the sorted sequences that the current pass of the merge sort merges in pairs. */
  #width = 0;
  /**
   * The state of the merge of two sorted runs: how many rows of the left run have been copied to scratch space, whether
   * that copy is complete, the next row of each run, and the next output index.
   */
  #leftCount = 0;
  #isLeftCopied = false;
  #nextLeft = 0;
  #nextRight = 0;
  #nextOut = 0;

  constructor(rows: Rows) {
    this.#rows = rows;
  }

  begin(from: number, to: number): void {
    this.#from = from;
    this.#to = to;
    this.#at = from + 1;
    this.#stage = to - from > 1 ? "looking" : "done";
  }

  /** Compares or moves about `budget` rows. Returns false when the rows are sorted. */
  step(budget: number): boolean {
    let left = budget;
    while (left > 0 && this.#stage !== "done") {
      switch (this.#stage) {
        case "looking":
          left -= this.#detectPresorted(left);
          break;
        case "reversing":
          left -= this.#reverse(left);
          break;
        case "blocks":
          left -= this.#sortBlocks(left);
          break;
        default:
          left -= this.#merge(left);
      }
    }
    return this.#stage !== "done";
  }

  /** Detects rows that are already sorted or exactly reversed, which is common when keys were written in order. */
  #detectPresorted(budget: number): number {
    const { orders } = this.#rows;
    const start = this.#at;
    const stop = Math.min(this.#to, start + budget);
    const isFalling = orders[this.#from + 1]! < orders[this.#from]!;
    let at = start;
    if (isFalling) while (at < stop && orders[at]! < orders[at - 1]!) at++;
    else while (at < stop && orders[at]! >= orders[at - 1]!) at++;
    this.#at = at;
    if (at === this.#to) {
      this.#stage = isFalling ? "reversing" : "done";
      this.#at = this.#from;
    } else if (at < stop) {
      this.#stage = "blocks";
      this.#at = this.#from;
    }
    return at - start + 1;
  }

  #reverse(budget: number): number {
    const start = this.#at;
    const middle = this.#from + ((this.#to - this.#from) >>> 1);
    const stop = Math.min(middle, start + budget);
    for (let at = start; at < stop; at++) swap(this.#rows, at, this.#to - 1 - (at - this.#from));
    this.#at = stop;
    if (stop === middle) this.#stage = "done";
    return stop - start + 1;
  }

  #sortBlocks(budget: number): number {
    const start = this.#at;
    while (this.#at < this.#to && this.#at - start < budget) {
      const end = Math.min(this.#to, this.#at + BLOCK_ROWS);
      insertionSort(this.#rows, this.#at, end);
      this.#at = end;
    }
    const done = this.#at - start;
    if (this.#at === this.#to) {
      this.#at = this.#from;
      this.#width = BLOCK_ROWS;
      this.#stage = this.#to - this.#from > BLOCK_ROWS ? "merging" : "done";
    }
    return done;
  }

  /** Continues merging the runs [at, at + width) and [at + width, at + 2 width). */
  #merge(budget: number): number {
    const middle = this.#at + this.#width;
    if (middle >= this.#to) {
      this.#at = this.#from;
      this.#width *= 2;
      if (this.#width >= this.#to - this.#from) this.#stage = "done";
      return 1;
    }
    const { orders } = this.#rows;
    if (!this.#isLeftCopied) {
      if (this.#leftCount === 0 && orders[middle - 1]! <= orders[middle]!) {
        this.#at = middle + this.#width;
        return 1;
      }
      return this.#copyLeft(budget);
    }
    const end = Math.min(this.#to, middle + this.#width);
    const start = this.#nextOut;
    this.#mergeRows(end, budget);
    if (this.#nextLeft === this.#leftCount) {
      this.#isLeftCopied = false;
      this.#leftCount = 0;
      this.#at = middle + this.#width;
    }
    return this.#nextOut - start + 1;
  }

  #copyLeft(budget: number): number {
    const count = Math.min(budget, this.#width - this.#leftCount);
    const { orders, nodes, slots } = this.#rows;
    const leftCopy = this.#left;
    leftCopy.length = this.#leftCount;
    const start = this.#at + this.#leftCount;
    for (let i = start; i < start + count; i++) leftCopy.add(orders[i]!, nodes[i]!, slots[i]!);
    this.#leftCount += count;
    if (this.#leftCount === this.#width) {
      this.#isLeftCopied = true;
      this.#nextLeft = 0;
      this.#nextRight = this.#at + this.#width;
      this.#nextOut = this.#at;
    }
    return count;
  }

  /**
   * The inner merge loop, which stops when the left run is exhausted, because the remaining right rows are already in
   * place. Hot path: runs about twenty times for each of millions of rows.
   */
  #mergeRows(end: number, budget: number): void {
    const { orders, nodes, slots } = this.#rows;
    const { orders: leftOrders, nodes: leftNodes, slots: leftSlots } = this.#left;
    const leftCount = this.#leftCount;
    let left = this.#nextLeft;
    let right = this.#nextRight;
    let out = this.#nextOut;
    const stop = Math.min(end, out + budget);
    while (out < stop && left < leftCount) {
      if (right < end && orders[right]! < leftOrders[left]!) {
        orders[out] = orders[right]!;
        nodes[out] = nodes[right]!;
        slots[out] = slots[right]!;
        right++;
      } else {
        orders[out] = leftOrders[left]!;
        nodes[out] = leftNodes[left]!;
        slots[out] = leftSlots[left]!;
        left++;
      }
      out++;
    }
    this.#nextLeft = left;
    this.#nextRight = right;
    this.#nextOut = out;
  }
}

function insertionSort({ orders, nodes, slots }: Rows, from: number, to: number): void {
  for (let i = from + 1; i < to; i++) {
    const order = orders[i]!;
    const node = nodes[i]!;
    const slot = slots[i]!;
    let at = i;
    for (; at > from && orders[at - 1]! > order; at--) {
      orders[at] = orders[at - 1]!;
      nodes[at] = nodes[at - 1]!;
      slots[at] = slots[at - 1]!;
    }
    orders[at] = order;
    nodes[at] = node;
    slots[at] = slot;
  }
}

function swap({ orders, nodes, slots }: Rows, a: number, b: number): void {
  const order = orders[a]!;
  const node = nodes[a]!;
  const slot = slots[a]!;
  orders[a] = orders[b]!;
  nodes[a] = nodes[b]!;
  slots[a] = slots[b]!;
  orders[b] = order;
  nodes[b] = node;
  slots[b] = slot;
}
