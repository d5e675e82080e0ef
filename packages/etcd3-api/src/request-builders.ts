/**
 * Fluent builders for key requests:
 *
 *     client.get("a").string()                    client.put("a").value("1")
 *     client.getAll().prefix("a/").keys()         client.delete().prefix("a/")
 */
import { oneOf } from "@quorate/client/internal-api";
import type { CallOptions } from "./calls.ts";
import { type ByteSpace, type IOperation, inSpace, type KeyCalls, type Rangable, Range, toBuffer } from "./range.ts";
import {
  type IDeleteRangeRequest,
  type IDeleteRangeResponse,
  type IKeyValue,
  type IPutRequest,
  type IPutResponse,
  type IRangeRequest,
  type IRangeResponse,
  type IRequestOp,
  type IResponseHeader,
  SortOrder,
  SortTarget,
} from "./services/kv.ts";

/** The base of all request builders. Each `await` executes the request again. */
export abstract class PromiseWrap<T> implements PromiseLike<T> {
  /** @internal */
  protected readonly kv: KeyCalls;
  /** @internal */
  protected readonly space: ByteSpace;

  /** @internal */
  constructor(kv: KeyCalls, space: ByteSpace) {
    this.kv = kv;
    this.space = space;
  }

  // biome-ignore lint/suspicious/noThenProperty: awaiting a builder carries it out.
  then<R = T, V = never>(
    onFulfilled?: ((value: T) => R | PromiseLike<R>) | null,
    // biome-ignore lint/suspicious/noExplicitAny: as Promise has it, so that callbacks may name the error's type.
    onRejected?: ((reason: any) => V | PromiseLike<V>) | null,
  ): Promise<R | V> {
    return this.createPromise().then(onFulfilled, onRejected);
  }

  // biome-ignore lint/suspicious/noExplicitAny: as above.
  catch<R = never>(onRejected?: ((reason: any) => R | PromiseLike<R>) | null): Promise<T | R> {
    return this.createPromise().catch(onRejected);
  }

  protected abstract createPromise(): Promise<T>;
}

/** Reads one key or several. */
export abstract class RangeBuilder<T> extends PromiseWrap<T> implements IOperation {
  protected request: IRangeRequest = {};
  protected callOptions: CallOptions | undefined;

  /** Reads at this store revision. */
  revision(rev: number | string): this {
    this.request.revision = rev;
    return this;
  }

  /** Lets the member respond from its local, possibly stale data. */
  serializable(serializable: boolean): this {
    this.request.serializable = serializable;
    return this;
  }

  /** Only keys that were last changed at this revision or later. */
  minModRevision(minModRevision: number | string): this {
    this.request.min_mod_revision = minModRevision;
    return this;
  }

  /** Only keys that were last changed at this revision or earlier. */
  maxModRevision(maxModRevision: number | string): this {
    this.request.max_mod_revision = maxModRevision;
    return this;
  }

  /** Only keys that were created at this revision or later. */
  minCreateRevision(minCreateRevision: number | string): this {
    this.request.min_create_revision = minCreateRevision;
    return this;
  }

  /** Only keys that were created at this revision or earlier. */
  maxCreateRevision(maxCreateRevision: number | string): this {
    this.request.max_create_revision = maxCreateRevision;
    return this;
  }

  /** Sets the deadline and signal of the call. */
  options(options: CallOptions | undefined): this {
    this.callOptions = options;
    return this;
  }

  /** Returns the read as an operation of a transaction. */
  async op(): Promise<IRequestOp> {
    return { request_range: inSpace(this.space, this.request) };
  }

  protected async read(more: IRangeRequest = {}): Promise<IRangeResponse> {
    return this.kv.range(inSpace(this.space, { ...this.request, ...more }), this.callOptions);
  }

  protected nameOf(key: Buffer): Buffer {
    return toBuffer(this.space.nameBytes(key));
  }
}

/** Reads one key. Awaiting it returns the value as a string, or null if the key does not exist. */
export class SingleRangeBuilder extends RangeBuilder<string | null> {
  /** @internal */
  constructor(kv: KeyCalls, space: ByteSpace, key: string | Buffer) {
    super(kv, space);
    this.request.key = toBuffer(key);
    this.request.limit = 1;
  }

  /** Returns the value parsed as JSON; null if the key does not exist. */
  async json(): Promise<unknown> {
    return JSON.parse((await this.string()) ?? "null");
  }

  /** Returns the value as a string; null if the key does not exist. */
  async string(encoding: BufferEncoding = "utf8"): Promise<string | null> {
    return (await this.buffer())?.toString(encoding) ?? null;
  }

  /** Returns the value as a number (NaN if it is not numeric); null if the key does not exist. */
  async number(): Promise<number | null> {
    const value = await this.string();
    return value === null ? null : Number(value);
  }

  /** Returns the raw value; null if the key does not exist. */
  async buffer(): Promise<Buffer | null> {
    return (await this.exec()).kvs[0]?.value ?? null;
  }

  async exists(): Promise<boolean> {
    return (await this.read({ keys_only: true })).count !== "0";
  }

  /** Returns etcd's raw response. */
  exec(): Promise<IRangeResponse> {
    return this.read();
  }

  protected createPromise(): Promise<string | null> {
    return this.string();
  }
}

/** Reads a range, by default all keys. Awaiting it returns the values as strings, by key. */
export class MultiRangeBuilder extends RangeBuilder<{ [key: string]: string }> {
  /** @internal */
  constructor(kv: KeyCalls, space: ByteSpace) {
    super(kv, space);
    this.all();
  }

  /** All keys that begin with `value`. */
  prefix(value: string | Buffer): this {
    return this.inRange(Range.prefix(value));
  }

  inRange(r: Rangable): this {
    const { start, end } = Range.from(r);
    this.request.key = start;
    this.request.range_end = end;
    return this;
  }

  all(): this {
    return this.prefix("");
  }

  /** At most `count` keys; 0 or Infinity for no limit. */
  limit(count: number): this {
    this.request.limit = Number.isFinite(count) ? count : 0;
    return this;
  }

  sort(target: keyof typeof SortTarget, order: keyof typeof SortOrder): this {
    this.request.sort_target = oneOf(SortTarget, target, "what to sort by");
    this.request.sort_order = oneOf(SortOrder, order, "the order");
    return this;
  }

  /** Returns the number of keys, ignoring the limit. */
  async count(): Promise<number> {
    return Number((await this.read({ count_only: true })).count);
  }

  async keys(encoding: BufferEncoding = "utf8"): Promise<string[]> {
    return (await this.keyBuffers()).map((key) => key.toString(encoding));
  }

  async keyBuffers(): Promise<Buffer[]> {
    return (await this.read({ keys_only: true })).kvs.map((kv) => this.nameOf(kv.key));
  }

  /** Returns the values parsed as JSON, by key. */
  json(): Promise<{ [key: string]: unknown }> {
    return this.#values((value) => JSON.parse(value.toString()));
  }

  /** Returns the values as strings, by key. */
  strings(encoding: BufferEncoding = "utf8"): Promise<{ [key: string]: string }> {
    return this.#values((value) => value.toString(encoding));
  }

  /** Returns the values as numbers (NaN if not numeric), by key. */
  numbers(): Promise<{ [key: string]: number }> {
    return this.#values((value) => Number(value.toString()));
  }

  /** Returns the raw values, by key. */
  buffers(): Promise<{ [key: string]: Buffer }> {
    return this.#values((value) => value);
  }

  /** Returns etcd's response, with the namespace prefix removed from the keys. */
  async exec(): Promise<IRangeResponse> {
    const response = await this.read();
    return { ...response, kvs: response.kvs.map((kv) => ({ ...kv, key: this.nameOf(kv.key) })) };
  }

  protected createPromise(): Promise<{ [key: string]: string }> {
    return this.strings();
  }

  async #values<Value>(convert: (value: Buffer) => Value): Promise<{ [key: string]: Value }> {
    const { kvs } = await this.exec();
    return Object.fromEntries(kvs.map((kv) => [kv.key.toString(), convert(toBuffer(kv.value))]));
  }
}

type LeaseId = number | string;

/** Writes one key when it is awaited. */
export class PutBuilder extends PromiseWrap<IPutResponse> implements IOperation {
  readonly #request: IPutRequest;
  #lease: LeaseId | Promise<LeaseId> | undefined;
  #options: CallOptions | undefined;

  /** @internal */
  constructor(kv: KeyCalls, space: ByteSpace, key: string | Buffer) {
    super(kv, space);
    this.#request = { key: toBuffer(key) };
  }

  value(value: string | Buffer | number): this {
    this.#request.value = toBuffer(value);
    return this;
  }

  /** Attaches the key to the lease with this ID. `client.lease(…).put(…)` does so automatically. */
  lease(lease: LeaseId | Promise<LeaseId>): this {
    this.#lease = lease;
    return this;
  }

  /** Keeps the key's current lease. */
  ignoreLease(): this {
    this.#request.ignore_lease = true;
    return this;
  }

  /** Sets the deadline and signal of the call. */
  options(options: CallOptions | undefined): this {
    this.#options = options;
    return this;
  }

  /** Writes the key and returns the previous entry, which lacks `key` and `value` if there was none. */
  async getPrevious(): Promise<IKeyValue & { header: IResponseHeader }> {
    const { prev_kv: previous, header } = await this.#put({ prev_kv: true });
    return { ...previous, header };
  }

  /** Rewrites the key with its current value, which creates a new revision. */
  touch(): Promise<IPutResponse> {
    return this.#put({ value: undefined, ignore_value: true });
  }

  exec(): Promise<IPutResponse> {
    return this.#put({});
  }

  /** Returns the write as an operation of a transaction. */
  async op(): Promise<IRequestOp> {
    return { request_put: await this.#whole({}) };
  }

  protected createPromise(): Promise<IPutResponse> {
    return this.exec();
  }

  async #put(more: IPutRequest): Promise<IPutResponse> {
    return this.kv.put(await this.#whole(more), this.#options);
  }

  async #whole(more: IPutRequest): Promise<IPutRequest> {
    const request = inSpace(this.space, { ...this.#request, ...more });
    return this.#lease === undefined ? request : { ...request, lease: await this.#lease };
  }
}

/** Deletes the chosen keys when it is awaited. */
export class DeleteBuilder extends PromiseWrap<IDeleteRangeResponse> implements IOperation {
  readonly #request: IDeleteRangeRequest = {};
  #options: CallOptions | undefined;

  key(value: string | Buffer): this {
    return this.range(new Range(toBuffer(value)));
  }

  /** All keys that begin with `value`. */
  prefix(value: string | Buffer): this {
    return this.range(Range.prefix(value));
  }

  range(range: Range): this {
    this.#request.key = range.start;
    this.#request.range_end = range.end;
    return this;
  }

  /** All keys of the namespace. */
  all(): this {
    return this.prefix("");
  }

  inRange(r: Rangable): this {
    return this.range(Range.from(r));
  }

  /** Deletes the keys and returns their entries. */
  async getPrevious(): Promise<IKeyValue[]> {
    return (await this.#delete({ prev_kv: true })).prev_kvs;
  }

  /** Sets the deadline and signal of the call. */
  options(options: CallOptions | undefined): this {
    this.#options = options;
    return this;
  }

  exec(): Promise<IDeleteRangeResponse> {
    return this.#delete({});
  }

  /** Returns the deletion as an operation of a transaction. */
  async op(): Promise<IRequestOp> {
    return { request_delete_range: inSpace(this.space, this.#request) };
  }

  protected createPromise(): Promise<IDeleteRangeResponse> {
    return this.exec();
  }

  async #delete(more: IDeleteRangeRequest): Promise<IDeleteRangeResponse> {
    return this.kv.deleteRange(inSpace(this.space, { ...this.#request, ...more }), this.#options);
  }
}
