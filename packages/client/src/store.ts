/** The client's main API: the key-value store, or a namespace of it. */

import type { Bound } from "@quorate/api";
import type { Cluster } from "./cluster/cluster.ts";
import { compact } from "./cluster/rpc-methods.ts";
import { type ClientCore, coreOn } from "./core.ts";
import { type DeleteOptions, Key, type WriteOptions } from "./key.ts";
import { type Codec, text } from "./keys/codec.ts";
import type { Entry } from "./keys/entry.ts";
import { type KeyName, type KeySelection, KeySpace } from "./keys/key-space.ts";
import {
  atCaller,
  CALL_OPTIONS,
  type CallOptions,
  callOptionsOf,
  limitsOf,
  READ_OPTIONS,
  type ReadOptions,
} from "./keys/options.ts";
import { checkOptions, type OptionNames } from "./keys/unknown-options.ts";
import { grantLease, type Lease, type LeaseOptions } from "./lease/lease.ts";
import {
  type ListOptions,
  listEntries,
  listPages,
  type Page,
  type ReadAllOptions,
  readAll,
  readCount,
} from "./list/list.ts";
import { openReplica, type Replica, type ReplicaOptions } from "./replica/replica.ts";
import {
  type Deleted,
  type GetOptions,
  listCodec,
  type RemoveOptions,
  remove,
  type Selected,
  TXN_GET_ALL_OPTIONS,
  type Written,
} from "./txn/operation.ts";
import { type AllWritten, type NamedValues, type PutAllOptions, putAll } from "./txn/put-all.ts";
import { Txn } from "./txn/txn.ts";
import { KEY_WATCH_OPTIONS, Watch, type WatchOptions } from "./watch/watch.ts";

const COUNT_OPTIONS: OptionNames<ReadOptions & GetOptions> = { ...READ_OPTIONS, revision: true };
const GET_ALL_OPTIONS: OptionNames<ReadAllOptions, "codec"> = { ...READ_OPTIONS, ...TXN_GET_ALL_OPTIONS };
const LIST_OPTIONS: OptionNames<ListOptions, "codec"> = {
  ...COUNT_OPTIONS,
  pageSize: true,
  keysOnly: true,
  codec: true,
};
const PUT_ALL_OPTIONS: OptionNames<PutAllOptions, "codec"> = { ...CALL_OPTIONS, lease: true, ttl: true, codec: true };
const DELETE_ALL_OPTIONS: OptionNames<CallOptions & RemoveOptions, "codec"> = {
  ...CALL_OPTIONS,
  previous: true,
  codec: true,
};
const WATCH_OPTIONS: OptionNames<WatchOptions, "codec"> = { ...KEY_WATCH_OPTIONS, codec: true };
const REPLICA_OPTIONS: OptionNames<ReplicaOptions, "codec"> = {
  signal: true,
  onInvalid: true,
  onApplied: false,
  checkEvery: true,
  maxAge: true,
  minReadRevision: true,
  codec: true,
};
const LEASE_OPTIONS: OptionNames<LeaseOptions> = {
  ...CALL_OPTIONS,
  ttl: true,
  onState: true,
  onRenewed: false,
  delayMs: false,
};

/**
 * A client of the key-value store, which reads, writes and watches keys. Created by `connect`. Values are strings
 * unless a call is given a codec; {@link key} binds a codec to a key.
 *
 * An open client keeps the process alive until {@link close}. `await using` closes it at the end of the block, as it
 * does every object of this package that has `close()`.
 */
export class Store {
  readonly #core: ClientCore;
  readonly #space: KeySpace;

  /** @internal */
  constructor(core: ClientCore, space: KeySpace) {
    this.#core = core;
    this.#space = space;
  }

  /**
   * The state that all namespaces of this client share. It is exposed for the recipes (locks, queues and so on).
   * @internal
   */
  get core(): ClientCore {
    return this.#core;
  }

  /** This store's namespace. It is exposed for the recipes (locks, queues and so on). @internal */
  get space(): KeySpace {
    return this.#space;
  }

  // The single-key methods below report an invalid key by returning a rejected promise, not by throwing. Declaring the
  // methods `async` would have the same effect, but would cost an extra promise per call.

  /**
   * Writes a key. The value is a string, or is encoded with `codec`.
   *
   * @example
   * ```ts
   * const { revision } = await store.put("greeting", "hello");
   * await store.put("greeting", "good morning", { ifRevision: revision }); // or ConflictError
   * await store.put("session", "ann", { ttl: "30s" }); // deleted after 30 s
   * await store.put("config", { replicas: 2 }, { codec: json() });
   * ```
   */
  put<Value>(
    key: KeyName,
    value: Value,
    options: WriteOptions & { readonly codec: Codec<Value> },
  ): Promise<Written<Value>>;
  put(key: KeyName, value: string, options?: WriteOptions): Promise<Written<string>>;
  put(
    key: KeyName,
    value: unknown,
    options?: WriteOptions & { readonly codec?: Codec<unknown> },
  ): Promise<Written<unknown>> {
    try {
      return this.key(key, options?.codec ?? text).put(value, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Reads a key, as a string or decoded with `codec`. `value` is undefined if the key does not exist.
   *
   * @example
   * ```ts
   * await store.put("greeting", "hello");
   * const { value, revision } = await store.get("greeting");
   * console.log(value, "since revision", revision);
   * ```
   */
  get<Value>(
    key: KeyName,
    options: ReadOptions & GetOptions & { readonly codec: Codec<Value> },
  ): Promise<Entry<Value | undefined>>;
  get(key: KeyName, options?: ReadOptions & GetOptions): Promise<Entry<string | undefined>>;
  get(key: KeyName, options?: ReadOptions & GetOptions & { readonly codec?: Codec<unknown> }): Promise<Entry<unknown>> {
    try {
      return this.key(key, options?.codec ?? text).get(options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Deletes one key. Resolves with true if it existed.
   *
   * @example
   * ```ts
   * await store.put("greeting", "hello");
   * console.log(await store.delete("greeting")); // true
   * ```
   */
  delete(key: KeyName, options?: DeleteOptions): Promise<boolean> {
    try {
      return this.key(key).delete(options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Returns a typed handle for a key. Values are strings unless a codec is given.
   *
   * @example
   * ```ts
   * const config = store.key("config", json<{ replicas: number }>());
   * await config.put({ replicas: 2 });
   * console.log((await config.get()).value?.replicas); // 2
   * ```
   */
  key(name: KeyName): Key<string>;
  key<Value>(name: KeyName, codec: Codec<Value>): Key<Value>;
  key(name: KeyName, codec: Codec<unknown> = text): Key<unknown> {
    return new Key(this.#core, this.#space, name, codec);
  }

  /**
   * Reads all keys with a prefix, or in a range, at one revision. For ranges that do not fit in memory, use
   * {@link list}.
   *
   * @example
   * ```ts
   * await store.putAll({ "services/web": "10.0.0.7:80", "services/mail": "10.0.0.8:25" });
   * for (const { key, value } of await store.getAll("services/")) console.log(key, value);
   * const [newest] = await store.getAll("services/", { sortBy: "createRevision", descending: true, limit: 1 });
   * ```
   */
  getAll(keys: KeySelection, options: ReadAllOptions & { readonly keysOnly: true }): Promise<Selected<undefined>>;
  getAll<Value>(
    keys: KeySelection,
    options: ReadAllOptions & { readonly codec: Codec<Value> },
  ): Promise<Selected<Value>>;
  getAll(keys: KeySelection, options?: ReadAllOptions): Promise<Selected<string>>;
  async getAll(
    keys: KeySelection,
    options: ReadAllOptions & { readonly codec?: Codec<unknown> } = {},
  ): Promise<Selected<unknown>> {
    checkOptions("getAll()", options, GET_ALL_OPTIONS);
    return await readAll(this.#core, this.#space, keys, listCodec(options), options);
  }

  /** Counts the keys with a prefix, or in a range. */
  async count(keys: KeySelection, options?: ReadOptions & GetOptions): Promise<number> {
    checkOptions("count()", options, COUNT_OPTIONS);
    return await readCount(this.#core, this.#space, keys, options);
  }

  /**
   * Yields all keys with a prefix, or in a range, page by page at one revision. It reads ahead by a bounded amount, so
   * a slow loop applies backpressure to the member. If the revision is compacted meanwhile, the loop throws
   * CompactedError: list again.
   *
   * @example
   * ```ts
   * await store.putAll({ "users/ann": "admin", "users/bob": "guest" });
   * for await (const page of store.list("users/", { pageSize: 100 })) {
   *   for (const { key, value } of page) console.log(key, value);
   * }
   * ```
   */
  list(
    keys: KeySelection,
    options: ListOptions & { readonly keysOnly: true },
  ): AsyncGenerator<Page<undefined>, void, undefined>;
  list<Value>(
    keys: KeySelection,
    options: ListOptions & { readonly codec: Codec<Value> },
  ): AsyncGenerator<Page<Value>, void, undefined>;
  list(keys: KeySelection, options?: ListOptions): AsyncGenerator<Page<string>, void, undefined>;
  list(
    keys: KeySelection,
    options: ListOptions & { readonly codec?: Codec<unknown> } = {},
  ): AsyncGenerator<Page<unknown>, void, undefined> {
    checkOptions("list()", options, LIST_OPTIONS);
    return listPages(this.#core, this.#space, keys, listCodec(options), options);
  }

  /** Like {@link list}, but yields single entries instead of pages. */
  entries(
    keys: KeySelection,
    options: ListOptions & { readonly keysOnly: true },
  ): AsyncGenerator<Entry<undefined>, void, undefined>;
  entries<Value>(
    keys: KeySelection,
    options: ListOptions & { readonly codec: Codec<Value> },
  ): AsyncGenerator<Entry<Value>, void, undefined>;
  entries(keys: KeySelection, options?: ListOptions): AsyncGenerator<Entry<string>, void, undefined>;
  entries(
    keys: KeySelection,
    options: ListOptions & { readonly codec?: Codec<unknown> } = {},
  ): AsyncGenerator<Entry<unknown>, void, undefined> {
    checkOptions("entries()", options, LIST_OPTIONS);
    return listEntries(this.#core, this.#space, keys, listCodec(options), options);
  }

  /**
   * Writes any number of keys, in batches of up to 128. It is not atomic: after a failure, some keys may have been
   * written.
   *
   * @example
   * ```ts
   * await store.putAll({ "limits/users": "100", "limits/jobs": "7" });
   * ```
   */
  putAll(values: NamedValues<string>, options?: PutAllOptions): Promise<AllWritten>;
  putAll<Value>(
    values: NamedValues<Value>,
    options: PutAllOptions & { readonly codec: Codec<Value> },
  ): Promise<AllWritten>;
  async putAll<Value>(
    values: NamedValues<Value>,
    options: PutAllOptions & { readonly codec?: Codec<Value> } = {},
  ): Promise<AllWritten> {
    checkOptions("putAll()", options, PUT_ALL_OPTIONS);
    return await putAll(this.#core, this.#space, values, options);
  }

  /** Deletes all keys with a prefix, or in a range. */
  deleteAll<Value>(
    keys: KeySelection,
    options: CallOptions & RemoveOptions & { readonly codec: Codec<Value> },
  ): Promise<Deleted<Value>>;
  deleteAll(keys: KeySelection, options?: CallOptions & RemoveOptions): Promise<Deleted>;
  async deleteAll(
    keys: KeySelection,
    options: CallOptions & RemoveOptions & { readonly codec?: Codec<unknown> } = {},
  ): Promise<Deleted<unknown>> {
    checkOptions("deleteAll()", options, DELETE_ALL_OPTIONS);
    const selection = typeof keys === "string" ? { prefix: keys } : keys;
    const { results } = await this.txn()
      .then(remove(selection, { codec: options.codec ?? text, previous: options.previous }))
      .commit(callOptionsOf(options));
    return results[0];
  }

  /**
   * Watches all keys with a prefix, or in a range, from now on or from a past revision.
   *
   * @example
   * ```ts
   * const { readRevision } = await store.get("services/web");
   * await store.put("services/web", "10.0.0.7:80");
   * for await (const event of store.watch("services/", { from: readRevision + 1 })) {
   *   console.log(event.type, event.key, event.value);
   *   break; // closes the watch
   * }
   * ```
   */
  watch(keys: KeySelection, options?: WatchOptions): Watch<string>;
  watch<Value>(keys: KeySelection, options: WatchOptions & { readonly codec: Codec<Value> }): Watch<Value>;
  watch(keys: KeySelection, options: WatchOptions & { readonly codec?: Codec<unknown> } = {}): Watch<unknown> {
    checkOptions("watch()", options, WATCH_OPTIONS);
    return new Watch(this.#core, this.#space, keys, options.codec ?? text, options);
  }

  /**
   * Opens an in-memory replica of the keys: a Map that follows the store, is consistent at one revision, and reports
   * its staleness.
   *
   * @example
   * ```ts
   * await store.put("flags/dark-mode", "on");
   * await using flags = await store.replica("flags/");
   * console.log(flags.get("flags/dark-mode"), "at most", flags.staleness, "ms stale");
   * ```
   */
  replica(keys: KeySelection, options?: ReplicaOptions): Promise<Replica<string>>;
  replica<Value>(
    keys: KeySelection,
    options: ReplicaOptions & { readonly codec: Codec<Value> },
  ): Promise<Replica<Value>>;
  async replica(
    keys: KeySelection,
    options: ReplicaOptions & { readonly codec?: Codec<unknown> } = {},
  ): Promise<Replica<unknown>> {
    checkOptions("replica()", options, REPLICA_OPTIONS);
    return await openReplica(this.#core, this.#space, keys, options.codec ?? text, options);
  }

  /**
   * Grants a lease with a time to live (TTL), and renews it until it is closed.
   *
   * @example
   * ```ts
   * const lease = await store.lease({ ttl: "10s" });
   * await store.put("services/web", "10.0.0.7:80", { lease });
   * await lease.close(); // deletes the key
   * ```
   */
  async lease(options: LeaseOptions): Promise<Lease> {
    checkOptions("lease()", options, LEASE_OPTIONS);
    return await grantLease(this.#core, options);
  }

  /**
   * Starts building a transaction. Nothing is sent before `commit()`.
   *
   * @example
   * ```ts
   * const outcome = await store.txn().if(absent("owner")).then(put("owner", "me")).else(get("owner")).commit();
   * if (outcome.succeeded) console.log("mine since revision", outcome.revision);
   * else console.log("it belongs to", outcome.results[0].value);
   * ```
   */
  txn(): Txn {
    return new Txn(this.#core.cluster, this.#space);
  }

  /** Returns a view of the keys under `prefix`, on the same connection. Its keys exclude the prefix. */
  namespace(prefix: KeyName): Store {
    return new Store(this.#core, this.#space.inner(prefix));
  }

  /**
   * Compacts the history before `revision`, for the whole store and not only this namespace. Older revisions can then
   * be neither read nor watched. Members compact automatically with --auto-compaction-retention.
   */
  async compact(revision: number, options: CallOptions = {}): Promise<void> {
    checkOptions("compact()", options, CALL_OPTIONS);
    try {
      await this.#core.cluster.call(compact, { revision }, limitsOf(options));
    } catch (error) {
      throw atCaller(error, [options.signal]);
    }
  }

  /**
   * Cancels all calls, watches and lease renewals of this client and its namespaces. Leases are not revoked; they
   * expire.
   */
  async close(): Promise<void> {
    this.#core.leases.close();
    this.#core.cluster.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/**
 * Returns a store on an existing connection, such as that of `quorate ctl`. The caller still owns `cluster` and closes
 * it.
 */
export function storeOn(cluster: Cluster, namespace = "", bound?: Bound): Store {
  return new Store(coreOn(cluster, bound), new KeySpace(namespace));
}
