/** A typed handle for one key, created by `store.key`. */
import { deleteRange, put as putMethod, range } from "./cluster/rpc-methods.ts";
import { type UpdateOptions, updateKey } from "./compare-and-swap.ts";
import type { ClientCore } from "./core.ts";
import { ConflictError } from "./errors.ts";
import { type Codec, encodeValue, mayBeRounded, writing } from "./keys/codec.ts";
import { warnOfDroppedFields } from "./keys/dropped-fields.ts";
import type { Entry } from "./keys/entry.ts";
import { type KeyName, type KeySpace, shown } from "./keys/key-space.ts";
import {
  atCaller,
  CALL_OPTIONS,
  type CallOptions,
  callOptionsOf,
  limitsOf,
  maybeWhole,
  READ_OPTIONS,
  type ReadOptions,
  readLimitsOf,
} from "./keys/options.ts";
import { restoreDigits } from "./keys/rewritten-value.ts";
import { checkOptions, type OptionNames } from "./keys/unknown-options.ts";
import { expires, type TtlOptions, withExpiry } from "./lease/key-expiry.ts";
import { absent, exists, unchangedSince } from "./txn/condition.ts";
import {
  type Condition,
  checkLease,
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
import { KEY_WATCH_OPTIONS, Watch, type WatchOptions } from "./watch/watch.ts";

/** The options of a write to one key: a TTL or a lease, a revision to compare, and the previous entry. */
export interface WriteOptions extends CallOptions, PutOptions, TtlOptions {
  /**
   * Makes the write conditional: the key's modification revision must equal this number. 0 means that the key must not
   * exist. If the condition fails, the call rejects with ConflictError. Default: write unconditionally. An
   * explicit undefined is a TypeError.
   */
  readonly ifRevision?: number | undefined;
}

/** The options of a deletion of one key. */
export interface DeleteOptions extends CallOptions {
  /** Delete only if this is the key's modification revision. Otherwise the call rejects with ConflictError. */
  readonly ifRevision?: number | undefined;
}

export const CREATE_OPTIONS: OptionNames<CallOptions & PutOptions & TtlOptions> = {
  ...CALL_OPTIONS,
  lease: true,
  previous: true,
  ttl: true,
};
const PUT_OPTIONS: OptionNames<WriteOptions, "codec"> = { ...CREATE_OPTIONS, ifRevision: true, codec: true };
const UPDATE_OPTIONS: OptionNames<UpdateOptions> = { ...CREATE_OPTIONS, initial: true };
const DELETE_OPTIONS: OptionNames<DeleteOptions> = { ...CALL_OPTIONS, ifRevision: true };
const GET_OPTIONS: OptionNames<ReadOptions & GetOptions, "codec"> = { ...READ_OPTIONS, revision: true, codec: true };

/** Throws TypeError for `ifRevision: undefined`, as from a misspelled field of an entry. */
function conditionOf(options: DeleteOptions): number | undefined {
  if (options.ifRevision !== undefined || !Object.hasOwn(options, "ifRevision")) return options.ifRevision;
  throw new TypeError(
    "ifRevision is undefined, so the write would be unconditional. If that is meant, omit the option",
  );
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
    checkOptions("get()", options, GET_OPTIONS);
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

  /**
   * Writes the key, replacing any previous value. That includes stored fields which the schema of `json()` strips. If
   * this program has read them, a QuorateWarning names them, once for each schema. {@link update} keeps them.
   */
  async put(value: Value, options: WriteOptions = {}): Promise<Written<Value>> {
    checkOptions("put()", options, PUT_OPTIONS);
    const ifRevision = conditionOf(options);
    if (!expires(options)) checkLease(options);

    let encoded = encodeValue(this.codec, value, this.name);
    if (ifRevision !== 0) {
      warnOfDroppedFields(this.codec, this.stored, this.name, encoded);
      if (mayBeRounded(this.codec, encoded)) encoded = await restoreDigits(this.#core.cluster, this, encoded, options);
    }

    if (expires(options)) {
      const codec = writing(this.codec, Buffer.from(encoded));
      const key = new Key(this.#core, this.space, this.space.nameBytes(this.stored), codec);
      const condition = ifRevision === undefined ? {} : { ifRevision };
      const write = (lease: bigint, limits: CallOptions) =>
        key.put(value, { ...limits, ...condition, previous: options.previous, lease });
      return await withExpiry(this.#core, options, write);
    }
    if (ifRevision !== undefined) return await this.#putIf(value, Buffer.from(encoded), ifRevision, options);

    const request = putRequest(this.stored, encoded, options);
    try {
      const { header, prevKv } = await this.#core.cluster.call(putMethod, request, limitsOf(options));
      return written(this, prevKv, this.space, header!.revision);
    } catch (error) {
      throw atCaller(error, [options.signal]);
    }
  }

  /** Writes the key if it does not exist. Otherwise rejects with ConflictError. */
  async create(value: Value, options: CallOptions & PutOptions & TtlOptions = {}): Promise<Written<Value>> {
    checkOptions("create()", options, CREATE_OPTIONS);
    return await this.put(value, { ...options, ifRevision: 0 });
  }

  /**
   * Replaces the value with the result of `change`, by compare-and-swap. After a concurrent write, `change` is called
   * again with the new value, so it should have no side effects. If it throws, nothing is written and the call rejects
   * with that error. The key keeps its lease unless another, or a `ttl`, is given.
   *
   * With `json()`, untouched numbers keep their digits, and stored fields that a schema strips are kept, at any depth.
   * If one cannot be, as in an edited element of an array without an `id`, `key` or `name`, the call rejects with
   * CodecError.
   *
   * Conflicts are retried until the call's `timeout`. Concurrent updates of one key take turns, but a client with a
   * slow connection may starve, so update a heavily contended key under a lock.
   *
   * @example
   * ```ts
   * const visits = store.key("visits", json<number>());
   * const { value } = await visits.update((count) => count + 1, { initial: 0 });
   * console.log("visits:", value);
   * ```
   */
  async update(
    change: (current: Value) => Value | Promise<Value>,
    options: UpdateOptions<Value> = {},
  ): Promise<Written<Value> & { readonly value: Value }> {
    checkOptions("update()", options, UPDATE_OPTIONS);
    return await updateKey(this.#core, this, change, options);
  }

  /** Deletes the key. Resolves with true if it existed. */
  async delete(options: DeleteOptions = {}): Promise<boolean> {
    checkOptions("delete()", options, DELETE_OPTIONS);
    const ifRevision = conditionOf(options);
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
      .commit(callOptionsOf(options));
    if (!result.succeeded) throw this.#conflict(ifRevision, result.results[0].revision);
    return result.results[0].deleted > 0;
  }

  /** Watches the key, from now on or from a past revision. */
  watch(options: WatchOptions = {}): Watch<Value> {
    checkOptions("watch()", options, KEY_WATCH_OPTIONS);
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

  async #putIf(
    value: Value,
    encoded: Uint8Array,
    revision: number,
    options: CallOptions & PutOptions,
  ): Promise<Written<Value>> {
    const { lease = 0n, previous } = options;
    const { name, space, stored } = this;
    const target = { name, space, stored, codec: writing(this.codec, encoded) };
    const result = await new Txn(this.#core.cluster, this.space)
      .if(this.unchangedSince(revision))
      .then(put(target, value, { lease, previous }))
      .else(get(this as TypedKey<Value>))
      .commit(callOptionsOf(options));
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
