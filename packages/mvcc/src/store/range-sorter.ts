/**
 * Sorts the records of a range as the request asks, and keeps no more than its limit: whenever twice as many have been
 * added, they are sorted and the second half is dropped.
 *
 *     add ─▶ rows, in the order of their keys ─▶ isFull, or no more come ─▶ settle ─▶ in order, at most `limit`
 *             ▲                                                               │
 *             └───────────────────────────────────────────────────────────────┘
 */
import { SortOrder, SortTarget } from "@quorate/api";
import { NO_BYTES } from "@quorate/platform";
import { headOf } from "../key-index/key-slab.ts";
import { readingCost } from "./compare.ts";
import { ROWS_PER_KEY, RowSort, Rows } from "./incremental-merge-sort.ts";
import type { RecordView } from "./key-value.ts";
import type { StoreState } from "./state.ts";

/** Memory for a row: 16 bytes, and half as much again for the rows that a merge copies aside. */
const SORTED_ROW_BYTES = 24;
/** Rows to gather at least before they are sorted, however small the limit is. */
const BUFFERED_ROWS_MIN = 4096;

export class RangeSorter {
  readonly rows: Rows = new Rows();
  readonly #state: StoreState;
  readonly #target: number;
  readonly #direction: number;
  readonly #limit: number;
  readonly #bufferedRowsMax: number;
  readonly #sort: RowSort;
  readonly #values: ValueOrder | null;
  #stage: "gathering" | "sorting" | "values" = "gathering";
  #added = 0;
  /** Rows that sort after this order cannot be among those that stay. */
  #last: number = Number.POSITIVE_INFINITY;

  constructor(state: StoreState, target: number, order: number, limit: number) {
    this.#state = state;
    this.#target = target;
    // Rows with equal orders stay in key order in both directions, as etcd has it for results of ordinary size.
    this.#direction = order === SortOrder.DESCEND ? -1 : 1;
    this.#limit = limit;
    this.#bufferedRowsMax = Math.max(limit * 2, BUFFERED_ROWS_MIN);
    this.#sort = new RowSort(this.rows);
    this.#values = target === SortTarget.VALUE ? new ValueOrder(state, this.rows, this.#direction) : null;
  }

  /** Whether the rows must be settled before more are added. */
  get isFull(): boolean {
    return this.rows.length >= this.#bufferedRowsMax;
  }

  get heldBytes(): number {
    return this.rows.length * SORTED_ROW_BYTES;
  }

  /** The cost of adding a node, in keys looked at. */
  costOf(node: number): number {
    return this.#values === null ? 1 : readingCost(this.#state.index.sizeBytes(node));
  }

  /** Adds a key. Keys must be added in ascending order. */
  add(node: number, slot: number): void {
    const order = this.#direction * this.#orderOf(node);
    this.#added++;
    // Values with equal orders may still differ in later bytes.
    if (order > this.#last || (order === this.#last && this.#values === null)) return;
    this.rows.add(order, node, slot);
  }

  /**
   * Sorts the rows and drops those beyond the limit, for about as long as looking at `budget` keys takes; false when it
   * is done.
   */
  sortAndTruncate(budget: number): boolean {
    const rowBudget = budget * ROWS_PER_KEY;
    if (this.#stage === "gathering") {
      this.#stage = "sorting";
      this.#sort.begin(0, this.rows.length);
    }
    if (this.#stage === "sorting") {
      if (this.#sort.step(rowBudget)) return true;
      if (this.#values === null) return this.#truncate();
      this.#stage = "values";
      this.#values.begin();
    }
    return this.#values!.step(rowBudget) || this.#truncate();
  }

  #truncate(): false {
    this.#stage = "gathering";
    const { rows } = this;
    if (rows.length >= this.#limit) {
      rows.length = this.#limit;
      this.#last = rows.orders[this.#limit - 1]!;
    }
    return false;
  }

  #orderOf(node: number): number {
    const { index } = this.#state;
    switch (this.#target) {
      case SortTarget.KEY:
        return this.#added;
      case SortTarget.VERSION:
        return index.versionAt(node);
      case SortTarget.CREATE:
        return index.createRevisionAt(node);
      case SortTarget.VALUE:
        return orderOfValue(this.#state.view(node), 0);
      default:
        return index.main(node);
    }
  }
}

/** So many bytes are compared in the time in which a row is moved. */
const BYTES_PER_ROW = 64;

const HEAD_BYTES = 6;
/** An order is the six bytes times this, plus the number of bytes left, where 7 stands for all numbers above 6. */
const LENGTHS = 8;
const IS_LONGER = 7;

/**
 * The order of a value from byte `skip` on. Among values that are equal before that byte it ascends as they do; values
 * with equal orders may differ further on.
 */
function orderOfValue({ buffer, valueStart, valueEnd }: RecordView, skip: number): number {
  const start = valueStart + skip;
  return headOf(buffer, start, valueEnd) * LENGTHS + Math.min(valueEnd - start, IS_LONGER);
}

/**
 * Rows [from, to), whose values share their first `skip` bytes. They are sorted, then searched for rows that are still
 * equal.
 */
class Level {
  readonly from: number;
  readonly to: number;
  readonly skip: number;
  /** The order that all these rows have in the level above. */
  readonly order: number;
  stage: "sharing" | "ordering" | "sorting" | "searching" = "sharing";
  /** The row up to which the stage is done. */
  at: number;
  /** Number of bytes that all values looked at so far share. */
  shared = 0;

  constructor(from: number, to: number, skip: number, order: number) {
    this.from = this.at = from;
    this.to = to;
    this.skip = skip;
    this.order = order;
  }
}

/**
 * Sorts rows by their values without keeping any value. A value's order is a number made of its next six bytes and of
 * how many bytes are left; only rows with equal numbers are compared again, further on. So sorting ten million values
 * takes no more memory than sorting ten million revisions.
 *
 *     value        order, from byte 0        rows alike              from byte 9, after the bytes that all of them share
 *     {"id":12}    {"id": │ 7 or more   ┐
 *     {"id":15}    {"id": │ 7 or more   ├──▶ {"id":1 is shared ──▶   2} │ 2      5} │ 2
 *     {}           {}0000 │ 2           ┘
 *
 * Sorts by later bytes the rows to which {@link orderOfValue} gave equal orders. The rows must be sorted by that order.
 * Call `begin`, then `step` until it returns false.
 */
class ValueOrder {
  readonly #state: StoreState;
  readonly #rows: Rows;
  readonly #sort: RowSort;
  /** 1, or -1 where larger values come first. */
  readonly #direction: number;
  /** A stack: the last level is worked on, the first is the whole list. */
  readonly #levels: Level[] = [];
  /** The value of the first row of the last level. */
  #first: Uint8Array = NO_BYTES;

  constructor(state: StoreState, rows: Rows, direction: number) {
    this.#state = state;
    this.#rows = rows;
    this.#sort = new RowSort(rows);
    this.#direction = direction;
  }

  begin(): void {
    const all = new Level(0, this.#rows.length, 0, 0);
    all.stage = "searching";
    this.#levels.push(all);
  }

  /**
   * Works for about as long as moving `budget` rows takes; false when it is done. The rows' orders are then the same as
   * before.
   */
  step(budget: number): boolean {
    let left = budget;
    while (left > 0) {
      const level = this.#levels.at(-1);
      if (level === undefined) return false;
      switch (level.stage) {
        case "sharing":
          left -= this.#share(level, left);
          break;
        case "ordering":
          left -= this.#order(level, left);
          break;
        case "sorting":
          if (this.#sort.step(left)) return true;
          level.stage = "searching";
          level.at = level.from;
          left--;
          break;
        default:
          left -= this.#search(level);
      }
    }
    return true;
  }

  /** Finds out how many bytes all values share, so that the bytes looked at next tell some of them apart. */
  #share(level: Level, budget: number): number {
    const { nodes } = this.#rows;
    if (level.at === level.from) {
      this.#first = this.#state.view(nodes[level.from]!).copyValue();
      level.shared = this.#first.length;
    }
    let cost = 0;
    while (level.at < level.to && cost < budget) {
      const node = nodes[level.at++]!;
      level.shared = sharedLength(this.#first, this.#state.view(node), level.skip, level.shared);
      cost += this.#costOf(node) + (level.shared - level.skip) / BYTES_PER_ROW;
    }
    if (level.at === level.to) {
      level.stage = "ordering";
      level.at = level.from;
      this.#first = NO_BYTES;
    }
    return cost;
  }

  #order(level: Level, budget: number): number {
    const { nodes, orders } = this.#rows;
    let cost = 0;
    while (level.at < level.to && cost < budget) {
      const node = nodes[level.at]!;
      orders[level.at++] = this.#direction * orderOfValue(this.#state.view(node), level.shared);
      cost += this.#costOf(node);
    }
    if (level.at === level.to) {
      level.stage = "sorting";
      this.#sort.begin(level.from, level.to);
    }
    return cost;
  }

  /** The cost of reading a record, in rows moved. */
  #costOf(node: number): number {
    return readingCost(this.#state.index.sizeBytes(node)) * ROWS_PER_KEY;
  }

  /** Finds the next rows with equal orders; after the last ones it goes back to the level above. */
  #search(level: Level): number {
    const { orders } = this.#rows;
    const from = level.at;
    if (from === level.to) {
      this.#levels.pop();
      if (this.#levels.length === 1) orders.fill(level.order, level.from, level.to);
      return 1;
    }
    const order = orders[from]!;
    let to = from + 1;
    while (to < level.to && orders[to] === order) to++;
    level.at = to;
    if (to - from > 1 && Math.abs(order) % LENGTHS === IS_LONGER) {
      this.#levels.push(new Level(from, to, level.shared + HEAD_BYTES, order));
    }
    return to - from;
  }
}

/**
 * The number of bytes, at most `limit`, in which a value begins as `first` does; the first `from` are known to be
 * equal.
 */
function sharedLength(
  first: Uint8Array,
  { buffer, valueStart, valueEnd }: RecordView,
  from: number,
  limit: number,
): number {
  const stop = Math.min(limit, valueEnd - valueStart);
  let at = from;
  while (at < stop && first[at] === buffer[valueStart + at]) at++;
  return at;
}
