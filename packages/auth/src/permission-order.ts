/**
 * Sorts a role's permissions as etcd does: by key, and those with the same key in the order in which Go's sort happens to
 * leave them. That order matters. A grant changes the first permission of its key if that has the same range, and adds
 * another one if not, so members with a different order would get different permissions. They would also decide differently
 * about ranges that contain no key (key-intervals.ts).
 *
 * Before each sort the list is in order, except for the last permission, which was just granted. What Go's sort.Sort (since
 * 1.19, pattern-defeating quicksort) does to such a list depends on its length:
 *
 *     1 to 12        insertion: the order of grants
 *     13 to 49       nothing if the last is in place, else quicksort; see {@link Quicksort}
 *     50 and more    found nearly sorted, the last shifted to its place: the order of grants
 */
import { compareBytes } from "@quorate/platform";

interface Keyed {
  readonly key: Uint8Array;
}

const INSERTION_COUNT_MAX = 12;
const SHIFTING_COUNT_MIN = 50;

/**
 * Whether, in a list of this length, the last permission goes behind those with smaller and equal keys and nothing else
 * moves.
 */
export function isStableSort(count: number): boolean {
  return count <= INSERTION_COUNT_MAX || count >= SHIFTING_COUNT_MIN;
}

/** Sorts a list as etcd does. All but its last element must be in order. */
export function sortAfterGrant(permissions: Keyed[]): void {
  if (!isStableSort(permissions.length)) new Quicksort(permissions).run();
  else permissions.sort((a, b) => compareBytes(a.key, 0, a.key.length, b.key, 0, b.key.length));
}

/**
 * Go's quicksort for fewer than 50 elements, without what it only does to longer lists: medians of medians, shifting,
 * reversing. After an uneven split it swaps some elements of the next part at random, seeded by the part's length, and after
 * too many it uses a heap sort.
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

  /** Sorts [from, to). `badSplitsMax` is how many uneven splits are allowed before it changes to a heap sort. */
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

  /** The median of three elements that are a quarter apart, and whether these were in order. */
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

  /** Moves smaller elements before the pivot and the others behind it. `wasSplit`: they were there already. */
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

  /** Moves elements equal to the pivot, the smallest of all, to the front. Returns where the greater ones begin. */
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

/** How many bits the number has: 4 for 13. */
function bitLength(number: number): number {
  return 32 - Math.clz32(number);
}
