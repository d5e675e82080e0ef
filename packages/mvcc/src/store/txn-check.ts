/**
 * Checks that need nothing but the request: whether it is well formed, whether a txn only reads, what it costs. Pure
 * functions, called before a request is proposed and for the quota and authorisation checks of every member.
 *
 * Most of them go through a txn with one walker, {@link walkOps}, so that none forgets a nested operation: a check that
 * did would let a client past authorisation or the quota. None is recursive, because txns may be nested deeper than the
 * stack.
 */
import { ApiError, checkPut, checkRange, type ErrorKind } from "@quorate/api";
import {
  type CompareInput,
  compareKeys,
  type DeleteRangeInput,
  isSingleKey,
  type OpInput,
  type PutInput,
  type RangeInput,
  type TxnInput,
} from "./requests.ts";

/**
 * Makes every check that can refuse a txn before it is proposed. Throws ApiError: TooManyOperations, the error of an
 * operation that would be refused by itself, KeyNotFound for an operation without content, or DuplicateKey.
 */
export function checkTxn(txn: TxnInput, maxOperations: number): void {
  checkShape(txn, maxOperations);
  if (writesTwice(txn.success) || writesTwice(txn.failure)) throw new ApiError("DuplicateKey");
}

/**
 * Called once per operation of both branches, in order. A nested txn is visited before the operations in it. Returning
 * false ends the walk.
 */
export interface OpVisitor {
  range?(range: RangeInput): boolean;
  put?(put: PutInput): boolean;
  deleteRange?(deleteRange: DeleteRangeInput): boolean;
  txn?(txn: TxnInput): boolean;
  compare?(compare: CompareInput): boolean;
}

/** Visits every compare and operation of a txn, nested ones included; false if the visitor ended it. */
export function walkOps(root: TxnInput, visitor: OpVisitor): boolean {
  const outer: WalkPosition[] = [];
  let txn = root;
  let at = 0;
  if (!visitCompares(txn, visitor)) return false;
  for (;;) {
    const op = opAt(txn, at++);
    if (op === undefined) {
      const position = outer.pop();
      if (position === undefined) return true;
      ({ txn, at } = position);
    } else if (op.kind === "txn") {
      if (visitor.txn?.(op.request) === false) return false;
      outer.push({ txn, at });
      txn = op.request;
      at = 0;
      if (!visitCompares(txn, visitor)) return false;
    } else if (!visitOp(op, visitor)) {
      return false;
    }
  }
}

/** The position in a txn at which the walk goes on after a nested txn. */
interface WalkPosition {
  readonly txn: TxnInput;
  readonly at: number;
}

/** Operation `at` of both branches taken as one list; undefined past its end. */
function opAt({ success, failure }: TxnInput, at: number): OpInput | undefined {
  return at < success.length ? success[at] : failure[at - success.length];
}

function visitCompares(txn: TxnInput, visitor: OpVisitor): boolean {
  for (const compare of txn.compare) if (visitor.compare?.(compare) === false) return false;
  return true;
}

function visitOp(op: Exclude<OpInput, { kind: "txn" }>, visitor: OpVisitor): boolean {
  if (op.kind === "range") return visitor.range?.(op.request) !== false;
  if (op.kind === "put") return visitor.put?.(op.request) !== false;
  if (op.kind === "deleteRange") return visitor.deleteRange?.(op.request) !== false;
  return true;
}

/** Every txn inside a txn, the outer before the inner. */
function nestedIn(root: TxnInput): readonly TxnInput[] {
  const nested: TxnInput[] = [];
  let txn: TxnInput | undefined = root;
  for (let next = 0; txn !== undefined; txn = nested[next++]) {
    for (const op of txn.success) if (op.kind === "txn") nested.push(op.request);
    for (const op of txn.failure) if (op.kind === "txn") nested.push(op.request);
  }
  return nested;
}

/**
 * Whether a txn is answered as a read instead of being proposed: every operation of both branches is a range. As in
 * etcd, a nested txn makes it a write even if it only reads, and a txn without operations is a read.
 */
export function isReadOnlyTxn(txn: TxnInput): boolean {
  return walkOps(txn, { put: () => false, deleteRange: () => false, txn: () => false });
}

/**
 * Whether a read-only txn may be answered without asking the leader: all its ranges are serializable, or it has none.
 */
export function isSerializableTxn(txn: TxnInput): boolean {
  return walkOps(txn, {
    range: (range) => range.serializable,
    put: () => false,
    deleteRange: () => false,
    txn: () => false,
  });
}

/** Bytes that a put counts against the quota: its key, its value, and a flat 256. */
function putCost(keyLength: number, valueLength: number): number {
  return 256 + keyLength + valueLength;
}

/**
 * Bytes that a txn counts against the quota: those of its dearer branch, nested txns included. With 0 it passes a full
 * quota.
 */
export function txnCost(txn: TxnInput): number {
  const nested = nestedIn(txn);
  if (nested.length === 0) return costlierBranch(txn, NO_COSTS);
  const costs = new Map<TxnInput, number>();
  for (let i = nested.length - 1; i >= 0; i--) costs.set(nested[i]!, costlierBranch(nested[i]!, costs));
  return costlierBranch(txn, costs);
}

/** Costs of the txns that are nested in the one being looked at. */
type Costs = ReadonlyMap<TxnInput, number>;
const NO_COSTS: Costs = new Map();

function costlierBranch(txn: TxnInput, costs: Costs): number {
  return Math.max(branchCost(txn.success, costs), branchCost(txn.failure, costs));
}

function branchCost(branch: readonly OpInput[], costs: Costs): number {
  let cost = 0;
  for (const op of branch) {
    if (op.kind === "put") cost += putCost(op.request.key.length, op.request.value.length);
    else if (op.kind === "txn") cost += costs.get(op.request)!;
  }
  return cost;
}

/**
 * Refuses a txn with too many operations or a malformed one. Each level of nesting may use what the levels above have
 * left of `maxOperations`, after their longest lists, which also bounds the depth.
 */
function checkShape(root: TxnInput, maxOperations: number): void {
  const outer: (WalkPosition & { readonly budget: number })[] = [];
  let txn = root;
  let at = 0;
  let budget = budgetInside(txn, maxOperations);
  for (;;) {
    const op = opAt(txn, at++);
    if (op === undefined) {
      const position = outer.pop();
      if (position === undefined) return;
      ({ txn, at, budget } = position);
    } else if (op.kind === "txn") {
      outer.push({ txn, at, budget });
      txn = op.request;
      at = 0;
      budget = budgetInside(txn, budget);
    } else {
      const rejection = validationErrorOf(op);
      if (rejection !== null) throw new ApiError(rejection);
    }
  }
}

/** Checks the lists and compares of one txn; returns how many operations the txns nested in it may have. */
function budgetInside({ compare, success, failure }: TxnInput, maxOperations: number): number {
  const count = Math.max(compare.length, success.length, failure.length);
  if (count > maxOperations) throw new ApiError("TooManyOperations");
  for (const { key } of compare) if (key.length === 0) throw new ApiError("EmptyKey");
  return maxOperations - count;
}

/** The error that refuses the operation when it is a request of its own; null if it is well formed. */
function validationErrorOf(op: Exclude<OpInput, { kind: "txn" }>): ErrorKind | null {
  switch (op.kind) {
    case "range":
      return checkRange(op.request.key.length, op.request);
    case "put": {
      const { key, value, lease, ignoreValue, ignoreLease } = op.request;
      return checkPut(key.length, value.length, lease, ignoreValue, ignoreLease);
    }
    case "deleteRange":
      return op.request.key.length === 0 ? "EmptyKey" : null;
    case "none":
      return "KeyNotFound";
    default:
      return op satisfies never;
  }
}

/**
 * Finds out whether a branch of a txn may write one key twice, which etcd refuses as `duplicate key`. It decides
 * exactly as etcd does, whose order of checks allows two cases that a stricter rule would refuse: a put in one nested
 * txn and a delete of that key in a *later* one, and writes of one key in the two branches of a nested txn. Deletes
 * never conflict with each other.
 *
 * A branch is gone through in this order: its own deletes, its nested txns, its own puts. A put conflicts with each
 * delete before it, and with any other put, unless a txn has them in different branches. To tell these apart every
 * write has two places, one in a walk that takes each success first and one in a walk that takes each failure first:
 *
 *     delete a, txn { success: put b, put c; failure: put b }, put d
 *     place            0   1   2   3   4
 *     turned place     0   2   3   1   4       only writes of different branches have changed their order
 *
 * Takes n log n steps for n operations, however deep they are nested.
 */
type Write = Extract<OpInput, { readonly kind: "put" | "deleteRange" }>;

export function writesTwice(branch: readonly OpInput[]): boolean {
  if (isTrivial(branch)) return false;
  const { writes, swappedPositions } = inOrder(branch);
  /** The turned places of each key's last put and first delete. */
  const puts = new Map<string, number>();
  const deletes = new Map<string, number>();
  let rangeCount = 0;
  for (let position = 0; position < writes.length; position++) {
    const { kind, request } = writes[position]!;
    const swapped = swappedPositions[position]!;
    if (kind === "deleteRange" && !isSingleKey(request.rangeEnd)) {
      rangeCount++;
      continue;
    }
    const key = textOf(request.key);
    const deleted = deletes.get(key);
    if (kind === "deleteRange") {
      if (deleted === undefined || swapped < deleted) deletes.set(key, swapped);
      continue;
    }
    // Puts of a key that do not conflict have descending turned places.
    const put = puts.get(key);
    if ((put !== undefined && put < swapped) || (deleted !== undefined && deleted < swapped)) return true;
    puts.set(key, swapped);
  }
  return rangeCount > 0 && puts.size > 0 && putsIntoRanges(writes, swappedPositions, [...puts.keys()].sort());
}

/** Whether a branch has at most one write and no nested txn, as most have. */
function isTrivial(branch: readonly OpInput[]): boolean {
  let writeCount = 0;
  for (let i = 0; i < branch.length; i++) {
    const { kind } = branch[i]!;
    if (kind === "txn") return false;
    if (kind === "put" || kind === "deleteRange") writeCount++;
  }
  return writeCount <= 1;
}

/** Places of a nested txn's writes: its success is [start, middle), its failure [middle, end). */
interface Branches {
  readonly start: number;
  readonly middle: number;
  readonly end: number;
}

/** The position in a branch at which the walk goes on after a nested txn, and the places of that txn's writes. */
interface BranchPosition {
  readonly branch: readonly OpInput[];
  readonly at: number;
  readonly txn: TxnInput;
  readonly start: number;
  /** Place of the first write of its failure branch; -1 while its success branch is gone through. */
  middle: number;
}

/** All writes in the order of their places, and the turned place of each. */
function inOrder(root: readonly OpInput[]): {
  readonly writes: readonly Write[];
  readonly swappedPositions: Int32Array;
} {
  const writes: Write[] = [];
  const txns: Branches[] = [];
  const outer: BranchPosition[] = [];
  let branch = root;
  let at = 0;
  for (;;) {
    if (at === 0) addAll(writes, branch, "deleteRange");
    const op = branch[at++];
    if (op === undefined) {
      addAll(writes, branch, "put");
      const position = outer.at(-1);
      if (position === undefined) return { writes, swappedPositions: swapped(writes.length, txns) };
      if (position.middle < 0) {
        position.middle = writes.length;
        branch = position.txn.failure;
        at = 0;
      } else {
        txns.push({ start: position.start, middle: position.middle, end: writes.length });
        outer.pop();
        ({ branch, at } = position);
      }
    } else if (op.kind === "txn") {
      outer.push({ branch, at, txn: op.request, start: writes.length, middle: -1 });
      branch = op.request.success;
      at = 0;
    }
  }
}

function addAll(writes: Write[], branch: readonly OpInput[], kind: Write["kind"]): void {
  for (const op of branch) if (op.kind === kind) writes.push(op as Write);
}

/** The turned places of `count` writes: the success and failure branches of each txn have changed places. */
function swapped(count: number, txns: readonly Branches[]): Int32Array {
  // First the difference between each write's shift and that of the write before it; then, summed up, the places.
  const positions = new Int32Array(count + 1);
  for (const { start, middle, end } of txns) {
    positions[start]! += end - middle;
    positions[middle]! -= end - start;
    positions[end]! += middle - start;
  }
  let shift = 0;
  for (let position = 0; position < count; position++) {
    shift += positions[position]!;
    positions[position] = position + shift;
  }
  return positions;
}

/**
 * Whether a put writes a key of a range that is deleted before it. `keys` are those of all puts, ascending. They are
 * the leaves of a tree (a heap in `firstDelete`) whose nodes hold the smallest turned place of a delete that covers all
 * keys below them.
 */
function putsIntoRanges(writes: readonly Write[], swappedPositions: Int32Array, keys: readonly string[]): boolean {
  const count = keys.length;
  const firstDelete = new Int32Array(2 * count).fill(writes.length);
  for (let position = 0; position < writes.length; position++) {
    const { kind, request } = writes[position]!;
    const swapped = swappedPositions[position]!;
    if (kind === "put") {
      for (let node = count + firstNotBefore(keys, textOf(request.key)); node > 0; node >>>= 1) {
        if (firstDelete[node]! < swapped) return true;
      }
    } else if (holdsKeys(request)) {
      let start = count + firstNotBefore(keys, textOf(request.key));
      let end = count + firstNotBefore(keys, textOf(request.rangeEnd));
      for (; start < end; start >>>= 1, end >>>= 1) {
        if ((start & 1) === 1) lower(firstDelete, start++, swapped);
        if ((end & 1) === 1) lower(firstDelete, --end, swapped);
      }
    }
  }
  return false;
}

/** A range_end of `\0` counts as an empty interval here, as it does in etcd: such a delete conflicts with nothing. */
function holdsKeys({ key, rangeEnd }: DeleteRangeInput): boolean {
  return !isSingleKey(rangeEnd) && compareKeys(key, rangeEnd) < 0;
}

function lower(positions: Int32Array, node: number, position: number): void {
  if (position < positions[node]!) positions[node] = position;
}

function firstNotBefore(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys[middle]! < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Keys as strings of one character a byte, which order and compare as the bytes do. */
function textOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString("latin1");
}
