/** Transactions: `client.if("a", "Value", "==", "1").then(client.put("a").value("2")).commit()`. */
import { oneOf } from "@quorate/client/internal-api";
import type { CallOptions } from "./calls.ts";
import { ClientRuntimeError } from "./errors.ts";
import { type ByteSpace, type IOperation, inSpace, type KeyCalls, toBuffer } from "./range.ts";
import { CompareResult, CompareTarget, type ICompare, type IRequestOp, type ITxnResponse } from "./services/kv.ts";

/** The comparison operators. */
export const COMPARATORS: Readonly<Record<"==" | "===" | ">" | "<" | "!=" | "!==", CompareResult>> = {
  "==": CompareResult.Equal,
  "===": CompareResult.Equal,
  ">": CompareResult.Greater,
  "<": CompareResult.Less,
  "!=": CompareResult.NotEqual,
  "!==": CompareResult.NotEqual,
};

/** The comparable fields of a key, each with the request field that holds the operand. */
export const COMPARE_TARGETS = {
  Value: "value",
  Version: "version",
  Create: "create_revision",
  Mod: "mod_revision",
  Lease: "lease",
} as const;

type Clause = IRequestOp | IOperation;

export class ComparatorBuilder {
  readonly #kv: KeyCalls;
  readonly #space: ByteSpace;
  readonly #compare: ICompare[] = [];
  #success: readonly Clause[] = [];
  #failure: readonly Clause[] = [];
  #options: CallOptions | undefined;

  /** @internal */
  constructor(kv: KeyCalls, space: ByteSpace) {
    this.#kv = kv;
    this.#space = space;
  }

  /** Sets the deadline and signal of the call. */
  options(options: CallOptions | undefined): this {
    this.#options = options;
    return this;
  }

  /** Adds a condition. All conditions must hold. */
  and(
    key: string | Buffer,
    column: keyof typeof CompareTarget,
    cmp: keyof typeof COMPARATORS,
    value: string | Buffer | number,
  ): this {
    const field = oneOf(COMPARE_TARGETS, column, "what to compare");
    this.#compare.push({
      ...inSpace(this.#space, { key: toBuffer(key) }),
      result: oneOf(COMPARATORS, cmp, "the comparison"),
      target: CompareTarget[column],
      [field]: column === "Value" ? toBuffer(value) : String(value),
    });
    return this;
  }

  /** Sets the operations that run if all conditions hold. */
  // biome-ignore lint/suspicious/noThenProperty: etcd's own words are if, then and else; awaiting a transaction is told from it.
  then(...clauses: Clause[]): this {
    // A function argument means that the program awaited the transaction without calling `commit()`: `await` treats any
    // object with a `then` method as a promise, and passes it callbacks.
    if (typeof clauses[0] === "function") {
      const reject = clauses[1] as unknown as (error: Error) => void;
      reject(new ClientRuntimeError("a transaction does nothing until commit() is called"));
      return this;
    }
    this.#success = clauses;
    return this;
  }

  /** Sets the operations that run if any condition fails. */
  else(...clauses: Clause[]): this {
    this.#failure = clauses;
    return this;
  }

  /** Runs the transaction. */
  async commit(): Promise<ITxnResponse> {
    const [success, failure] = await Promise.all([requests(this.#success), requests(this.#failure)]);
    return this.#kv.txn({ compare: this.#compare, success, failure }, this.#options);
  }
}

function requests(clauses: readonly Clause[]): Promise<IRequestOp[]> {
  return Promise.all(clauses.map((clause) => ("op" in clause ? clause.op() : clause)));
}
