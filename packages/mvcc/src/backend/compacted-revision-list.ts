/**
 * The revisions that a compaction has dropped but that are not yet removed from storage. They are held in a list, in
 * insertion order, and this list goes into the next storage batch. A hash table over the list lets scans skip these
 * revisions. The list and the table are outside the JavaScript heap, because one compaction can drop millions of
 * revisions.
 *
 * Each entry is the pair `main` and `sub * 2 + (isTombstone ? 1 : 0)`, the format of StorageBatch.drops. The hash table
 * stores entry number + 1, uses open addressing with linear probing, and is at most half full.
 */
export class CompactedRevisionList {
  /**
   * The revisions, each as two numbers: `main`, and `sub * 2 + (isTombstone ? 1 : 0)`. The array starts small because
   * each flush creates lists that mostly stay empty. Typed arrays of up to 64 bytes need no separate allocation.
   */
  #pairs: Float64Array;
  #table: Int32Array;
  #length = 0;

  /** @param capacity the number of revisions that can be added before the list has to grow; a power of two. */
  constructor(capacity = 4) {
    this.#pairs = new Float64Array(2 * capacity);
    this.#table = new Int32Array(2 * capacity);
  }

  get length(): number {
    return this.#length;
  }

  /** Adds a revision. Duplicates are allowed and are counted twice. */
  add(main: number, sub: number, isTombstone: boolean): void {
    this.#addPair(main, sub * 2 + (isTombstone ? 1 : 0));
  }

  has(main: number, sub: number, isTombstone: boolean): boolean {
    if (this.#length === 0) return false;
    const second = sub * 2 + (isTombstone ? 1 : 0);
    const table = this.#table;
    const mask = table.length - 1;
    for (let slot = hash(main, second) & mask; ; slot = (slot + 1) & mask) {
      const entry = table[slot]! - 1;
      if (entry < 0) return false;
      if (this.#pairs[entry * 2] === main && this.#pairs[entry * 2 + 1] === second) return true;
    }
  }

  /** Returns a copy of the entries, in the format of StorageBatch.drops. */
  toPairs(): Float64Array {
    return this.#pairs.slice(0, this.#length * 2);
  }

  /** Appends all entries of a newer list. */
  append(later: CompactedRevisionList): void {
    for (let i = 0; i < later.#length; i++) this.#addPair(later.#pairs[i * 2]!, later.#pairs[i * 2 + 1]!);
  }

  /** Removes the first `count` entries and returns them as a new list. */
  takeFirst(count: number): CompactedRevisionList {
    const taken = new CompactedRevisionList();
    const rest = new CompactedRevisionList();
    for (let i = 0; i < this.#length; i++) {
      (i < count ? taken : rest).#addPair(this.#pairs[i * 2]!, this.#pairs[i * 2 + 1]!);
    }
    this.#pairs = rest.#pairs;
    this.#table = rest.#table;
    this.#length = rest.#length;
    return taken;
  }

  #addPair(main: number, second: number): void {
    if ((this.#length + 1) * 2 > this.#table.length) this.#grow();
    this.#pairs[this.#length * 2] = main;
    this.#pairs[this.#length * 2 + 1] = second;
    this.#length += 1;
    this.#insert(this.#length, main, second);
  }

  #insert(entryPlusOne: number, main: number, second: number): void {
    const mask = this.#table.length - 1;
    let slot = hash(main, second) & mask;
    while (this.#table[slot] !== 0) slot = (slot + 1) & mask;
    this.#table[slot] = entryPlusOne;
  }

  #grow(): void {
    const pairs = new Float64Array(this.#pairs.length * 2);
    pairs.set(this.#pairs);
    this.#pairs = pairs;
    this.#table = new Int32Array(this.#table.length * 2);
    for (let i = 0; i < this.#length; i++) this.#insert(i + 1, pairs[i * 2]!, pairs[i * 2 + 1]!);
  }
}

/** Hashes a revision. Revisions are nearly consecutive, so the multiplications spread close values apart. */
function hash(main: number, second: number): number {
  let h = Math.imul(main | 0, 0x9e3779b1) ^ Math.imul((main / 0x1_0000_0000) | 0, 0x85ebca6b);
  h = Math.imul(h ^ (second | 0), 0xc2b2ae35);
  return h ^ (h >>> 15);
}
