/**
 * A B+tree that orders the keys by their bytes. It stores slots, and its pages are in typed arrays. Used only by
 * KeyIndex.
 *
 *     page    | count | skip | next | previous | heads[LEAF_MAX]: f64 | refs[LEAF_MAX]: u32 |
 *     leaf      refs[i] is the slot of the page's i-th key; next and previous are the adjacent leaves
 *     inner     the first half of refs are separators, the second children: child i holds keys in
 *               [separator i−1, separator i)
 *
 * `skip` is the length of a prefix common to the page's keys, and heads[i] is the i-th key's next six bytes as one
 * number (headOf). A search compares one number per step and reads key bytes only when heads are equal. A separator is
 * the shortest prefix of the key on its right that is greater than the key on its left. It has its own block in the
 * slab, so it can outlive both keys.
 *
 * Invariants:
 * - All keys (leaf) or separators (inner) of a page share their first `skip` bytes. This is not always the longest
 *   common prefix, because extending it requires reading every key (#extendPrefix).
 * - No page is empty, except that an inner page may have a single child and so no separator.
 * - An empty tree has no pages.
 *
 * A full page whose latest keys were inserted in ascending order is split at the newest key, so that sequential inserts
 * produce full pages. Other pages are split in the middle. A page less than a quarter full is merged with a neighbor if
 * together they fill at most three quarters of a page.
 *
 * Benchmark: packages/mvcc/bench/key-index.ts. Tests: key-tree.test.ts and key-index.test.ts, both against a sorted
 * array.
 */
import { assert } from "@quorate/platform";
import { headOf, type KeySlab } from "./key-slab.ts";
import { NONE } from "./limits.ts";

const LEAF_MAX = 256;
const CHILD_MAX = LEAF_MAX / 2;
const SEPARATOR_MAX = CHILD_MAX - 1;

const COUNT = 0;
const SKIP = 1;
const NEXT = 2;
const PREVIOUS = 3;
const HEADS = 4;
const REFS = HEADS + 2 * LEAF_MAX;
const CHILDREN = REFS + CHILD_MAX;
const PAGE_WORDS = REFS + LEAF_MAX;
/** The size of a page in doubles. */
const PAGE_DOUBLES = PAGE_WORDS / 2;
const HEADS_AT = HEADS / 2;

const PAGE_SHIFT = 5;
const PAGES_PER_CHUNK = 1 << PAGE_SHIFT;
const PAGE_MASK = PAGES_PER_CHUNK - 1;

/** The maximum tree height: far more than 2^32 keys need, even with pages a quarter full. */
const HEIGHT_MAX = 32;
/**
 * A page's common prefix is extended only if it grows by at least this many bytes, because extending it requires
 * reading every key in the page.
 */
const PREFIX_GAIN_BYTES_MIN = 3;

export class KeyTree {
  readonly #slab: KeySlab;
  /** The chunks that hold the pages. #words and #heads are two views of the same memory. */
  readonly #words: Uint32Array[] = [];
  readonly #heads: Float64Array[] = [];
  #freshPages = 0;
  #firstFreePage: number = NONE;

  #root: number = NONE;
  /** The number of levels, including the leaves; 0 for an empty tree. */
  #height = 0;

  /** The path of the last search: for each level from the root, the page and the index within it. */
  readonly #pathPages = new Uint32Array(HEIGHT_MAX);
  readonly #pathIndexes = new Uint32Array(HEIGHT_MAX);
  /** True if the last #search found an exact match. */
  #isMatch = false;
  /**
   * The number of leading bytes that the search key is known to share with every key in the subtree being searched. See
   * #search.
   */
  #known = 0;
  /** True if the last search has confirmed that its key has the common prefix of the page where it ended. */
  #hasPrefix = false;

  /**
   * The position of the last insertion. An insertion directly after it indicates that keys are arriving in ascending
   * order.
   */
  #lastPage: number = NONE;
  #lastIndex = 0;

  constructor(slab: KeySlab) {
    this.#slab = slab;
  }

  get memoryBytes(): number {
    return this.#words.length * PAGES_PER_CHUNK * PAGE_WORDS * 4;
  }

  /**
   * Returns the key's slot (its ID in the key index), or NONE if the key is absent. Remembers the search position for
   * insertHere.
   */
  find(buffer: Uint8Array, start: number, end: number): number {
    this.#descend(buffer, start, end);
    return this.#isMatch ? this.slotAt(this.seekPage, this.seekIndex) : NONE;
  }

  /**
   * Inserts a key, given by its ID (`slot`), at the position where the last `find` failed to find that key. The tree
   * must not have changed since that `find`.
   */
  insertHere(slot: number): void {
    if (this.#height === 0) {
      this.#root = this.#allocatePage();
      this.#height = 1;
      this.#pathPages[0] = this.#root;
      this.#pathIndexes[0] = 0;
    }
    this.#insert(this.#height - 1, slot);
  }

  /** Inserts a key, given by its ID (`slot`), that is greater than every key in the tree. */
  append(slot: number): void {
    this.#hasPrefix = false;
    let page = this.#root;
    for (let level = 0; level < this.#height; level++) {
      const count = this.#read(page, COUNT);
      this.#pathPages[level] = page;
      this.#pathIndexes[level] = count;
      if (level < this.#height - 1) page = this.#read(page, CHILDREN + count);
    }
    this.insertHere(slot);
  }

  /** Removes the key with the ID `slot` from the tree. The key's bytes must still be allocated in the KeySlab. */
  remove(slot: number): void {
    const start = this.#slab.startOf(slot);
    const found = this.find(this.#slab.bytesOf(slot), start, start + this.#slab.length(slot));
    assert(found === slot, "a key to be removed is in the tree");
    const leaf = this.seekPage;
    this.#removeEntry(leaf, this.seekIndex);
    this.#lastPage = NONE;
    const count = this.#read(leaf, COUNT);
    if (count === 0) {
      this.#unlinkLeaf(leaf);
      this.#removeChild(this.#height - 1);
    } else if (count < LEAF_MAX / 4) {
      this.#mergeLeaf(this.#height - 1);
    }
  }

  /**
   * Seeks to the first key >= buffer[start, end), whose position is then in seekPage and seekIndex. seekIndex may be
   * one past the page's last key. Returns false if the tree is empty.
   */
  seek(buffer: Uint8Array, start: number, end: number): boolean {
    this.#descend(buffer, start, end);
    return this.#height > 0;
  }

  get seekPage(): number {
    return this.#height === 0 ? NONE : this.#pathPages[this.#height - 1]!;
  }

  get seekIndex(): number {
    return this.#height === 0 ? 0 : this.#pathIndexes[this.#height - 1]!;
  }

  slotAt(leaf: number, index: number): number {
    return this.#words[leaf >>> PAGE_SHIFT]![(leaf & PAGE_MASK) * PAGE_WORDS + REFS + index]!;
  }

  /** Returns the number of keys in the leaf. */
  countOf(leaf: number): number {
    return this.#read(leaf, COUNT);
  }

  /** Returns the next leaf in key order, or NONE. */
  nextLeaf(leaf: number): number {
    return this.#read(leaf, NEXT);
  }

  /** The number of levels, including the leaves; 0 for an empty tree. */
  get height(): number {
    return this.#height;
  }

  /** The average fill factor of the leaves, for tests. */
  get leafFill(): number {
    let keys = 0;
    let leaves = 0;
    let page = this.#root;
    for (let level = 1; level < this.#height; level++) page = this.#read(page, CHILDREN);
    for (; page !== NONE; page = this.#read(page, NEXT)) {
      keys += this.#read(page, COUNT);
      leaves++;
    }
    return leaves === 0 ? 1 : keys / (leaves * LEAF_MAX);
  }

  /** Asserts the invariants listed at the top of this file and returns the number of keys. Takes linear time. */
  verify(): number {
    if (this.#height === 0) {
      assert(this.#root === NONE, "a tree without levels has no root");
      return 0;
    }
    return this.#verifyPage(this.#root, 0, NONE, NONE);
  }

  #verifyPage(page: number, level: number, low: number, high: number): number {
    const slab = this.#slab;
    const count = this.#read(page, COUNT);
    const skip = this.#read(page, SKIP);
    const isLeaf = level === this.#height - 1;
    assert(count <= (isLeaf ? LEAF_MAX : SEPARATOR_MAX), "a page is not overfull");
    assert(!isLeaf || count > 0, "a leaf is not empty");
    for (let i = 0; i < count; i++) {
      const ref = this.#read(page, REFS + i);
      assert(slab.length(ref) >= skip, "a page's keys are at least as long as what they share");
      assert(slab.sharedPrefixOf(ref, this.#read(page, REFS)) >= skip, "a page's keys share their prefix");
      assert(this.#headAt(page, i) === slab.head(ref, skip), "a head is that of its key");
      const previous = i === 0 ? low : this.#read(page, REFS + i - 1);
      if (previous !== NONE) {
        const order = this.#compareRefs(previous, ref);
        assert(order < 0 || (order === 0 && i === 0 && isLeaf), "keys ascend");
      }
    }
    if (high !== NONE && count > 0) {
      assert(this.#compareRefs(this.#read(page, REFS + count - 1), high) < 0, "keys stay below their separator");
    }
    if (isLeaf) {
      const next = this.#read(page, NEXT);
      assert((next === NONE) === (high === NONE), "the last leaf alone has no next");
      assert(next === NONE || this.#read(next, PREVIOUS) === page, "leaves are linked both ways");
      assert((this.#read(page, PREVIOUS) === NONE) === (low === NONE), "the first leaf alone has no previous");
      return count;
    }
    let keys = 0;
    for (let i = 0; i <= count; i++) {
      const from = i === 0 ? low : this.#read(page, REFS + i - 1);
      const to = i === count ? high : this.#read(page, REFS + i);
      keys += this.#verifyPage(this.#read(page, CHILDREN + i), level + 1, from, to);
    }
    return keys;
  }

  #compareRefs(left: number, right: number): number {
    const start = this.#slab.startOf(right);
    return this.#slab.compare(left, this.#slab.bytesOf(right), start, start + this.#slab.length(right), 0);
  }

  // Searching.

  /** Searches from the root to a leaf, recording the path and setting #isMatch. */
  #descend(buffer: Uint8Array, start: number, end: number): void {
    this.#isMatch = false;
    this.#hasPrefix = false;
    this.#known = 0;
    const leafLevel = this.#height - 1;
    let page = this.#root;
    for (let level = 0; level <= leafLevel; level++) {
      let index = this.#search(page, buffer, start, end);
      this.#pathPages[level] = page;
      if (level < leafLevel) {
        if (this.#isMatch) index++; // a key equal to a separator is in the right child
        page = this.#read(page, CHILDREN + index);
      }
      this.#pathIndexes[level] = index;
    }
  }

  /**
   * Returns the index of the page's first entry >= the search key, and sets #isMatch if that entry equals the search
   * key.
   *
   * The binary search compares only each entry's head: the six bytes after the prefix that all keys of the page share.
   * It assumes that the search key has that prefix too. An exact match confirms the assumption, so a hit in a leaf
   * reads the bytes of only one key. Otherwise the prefix is checked afterwards.
   *
   * #known is the number of leading bytes that the search key is known to share with every key in this subtree. Both
   * comparisons skip those bytes. If the search key has an inner page's prefix and descends into a child between two
   * separators, it shares that prefix with all keys in the child.
   */
  #search(page: number, buffer: Uint8Array, start: number, end: number): number {
    const words = this.#words[page >>> PAGE_SHIFT]!;
    const heads = this.#heads[page >>> PAGE_SHIFT]!;
    const wordsAt = (page & PAGE_MASK) * PAGE_WORDS;
    const headsAt = (page & PAGE_MASK) * PAGE_DOUBLES + HEADS_AT;
    const count = words[wordsAt + COUNT]!;
    const skip = words[wordsAt + SKIP]!;
    const known = this.#known;
    this.#isMatch = false;
    this.#hasPrefix = false;
    if (count === 0) return 0;

    const head = headOf(buffer, start + skip, end);
    let low = headsAt;
    let high = headsAt + count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (heads[middle]! < head) low = middle + 1;
      else high = middle;
    }
    const index = low - headsAt;
    const isTie = index < count && heads[low] === head;
    if (isTie && this.#slab.compare(words[wordsAt + REFS + index]!, buffer, start, end, known) === 0) {
      this.#isMatch = true;
      return index;
    }
    if (skip > known) {
      const first = words[wordsAt + REFS]!;
      const shared = this.#slab.sharedPrefix(first, buffer, start, end, known, skip);
      if (shared < skip) return this.#slab.compare(first, buffer, start, end, shared) > 0 ? 0 : count;
    }
    this.#hasPrefix = true;
    const position = isTie ? this.#searchTies(page, index, buffer, start, end) : index;
    if (position > 0 && position < count && skip > known) this.#known = skip;
    return position;
  }

  /**
   * Breaks a tie in a page search. The page's entries from `index` on match the search key in the six bytes after the
   * page's common prefix, so this method binary-searches them by their full bytes. The search key is known to have the
   * common prefix.
   */
  #searchTies(page: number, index: number, buffer: Uint8Array, start: number, end: number): number {
    const skip = this.#read(page, SKIP);
    const head = this.#headAt(page, index);
    let low = index;
    let high = this.#read(page, COUNT);
    while (low < high) {
      const middle = (low + high) >>> 1;
      const order =
        this.#headAt(page, middle) > head
          ? 1
          : this.#slab.compare(this.#read(page, REFS + middle), buffer, start, end, skip);
      if (order === 0) {
        this.#isMatch = true;
        return middle;
      }
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  // Inserting.

  /**
   * Inserts a key, given by its ID (`slot`), into the leaf at the position of the last search. Splits the leaf if it is
   * full.
   */
  #insert(level: number, slot: number): void {
    const page = this.#pathPages[level]!;
    const index = this.#pathIndexes[level]!;
    if (this.#read(page, COUNT) < LEAF_MAX) {
      this.#insertEntry(page, index, slot, this.#hasPrefix);
      this.#lastPage = page;
      this.#lastIndex = index;
      return;
    }
    const isAfterLast = page === this.#lastPage && index === this.#lastIndex + 1;
    const isAtEnd = index === LEAF_MAX && this.#read(page, NEXT) === NONE;
    const right = this.#splitLeaf(page, isAfterLast || isAtEnd ? index : LEAF_MAX / 2);
    // A new key exactly at the split point goes into the left page, unless that page is still full. The left page can
    // stay full when keys are inserted in ascending order.
    const leftCount = this.#read(page, COUNT);
    const goesLeft = index < leftCount || (index === leftCount && leftCount < LEAF_MAX);
    const target = goesLeft ? page : right;
    const targetIndex = goesLeft ? index : index - leftCount;
    this.#insertEntry(target, targetIndex, slot);
    this.#lastPage = target;
    this.#lastIndex = targetIndex;
    this.#extendPrefix(page);
    this.#extendPrefix(right);
    const separator = this.#separatorBetween(
      this.#read(page, REFS + this.#read(page, COUNT) - 1),
      this.#read(right, REFS),
    );
    this.#insertChild(level - 1, page, separator, right);
  }

  /** Moves the entries from `index` on into a new right sibling and returns it. `index` may equal the entry count. */
  #splitLeaf(page: number, index: number): number {
    const right = this.#allocatePage();
    this.#moveEntries(page, index, right);
    const next = this.#read(page, NEXT);
    this.#write(right, NEXT, next);
    this.#write(right, PREVIOUS, page);
    this.#write(page, NEXT, right);
    if (next !== NONE) this.#write(next, PREVIOUS, right);
    return right;
  }

  /** Inserts `right` after `left`, the page that was just split, into their parent at `level` of the search path. */
  #insertChild(level: number, left: number, separator: number, right: number): void {
    if (level < 0) {
      const root = this.#allocatePage();
      this.#insertEntry(root, 0, separator);
      this.#write(root, CHILDREN, left);
      this.#write(root, CHILDREN + 1, right);
      this.#root = root;
      this.#height++;
      assert(this.#height <= HEIGHT_MAX, "the tree's height is bounded");
      return;
    }
    const page = this.#pathPages[level]!;
    const index = this.#pathIndexes[level]!;
    const count = this.#read(page, COUNT);
    if (count < SEPARATOR_MAX) {
      this.#placeChild(page, index, separator, right);
      return;
    }
    const sibling = this.#allocatePage();
    let raised = separator;
    if (index === count) {
      // Keys are being inserted in ascending order, so leave this page full, and start the new sibling page with only
      // the new child.
      this.#write(sibling, CHILDREN, right);
    } else {
      const middle = SEPARATOR_MAX >>> 1;
      raised = this.#read(page, REFS + middle);
      this.#moveChildren(page, middle + 1, sibling);
      this.#write(page, COUNT, middle);
      if (index <= middle) this.#placeChild(page, index, separator, right);
      else this.#placeChild(sibling, index - middle - 1, separator, right);
      this.#extendPrefix(page);
      this.#extendPrefix(sibling);
    }
    this.#insertChild(level - 1, page, raised, sibling);
  }

  #placeChild(page: number, index: number, separator: number, child: number): void {
    const at = (page & PAGE_MASK) * PAGE_WORDS + CHILDREN;
    const count = this.#read(page, COUNT);
    this.#words[page >>> PAGE_SHIFT]!.copyWithin(at + index + 2, at + index + 1, at + count + 1);
    this.#write(page, CHILDREN + index + 1, child);
    this.#insertEntry(page, index, separator);
  }

  /** Moves an inner page's separator keys and child pointers from `index` on to the empty page `to`. */
  #moveChildren(page: number, index: number, to: number): void {
    const count = this.#read(page, COUNT);
    for (let i = index; i <= count; i++) this.#write(to, CHILDREN + i - index, this.#read(page, CHILDREN + i));
    this.#moveEntries(page, index, to);
  }

  #moveEntries(page: number, index: number, to: number): void {
    const count = this.#read(page, COUNT);
    for (let i = index; i < count; i++) {
      this.#write(to, REFS + i - index, this.#read(page, REFS + i));
      this.#setHead(to, i - index, this.#headAt(page, i));
    }
    this.#write(to, SKIP, this.#read(page, SKIP));
    this.#write(to, COUNT, count - index);
    this.#write(page, COUNT, index);
  }

  /** `hasPrefix` is true if the entry is known to have the page's common prefix. */
  #insertEntry(page: number, index: number, ref: number, hasPrefix = false): void {
    const words = this.#words[page >>> PAGE_SHIFT]!;
    const heads = this.#heads[page >>> PAGE_SHIFT]!;
    const wordsAt = (page & PAGE_MASK) * PAGE_WORDS;
    const headsAt = (page & PAGE_MASK) * PAGE_DOUBLES + HEADS_AT;
    const count = words[wordsAt + COUNT]!;
    const skip = words[wordsAt + SKIP]!;
    // A page with one key has that whole key as its common prefix. Each further key can only shorten the prefix.
    const length = this.#slab.length(ref);
    const shared = count === 0 ? length : hasPrefix ? skip : this.#sharedWithFirst(words[wordsAt + REFS]!, ref, skip);
    if (count === 0) words[wordsAt + SKIP] = length;
    else if (shared < skip) this.#setSkip(page, shared);
    if (index < count) {
      words.copyWithin(wordsAt + REFS + index + 1, wordsAt + REFS + index, wordsAt + REFS + count);
      heads.copyWithin(headsAt + index + 1, headsAt + index, headsAt + count);
    }
    words[wordsAt + REFS + index] = ref;
    heads[headsAt + index] = this.#slab.head(ref, shared);
    words[wordsAt + COUNT] = count + 1;
  }

  #sharedWithFirst(first: number, ref: number, skip: number): number {
    const start = this.#slab.startOf(ref);
    return this.#slab.sharedPrefix(first, this.#slab.bytesOf(ref), start, start + this.#slab.length(ref), 0, skip);
  }

  #removeEntry(page: number, index: number): void {
    const words = this.#words[page >>> PAGE_SHIFT]!;
    const heads = this.#heads[page >>> PAGE_SHIFT]!;
    const wordsAt = (page & PAGE_MASK) * PAGE_WORDS;
    const headsAt = (page & PAGE_MASK) * PAGE_DOUBLES + HEADS_AT;
    const count = words[wordsAt + COUNT]!;
    words.copyWithin(wordsAt + REFS + index, wordsAt + REFS + index + 1, wordsAt + REFS + count);
    heads.copyWithin(headsAt + index, headsAt + index + 1, headsAt + count);
    words[wordsAt + COUNT] = count - 1;
  }

  /** Allocates the separator for two adjacent keys: the shortest key that is > left and <= right. */
  #separatorBetween(left: number, right: number): number {
    const length = this.#slab.sharedPrefixOf(left, right) + 1;
    const start = this.#slab.startOf(right);
    return this.#slab.allocate(this.#slab.bytesOf(right), start, start + length, NONE);
  }

  // Common prefix of a page.

  /**
   * Lengthens the page's stored common prefix to the prefix shared by the page's first and last key. Does so only if
   * the prefix grows enough to justify rereading every key in the page.
   */
  #extendPrefix(page: number): void {
    const count = this.#read(page, COUNT);
    if (count < 2) return;
    const shared = this.#slab.sharedPrefixOf(this.#read(page, REFS), this.#read(page, REFS + count - 1));
    if (shared >= this.#read(page, SKIP) + PREFIX_GAIN_BYTES_MIN) this.#setSkip(page, shared);
  }

  #setSkip(page: number, skip: number): void {
    this.#write(page, SKIP, skip);
    const count = this.#read(page, COUNT);
    for (let i = 0; i < count; i++) this.#setHead(page, i, this.#slab.head(this.#read(page, REFS + i), skip));
  }

  // Removing.

  /**
   * Merges the underfull leaf at the end of the search path with a sibling, if together they fill at most three
   * quarters of a page.
   */
  #mergeLeaf(level: number): void {
    if (level === 0) return;
    const parent = this.#pathPages[level - 1]!;
    const index = this.#pathIndexes[level - 1]!;
    const page = this.#pathPages[level]!;
    const count = this.#read(page, COUNT);
    const limit = (LEAF_MAX * 3) / 4;
    if (index < this.#read(parent, COUNT)) {
      const right = this.#read(parent, CHILDREN + index + 1);
      if (count + this.#read(right, COUNT) <= limit) {
        this.#joinLeaves(page, right);
        this.#pathIndexes[level - 1] = index + 1;
        this.#removeChild(level);
        return;
      }
    }
    if (index > 0) {
      const left = this.#read(parent, CHILDREN + index - 1);
      if (count + this.#read(left, COUNT) <= limit) {
        this.#joinLeaves(left, page);
        this.#removeChild(level);
      }
    }
  }

  /**
   * Appends all keys of the leaf `right` to the leaf `left`, and unlinks `right` from the leaf list. The caller removes
   * `right` from its parent.
   */
  #joinLeaves(left: number, right: number): void {
    const leftCount = this.#read(left, COUNT);
    const rightCount = this.#read(right, COUNT);
    for (let i = 0; i < rightCount; i++) this.#write(left, REFS + leftCount + i, this.#read(right, REFS + i));
    this.#write(left, COUNT, leftCount + rightCount);
    this.#shareSkip(left);
    this.#unlinkLeaf(right);
  }

  /**
   * Recomputes the page's common prefix from its first and last entry, then recomputes each entry's head (the six key
   * bytes after that prefix).
   */
  #shareSkip(page: number): void {
    const count = this.#read(page, COUNT);
    const last = this.#read(page, REFS + Math.max(0, count - 1));
    this.#setSkip(page, count === 0 ? 0 : this.#slab.sharedPrefixOf(this.#read(page, REFS), last));
  }

  #unlinkLeaf(leaf: number): void {
    const next = this.#read(leaf, NEXT);
    const previous = this.#read(leaf, PREVIOUS);
    if (next !== NONE) this.#write(next, PREVIOUS, previous);
    if (previous !== NONE) this.#write(previous, NEXT, next);
  }

  /**
   * Frees the child page that the last search descended into from the inner page at `level`, and removes the child from
   * that inner page.
   */
  #removeChild(level: number): void {
    if (level === 0) {
      this.#freePage(this.#root);
      this.#root = NONE;
      this.#height = 0;
      return;
    }
    const parent = this.#pathPages[level - 1]!;
    const index = this.#pathIndexes[level - 1]!;
    this.#freePage(this.#read(parent, CHILDREN + index));
    const count = this.#read(parent, COUNT);
    if (count === 0) {
      this.#removeChild(level - 1); // the freed page was the parent's only child
      return;
    }
    const at = (parent & PAGE_MASK) * PAGE_WORDS + CHILDREN;
    this.#words[parent >>> PAGE_SHIFT]!.copyWithin(at + index, at + index + 1, at + count + 1);
    // The left sibling inherits the removed child's key range; for the first child, the right sibling does.
    const separatorIndex = Math.max(0, index - 1);
    this.#slab.free(this.#read(parent, REFS + separatorIndex));
    this.#removeEntry(parent, separatorIndex);
    if (level === 1) this.#lowerRoot();
    else if (count - 1 < CHILD_MAX / 4) this.#mergeInner(level - 1);
  }

  #mergeInner(level: number): void {
    const parent = this.#pathPages[level - 1]!;
    const index = this.#pathIndexes[level - 1]!;
    const page = this.#pathPages[level]!;
    const count = this.#read(page, COUNT);
    const limit = (CHILD_MAX * 3) / 4;
    if (index < this.#read(parent, COUNT)) {
      const right = this.#read(parent, CHILDREN + index + 1);
      if (count + this.#read(right, COUNT) + 2 <= limit) {
        this.#joinInner(page, right, parent, index);
        this.#pathIndexes[level - 1] = index + 1;
        this.#removeChild(level);
        return;
      }
    }
    if (index > 0) {
      const left = this.#read(parent, CHILDREN + index - 1);
      if (count + this.#read(left, COUNT) + 2 <= limit) {
        this.#joinInner(left, page, parent, index - 1);
        this.#removeChild(level);
      }
    }
  }

  /** Appends the children of `right` to `left`, with a copy of the parent's separator between the two groups. */
  #joinInner(left: number, right: number, parent: number, separatorIndex: number): void {
    const separator = this.#read(parent, REFS + separatorIndex);
    const start = this.#slab.startOf(separator);
    const end = start + this.#slab.length(separator);
    const copy = this.#slab.allocate(this.#slab.bytesOf(separator), start, end, NONE);
    const leftCount = this.#read(left, COUNT);
    const rightCount = this.#read(right, COUNT);
    this.#write(left, REFS + leftCount, copy);
    for (let i = 0; i < rightCount; i++) this.#write(left, REFS + leftCount + 1 + i, this.#read(right, REFS + i));
    for (let i = 0; i <= rightCount; i++) {
      this.#write(left, CHILDREN + leftCount + 1 + i, this.#read(right, CHILDREN + i));
    }
    this.#write(left, COUNT, leftCount + 1 + rightCount);
    this.#shareSkip(left);
  }

  /** Replaces a root that has a single child by that child. */
  #lowerRoot(): void {
    while (this.#height > 1 && this.#read(this.#root, COUNT) === 0) {
      const child = this.#read(this.#root, CHILDREN);
      this.#freePage(this.#root);
      this.#root = child;
      this.#height--;
    }
  }

  // Pages.

  /** See KeyIndex.release. */
  release(): void {
    this.#words.length = 0;
    this.#heads.length = 0;
  }

  #allocatePage(): number {
    let page = this.#firstFreePage;
    if (page !== NONE) {
      this.#firstFreePage = this.#read(page, NEXT);
    } else {
      page = this.#freshPages;
      if ((page & PAGE_MASK) === 0) {
        const memory = new ArrayBuffer(PAGES_PER_CHUNK * PAGE_WORDS * 4);
        this.#words.push(new Uint32Array(memory));
        this.#heads.push(new Float64Array(memory));
      }
      this.#freshPages++;
    }
    this.#write(page, COUNT, 0);
    this.#write(page, SKIP, 0);
    this.#write(page, NEXT, NONE);
    this.#write(page, PREVIOUS, NONE);
    return page;
  }

  #freePage(page: number): void {
    this.#write(page, NEXT, this.#firstFreePage);
    this.#firstFreePage = page;
  }

  #read(page: number, word: number): number {
    return this.#words[page >>> PAGE_SHIFT]![(page & PAGE_MASK) * PAGE_WORDS + word]!;
  }

  #write(page: number, word: number, value: number): void {
    this.#words[page >>> PAGE_SHIFT]![(page & PAGE_MASK) * PAGE_WORDS + word] = value;
  }

  #headAt(page: number, index: number): number {
    return this.#heads[page >>> PAGE_SHIFT]![(page & PAGE_MASK) * PAGE_DOUBLES + HEADS_AT + index]!;
  }

  #setHead(page: number, index: number, head: number): void {
    this.#heads[page >>> PAGE_SHIFT]![(page & PAGE_MASK) * PAGE_DOUBLES + HEADS_AT + index] = head;
  }
}
