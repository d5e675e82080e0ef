/**
 * Sorts a range's records as requested and keeps the first `limit`. Memory is bounded: whenever twice the limit has
 * been added, the rows are sorted and the second half is discarded.
 *
 *     add ─▶ rows, in key order ─▶ isFull, or end of range ─▶ sortAndTruncate ─▶ sorted, at most `limit`
 *             ▲                                                                   │
 *             └───────────────────────────────────────────────────────────────────┘
 */
import { SortOrder, SortTarget } from "@quorate/api";
import { NO_BYTES } from "@quorate/platform";
import { headOf } from "../key-index/key-slab.ts";
import { readingCost } from "./compare.ts";
import { ROWS_PER_KEY, RowSort, Rows } from "./incremental-merge-sort.ts";
import type { RecordView } from "./key-value.ts";
import type { StoreState } from "./state.ts";

/** The memory per row: 16 bytes, plus half as much for the merge sort's temporary copy. */
const SORTED_ROW_BYTES = 24;
/** The minimum number of rows to buffer before sorting, however small the limit is. */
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
  #stage: "collecting" | "sorting" | "values" = "collecting";
  #added = 0;
  /** The sort key of the last row within the limit. Rows with a greater sort key cannot be in the result. */
  #last: number = Number.POSITIVE_INFINITY;

  constructor(state: StoreState, target: number, order: number, limit: number) {
    this.#state = state;
    this.#target = target;
    // In both sort directions, keys that tie stay in ascending key order, as in etcd for results of ordinary size.
    this.#direction = order === SortOrder.DESCEND ? -1 : 1;
    this.#limit = limit;
    this.#bufferedRowsMax = Math.max(limit * 2, BUFFERED_ROWS_MIN);
    this.#sort = new RowSort(this.rows);
    this.#values = target === SortTarget.VALUE ? new ValueOrder(state, this.rows, this.#direction) : null;
  }

  /** True if sortAndTruncate must run before more rows are added. */
  get isFull(): boolean {
    return this.rows.length >= this.#bufferedRowsMax;
  }

  get heldBytes(): number {
    return this.rows.length * SORTED_ROW_BYTES;
  }

  /**
   * Returns the estimated cost of adding this revision of a key to the sorter, where visiting one key costs 1. The scan
   * adds up these costs to decide when to yield to the event loop.
   */
  costOf(node: number): number {
    return this.#values === null ? 1 : readingCost(this.#state.index.sizeBytes(node));
  }

  /** Adds a key. Keys must be added in ascending order. */
  add(node: number, slot: number): void {
    const order = this.#direction * this.#orderOf(node);
    this.#added++;
    // Skip a row that sorts after the last row within the limit. When sorting by value, a row that ties with that last
    // row is kept, because the numeric sort key covers only the first bytes of the value.
    if (order > this.#last || (order === this.#last && this.#values === null)) return;
    this.rows.add(order, node, slot);
  }

  /**
   * Sorts the rows and discards those beyond the limit. Runs for about as long as visiting `budget` keys takes. Returns
   * false when the sort is complete.
   */
  sortAndTruncate(budget: number): boolean {
    const rowBudget = budget * ROWS_PER_KEY;
    if (this.#stage === "collecting") {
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
    this.#stage = "collecting";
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

/** Cost model: comparing this many bytes takes as long as moving one row. */
const BYTES_PER_ROW = 64;

const HEAD_BYTES = 6;
/**
 * The multiplier that packs two things into a value's numeric sort key: (its next six bytes as a number) × LENGTHS +
 * (its remaining length). The remaining length is capped at 7 (IS_LONGER).
 */
const LENGTHS = 8;
const IS_LONGER = 7;

/**
 * Returns a numeric sort key built from a value's bytes at offset `skip`. The sort key orders values whose first `skip`
 * bytes are equal. Values with equal sort keys may still differ in later bytes.
 */
function orderOfValue({ buffer, valueStart, valueEnd }: RecordView, skip: number): number {
  const start = valueStart + skip;
  return headOf(buffer, start, valueEnd) * LENGTHS + Math.min(valueEnd - start, IS_LONGER);
}

/**
 * One recursion level of sorting by value: the rows [from, to), whose values share their first `skip` bytes. The rows
 * are sorted by their next bytes, then searched for remaining ties.
 */
class Level {
  readonly from: number;
  readonly to: number;
  readonly skip: number;
  /** The sort key on which all rows of this recursion level tied in the parent level. */
  readonly order: number;
  stage: "sharing" | "ordering" | "sorting" | "searching" = "sharing";
  /** The index of the next row that this recursion level processes. */
  at: number;
  /** The length of the common prefix of the values examined so far. */
  shared = 0;

  constructor(from: number, to: number, skip: number, order: number) {
    this.from = this.at = from;
    this.to = to;
    this.skip = skip;
    this.order = order;
  }
}

/**
 * Sorts rows by value without holding the values in memory. A value's sort key is a number built from its next six
 * bytes and its remaining length, and only tied rows are compared again on later bytes. Sorting ten million values
 * therefore takes no more memory than sorting ten million revisions.
 *
 *     value        sort key, from byte 0     tied rows               from byte 9, after their common prefix
 *     {"id":12}    {"id": │ 7 or more   ┐
 *     {"id":15}    {"id": │ 7 or more   ├──▶ {"id":1 is shared ──▶   2} │ 2      5} │ 2
 *     {}           {}0000 │ 2           ┘
 *
 * This class breaks the ties left by {@link orderOfValue}, so the rows must already be sorted by that key. Call
 * `begin`, then `step` until it returns false.
 */
class ValueOrder {
  readonly #state: StoreState;
  readonly #rows: Rows;
  readonly #sort: RowSort;
  /** 1 for ascending order, -1 for descending. */
  readonly #direction: number;
  /** The recursion stack. The first level is the whole list, and the last is being processed. */
  readonly #levels: Level[] = [];
  /** The value of the current level's first row. */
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
   * Continues the sort, for about as long as moving `budget` rows takes. Returns false when the sort is complete, at
   * which point the rows have their original sort keys again.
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

  /**
   * Computes the length of the prefix common to all values in this group of tied rows. The next sort key starts after
   * that prefix, so that it distinguishes at least some of the values.
   */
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

  /**
   * Returns the estimated cost of reading the record of one key revision, where moving one row costs 1. The sort adds
   * up these costs to decide when to pause.
   */
  #costOf(node: number): number {
    return readingCost(this.#state.index.sizeBytes(node)) * ROWS_PER_KEY;
  }

  /**
   * Finds the next group of adjacent rows with equal sort keys, and pushes a recursion level to sort that group. If no
   * group is left, returns to the parent level.
   */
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
 * Returns the length of the common prefix of `first` and a record's value, at most `limit`. The first `from` bytes are
 * known to be equal.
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
