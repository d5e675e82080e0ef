/** Transactions: conditions, and a `then` and an `else` branch, applied atomically at one revision. */
import type { Init, RequestOp, ResponseOp, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { RpcError } from "@quorate/rpc";
import type { Cluster } from "../cluster/cluster.ts";
import { kindOf } from "../cluster/error-mapping.ts";
import { txn } from "../cluster/rpc-methods.ts";
import { repeatable } from "../cluster/unary-call.ts";
import { StoreError } from "../errors.ts";
import { invalid, type KeySpace } from "../keys/key-space.ts";
import { atCaller, CALL_OPTIONS, type CallOptions, limitsOf } from "../keys/options.ts";
import { checkOptions } from "../keys/unknown-options.ts";
import type { Condition, Operation } from "./operation.ts";

type Operations = readonly Operation<unknown>[];
/** The results of a list of transaction operations, as a tuple in the same order. */
export type ResultsOf<Steps extends Operations> = {
  -readonly [I in keyof Steps]: Steps[I] extends Operation<infer Result> ? Result : never;
};

/**
 * The result of a transaction. `results` has one result for each operation of the branch that ran. In a transaction
 * without conditions, the `then` branch always runs.
 */
export type TxnResult<Then extends Operations, Else extends Operations> =
  | { readonly succeeded: true; readonly revision: number; readonly results: ResultsOf<Then> }
  // The result type for a failed condition. If the transaction has no conditions, the type `Else` is `never`, which
  // removes this case from the union.
  | (Else extends Operations
      ? { readonly succeeded: false; readonly revision: number; readonly results: ResultsOf<Else> }
      : never);

/**
 * A transaction: conditions, and two branches of operations, applied atomically at one revision. Created by
 * `store.txn`.
 *
 * The builder is immutable: each method returns a new one. A transaction is also an operation, so it can be nested.
 * Nothing is sent before {@link commit}, and awaiting a transaction without it rejects. By default, a member accepts
 * 128 conditions and 128 operations (--max-txn-ops), one write per key, and 1.5 MiB per request (--max-request-bytes).
 *
 * @example
 * ```ts
 * const { succeeded } = await store.txn().if(absent("leader")).then(put("leader", "me")).commit();
 * ```
 */
export class Txn<Then extends Operations = [], Else extends Operations = never>
  implements Operation<TxnResult<Then, Else>>
{
  declare readonly kind?: "operation";
  declare readonly result?: TxnResult<Then, Else>;
  readonly #cluster: Cluster;
  readonly #space: KeySpace;
  readonly #conditions: readonly Condition[];
  readonly #then: Operations;
  readonly #else: Operations;

  /** @internal */
  constructor(
    cluster: Cluster,
    space: KeySpace,
    conditions: readonly Condition[] = [],
    success: Operations = [],
    failure: Operations = [],
  ) {
    this.#cluster = cluster;
    this.#space = space;
    this.#conditions = conditions;
    this.#then = success;
    this.#else = failure;
  }

  /** Adds conditions. The `then` branch runs if all of them hold. */
  if(...conditions: readonly Condition[]): Txn<Then, [Else] extends [never] ? [] : Else> {
    return new Txn(this.#cluster, this.#space, [...this.#conditions, ...conditions], this.#then, this.#else);
  }

  /** Sets the operations that run if all conditions hold. */
  // biome-ignore lint/suspicious/noThenProperty: etcd's own words are if, then and else; awaiting a transaction is told from it.
  then<Steps extends Operations>(...operations: Steps): Txn<Steps, Else> {
    // A function argument means that the program awaited the transaction without calling `commit()`: `await` treats any
    // object with a `then` method as a promise, and passes it callbacks.
    if (typeof operations[0] === "function") {
      const reject = operations[1] as unknown as (error: Error) => void;
      const problem = "a transaction does nothing until commit() is called: write `await store.txn()….commit()`";
      reject(new StoreError(problem, { code: "INVALID_ARGUMENT" }));
    }
    return new Txn(this.#cluster, this.#space, this.#conditions, operations, this.#else);
  }

  /** Sets the operations that run if any condition fails. */
  else<Steps extends Operations>(...operations: Steps): Txn<Then, Steps> {
    return new Txn(this.#cluster, this.#space, this.#conditions, this.#then, operations);
  }

  /** Runs the transaction. `succeeded` is true if the `then` branch ran. */
  async commit(options: CallOptions = {}): Promise<TxnResult<Then, Else>> {
    checkOptions("commit()", options, CALL_OPTIONS);
    const reads = this.prepare(this.#cluster, this.#space, options);
    if (reads.length > 0) await Promise.all(reads);

    const request = this.#request();
    try {
      const response = await this.#cluster.call(isReadOnly(request) ? READING_TXN : txn, request, limitsOf(options));
      return this.#results(response, response.header!.revision);
    } catch (error) {
      throw atCaller(explained(error, request), [options.signal]);
    }
  }

  /** @internal */
  prepare(cluster: Cluster, _space: KeySpace, options: CallOptions): Promise<void>[] {
    return [...this.#then, ...this.#else].flatMap((each) => each?.prepare?.(cluster, this.#space, options) ?? []);
  }

  /** @internal */
  request(): Init<RequestOp> {
    return { requestTxn: this.#request() };
  }

  /** @internal */
  read({ responseTxn }: ResponseOp, _space: KeySpace, revision: number): TxnResult<Then, Else> {
    return this.#results(responseTxn!, revision);
  }

  #request(): Init<TxnRequest> {
    const space = this.#space;
    for (const condition of this.#conditions) {
      if (typeof condition?.compare !== "function") throw invalid('if() takes conditions, such as exists("key")');
    }
    for (const operation of [...this.#then, ...this.#else]) {
      if (typeof operation?.request !== "function") throw invalid(NO_OPERATION);
    }
    return {
      compare: this.#conditions.map((condition) => condition.compare(space)),
      success: this.#then.map((operation) => operation.request(space)),
      failure: this.#else.map((operation) => operation.request(space)),
    };
  }

  #results({ succeeded, responses }: TxnResponse, revision: number): TxnResult<Then, Else> {
    const operations = succeeded ? this.#then : this.#else;
    const results = responses.map((response, i) => operations[i]!.read(response, this.#space, revision));
    return { succeeded, revision, results } as unknown as TxnResult<Then, Else>;
  }
}

const NO_OPERATION =
  'then() and else() take operations, such as put("key", "value"), which is imported beside connect; a call such as store.put() is not an operation, and runs immediately';

/** A read-only transaction is safe to retry after a lost response. */
const READING_TXN: typeof txn = repeatable(txn);

function isReadOnly({ success = [], failure = [] }: Init<TxnRequest>): boolean {
  return [...success, ...failure].every(
    ({ requestRange, requestTxn }) =>
      requestRange !== undefined || (requestTxn !== undefined && isReadOnly(requestTxn)),
  );
}

/** Adds advice to transaction errors whose message from the store does not tell the user what to do. */
function explained(error: unknown, { compare, success, failure }: Init<TxnRequest>): unknown {
  if (!(error instanceof StoreError)) return error;
  const { code, endpoint, cause } = error;
  const details = { code, endpoint, cause };
  switch (cause instanceof RpcError ? kindOf(cause) : undefined) {
    case "TooManyOperations": {
      const counts = `${compare!.length} conditions, ${success!.length} operations in then and ${failure!.length} in else`;
      const limit = "more than the member allows, by its flag --max-txn-ops: 128 of each, if it does not say otherwise";
      return new StoreError(`the transaction has ${counts}: ${limit}. putAll writes any number of keys`, details);
    }
    case "DuplicateKey":
      return new StoreError("the transaction writes a key twice, or deletes one that it writes", details);
    default:
      return error;
  }
}
