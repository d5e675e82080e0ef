/**
 * An interval tree that finds the ranges containing a key. It is an AVL tree ordered by (start, end). Each node stores
 * the greatest end in its subtree ("max" below), so that a search can skip subtrees that end too early. Updates take
 * O(log n), and searches O(log n + hits).
 *
 *              [c, m)  max z
 *             ╱            ╲
 *     [a, d) max f      [k, z) max z
 *           ╲
 *          [b, f)
 *
 * A search for the key e descends to the left, because the greatest end there, f, is above e. It descends to the right
 * only from nodes whose start is ≤ e.
 *
 * A null end is unbounded and sorts after all others. Ranges are unique, and each has one value.
 */

import { compareKey } from "./key-bytes.ts";

class Node<Value> {
  readonly start: Uint8Array;
  readonly end: Uint8Array | null;
  value: Value;
  left: Node<Value> | null = null;
  right: Node<Value> | null = null;
  height = 1;
  maxEnd: Uint8Array | null;

  constructor(start: Uint8Array, end: Uint8Array | null, value: Value) {
    this.start = start;
    this.end = end;
    this.value = value;
    this.maxEnd = end;
  }
}

export class IntervalTree<Value> {
  #root: Node<Value> | null = null;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(start: Uint8Array, end: Uint8Array | null): Value | undefined {
    let node = this.#root;
    while (node !== null) {
      const order = compareRanges(start, end, node);
      if (order === 0) return node.value;
      node = order < 0 ? node.left : node.right;
    }
    return undefined;
  }

  /** Adds the range or replaces its value. `start` and `end` are retained and must not be modified. */
  set(start: Uint8Array, end: Uint8Array | null, value: Value): void {
    this.#root = this.#insert(this.#root, start, end, value);
  }

  /** Removes the range. Does nothing if it is absent. */
  remove(start: Uint8Array, end: Uint8Array | null): void {
    this.#root = this.#removeFrom(this.#root, start, end);
  }

  clear(): void {
    this.#root = null;
    this.#size = 0;
  }

  /** Appends the values of ranges that contain the key, ascending by (start, end), until `into` has `limit` values. */
  stab(
    buffer: Uint8Array,
    keyStart: number,
    keyEnd: number,
    into: Value[],
    limit: number = Number.POSITIVE_INFINITY,
  ): void {
    if (this.#root !== null) stab(this.#root, buffer, keyStart, keyEnd, into, limit);
  }

  /** Like {@link stab}, but only among the ranges that sort after (start, end), which need not be in the tree. */
  stabAfter(
    start: Uint8Array,
    end: Uint8Array | null,
    buffer: Uint8Array,
    keyStart: number,
    keyEnd: number,
    into: Value[],
    limit: number,
  ): void {
    // The ranges that sort after (start, end) are, in ascending order: each ancestor node at which the search for
    // (start, end) goes left, deepest first, followed by that ancestor's right subtree.
    const parents: Node<Value>[] = [];
    for (let node = this.#root; node !== null;) {
      const isAfter = compareRanges(start, end, node) < 0;
      if (isAfter) parents.push(node);
      node = isAfter ? node.left : node.right;
    }
    for (let parent = parents.pop(); parent !== undefined && into.length < limit; parent = parents.pop()) {
      if (contains(parent, buffer, keyStart, keyEnd)) into.push(parent.value);
      if (parent.right !== null) stab(parent.right, buffer, keyStart, keyEnd, into, limit);
    }
  }

  /** Height of the tree, for tests; 0 when empty. */
  get height(): number {
    return this.#root?.height ?? 0;
  }

  #insert(node: Node<Value> | null, start: Uint8Array, end: Uint8Array | null, value: Value): Node<Value> {
    if (node === null) {
      this.#size++;
      return new Node(start, end, value);
    }
    const order = compareRanges(start, end, node);
    if (order === 0) {
      node.value = value;
      return node;
    }
    if (order < 0) node.left = this.#insert(node.left, start, end, value);
    else node.right = this.#insert(node.right, start, end, value);
    return balanced(node);
  }

  #removeFrom(node: Node<Value> | null, start: Uint8Array, end: Uint8Array | null): Node<Value> | null {
    if (node === null) return null;
    const order = compareRanges(start, end, node);
    if (order < 0) {
      node.left = this.#removeFrom(node.left, start, end);
      return balanced(node);
    }
    if (order > 0) {
      node.right = this.#removeFrom(node.right, start, end);
      return balanced(node);
    }
    this.#size--;
    if (node.left === null) return node.right;
    if (node.right === null) return node.left;
    const successor = first(node.right);
    successor.right = withoutFirst(node.right);
    successor.left = node.left;
    return balanced(successor);
  }
}

function contains<Value>({ start, end }: Node<Value>, buffer: Uint8Array, keyStart: number, keyEnd: number): boolean {
  if (compareKey(buffer, keyStart, keyEnd, start) < 0) return false;
  return end === null || compareKey(buffer, keyStart, keyEnd, end) < 0;
}

function stab<Value>(
  from: Node<Value>,
  buffer: Uint8Array,
  keyStart: number,
  keyEnd: number,
  into: Value[],
  limit: number,
): void {
  let node: Node<Value> | null = from;
  while (node !== null && into.length < limit) {
    if (node.maxEnd !== null && compareKey(buffer, keyStart, keyEnd, node.maxEnd) >= 0) return;
    if (node.left !== null) stab(node.left, buffer, keyStart, keyEnd, into, limit);
    if (into.length >= limit || compareKey(buffer, keyStart, keyEnd, node.start) < 0) return;
    if (node.end === null || compareKey(buffer, keyStart, keyEnd, node.end) < 0) into.push(node.value);
    node = node.right;
  }
}

function compareRanges<Value>(start: Uint8Array, end: Uint8Array | null, node: Node<Value>): number {
  return compareKey(start, 0, start.length, node.start) || compareEnds(end, node.end);
}

function compareEnds(a: Uint8Array | null, b: Uint8Array | null): number {
  if (a === null) return b === null ? 0 : 1;
  return b === null ? -1 : compareKey(a, 0, a.length, b);
}

function first<Value>(from: Node<Value>): Node<Value> {
  let node = from;
  while (node.left !== null) node = node.left;
  return node;
}

function withoutFirst<Value>(node: Node<Value>): Node<Value> | null {
  if (node.left === null) return node.right;
  node.left = withoutFirst(node.left);
  return balanced(node);
}

function heightOf<Value>(node: Node<Value> | null): number {
  return node === null ? 0 : node.height;
}

/** Rebalances a subtree whose children differ in height by at most two, and returns its new root. */
function balanced<Value>(node: Node<Value>): Node<Value> {
  const lean = heightOf(node.left) - heightOf(node.right);
  if (lean > 1) {
    const left = node.left!;
    if (heightOf(left.left) < heightOf(left.right)) node.left = rotatedLeft(left);
    return rotatedRight(node);
  }
  if (lean < -1) {
    const right = node.right!;
    if (heightOf(right.right) < heightOf(right.left)) node.right = rotatedRight(right);
    return rotatedLeft(node);
  }
  refresh(node);
  return node;
}

function rotatedLeft<Value>(node: Node<Value>): Node<Value> {
  const top = node.right!;
  node.right = top.left;
  top.left = node;
  refresh(node);
  refresh(top);
  return top;
}

function rotatedRight<Value>(node: Node<Value>): Node<Value> {
  const top = node.left!;
  node.left = top.right;
  top.right = node;
  refresh(node);
  refresh(top);
  return top;
}

function refresh<Value>(node: Node<Value>): void {
  const { left, right } = node;
  node.height = 1 + Math.max(heightOf(left), heightOf(right));
  let maxEnd = node.end;
  if (left !== null && compareEnds(left.maxEnd, maxEnd) > 0) maxEnd = left.maxEnd;
  if (right !== null && compareEnds(right.maxEnd, maxEnd) > 0) maxEnd = right.maxEnd;
  node.maxEnd = maxEnd;
}
