/**
 * The set of keys that a user's read permissions, or write permissions, allow. It is stored as half-open intervals,
 * merged where they overlap or touch, so that the order of grants and duplicates do not matter.
 *
 *     granted   [a,c)  [b,d)  [d,f)  k            a single key is the interval up to the next possible key
 *     merged    [a,f)  [k,k\0)                    a `null` end is unbounded
 *
 * The intervals are built once per user and auth change. Checking a request against them allocates nothing. An empty or
 * inverted request range is a special case, which {@link GrantTree} decides from the unmerged grants.
 */
import { type Ascending, compareBytes } from "@quorate/platform";

/**
 * The key range of a permission, as stored. An empty range end means the single key; one zero byte means all keys from
 * `key` on.
 */
export interface KeyRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/** The keys [begin, end) in byte order; a null `end` is unbounded. */
interface Interval {
  readonly begin: Uint8Array;
  end: Uint8Array | null;
}

export class Intervals {
  /** The merged intervals, in ascending order and with gaps between them. */
  readonly #merged: readonly Interval[];
  /**
   * The key ranges as they were granted, before overlapping ones were joined. They are in the order of the user's roles
   * and of each role's permissions.
   */
  readonly #ranges: readonly KeyRange[];
  #tree: GrantTree | null = null;

  /**
   * Builds the key intervals from the permissions' `ranges`, and keeps a reference to `ranges`. If the stored
   * permissions contain an invalid range (see {@link isGrantable}), that range allows nothing.
   */
  constructor(ranges: readonly KeyRange[]) {
    this.#ranges = ranges;
    const intervals = ranges.map(intervalOf).filter(isNonEmpty).sort(byBegin);
    const merged: Interval[] = [];
    for (const interval of intervals) {
      const last = merged.at(-1);
      if (last === undefined || isApart(last, interval)) merged.push(interval);
      else last.end = laterEnd(last.end, interval.end);
    }
    this.#merged = merged;
  }

  /** The allowed keys, as ascending intervals with gaps between them. */
  get merged(): readonly Readonly<Interval>[] {
    return this.#merged;
  }

  /**
   * True if every key of a request's range is allowed. The range is the single key buffer[keyStart, keyEnd) if the
   * range end is empty, and all keys from there on if it is one zero byte. For an empty or inverted range, the result
   * matches etcd's.
   */
  covers(buffer: Uint8Array, keyStart: number, keyEnd: number, rangeEndStart: number, rangeEndEnd: number): boolean {
    const isOneKey = rangeEndStart === rangeEndEnd;
    const isOpen = isOpenEnd(buffer, rangeEndStart, rangeEndEnd);
    if (!isOneKey && !isOpen && compareBytes(buffer, keyStart, keyEnd, buffer, rangeEndStart, rangeEndEnd) >= 0) {
      return this.#coversEmptyRange(buffer.subarray(keyStart, keyEnd), buffer.subarray(rangeEndStart, rangeEndEnd));
    }
    const interval = this.#intervalContaining(buffer, keyStart, keyEnd);
    if (interval === null) return false;
    const { end } = interval;
    if (end === null || isOneKey) return true;
    if (isOpen) return false;
    return compareBytes(buffer, rangeEndStart, rangeEndEnd, end, 0, end.length) <= 0;
  }

  /**
   * True if all of these keys, which are strings with one character per byte, are allowed. Examines only one key per
   * allowed interval, and skips the other keys in that interval.
   */
  coverAll(keys: Ascending): boolean {
    for (let text = keys.atOrAfter(""); text !== undefined;) {
      const key = Buffer.from(text, "latin1");
      const interval = this.#intervalContaining(key, 0, key.length);
      if (interval === null) return false;
      if (interval.end === null) return true;
      text = keys.atOrAfter(Buffer.from(interval.end).toString("latin1"));
    }
    return true;
  }

  /** True if the permissions allow an empty or inverted key range, whose end is not after its start. */
  #coversEmptyRange(begin: Uint8Array, end: Uint8Array): boolean {
    this.#tree ??= new GrantTree(
      this.#ranges.map((range) => {
        const interval = intervalOf(range);
        return { begin: interval.begin.length === 0 ? null : interval.begin, end: interval.end };
      }),
    );
    return this.#tree.covers({ begin, end });
  }

  /** Returns the interval that contains this key; null if there is none. */
  #intervalContaining(buffer: Uint8Array, start: number, end: number): Interval | null {
    const merged = this.#merged;
    let low = 0;
    let high = merged.length;
    // Binary search for the first interval that starts after the key.
    while (low < high) {
      const middle = (low + high) >>> 1;
      const { begin } = merged[middle]!;
      if (compareBytes(begin, 0, begin.length, buffer, start, end) <= 0) low = middle + 1;
      else high = middle;
    }
    if (low === 0) return null;
    const interval = merged[low - 1]!;
    if (interval.end === null || compareBytes(buffer, start, end, interval.end, 0, interval.end.length) < 0) {
      return interval;
    }
    return null;
  }
}

/** True if etcd accepts the range as a permission. */
export function isGrantable({ key, rangeEnd }: KeyRange): boolean {
  if (key.length === 0) return false;
  if (rangeEnd.length === 0 || isOpenEnd(rangeEnd, 0, rangeEnd.length)) return true;
  return compareBytes(key, 0, key.length, rangeEnd, 0, rangeEnd.length) < 0;
}

function isOpenEnd(buffer: Uint8Array, start: number, end: number): boolean {
  return end - start === 1 && buffer[start] === 0;
}

function intervalOf({ key, rangeEnd }: KeyRange): Interval {
  if (isOpenEnd(rangeEnd, 0, rangeEnd.length)) return { begin: key, end: null };
  if (rangeEnd.length > 0) return { begin: key, end: rangeEnd };
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return { begin: key, end: next };
}

function isNonEmpty({ begin, end }: Interval): boolean {
  return begin.length > 0 && (end === null || compareBytes(begin, 0, begin.length, end, 0, end.length) < 0);
}

function byBegin(a: Interval, b: Interval): number {
  return compareBytes(a.begin, 0, a.begin.length, b.begin, 0, b.begin.length);
}

/** True if there is a gap between the first interval and the second, which must not start earlier. */
function isApart({ end }: Interval, { begin }: Interval): boolean {
  return end !== null && compareBytes(end, 0, end.length, begin, 0, begin.length) < 0;
}

function laterEnd(a: Uint8Array | null, b: Uint8Array | null): Uint8Array | null {
  if (a === null || b === null) return null;
  return compareBytes(a, 0, a.length, b, 0, b.length) >= 0 ? a : b;
}

/**
 * The keys [begin, end) in byte order. A null `begin` or `end` sorts after all keys. In etcd, an empty `begin` also
 * sorts after all keys.
 */
export interface Span {
  readonly begin: Uint8Array | null;
  readonly end: Uint8Array | null;
}

interface Node extends Span {
  /** The maximum range end among the grants in this node's subtree. */
  last: Uint8Array | null;
  left: Node | null;
  right: Node | null;
  isRed: boolean;
}

/**
 * Decides, as etcd does, whether a user may access an empty or inverted range (one whose end is not after its start).
 * The Raft log may contain such a request, such as `delete b..a`, and all members must apply it with the same result.
 *
 * There is no correct answer. etcd searches its interval tree of grants for the range, so its result depends on the
 * tree's shape. This tree therefore has the same shape: a red-black tree, balanced bottom-up (CLRS, 3rd ed., 13.3).
 * Each node stores the maximum end in its subtree (`last`). Grants are inserted role by role, in the order of each
 * role's permissions (etcd 3.7, pkg/adt).
 *
 *                  [c,e) last e
 *                 ╱            ╲
 *      [a,b) last b         [d,\0) last null
 *
 * In this example, the inverted range [d,b) counts as right of every grant that ends at or before d. It counts as
 * overlapping the grants that contain d. It is left of no grant, because its own end is too early.
 *
 * For normal ranges {@link Intervals} gives the same results faster. Intervals builds this tree only when it is needed,
 * which is rare.
 */
export class GrantTree {
  #root: Node | null = null;

  /**
   * Builds the interval tree. The order of the grants matters, because it determines the tree's shape. Keeps references
   * to the grants' bytes.
   */
  constructor(grants: readonly Span[]) {
    for (const { begin, end } of grants) {
      this.#root = inserted(this.#root, { begin, end, last: end, left: null, right: null, isRed: true });
      this.#root.isRed = false;
    }
  }

  /** True if the grants that etcd's tree walk finds for the range are contiguous and span the whole range. */
  covers(asked: Span): boolean {
    let first: Span | null = null;
    let end: Uint8Array | null = null;
    const joinsUp = visit(this.#root, asked, (grant) => {
      if (first === null) {
        first = grant;
        end = grant.end;
        return true;
      }
      if (compareEnds(end, grant.begin) < 0) return false;
      if (compareEnds(grant.end, end) > 0) end = grant.end;
      return true;
    });
    if (first === null || !joinsUp) return false;
    return compareEnds(end, asked.end) >= 0 && compareEnds((first as Span).begin, asked.begin) <= 0;
  }
}

/**
 * Calls `see` with each grant that the tree walk finds, in order. Stops and returns false as soon as `see` returns
 * false.
 */
function visit(node: Node | null, asked: Span, see: (grant: Span) => boolean): boolean {
  if (node === null) return true;
  const side = sideOf(asked, node);
  if (side < 0) return visit(node.left, asked, see);
  if (side > 0) {
    if (sideOf({ begin: node.begin, end: node.last }, asked) !== 0) return true;
    return visit(node.left, asked, see) && visit(node.right, asked, see);
  }
  return visit(node.left, asked, see) && see(node) && visit(node.right, asked, see);
}

/**
 * Returns -1 if `a` is left of `b`, 1 if it is right of `b`, and otherwise 0, which for normal ranges means overlap.
 */
function sideOf(a: Span, b: Span): -1 | 0 | 1 {
  if (compareEnds(a.begin, b.begin) < 0 && compareEnds(a.end, b.begin) <= 0) return -1;
  return compareEnds(a.begin, b.end) >= 0 ? 1 : 0;
}

function inserted(node: Node | null, added: Node): Node {
  if (node === null) return added;
  if (isBefore(added, node)) node.left = inserted(node.left, added);
  else node.right = inserted(node.right, added);
  return balanced(node);
}

/** The sort order of the tree. A grant is inserted after any equal grants. */
function isBefore(a: Span, b: Span): boolean {
  return (compareEnds(a.begin, b.begin) || compareEnds(a.end, b.end)) < 0;
}

/** Rebalances a subtree that may have two consecutive red nodes below its root, and returns the new root. */
function balanced(node: Node): Node {
  const { left, right } = node;
  const isLeftWrong = left?.isRed === true && (isRed(left.left) || isRed(left.right));
  const isRightWrong = right?.isRed === true && (isRed(right.left) || isRed(right.right));
  if (!isLeftWrong && !isRightWrong) return measured(node);
  if (isRed(left) && isRed(right)) {
    left!.isRed = false;
    right!.isRed = false;
    node.isRed = true;
    return measured(node);
  }
  node.isRed = true;
  let top: Node;
  if (isLeftWrong) {
    if (isRed(left.right)) node.left = rotatedLeft(left);
    top = rotatedRight(node);
  } else {
    if (isRed(right!.left)) node.right = rotatedRight(right!);
    top = rotatedLeft(node);
  }
  top.isRed = false;
  return top;
}

/** Rotates a node left, and returns its former right child as the new subtree root. */
function rotatedLeft(node: Node): Node {
  const top = node.right!;
  node.right = top.left;
  top.left = measured(node);
  return measured(top);
}

/** Rotates a node right, and returns its former left child as the new subtree root. */
function rotatedRight(node: Node): Node {
  const top = node.left!;
  node.left = top.right;
  top.right = measured(node);
  return measured(top);
}

function measured(node: Node): Node {
  node.last = node.end;
  for (const child of [node.left, node.right]) {
    if (child !== null && compareEnds(child.last, node.last) > 0) node.last = child.last;
  }
  return node;
}

function isRed(node: Node | null): boolean {
  return node?.isRed === true;
}

function compareEnds(a: Uint8Array | null, b: Uint8Array | null): number {
  if (a === null || b === null) return (a === null ? 1 : 0) - (b === null ? 1 : 0);
  return compareBytes(a, 0, a.length, b, 0, b.length);
}
