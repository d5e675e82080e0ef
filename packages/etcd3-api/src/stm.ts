/**
 * Software transactions: a function reads and writes keys as it likes, and all its writes are done at once, if nobody has changed
 * meanwhile what it has read. Otherwise it runs again.
 */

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

/** What a transaction is protected from. */
export const Isolation = {
  /** All reads are of one revision, and neither what was read nor what is written was changed since. */
  SerializableSnapshot: 0,
  /** All reads are of one revision, and what was read was not changed since. */
  Serializable: 1,
  /** What was read was not changed since. */
  RepeatableReads: 2,
  /** Nothing: others may have changed what was read. */
  ReadCommitted: 3,
} as const;
export type Isolation = (typeof Isolation)[keyof typeof Isolation];

export interface ISTMOptions {
  /** How often the function runs again after a conflict. Default: 3. */
  retries: number;
  /** Keys that the function will read, to be fetched all at once. */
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
   * Runs `fn`, then writes what it has put and deleted. It may run several times, so it should do nothing else. Rejects with
   * STMConflictError if others change what it reads each time.
   */
  async transact<T>(fn: (tx: this) => T | PromiseLike<T>): Promise<T> {
    for (let left = this.#options.retries; ; left--) {
      const attempt = new SoftwareTransaction(this.#kv, this.#space, this.#options);
      const result = await attempt.#run(fn as (tx: SoftwareTransaction) => T | PromiseLike<T>);
      if (result !== null) return result.value;
      if (left <= 0) throw new STMConflictError();
    }
  }

  /** Reads a key, as the transaction has written it or as it is in the store. */
  get(key: string | Buffer): SingleRangeBuilder {
    return new SingleRangeBuilder(this.#record, this.#space, key);
  }

  /** Writes a key when the transaction is done. */
  put(key: string | Buffer): PutBuilder {
    return new PutBuilder(this.#record, this.#space, key);
  }

  /** Deletes keys when the transaction is done. */
  delete(): DeleteBuilder {
    return new DeleteBuilder(this.#record, this.#space);
  }

  /** Null if there was a conflict. */
  async #run<T>(fn: (tx: this) => T | PromiseLike<T>): Promise<{ readonly value: T } | null> {
    for (const key of this.#options.prefetch) {
      // Whoever reads the key hears of the error.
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

/** What a read within a transaction cannot have. */
const READ_ONE_KEY_NOW = [
  "revision",
  "range_end",
  "min_mod_revision",
  "max_mod_revision",
  "min_create_revision",
  "max_create_revision",
] as const;

/** What a software transaction has read and will write. Its builders call this in place of the store. */
class TransactionRecord implements KeyCalls {
  readonly #kv: KeyCalls;
  /** All reads are of the revision of the first. */
  readonly #isSnapshot: boolean;
  #first: Promise<IRangeResponse> | null = null;
  /** The store's revision at the first read that was answered. */
  #revision: string | null = null;
  readonly #reads: Map<string, Promise<IRangeResponse>> = new Map();
  readonly #seen: { readonly key: Buffer; readonly modRevision: string }[] = [];
  #writes: IRequestOp[] = [];

  constructor(kv: KeyCalls, isSnapshot: boolean) {
    this.#kv = kv;
    this.#isSnapshot = isSnapshot;
  }

  /** The steps of the commit, in the order in which they were made. */
  get writes(): IRequestOp[] {
    return this.#writes;
  }

  /** Conditions: what was read is still as it was. */
  readsUnchanged(): ICompare[] {
    return this.#seen.map(({ key, modRevision }) => {
      return { key, target: "Mod", result: "Equal", mod_revision: modRevision };
    });
  }

  /** Conditions: nobody has written, since the first read, what the transaction writes. */
  writesUnchanged(): ICompare[] {
    if (this.#revision === null) return [];
    const next = Number(this.#revision) + 1;
    return this.#writes.map(({ request_put: put, request_delete_range: deletion }) => {
      const { key, range_end } = deletion ?? { key: put!.key, range_end: undefined };
      return { key, range_end, target: "Mod", result: "Less", mod_revision: next };
    });
  }

  // Called by the builders.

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

  /** The key as the transaction leaves it; undefined if it does not write it, or not its value. */
  #written(key: Buffer): IRangeResponse | undefined {
    for (const { request_put: put, request_delete_range: deletion } of this.#writes.toReversed()) {
      if (put?.key?.equals(key) && !put.ignore_value) return answer([{ key, value: put.value } as IKeyValue]);
      if (deletion && new Range(deletion.key!, deletion.range_end).includes(key)) return answer([]);
    }
    return undefined;
  }

  /** etcd takes only one write of a key in a transaction: the last counts. */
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
    if (value === undefined || value === false || (value instanceof Uint8Array && value.length === 0)) continue;
    throw new Error(`${what} within a software transaction cannot have "${String(option)}"`);
  }
}
