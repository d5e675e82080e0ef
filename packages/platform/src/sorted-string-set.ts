/**
 * An ordered set of millions of texts. They are keys and names as strings of one character per byte, so their order is
 * the order of bytes. JavaScript's own Set grows by moving all its elements at once, which takes most of a second at
 * eight million, and has no order. Here no change moves more than one leaf:
 *
 *     leaves   [a c e …] [g h k …] [m …] …      ascending, none empty, at most LEAF_TEXTS each
 *
 * A view, which a caller may read over many turns, keeps the leaves of its time: a leaf is copied before it changes if
 * a view may still read it.
 */

/** The most texts that an addition or deletion moves: 4 KB, a few hundred nanoseconds. */
export const LEAF_CAPACITY = 512;

/** A collection whose texts can be read in ascending order. */
export interface Ascending {
  /** The first text that is `text` or comes after it; undefined if there is none. */
  atOrAfter(text: string): string | undefined;
}

interface Leaf {
  readonly texts: string[];
  /** The number of views begun before this leaf was made. A view begun since may still read it. */
  readonly views: number;
}

export class SortedStringSet implements Ascending {
  readonly #leaves: Leaf[] = [];
  #size = 0;
  #views = 0;

  get size(): number {
    return this.#size;
  }

  /** Adds the text. False if it is there already. */
  add(text: string): boolean {
    const leaves = this.#leaves;
    if (leaves.length === 0) leaves.push(this.#leaf([]));
    const at = this.#leafOf(text);
    const { texts } = leaves[at]!;
    const position = lowerBound(texts, text);
    if (texts[position] === text) return false;
    this.#size++;
    if (texts.length < LEAF_CAPACITY) {
      this.#writableLeaf(at).splice(position, 0, text);
    } else if (position === LEAF_CAPACITY) {
      // When texts are added in ascending order, full leaves stay full instead of being split.
      leaves.splice(at + 1, 0, this.#leaf([text]));
    } else {
      const both = texts.toSpliced(position, 0, text);
      const half = both.length >>> 1;
      leaves.splice(at, 1, this.#leaf(both.slice(0, half)), this.#leaf(both.slice(half)));
    }
    return true;
  }

  /** Removes the text. False if it is not there. */
  delete(text: string): boolean {
    const at = this.#leafOf(text);
    const texts = this.#leaves[at]?.texts;
    if (texts === undefined) return false;
    const position = lowerBound(texts, text);
    if (texts[position] !== text) return false;
    if (texts.length === 1) this.#leaves.splice(at, 1);
    else this.#writableLeaf(at).splice(position, 1);
    this.#size--;
    return true;
  }

  atOrAfter(text: string): string | undefined {
    const at = this.#leafOf(text);
    const texts = this.#leaves[at]?.texts;
    if (texts === undefined) return undefined;
    return texts[lowerBound(texts, text)] ?? this.#leaves[at + 1]?.texts[0];
  }

  /** The present texts in ascending order. Later additions and deletions do not show, however long the caller takes. */
  view(): Iterable<string> {
    this.#views++;
    return textsIn(this.#leaves.slice());
  }

  /**
   * The position of the only leaf that can hold the text: the last one whose first text is not after it, or else the
   * first.
   */
  #leafOf(text: string): number {
    const leaves = this.#leaves;
    let low = 1;
    let high = leaves.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (leaves[middle]!.texts[0]! <= text) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  #leaf(texts: string[]): Leaf {
    return { texts, views: this.#views };
  }

  /** The texts of the leaf, to be changed: a copy, which replaces it, if a view may read the old ones. */
  #writableLeaf(at: number): string[] {
    const leaf = this.#leaves[at]!;
    if (leaf.views === this.#views) return leaf.texts;
    const texts = leaf.texts.slice();
    this.#leaves[at] = this.#leaf(texts);
    return texts;
  }
}

function* textsIn(leaves: readonly Leaf[]): Generator<string, void> {
  for (const { texts } of leaves) yield* texts;
}

/** The position of the first text that is `text` or comes after it. */
function lowerBound(texts: readonly string[], text: string): number {
  let low = 0;
  let high = texts.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (texts[middle]! < text) low = middle + 1;
    else high = middle;
  }
  return low;
}
