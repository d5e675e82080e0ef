/** A typed handle for one key, created by `store.key`. */
import { deleteRange, put as putMethod, range } from "./cluster/rpc-methods.ts";
import { type UpdateOptions, updateKey } from "./compare-and-swap.ts";
import type { ClientCore } from "./core.ts";
import { ConflictError } from "./errors.ts";
import { type Codec, encodeValue } from "./keys/codec.ts";
import type { Entry } from "./keys/entry.ts";
import { type KeyName, type KeySpace, shown } from "./keys/key-space.ts";
import { atCaller, type CallOptions, limitsOf, maybeWhole, type ReadOptions, readLimitsOf } from "./keys/options.ts";
import { absent, exists, unchangedSince } from "./txn/condition.ts";
import {
  type Condition,
  entryOf,
  type GetOptions,
  get,
  type PutOptions,
  put,
  putRequest,
  remove,
  type TypedKey,
  type Written,
  written,
} from "./txn/operation.ts";
import { Txn } from "./txn/txn.ts";
import { Watch, type WatchOptions } from "./watch/watch.ts";

export interface WriteOptions extends CallOptions, PutOptions {
  /**
   * Makes the write conditional: the key's modification revision must equal this number. 0 means that the key must not
   * exist. If the condition fails, the call rejects with ConflictError. Default: write unconditionally.
   */
  readonly ifRevision?: number | undefined;
}

export interface DeleteOptions extends CallOptions {
  /** Delete only if this is the key's modification revision. Otherwise the call rejects with ConflictError. */
  readonly ifRevision?: number | undefined;
}

/** A typed handle for one key. Created by `store.key`. */
export class Key<Value = string> implements TypedKey<Value> {
  /** The key, without the client's namespace. */
  readonly name: string;
  readonly codec: Codec<Value>;
  /** @internal */
  readonly space: KeySpace;
  /** @internal */
  readonly stored: Uint8Array;
  readonly #core: ClientCore;

  /** @internal */
  constructor(core: ClientCore, space: KeySpace, name: KeyName, codec: Codec<Value>) {
    this.#core = core;
    this.space = space;
    this.stored = space.key(name);
    this.name = typeof name === "string" ? name : space.name(this.stored);
    this.codec = codec;
  }

  /** Reads the key. If it does not exist, `value` is undefined and `revision` is 0. */
  async get(options: ReadOptions & GetOptions = {}): Promise<Entry<Value | undefined>> {
    const { revision } = options;
    const limits = readLimitsOf(options, this.#core.bound);
    const request = {
      key: this.stored,
      revision: maybeWhole(revision, "revision"),
      serializable: limits.isSerializable,
    };
    try {
      const { header, kvs } = await this.#core.cluster.call(range, request, limits);
      return entryOf(this, kvs[0], this.space, revision || header!.revision);
    } catch (error) {
      throw atCaller(error, [options.signal]);
    }
  }

  /** Writes the key, replacing any previous value. */
  async put(value: Value, options: WriteOptions = {}): Promise<Written<Value>> {
    const { ifRevision } = options;
    if (ifRevision !== undefined) return await this.#putIf(value, ifRevision, options);
    const request = putRequest(this.stored, encodeValue(this.codec, value, this.name), options);
    try {
      const { header, prevKv } = await this.#core.cluster.call(putMethod, request, limitsOf(options));
      return written(this, prevKv, this.space, header!.revision);
    } catch (error) {
      throw atCaller(error, [options.signal]);
    }
  }

  /** Writes the key if it does not exist. Otherwise rejects with ConflictError. */
  async create(value: Value, options: CallOptions & PutOptions = {}): Promise<Written<Value>> {
    return await this.#putIf(value, 0, options);
  }

  /**
   * Replaces the value with the result of `change`, by compare-and-swap. After a concurrent write, `change` is called
   * again with the new value, so it should have no side effects. If it throws, nothing is written and the call rejects
   * with that error. The key keeps its lease unless another is given.
   *
   * @example
   * await config.update((c) => ({ ...c, replicas: c.replicas + 1 }));
   */
  update(
    change: (current: Value) => Value | Promise<Value>,
    options: UpdateOptions<Value> = {},
  ): Promise<Written<Value> & { readonly value: Value }> {
    return updateKey(this.#core, this, change, options);
  }

  /** Deletes the key. Resolves with true if it existed. */
  async delete(options: DeleteOptions = {}): Promise<boolean> {
    const { ifRevision } = options;
    if (ifRevision === undefined) {
      try {
        const { deleted } = await this.#core.cluster.call(deleteRange, { key: this.stored }, limitsOf(options));
        return deleted > 0;
      } catch (error) {
        throw atCaller(error, [options.signal]);
      }
    }
    const result = await new Txn(this.#core.cluster, this.space)
      .if(this.unchangedSince(ifRevision))
      .then(remove(this))
      .else(get(this as TypedKey<Value>))
      .commit(options);
    if (!result.succeeded) throw this.#conflict(ifRevision, result.results[0].revision);
    return result.results[0].deleted > 0;
  }

  /** Watches the key, from now on or from a past revision. */
  watch(options: WatchOptions = {}): Watch<Value> {
    return new Watch(this.#core, this.space, { key: this.space.nameBytes(this.stored) }, this.codec, options);
  }

  /**
   * Returns a transaction condition that holds if the key's modification revision equals `revision`. With 0, it holds
   * if the key does not exist.
   */
  unchangedSince(revision: number): Condition {
    return unchangedSince(this, revision);
  }

  /** A condition that holds if the key exists. */
  exists(): Condition {
    return exists(this);
  }

  /** A condition that holds if the key does not exist. */
  absent(): Condition {
    return absent(this);
  }

  async #putIf(value: Value, revision: number, options: CallOptions & PutOptions): Promise<Written<Value>> {
    const result = await new Txn(this.#core.cluster, this.space)
      .if(this.unchangedSince(revision))
      .then(put(this as TypedKey<Value>, value, options))
      .else(get(this as TypedKey<Value>))
      .commit(options);
    if (!result.succeeded) throw this.#conflict(revision, result.results[0].revision);
    return result.results[0];
  }

  #conflict(expected: number, found: number): ConflictError {
    const key = shown(this.name);
    const text =
      expected === 0
        ? `the key ${key} exists already, since revision ${found}`
        : `the key ${key} ${found === 0 ? "was deleted" : `was changed at revision ${found}`}, after revision ${expected}`;
    return new ConflictError(text, { code: "FAILED_PRECONDITION" });
  }
}
