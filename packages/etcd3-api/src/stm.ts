/**
 * Software transactional memory (STM): a function reads and writes keys, and its writes are committed atomically if
 * nothing that it read has changed. Otherwise it runs again.
 */

import { isBytes } from "@quorate/client/internal-api";
import type { CallOptions } from "./calls.ts";
import { ClientRuntimeError, STMConflictError } from "./errors.ts";
import { type ByteSpace, inSpace, type KeyCalls, Range, toBuffer } from "./range.ts";
import { DeleteBuilder, PutBuilder, SingleRangeBuilder } from "./request-builders.ts";
import type {
  ICompare,
  IDeleteRangeRequest,
  IDeleteRangeResponse,
  IKeyValue,
  IPutRequest,
  IPutResponse,
  IRangeRequest,
  IRangeResponse,
  IRequestOp,
  ITxnResponse,
} from "./services/kv.ts";

/** The isolation levels of a software transaction. */
export const Isolation = {
  /** All reads see one revision, and the commit fails if a key that was read or written has changed since. */
  SerializableSnapshot: 0,
  /** All reads see one revision, and the commit fails if a key that was read has changed since. */
  Serializable: 1,
  /** The commit fails if a key that was read has changed since. */
  RepeatableReads: 2,
  /** No conflict detection. */
  ReadCommitted: 3,
} as const;
export type Isolation = (typeof Isolation)[keyof typeof Isolation];

export interface ISTMOptions {
  /** The maximum number of retries after conflicts. Default: 3. */
  retries: number;
  /** Keys to fetch concurrently before the function reads them. */
  prefetch: string[];
  /** Default: SerializableSnapshot. */
  isolation: Isolation;
  /** Deadline and signal of the commit. */
  callOptions?: CallOptions | undefined;
}

/**
 * @example
 * await client.stm().transact(async (tx) => {
 *   const stock = (await tx.get("stock").number()) ?? 0;
 *   if (stock === 0) throw new Error("sold out");
 *   await tx.put("stock").value(stock - 1);
 * });
 */
export class SoftwareTransaction {
  readonly #kv: KeyCalls;
  readonly #space: ByteSpace;
  readonly #options: ISTMOptions;
  readonly #record: TransactionRecord;

  /** @internal */
  constructor(kv: KeyCalls, space: ByteSpace, options: ISTMOptions) {
    this.#kv = kv;
    this.#space = space;
    this.#options = options;
    const { isolation } = options;
    const isSnapshot = isolation === Isolation.SerializableSnapshot || isolation === Isolation.Serializable;
    this.#record = new TransactionRecord(kv, isSnapshot);
  }

  /**
   * Runs `fn` and commits its writes. `fn` might run several times, so it should have no other side effects. Rejects
   * with STMConflictError if every attempt conflicts.
   */
  async transact<T>(fn: (tx: this) => T | PromiseLike<T>): Promise<T> {
    for (let left = this.#options.retries; ; left--) {
      const attempt = new SoftwareTransaction(this.#kv, this.#space, this.#options);
      const result = await attempt.#run(fn as (tx: SoftwareTransaction) => T | PromiseLike<T>);
      if (result !== null) return result.value;
      if (left <= 0) throw new STMConflictError();
    }
  }

  /** Reads a key, seeing the transaction's own writes. */
  get(key: string | Buffer): SingleRangeBuilder {
    return new SingleRangeBuilder(this.#record, this.#space, key);
  }

  /** Writes a key when the transaction commits. */
  put(key: string | Buffer): PutBuilder {
    return new PutBuilder(this.#record, this.#space, key);
  }

  /** Deletes keys when the transaction commits. */
  delete(): DeleteBuilder {
    return new DeleteBuilder(this.#record, this.#space);
  }

  /** Runs one attempt. Returns null after a conflict. */
  async #run<T>(fn: (tx: this) => T | PromiseLike<T>): Promise<{ readonly value: T } | null> {
    for (const key of this.#options.prefetch) {
      // Ignore a failed prefetch here: the error is reported when `fn` reads the key.
      this.#record.range(inSpace(this.#space, { key: toBuffer(key) })).catch(() => {});
    }
    const value = await fn(this);
    const { isolation, callOptions } = this.#options;
    const compare = [
      ...(isolation === Isolation.ReadCommitted ? [] : this.#record.readsUnchanged()),
      ...(isolation === Isolation.SerializableSnapshot ? this.#record.writesUnchanged() : []),
    ];
    const { succeeded } = await this.#kv.txn({ compare, success: this.#record.writes }, callOptions);
    return succeeded ? { value } : null;
  }
}

/** The request fields that a read in a software transaction must not set. */
const READ_ONE_KEY_NOW = [
  "revision",
  "range_end",
  "min_mod_revision",
  "max_mod_revision",
  "min_create_revision",
  "max_create_revision",
] as const;

/**
 * The read set and the buffered writes of a software transaction. The transaction's request builders send their
 * requests to this class instead of the store.
 */
class TransactionRecord implements KeyCalls {
  readonly #kv: KeyCalls;
  /** True if all reads use the revision of the transaction's first read. */
  readonly #isSnapshot: boolean;
  #first: Promise<IRangeResponse> | null = null;
  /** The store revision of the first completed read. */
  #revision: string | null = null;
  readonly #reads: Map<string, Promise<IRangeResponse>> = new Map();
  readonly #seen: { readonly key: Buffer; readonly modRevision: string }[] = [];
  #writes: IRequestOp[] = [];

  constructor(kv: KeyCalls, isSnapshot: boolean) {
    this.#kv = kv;
    this.#isSnapshot = isSnapshot;
  }

  /** The buffered writes, in order. */
  get writes(): IRequestOp[] {
    return this.#writes;
  }

  /** Returns comparisons that hold if no key that was read has changed. */
  readsUnchanged(): ICompare[] {
    return this.#seen.map(({ key, modRevision }) => {
      return { key, target: "Mod", result: "Equal", mod_revision: modRevision };
    });
  }

  /** Returns comparisons that hold if no key to be written has changed since the first read. */
  writesUnchanged(): ICompare[] {
    if (this.#revision === null) return [];
    const next = Number(this.#revision) + 1;
    return this.#writes.map(({ request_put: put, request_delete_range: deletion }) => {
      const { key, range_end } = deletion ?? { key: put!.key, range_end: undefined };
      return { key, range_end, target: "Mod", result: "Less", mod_revision: next };
    });
  }

  // The KV methods, called by the transaction's request builders.

  async range(request: IRangeRequest): Promise<IRangeResponse> {
    refuse("reads", request, READ_ONE_KEY_NOW);
    const key = request.key!;
    const written = this.#written(key);
    if (written !== undefined) return written;
    const name = key.toString("latin1");
    let read = this.#reads.get(name);
    if (read === undefined) {
      read = this.#read(key);
      this.#reads.set(name, read);
    }
    return read;
  }

  async put(request: IPutRequest): Promise<IPutResponse> {
    refuse("writes", request, ["prev_kv"]);
    this.#forget(request.key!);
    this.#writes.push({ request_put: request });
    return {} as IPutResponse;
  }

  async deleteRange(request: IDeleteRangeRequest): Promise<IDeleteRangeResponse> {
    refuse("deletions", request, ["prev_kv"]);
    if (isSingle(request)) this.#forget(request.key!);
    this.#writes.push({ request_delete_range: request });
    return { deleted: "1", prev_kvs: [] as IKeyValue[] } as IDeleteRangeResponse;
  }

  txn(): Promise<ITxnResponse> {
    return Promise.reject(new ClientRuntimeError("a software transaction cannot have another transaction inside"));
  }

  async #read(key: Buffer): Promise<IRangeResponse> {
    let request: IRangeRequest = { key };
    let asked: Promise<IRangeResponse>;
    if (this.#first === null) {
      asked = this.#kv.range(request);
      this.#first = asked;
    } else {
      if (this.#isSnapshot) request = { key, revision: (await this.#first).header.revision };
      asked = this.#kv.range(request);
    }
    const response = await asked;
    this.#revision ??= response.header.revision;
    this.#seen.push({ key, modRevision: response.kvs[0]?.mod_revision ?? "0" });
    return response;
  }

  /**
   * Returns the result of reading `key` from the buffered writes; undefined if those writes do not determine the key's
   * value.
   */
  #written(key: Buffer): IRangeResponse | undefined {
    for (const { request_put: put, request_delete_range: deletion } of this.#writes.toReversed()) {
      if (put?.key?.equals(key) && !put.ignore_value) return answer([{ key, value: put.value } as IKeyValue]);
      if (deletion && new Range(deletion.key!, deletion.range_end).includes(key)) return answer([]);
    }
    return undefined;
  }

  /** Drops earlier buffered writes of `key`, since etcd allows only one write per key in a transaction. */
  #forget(key: Buffer): void {
    this.#writes = this.#writes.filter(({ request_put: put, request_delete_range: deletion }) => {
      return !put?.key?.equals(key) && !(deletion && isSingle(deletion) && deletion.key?.equals(key));
    });
  }
}

function isSingle({ range_end: end }: IDeleteRangeRequest): boolean {
  return end === undefined || end.length === 0;
}

function answer(kvs: IKeyValue[]): IRangeResponse {
  return { kvs, more: false, count: String(kvs.length) } as IRangeResponse;
}

function refuse<Request extends object>(what: string, request: Request, options: readonly (keyof Request)[]): void {
  for (const option of options) {
    const value = request[option];
    if (value === undefined || value === false || (isBytes(value) && value.length === 0)) continue;
    throw new Error(`${what} within a software transaction cannot have "${String(option)}"`);
  }
}
