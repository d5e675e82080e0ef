/**
 * The operations of transactions, with typed results. A key is either a name in the transaction's namespace, or a typed
 * handle from `store.key`.
 */

import { SortOrder, SortTarget } from "@quorate/api";
import type { Compare, Init, KeyValue, PutRequest, RangeRequest, RequestOp, ResponseOp } from "@quorate/api/messages";
import type { Cluster } from "../cluster/cluster.ts";
import { type Codec, encodeValue, mayBeRounded, text } from "../keys/codec.ts";
import { warnOfDroppedFields } from "../keys/dropped-fields.ts";
import { type Entry, toEntry } from "../keys/entry.ts";
import type { KeyName, KeyRange, KeySelection, KeySpace } from "../keys/key-space.ts";
import { type CallOptions, maybeWhole, oneOf } from "../keys/options.ts";
import { restoreDigits } from "../keys/rewritten-value.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import { isBytes } from "../realms.ts";

/** A key handle that carries the type of its value. */
export interface TypedKey<Value = string> {
  readonly name: string;
  readonly codec: Codec<Value>;
  /** @internal */
  readonly space: KeySpace;
  /** The full key, with the namespace. @internal */
  readonly stored: Uint8Array;
}

/** A condition of a transaction, on a key or on all keys of a range. */
export interface Condition {
  /** This field is never set. It exists so that the compiler can distinguish conditions from operations. */
  readonly kind?: "condition";
  /** @internal */
  compare(space: KeySpace): Init<Compare>;
}

/** An operation of a transaction, with a result of type `Result`. */
export interface Operation<Result> {
  /**
   * `kind` and `result` are never set: they let the compiler distinguish operations from conditions, and infer the
   * result type.
   */
  readonly kind?: "operation";
  readonly result?: Result;
  /** Starts the reads that must complete before `request`. @internal */
  prepare?(cluster: Cluster, space: KeySpace, options: CallOptions): Promise<void>[];
  /** @internal */
  request(space: KeySpace): Init<RequestOp>;
  /** @internal */
  read(response: ResponseOp, space: KeySpace, revision: number): Result;
}

/** The result of a write. */
export interface Written<Value = unknown> {
  /** The revision of the write. */
  readonly revision: number;
  /** The previous entry; undefined if the key did not exist or `previous` was not requested. */
  readonly previous?: Entry<Value> | undefined;
}

/** The result of a deletion. */
export interface Deleted<Value = string> {
  /** The store revision after the deletion. */
  readonly revision: number;
  /** The number of deleted keys. */
  readonly deleted: number;
  /** The deleted entries; empty unless `previous` was requested. */
  readonly previous: readonly Entry<Value>[];
}

/** The options of a put: the key's lease, and whether to return the previous entry. */
export interface PutOptions {
  /**
   * Attach the key to this lease or lease ID. "keep" keeps the current lease, and fails with NotFoundError if the key
   * does not exist. Default: no lease, even if the key had one. A put refuses an explicit undefined; 0n means no lease.
   */
  readonly lease?: { readonly id: bigint } | bigint | "keep" | undefined;
  /** Return the previous entry. Default: false. */
  readonly previous?: boolean | undefined;
}

/** The options of `remove` and `store.deleteAll`. */
export interface RemoveOptions {
  /** Return the deleted entries. Default: false. */
  readonly previous?: boolean | undefined;
}

/** The filters, order and limit of a range read. */
export interface SelectOptions {
  /** Read at this store revision. Default: the current revision. */
  readonly revision?: number | undefined;
  /** The maximum number of entries. Default: no limit. */
  readonly limit?: number | undefined;
  /** The field to sort by. Default: "key". */
  readonly sortBy?: "key" | "revision" | "createRevision" | "version" | "value" | undefined;
  /** Sort in descending order. Default: false. */
  readonly descending?: boolean | undefined;
  /** Omit the values. */
  readonly keysOnly?: boolean | undefined;
  /** Only keys with at least this modification revision. */
  readonly minRevision?: number | undefined;
  /** Only keys with at most this modification revision. */
  readonly maxRevision?: number | undefined;
  /** Only keys with at least this create revision. */
  readonly minCreateRevision?: number | undefined;
  /** Only keys with at most this create revision. */
  readonly maxCreateRevision?: number | undefined;
}

/** The result of a range read: an array of entries, with their revision and total count. */
export interface Selected<Value = string> extends ReadonlyArray<Entry<Value>> {
  /** The store revision of the read. To continue with a watch, start at the next revision. */
  readonly readRevision: number;
  /** The number of selected keys, including those beyond `limit`. */
  readonly total: number;
}

/**
 * Returns a transaction operation that writes a key.
 *
 * @example
 * ```ts
 * await store.txn().then(put("accounts/ann", "90"), put("accounts/bob", "110")).commit();
 * ```
 */
export function put<Value>(
  key: KeyName,
  value: Value,
  options: PutOptions & { readonly codec: Codec<Value> },
): Operation<Written<Value>>;
export function put(key: KeyName, value: string, options?: PutOptions): Operation<Written<string>>;
export function put<Value>(key: TypedKey<Value>, value: Value, options?: PutOptions): Operation<Written<Value>>;
export function put<Value>(
  key: KeyName | TypedKey<Value>,
  value: Value,
  options: PutOptions & { readonly codec?: Codec<Value> } = {},
): Operation<Written<Value>> {
  checkOptions("put() in a transaction", options, TXN_PUT_OPTIONS);
  checkLease(options);
  const codec = codecOf(key, options.codec);
  const encoded = encodeValue(codec, value, nameOf(key));
  let exact = encoded;
  const operation = write(key, codec, (stored) => {
    warnOfDroppedFields(codec, stored, nameOf(key), encoded);
    return putRequest(stored, exact, options);
  });
  if (!mayBeRounded(codec, encoded)) return operation;

  const restore = async (cluster: Cluster, space: KeySpace, limits: CallOptions): Promise<void> => {
    exact = await restoreDigits(cluster, { name: nameOf(key), stored: keyIn(space, key) }, encoded, limits);
  };
  return { ...operation, prepare: (cluster, space, limits) => [restore(cluster, space, limits)] };
}

/**
 * Returns a transaction operation that rewrites a key with its current value, to change its lease or notify its
 * watchers. The key keeps its lease unless one is given; 0n detaches it. Fails with NotFoundError if the key does not
 * exist.
 */
export function touch(key: KeyName, options?: PutOptions): Operation<Written<string>>;
export function touch<Value>(key: TypedKey<Value>, options?: PutOptions): Operation<Written<Value>>;
export function touch<Value>(key: KeyName | TypedKey<Value>, options: PutOptions = {}): Operation<Written<Value>> {
  checkOptions("touch()", options, TOUCH_OPTIONS);
  const { lease = "keep", previous } = options;
  return write(key, codecOf(key), (stored) => ({
    ...putRequest(stored, undefined, { lease, previous }),
    ignoreValue: true,
  }));
}

function write<Value>(
  key: KeyName | TypedKey<Value>,
  codec: Codec<Value>,
  request: (stored: Uint8Array) => Init<PutRequest>,
): Operation<Written<Value>> {
  return {
    request: (space) => ({ requestPut: request(keyIn(space, key)) }),
    read: ({ responsePut }, space, revision) => written(key, responsePut?.prevKv, space, revision, codec),
  };
}

/** Refuses `{ lease: copy.lease }`, which is undefined for a copy of an entry, and would make the key permanent. */
export function checkLease(options: Pick<PutOptions, "lease">): void {
  if (options.lease !== undefined || !Object.hasOwn(options, "lease")) return;
  throw new TypeError(
    "lease is undefined, so the key would never expire. A copy of an entry has no lease: pass BigInt(copy.leaseId). For no lease, omit the option or pass 0n",
  );
}

export function putRequest(
  key: Uint8Array,
  value: Uint8Array | undefined,
  { lease, previous }: PutOptions,
): Init<PutRequest> {
  const keeps = lease === "keep";
  const id = keeps || lease === undefined ? 0n : leaseId(lease);
  return { key, value, lease: id, prevKv: previous, ignoreLease: keeps };
}

/**
 * Returns the ID of a lease, given as an object or as an ID. Throws TypeError for any other value, such as an unawaited
 * promise. Ignoring such a value would write a key that never expires.
 */
export function leaseId(lease: { readonly id: bigint } | bigint): bigint {
  const id = typeof lease === "object" ? lease?.id : lease;
  if (typeof id === "bigint") return id;
  throw new TypeError(
    `lease is ${String(lease)}: it has to be a lease, as \`await store.lease(…)\` gives it, or its id, a bigint`,
  );
}

export function written<Value>(
  key: KeyName | TypedKey<Value>,
  before: KeyValue | undefined,
  space: KeySpace,
  revision: number,
  codec: Codec<Value> = codecOf(key),
): Written<Value> {
  // The previous entry was current at the revision before the write.
  return {
    revision,
    previous: before === undefined ? undefined : toEntry(spaceOf(key, space), codec, before, revision - 1),
  };
}

/**
 * Returns a transaction operation that deletes a key or a range, such as `{ prefix: "old/" }` or `{ from: "a", to: "b"
 * }`.
 */
export function remove<Value>(
  key: KeyName | KeyRange,
  options: RemoveOptions & { readonly codec: Codec<Value> },
): Operation<Deleted<Value>>;
export function remove(key: KeyName | KeyRange, options?: RemoveOptions): Operation<Deleted>;
export function remove<Value>(key: TypedKey<Value>, options?: RemoveOptions): Operation<Deleted<Value>>;
export function remove<Value>(
  key: KeyName | TypedKey<Value> | KeyRange,
  options: RemoveOptions & { readonly codec?: Codec<Value> } = {},
): Operation<Deleted<Value>> {
  checkOptions("remove()", options, TXN_REMOVE_OPTIONS);
  const { previous, codec } = options;
  const one = isRange(key) ? "" : key;
  return {
    request: (space) => ({ requestDeleteRange: { ...rangeIn(space, key), prevKv: previous } }),
    read: ({ responseDeleteRange }, space, revision) => ({
      revision,
      deleted: responseDeleteRange?.deleted ?? 0,
      previous: (responseDeleteRange?.prevKvs ?? []).map((kv) =>
        toEntry(spaceOf(one, space), codecOf(one, codec), kv, revision - 1),
      ),
    }),
  };
}

/** The option to read at a past revision. */
export interface GetOptions {
  /** Read at this store revision, which must not be compacted yet. Default: the current revision. */
  readonly revision?: number | undefined;
}

const TOUCH_OPTIONS: OptionNames<PutOptions> = { lease: true, previous: true };
const TXN_PUT_OPTIONS: OptionNames<PutOptions, "codec"> = { ...TOUCH_OPTIONS, codec: true };
const TXN_REMOVE_OPTIONS: OptionNames<RemoveOptions, "codec"> = { previous: true, codec: true };
const TXN_COUNT_OPTIONS: OptionNames<GetOptions> = { revision: true };
const TXN_GET_OPTIONS: OptionNames<GetOptions, "codec"> = { revision: true, codec: true };
export const TXN_GET_ALL_OPTIONS: OptionNames<SelectOptions, "codec"> = {
  ...TXN_GET_OPTIONS,
  limit: true,
  sortBy: true,
  descending: true,
  keysOnly: true,
  minRevision: true,
  maxRevision: true,
  minCreateRevision: true,
  maxCreateRevision: true,
};

/**
 * Returns a transaction operation that reads a key.
 *
 * @example
 * ```ts
 * const { results } = await store.txn().then(get("accounts/ann"), get("accounts/bob")).commit();
 * console.log(results[0].value, results[1].value); // both at one revision
 * ```
 */
export function get<Value>(
  key: KeyName,
  options: GetOptions & { readonly codec: Codec<Value> },
): Operation<Entry<Value | undefined>>;
export function get(key: KeyName, options?: GetOptions): Operation<Entry<string | undefined>>;
export function get<Value>(key: TypedKey<Value>, options?: GetOptions): Operation<Entry<Value | undefined>>;
export function get<Value>(
  key: KeyName | TypedKey<Value>,
  options: GetOptions & { readonly codec?: Codec<Value> } = {},
): Operation<Entry<Value | undefined>> {
  checkOptions("get() in a transaction", options, TXN_GET_OPTIONS);
  const { revision: asOf, codec } = options;
  return {
    request: (space) => ({ requestRange: { key: keyIn(space, key), revision: maybeWhole(asOf, "revision") } }),
    read: ({ responseRange }, space, revision) => entryOf(key, responseRange?.kvs[0], space, asOf || revision, codec),
  };
}

/** Returns a transaction operation that reads all keys with a prefix, or in a range, in one response. */
export function getAll(
  keys: KeySelection,
  options: SelectOptions & { readonly keysOnly: true },
): Operation<Selected<undefined>>;
export function getAll<Value>(
  keys: KeySelection,
  options: SelectOptions & { readonly codec: Codec<Value> },
): Operation<Selected<Value>>;
export function getAll(keys: KeySelection, options?: SelectOptions): Operation<Selected<string>>;
export function getAll(
  keys: KeySelection,
  options: SelectOptions & { readonly codec?: Codec<unknown> } = {},
): Operation<Selected<unknown>> {
  checkOptions("getAll() in a transaction", options, TXN_GET_ALL_OPTIONS);
  return {
    request: (space) => ({ requestRange: selectRequest(space, keys, options) }),
    read: ({ responseRange }, space, revision) => {
      const { kvs = [], count = 0 } = responseRange ?? {};
      return selected(space, listCodec(options), kvs, options.revision || revision, count);
    },
  };
}

/** Returns a transaction operation that counts the keys with a prefix, or in a range, without reading them. */
export function count(keys: KeySelection, options: GetOptions = {}): Operation<number> {
  checkOptions("count() in a transaction", options, TXN_COUNT_OPTIONS);
  const { revision } = options;
  return {
    request: (space) => ({ requestRange: countRequest(space, keys, revision) }),
    read: ({ responseRange }) => responseRange?.count ?? 0,
  };
}

export function countRequest(space: KeySpace, keys: KeySelection, revision: number | undefined): Init<RangeRequest> {
  return { ...space.range(keys), revision: maybeWhole(revision, "revision"), countOnly: true };
}

export function selectRequest(space: KeySpace, keys: KeySelection, options: SelectOptions): Init<RangeRequest> {
  const { sortBy = "key", descending = false, minRevision, maxRevision } = options;
  const { revision, limit, keysOnly, minCreateRevision, maxCreateRevision } = options;
  const isSorted = sortBy !== "key" || descending;
  return {
    ...space.range(keys),
    revision: maybeWhole(revision, "revision"),
    limit: maybeWhole(limit, "limit", 1),
    keysOnly,
    sortTarget: oneOf(SORT_TARGETS, sortBy, "sortBy"),
    sortOrder: isSorted ? (descending ? SortOrder.DESCEND : SortOrder.ASCEND) : SortOrder.NONE,
    minModRevision: maybeWhole(minRevision, "minRevision"),
    maxModRevision: maybeWhole(maxRevision, "maxRevision"),
    minCreateRevision: maybeWhole(minCreateRevision, "minCreateRevision"),
    maxCreateRevision: maybeWhole(maxCreateRevision, "maxCreateRevision"),
  };
}

const SORT_TARGETS = {
  key: SortTarget.KEY,
  revision: SortTarget.MOD,
  createRevision: SortTarget.CREATE,
  version: SortTarget.VERSION,
  value: SortTarget.VALUE,
} as const;

export function selected<Value>(
  space: KeySpace,
  codec: Codec<Value>,
  kvs: readonly KeyValue[],
  readRevision: number,
  total: number,
): Selected<Value> {
  const entries = kvs.map((kv) => toEntry(space, codec, kv, readRevision));
  return Object.assign(entries, { readRevision, total });
}

/** Returns the codec for the values of a range read. With `keysOnly`, the codec decodes every value as undefined. */
export function listCodec(options: {
  readonly codec?: Codec<unknown> | undefined;
  readonly keysOnly?: boolean | undefined;
}): Codec<unknown> {
  return options.keysOnly ? NO_VALUE : (options.codec ?? text);
}

const NO_VALUE: Codec<unknown> = { encode: () => new Uint8Array(), decode: () => undefined };

/**
 * True if `key` is a typed key handle from `store.key`. Callers treat any other value that is not a range as a key
 * name, and KeySpace validates it.
 */
export function isTyped(key: KeyName | TypedKey<unknown> | KeyRange): key is TypedKey<unknown> {
  return typeof key === "object" && key !== null && "stored" in key;
}

function isRange(key: KeyName | TypedKey<unknown> | KeyRange): key is KeyRange {
  return !(isTyped(key) || typeof key === "string" || isBytes(key));
}

/** Returns the full key. A name is resolved in `space`; a handle has its own namespace. */
function keyIn(space: KeySpace, key: KeyName | TypedKey<unknown>): Uint8Array {
  return isTyped(key) ? key.stored : space.key(key);
}

/** Returns the full key or byte range. */
export function rangeIn(
  space: KeySpace,
  key: KeyName | TypedKey<unknown> | KeyRange,
): { readonly key: Uint8Array; readonly rangeEnd?: Uint8Array } {
  return isRange(key) ? space.range(key) : { key: keyIn(space, key) };
}

/** Builds the entry for a read of `key`. `kv` is undefined if the key does not exist. */
export function entryOf<Value>(
  key: KeyName | TypedKey<Value>,
  kv: KeyValue | undefined,
  space: KeySpace,
  readRevision: number,
  named?: Codec<Value>,
): Entry<Value | undefined> {
  const codec = codecOf(key, named) as Codec<Value | undefined>;
  return toEntry(spaceOf(key, space), codec, kv ?? { ...NO_KEY, key: keyIn(space, key) }, readRevision);
}

const NO_KEY = { createRevision: 0, modRevision: 0, version: 0, value: Buffer.alloc(0), lease: 0n };

function nameOf(key: KeyName | TypedKey<unknown>): string {
  return isTyped(key) ? key.name : String(key);
}

function spaceOf(key: KeyName | TypedKey<unknown>, space: KeySpace): KeySpace {
  return isTyped(key) ? key.space : space;
}

/** Returns the codec of a key handle. For a plain key name, returns the codec `named`, which defaults to text. */
export function codecOf<Value>(
  key: KeyName | TypedKey<Value>,
  named: Codec<Value> = text as Codec<unknown> as Codec<Value>,
): Codec<Value> {
  return isTyped(key) ? (key.codec as Codec<Value>) : named;
}
