/**
 * Sorts a role's permissions exactly as etcd does: by key, with equal keys in the order that Go's unstable sort happens
 * to produce. That order matters. A grant updates the first permission with its key if the range end also matches, and
 * otherwise adds a new permission, so members with different orders would end up with different permissions. They would
 * also decide differently about empty ranges (key-intervals.ts).
 *
 * Before each sort the list is sorted except for the last permission, which was just granted. What Go's sort.Sort
 * (pattern-defeating quicksort since Go 1.19) does with such a list depends on its length:
 *
 *     1 to 12        insertion sort: stable
 *     13 to 49       nothing if the last element is in order, otherwise quicksort; see {@link Quicksort}
 *     50 and more    detected as nearly sorted, and the last element is shifted into position: stable
 */
import { compareBytes } from "@quorate/platform";

interface Keyed {
  readonly key: Uint8Array;
}

const INSERTION_COUNT_MAX = 12;
const SHIFTING_COUNT_MIN = 50;

/**
 * True if Go's sort is stable for a permission list of this length: the new permission goes after all smaller and equal
 * keys, and no other permission moves.
 */
export function isStableSort(count: number): boolean {
  return count <= INSERTION_COUNT_MAX || count >= SHIFTING_COUNT_MIN;
}

/** Sorts a list as etcd does. All elements except the last must already be sorted. */
export function sortAfterGrant(permissions: Keyed[]): void {
  if (!isStableSort(permissions.length)) new Quicksort(permissions).run();
  else permissions.sort((a, b) => compareBytes(a.key, 0, a.key.length, b.key, 0, b.key.length));
}

/**
 * Reproduces Go's pattern-defeating quicksort for fewer than 50 elements. The steps that only apply to longer lists are
 * omitted (median of medians, shifting, reversing). After an unbalanced partition, the algorithm swaps some elements
 * pseudo-randomly, with the length as the seed. After too many unbalanced partitions, it falls back to heapsort.
 */
class Quicksort {
  readonly #list: Keyed[];

  constructor(list: Keyed[]) {
    this.#list = list;
  }

  run(): void {
    const count = this.#list.length;
    this.#sort(0, count, bitLength(count));
  }

  /**
   * Sorts [from, to). `badSplitsMax` is the number of unbalanced partitions allowed before falling back to heapsort.
   */
  #sort(from: number, to: number, badSplitsMax: number): void {
    let [start, end, badSplitsLeft] = [from, to, badSplitsMax];
    let wasEven = true;
    let wasSplit = true;
    while (end - start > INSERTION_COUNT_MAX) {
      if (badSplitsLeft === 0) {
        this.#heapSort(start, end);
        return;
      }
      if (!wasEven) {
        this.#breakPatterns(start, end);
        badSplitsLeft--;
      }
      const { pivot, isAscending } = this.#choosePivot(start, end);
      if (wasEven && wasSplit && isAscending && this.#isSorted(start, end)) return;
      if (start > 0 && !this.#isLess(start - 1, pivot)) {
        start = this.#skipEquals(start, end, pivot);
        continue;
      }
      const leastEven = Math.floor((end - start) / 8);
      const split = this.#split(start, end, pivot);
      wasSplit = split.wasSplit;
      const { middle } = split;
      if (middle - start < end - middle) {
        wasEven = middle - start >= leastEven;
        this.#sort(start, middle, badSplitsLeft);
        start = middle + 1;
      } else {
        wasEven = end - middle >= leastEven;
        this.#sort(middle + 1, end, badSplitsLeft);
        end = middle;
      }
    }
    this.#insertionSort(start, end);
  }

  #insertionSort(start: number, end: number): void {
    for (let i = start + 1; i < end; i++)
      for (let j = i; j > start && this.#isLess(j, j - 1); j--) this.#swap(j, j - 1);
  }

  /** Returns the median of three elements a quarter of the range apart, and whether they were in order. */
  #choosePivot(start: number, end: number): { readonly pivot: number; readonly isAscending: boolean } {
    const quarter = Math.floor((end - start) / 4);
    let [low, middle, high] = [start + quarter, start + 2 * quarter, start + 3 * quarter];
    let isAscending = true;
    if (this.#isLess(middle, low)) {
      [low, middle] = [middle, low];
      isAscending = false;
    }
    if (this.#isLess(high, middle)) {
      [middle, high] = [high, middle];
      isAscending = false;
    }
    if (this.#isLess(middle, low)) {
      [low, middle] = [middle, low];
      isAscending = false;
    }
    return { pivot: middle, isAscending };
  }

  /**
   * Partitions around the pivot: smaller elements before it, the others after it. `wasSplit` is true if no element had
   * to move.
   */
  #split(start: number, end: number, pivot: number): { readonly middle: number; readonly wasSplit: boolean } {
    this.#swap(start, pivot);
    let low = start + 1;
    let high = end - 1;
    for (let swaps = 0; ; swaps++) {
      while (low <= high && this.#isLess(low, start)) low++;
      while (low <= high && !this.#isLess(high, start)) high--;
      if (low > high) {
        this.#swap(high, start);
        return { middle: high, wasSplit: swaps === 0 };
      }
      this.#swap(low++, high--);
    }
  }

  /**
   * Moves the elements equal to the pivot, which is the minimum, to the front. Returns the index of the first greater
   * element.
   */
  #skipEquals(start: number, end: number, pivot: number): number {
    this.#swap(start, pivot);
    let low = start + 1;
    let high = end - 1;
    for (;;) {
      while (low <= high && !this.#isLess(start, low)) low++;
      while (low <= high && this.#isLess(start, high)) high--;
      if (low > high) return low;
      this.#swap(low++, high--);
    }
  }

  /** Swaps three elements around the middle with three that a xorshift generator chooses. */
  #breakPatterns(start: number, end: number): void {
    const count = end - start;
    const mask = (1n << BigInt(bitLength(count))) - 1n;
    const middle = start + Math.floor(count / 4) * 2;
    let random = BigInt(count);
    for (let i = 0; i < 3; i++) {
      random = BigInt.asUintN(64, random ^ (random << 13n));
      random ^= random >> 7n;
      random = BigInt.asUintN(64, random ^ (random << 17n));
      const drawn = Number(random & mask);
      this.#swap(middle - 1 + i, start + (drawn >= count ? drawn - count : drawn));
    }
  }

  #heapSort(start: number, end: number): void {
    const count = end - start;
    for (let i = Math.floor((count - 1) / 2); i >= 0; i--) this.#siftDown(start, i, count);
    for (let i = count - 1; i >= 0; i--) {
      this.#swap(start, start + i);
      this.#siftDown(start, 0, i);
    }
  }

  #siftDown(start: number, top: number, count: number): void {
    let at = top;
    for (let child = 2 * at + 1; child < count; child = 2 * at + 1) {
      if (child + 1 < count && this.#isLess(start + child, start + child + 1)) child++;
      if (!this.#isLess(start + at, start + child)) return;
      this.#swap(start + at, start + child);
      at = child;
    }
  }

  #isSorted(start: number, end: number): boolean {
    for (let i = start + 1; i < end; i++) if (this.#isLess(i, i - 1)) return false;
    return true;
  }

  #isLess(i: number, j: number): boolean {
    const [a, b] = [this.#list[i]!.key, this.#list[j]!.key];
    return compareBytes(a, 0, a.length, b, 0, b.length) < 0;
  }

  #swap(i: number, j: number): void {
    const list = this.#list;
    [list[i], list[j]] = [list[j]!, list[i]!];
  }
}

/** Returns the number of significant bits: 4 for 13. */
function bitLength(number: number): number {
  return 32 - Math.clz32(number);
}
