/**
 * Executes puts, deletes and txns. All checks run before the first change, so an error never leaves a partial
 * transaction. Every member executes the same steps. `respond` indicates only whether a client of this member may be
 * waiting for the response. It never affects what is accepted or written, since members would otherwise diverge.
 *
 *     compares, including nested ones ──▶ checks of every chosen operation ──▶ execution in order
 *     (on the previous state)             (nothing written yet)               (each operation sees the earlier ones)
 *
 * A request that may touch more than a few keys is spread over several event-loop turns. Nothing else is written in
 * between, so the checks and the chosen branches stay valid. Reads continue at the previous revision.
 *
 * The caller has already validated the request (txn-check.ts).
 */

import { CompareTarget } from "@quorate/api";
import { assert, runToCompletion, type SlicedWork, unlimitedBudget, type WorkBudget } from "@quorate/platform";
import { NONE } from "../key-index/limits.ts";
import { NodeList } from "../key-index/revision-nodes.ts";
import { CompareScan } from "./compare.ts";
import { evaluateRange, type RangeResult, RangeScan, readRevision } from "./range.ts";
import { UNLIMITED_BUDGET } from "./range-walk.ts";
import { RecordList } from "./record-list.ts";
import type { CompareInput, DeleteRangeInput, OpInput, PutInput, RangeInput, TxnInput } from "./requests.ts";
import { compareKeys, isSingleKey, KeyNotFoundError, LeaseNotFoundError, upperBound } from "./requests.ts";
import type { StoreState } from "./state.ts";
import { LONG_VALUE_BYTES, type WriteTxn } from "./write-txn.ts";

export interface PutResult {
  /** The revision for the response header. */
  readonly revision: number;
  /**
   * A list with the key's previous record, or an empty list if the key did not exist. Null unless prev_kv was requested
   * and a client of this member is waiting.
   */
  readonly prevKv: RecordList | null;
}

export interface DeleteRangeResult {
  readonly revision: number;
  readonly deleted: number;
  /** The deleted records; null unless prev_kv was requested. */
  readonly prevKvs: RecordList | null;
}

/** The result of one operation. Only the field of the operation's kind is set; for an empty operation none is. */
export interface OpResult {
  readonly responseRange: RangeResult | null;
  readonly responsePut: PutResult | null;
  readonly responseDeleteRange: DeleteRangeResult | null;
  readonly responseTxn: TxnResult | null;
}

export interface TxnResult {
  /** The revision for the outermost response's header. Nested responses have empty headers. */
  readonly revision: number;
  readonly succeeded: boolean;
  /** One result per operation of the chosen branch; empty if no client of this member is waiting. */
  readonly responses: readonly OpResult[];
}

export class Executor {
  readonly #state: StoreState;
  readonly #write: WriteTxn;

  constructor(state: StoreState, write: WriteTxn) {
    this.#state = state;
    this.#write = write;
  }

  /** Executes a put. Throws {@link LeaseNotFoundError} or {@link KeyNotFoundError} before changing anything. */
  put(put: PutInput, respond: boolean): PutResult {
    this.#checkPut(put);
    this.#write.open();
    const result = this.#executePut(put, respond);
    this.#write.commit();
    return result;
  }

  *deleteRange(deleteRange: DeleteRangeInput, respond: boolean, budget: WorkBudget): SlicedWork<DeleteRangeResult> {
    this.#write.open();
    const result = yield* this.#executeDeleteRange(deleteRange, respond, budget);
    this.#write.commit();
    return result;
  }

  /**
   * A put that is spread over several event-loop turns, for values longer than LONG_VALUE_BYTES. Throws like
   * {@link txn}, before its first change.
   */
  *putIncrementally(put: PutInput, respond: boolean, budget: WorkBudget): SlicedWork<PutResult> {
    this.#checkPut(put);
    this.#write.open();
    const result = yield* this.#executeLongPut(put, respond, budget);
    this.#write.commit();
    return result;
  }

  /**
   * Executes a txn synchronously, however long it takes. Throws LeaseNotFoundError, KeyNotFoundError, CompactedError or
   * FutureRevisionError before changing anything, if an operation in the chosen branches is rejected.
   */
  txn(txn: TxnInput, respond: boolean): TxnResult {
    if (!isShortTxn(txn)) {
      const budget = unlimitedBudget();
      return runToCompletion(this.txnIncrementally(txn, respond, budget), budget);
    }
    this.#state.counts.txns++;
    const succeeded = txn.compare.every((compare) => this.#holdsNow(compare));
    const ops = succeeded ? txn.success : txn.failure;
    this.#checkSteps(ops);
    this.#write.open();
    const responses: OpResult[] = [];
    for (let i = 0; i < ops.length; i++) {
      const response = this.#executeShortOp(ops[i]!, respond);
      if (respond) responses.push(response);
    }
    return { revision: this.#write.commit(), succeeded, responses };
  }

  /** A {@link txn} that is spread over several event-loop turns. Throws any rejection before its first change. */
  *txnIncrementally(txn: TxnInput, respond: boolean, budget: WorkBudget): SlicedWork<TxnResult> {
    this.#state.counts.txns++;
    const plan = yield* this.#plan(txn, budget);
    this.#checkSteps(plan.steps);
    this.#write.open();
    const responses = yield* this.#executeSteps(plan.steps, respond, budget);
    return { revision: this.#write.commit(), succeeded: plan.succeeded, responses };
  }

  /**
   * Chooses the branches: evaluates the compares of the txn and of those nested in the chosen branches, before anything
   * is written.
   */
  *#plan(txn: TxnInput, budget: WorkBudget): SlicedWork<Plan> {
    const succeeded = yield* this.#allHold(txn.compare, budget);
    const steps: Step[] = [];
    const outer: { readonly ops: readonly OpInput[]; readonly at: number }[] = [];
    let ops = succeeded ? txn.success : txn.failure;
    let at = 0;
    for (;;) {
      const op = ops[at++];
      if (op === undefined) {
        const position = outer.pop();
        if (position === undefined) return { succeeded, steps };
        steps.push(END);
        ({ ops, at } = position);
      } else if (op.kind === "txn") {
        outer.push({ ops, at });
        const holds = yield* this.#allHold(op.request.compare, budget);
        steps.push({ kind: "begin", succeeded: holds });
        ops = holds ? op.request.success : op.request.failure;
        at = 0;
      } else {
        steps.push(op);
      }
    }
  }

  *#allHold(compares: readonly CompareInput[], budget: WorkBudget): SlicedWork<boolean> {
    for (const compare of compares) if (!(yield* this.#holds(compare, budget))) return false;
    return true;
  }

  *#holds(compare: CompareInput, budget: WorkBudget): SlicedWork<boolean> {
    const scan = new CompareScan(this.#state, this.#state.revision, compare);
    while (scan.step(budget.left * VISITS_PER_KEY)) yield;
    budget.left = scan.left / VISITS_PER_KEY;
    return scan.holds;
  }

  #holdsNow(compare: CompareInput): boolean {
    const scan = new CompareScan(this.#state, this.#state.revision, compare);
    while (scan.step(UNLIMITED_BUDGET)) {
      // The compare reads a single key, so one call to `step` completes it.
    }
    this.#write.copied(scan.readBytes);
    return scan.holds;
  }

  #checkSteps(steps: readonly (Step | OpInput)[]): void {
    const earlier: EarlierWrites = { deletedFrom: null };
    for (let i = 0; i < steps.length; i++) {
      const step = steps[i]!;
      if (step.kind === "range") {
        // Only 0 means the current revision here. A negative revision counts as below any compact revision (QUIRK, as
        // in etcd).
        if (step.request.revision !== 0) this.#state.checkReadable(step.request.revision);
      } else if (step.kind === "put") {
        this.#checkPut(step.request);
        if (keepsOld(step.request) && isDeletedBy(earlier, step.request.key)) throw new KeyNotFoundError();
      } else if (step.kind === "deleteRange") {
        recordDelete(earlier, step.request);
      }
    }
  }

  #checkPut(put: PutInput): void {
    if (put.lease !== 0n && !this.#state.leases.exists(put.lease)) throw new LeaseNotFoundError(put.lease);
    if (keepsOld(put) && this.#liveNode(put.key) === NONE) throw new KeyNotFoundError();
  }

  #liveNode(key: Uint8Array): number {
    const { index } = this.#state;
    const slot = index.find(key, 0, key.length);
    return slot === NONE || !index.isLive(slot) ? NONE : index.newest(slot);
  }

  *#executeSteps(steps: readonly Step[], respond: boolean, budget: WorkBudget): SlicedWork<OpResult[]> {
    const outer: { readonly succeeded: boolean; readonly responses: OpResult[] }[] = [];
    let responses: OpResult[] = [];
    for (const step of steps) {
      if (step.kind === "begin") {
        outer.push({ succeeded: step.succeeded, responses });
        responses = [];
        continue;
      }
      let response: OpResult;
      if (step.kind === "end") {
        const { succeeded, responses: before } = outer.pop()!;
        response = { ...NO_RESULT, responseTxn: { revision: this.#write.revision, succeeded, responses } };
        responses = before;
      } else {
        response = yield* this.#executeOp(step, respond, budget);
      }
      if (respond) responses.push(response);
      budget.left -= 1 + this.#write.takeCopied();
      if (budget.left <= 0) yield;
    }
    return responses;
  }

  *#executeOp(op: PlainOp, respond: boolean, budget: WorkBudget): SlicedWork<OpResult> {
    if (op.kind === "range" && respond) {
      return { ...NO_RESULT, responseRange: yield* this.#executeRange(op.request, budget) };
    }
    if (op.kind === "put")
      return { ...NO_RESULT, responsePut: yield* this.#executeLongPut(op.request, respond, budget) };
    if (op.kind !== "deleteRange") return this.#executeShortOp(op, respond);
    return { ...NO_RESULT, responseDeleteRange: yield* this.#executeDeleteRange(op.request, respond, budget) };
  }

  /**
   * Executes a range inside the write transaction. The read revision needs no protection from compaction, because no
   * compaction runs while the transaction is open.
   */
  *#executeRange(range: RangeInput, budget: WorkBudget): SlicedWork<RangeResult> {
    const { revision } = this.#write;
    const scan = new RangeScan(this.#state, revision, readRevision(this.#state, revision, range.revision), range);
    while (scan.step(budget.left * VISITS_PER_KEY)) yield;
    budget.left = scan.left / VISITS_PER_KEY;
    return this.#chargeResult(scan.result);
  }

  #executeShortOp(op: OpInput, respond: boolean): OpResult {
    let responseRange: RangeResult | null = null;
    let responsePut: PutResult | null = null;
    let responseDeleteRange: DeleteRangeResult | null = null;
    if (op.kind === "range") {
      if (respond) responseRange = this.#chargeResult(evaluateRange(this.#state, this.#write.revision, op.request));
    } else if (op.kind === "put") {
      responsePut = this.#executePut(op.request, respond);
    } else if (op.kind === "deleteRange") {
      responseDeleteRange = this.#executeDeleteKey(op.request, respond);
    }
    return { responseRange, responsePut, responseDeleteRange, responseTxn: null };
  }

  #executePut(put: PutInput, respond: boolean): PutResult {
    const { node, value, lease } = this.#resolve(put);
    this.#write.put(put.key, 0, put.key.length, value, 0, value.length, lease);
    return { revision: this.#write.revision, prevKv: put.prevKv && respond ? this.#listOf(node) : null };
  }

  *#executeLongPut(put: PutInput, respond: boolean, budget: WorkBudget): SlicedWork<PutResult> {
    const { node, value, lease } = this.#resolve(put);
    yield* this.#write.putIncrementally(put.key, value, lease, budget);
    return { revision: this.#write.revision, prevKv: put.prevKv && respond ? this.#listOf(node) : null };
  }

  /**
   * Returns the value and lease that a put sets. Also returns the key's previous revision (its node in the key index)
   * if the request needs it.
   */
  #resolve(put: PutInput): { node: number; value: Uint8Array; lease: bigint } {
    const node = keepsOld(put) || put.prevKv ? this.#liveNode(put.key) : NONE;
    let value = put.value;
    let lease = put.lease;
    if (keepsOld(put)) {
      assert(node !== NONE, "a put that keeps the old value or lease was checked to have one");
      const old = this.#state.view(node);
      if (put.ignoreValue) {
        value = old.copyValue();
        this.#write.copied(value.length);
      }
      if (put.ignoreLease) lease = old.lease;
    }
    return { node, value, lease };
  }

  #listOf(node: number): RecordList {
    const nodes = new NodeList(1);
    if (node !== NONE) nodes.push(node);
    return this.#chargeRecords(new RecordList(this.#state, nodes));
  }

  #chargeResult(result: RangeResult): RangeResult {
    this.#chargeRecords(result.records);
    return result;
  }

  /**
   * Adds the cost of reading these records and copying them into the response to the work counted for the current
   * event-loop turn.
   */
  #chargeRecords(records: RecordList): RecordList {
    records.measure(INLINE_RESPONSE_RECORDS_MAX);
    this.#write.copied(2 * records.measuredBytes);
    return records;
  }

  #executeDeleteKey({ key, prevKv }: DeleteRangeInput, respond: boolean): DeleteRangeResult {
    const node = prevKv && respond ? this.#liveNode(key) : NONE;
    const deleted = this.#write.delete(key, 0, key.length) ? 1 : 0;
    return { revision: this.#write.revision, deleted, prevKvs: prevKv && respond ? this.#listOf(node) : null };
  }

  *#executeDeleteRange(
    deleteRange: DeleteRangeInput,
    respond: boolean,
    budget: WorkBudget,
  ): SlicedWork<DeleteRangeResult> {
    const { key, rangeEnd } = deleteRange;
    const previous = deleteRange.prevKv && respond ? new NodeList() : null;
    const deleted = yield* this.#write.deleteRange(key, rangeEnd, previous, budget);
    const prevKvs = previous === null ? null : this.#chargeRecords(new RecordList(this.#state, previous));
    return { revision: this.#write.revision, deleted, prevKvs };
  }
}

/**
 * True if a txn is cheap enough to execute without yielding to the event loop. Such a txn touches only a few single
 * keys, and reads and copies no more than about LONG_VALUE_BYTES.
 */
export function isShortTxn({ compare, success, failure }: TxnInput): boolean {
  let recordsRead = 0;
  for (let i = 0; i < compare.length; i++) {
    const { rangeEnd, target } = compare[i]!;
    if (!isSingleKey(rangeEnd)) return false;
    if (target === CompareTarget.VALUE || target === CompareTarget.LEASE) recordsRead++;
  }
  return recordsRead <= SHORT_READS_MAX && areShort(success) && areShort(failure);
}

/**
 * The maximum number of stored values that a txn may read and still run in a single event-loop turn. The limit is low
 * because even a small request can refer to values that are each as large as the maximum request size.
 */
const SHORT_READS_MAX = 4;

/** A response with more records than this is encoded over several event-loop turns. */
const INLINE_RESPONSE_RECORDS_MAX = 1000;

/** Cost model: changing one key takes as long as visiting this many keys. */
const VISITS_PER_KEY = 8;

/**
 * The maximum number of operations that a txn's branch may have for the txn to run in a single event-loop turn. A limit
 * is needed because a request of the default maximum size can hold about 50,000 puts.
 */
const SHORT_OPS_MAX = 1024;

function areShort(ops: readonly OpInput[]): boolean {
  if (ops.length > SHORT_OPS_MAX) return false;
  let valueBytes = 0;
  let valuesKept = 0;
  for (let i = 0; i < ops.length; i++) {
    const { kind, request } = ops[i]!;
    if (kind === "txn") return false;
    if (kind === "put") {
      valueBytes += request.value.length;
      if (request.ignoreValue) valuesKept++;
    }
    if ((kind === "deleteRange" || kind === "range") && !isSingleKey(request.rangeEnd)) return false;
    // A range at an explicit revision may need several event-loop turns, because finding a key's value at an old
    // revision can be slow.
    if (kind === "range" && request.revision > 0) return false;
  }
  return valueBytes <= LONG_VALUE_BYTES && valuesKept <= SHORT_READS_MAX;
}

/** An operation other than a nested txn. */
type PlainOp = Exclude<OpInput, { readonly kind: "txn" }>;

/**
 * One step of a flattened txn. A nested txn's operations are enclosed by "begin" and "end" steps, so that nesting depth
 * is not limited by the call stack.
 */
type Step = PlainOp | { readonly kind: "begin"; readonly succeeded: boolean } | { readonly kind: "end" };

const END: Step = { kind: "end" };

/** A txn's execution plan, after all its compares have chosen their branches. */
interface Plan {
  readonly succeeded: boolean;
  readonly steps: readonly Step[];
}

const NO_RESULT: OpResult = {
  responseRange: null,
  responsePut: null,
  responseDeleteRange: null,
  responseTxn: null,
};

function keepsOld(put: PutInput): boolean {
  return put.ignoreValue || put.ignoreLease;
}

/**
 * Tracks the keys that a txn's earlier operations delete, so that the txn can be checked before execution. Request
 * validation rejects a put after a delete of the same key, unless the delete's range_end is `\0`. So a put with
 * ignore_value can still refer to a key that the txn has already deleted. etcd panics on that in the middle of the txn;
 * Quorate rejects the txn before it starts.
 */
interface EarlierWrites {
  /**
   * The txn's earlier operations delete this key and all greater keys. Null if none of them deletes a range without an
   * upper bound.
   */
  deletedFrom: Uint8Array | null;
}

function recordDelete(earlier: EarlierWrites, { key, rangeEnd }: DeleteRangeInput): void {
  const isUnbounded = !isSingleKey(rangeEnd) && upperBound(rangeEnd) === null;
  if (!isUnbounded) return;
  if (earlier.deletedFrom === null || compareKeys(key, earlier.deletedFrom) < 0) earlier.deletedFrom = key;
}

function isDeletedBy(earlier: EarlierWrites, key: Uint8Array): boolean {
  return earlier.deletedFrom !== null && compareKeys(key, earlier.deletedFrom) >= 0;
}
