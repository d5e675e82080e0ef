/** The store as programs see it: keys and values, or a namespace of them. */

import type { Bound } from "@quorate/api";
import type { Cluster } from "./cluster/cluster.ts";
import { compact } from "./cluster/rpc-methods.ts";
import { type ClientCore, coreOn } from "./core.ts";
import { type DeleteOptions, Key, type WriteOptions } from "./key.ts";
import { type Codec, text } from "./keys/codec.ts";
import type { Entry } from "./keys/entry.ts";
import { type KeyName, type KeySelection, KeySpace } from "./keys/key-space.ts";
import { atCaller, type CallOptions, limitsOf, type ReadOptions } from "./keys/options.ts";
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
  type Written,
} from "./txn/operation.ts";
import { type AllWritten, type NamedValues, type PutAllOptions, putAll } from "./txn/put-all.ts";
import { Txn } from "./txn/txn.ts";
import { Watch, type WatchOptions } from "./watch/watch.ts";

/** Made by `connect`. Values are text, unless a call is given a codec; {@link key} gives one to all calls for a key. */
export class Store {
  readonly #core: ClientCore;
  readonly #space: KeySpace;

  /** @internal */
  constructor(core: ClientCore, space: KeySpace) {
    this.#core = core;
    this.#space = space;
  }

  /** For the recipes. @internal */
  get core(): ClientCore {
    return this.#core;
  }

  /** For the recipes. @internal */
  get space(): KeySpace {
    return this.#space;
  }

  // A name that is no key rejects the call, like every other error. `async` would do that too, and cost each call a promise.

  /** Stores a text, or what the codec makes of a value. */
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

  /** The key and its text, or what the codec makes of that; `value` is undefined if there is no such key. */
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

  /** Deletes one key. Whether there was such a key. */
  delete(key: KeyName, options?: DeleteOptions): Promise<boolean> {
    try {
      return this.key(key).delete(options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * A key with the type of its value: text, unless a codec says otherwise.
   *
   * @example
   * const config = store.key("config", json<Config>());
   */
  key(name: KeyName): Key<string>;
  key<Value>(name: KeyName, codec: Codec<Value>): Key<Value>;
  key(name: KeyName, codec: Codec<unknown> = text): Key<unknown> {
    return new Key(this.#core, this.#space, name, codec);
  }

  /**
   * All keys that begin with a text, or of another selection, as they are at one revision, in one array. For more than fit into
   * memory, see {@link list}.
   *
   * @example
   * for (const { key, value } of await store.getAll("services/")) …
   * const [newest] = await store.getAll("jobs/", { sortBy: "createRevision", descending: true, limit: 1 });
   */
  getAll(keys: KeySelection, options: ReadAllOptions & { readonly keysOnly: true }): Promise<Selected<undefined>>;
  getAll<Value>(
    keys: KeySelection,
    options: ReadAllOptions & { readonly codec: Codec<Value> },
  ): Promise<Selected<Value>>;
  getAll(keys: KeySelection, options?: ReadAllOptions): Promise<Selected<string>>;
  getAll(
    keys: KeySelection,
    options: ReadAllOptions & { readonly codec?: Codec<unknown> } = {},
  ): Promise<Selected<unknown>> {
    return readAll(this.#core, this.#space, keys, listCodec(options), options);
  }

  /** How many keys begin with a text, or are in another selection. */
  count(keys: KeySelection, options?: ReadOptions & GetOptions): Promise<number> {
    return readCount(this.#core, this.#space, keys, options);
  }

  /**
   * All keys that begin with a text, or of another selection, page by page, as they are at one revision. It reads on while a page is
   * being worked on, but not far.
   *
   * @example
   * for await (const page of store.list("big/")) for (const { key, value } of page) …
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
    return listPages(this.#core, this.#space, keys, listCodec(options), options);
  }

  /** All keys as {@link list} gives them, without pages: one entry after the other. */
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
    return listEntries(this.#core, this.#space, keys, listCodec(options), options);
  }

  /**
   * Writes any number of keys, a hundred or so at a time. If it fails, some are written and some are not: only a transaction writes
   * all or none.
   *
   * @example
   * await store.putAll({ "limits/users": "100", "limits/jobs": "7" });
   */
  putAll(values: NamedValues<string>, options?: PutAllOptions): Promise<AllWritten>;
  putAll<Value>(
    values: NamedValues<Value>,
    options: PutAllOptions & { readonly codec: Codec<Value> },
  ): Promise<AllWritten>;
  putAll<Value>(
    values: NamedValues<Value>,
    options: PutAllOptions & { readonly codec?: Codec<Value> } = {},
  ): Promise<AllWritten> {
    return putAll(this.#core, this.#space, values, options);
  }

  /** Deletes all keys of a selection: all that begin with a text, or a range. */
  deleteAll<Value>(
    keys: KeySelection,
    options: CallOptions & RemoveOptions & { readonly codec: Codec<Value> },
  ): Promise<Deleted<Value>>;
  deleteAll(keys: KeySelection, options?: CallOptions & RemoveOptions): Promise<Deleted>;
  async deleteAll(
    keys: KeySelection,
    options: CallOptions & RemoveOptions & { readonly codec?: Codec<unknown> } = {},
  ): Promise<Deleted<unknown>> {
    const selection = typeof keys === "string" ? { prefix: keys } : keys;
    const { results } = await this.txn()
      .then(remove(selection, { codec: text, ...options }))
      .commit(options);
    return results[0];
  }

  /** The changes of all keys that begin with a text, or of another selection, from now on or from a revision of the past. */
  watch(keys: KeySelection, options?: WatchOptions): Watch<string>;
  watch<Value>(keys: KeySelection, options: WatchOptions & { readonly codec: Codec<Value> }): Watch<Value>;
  watch(keys: KeySelection, options: WatchOptions & { readonly codec?: Codec<unknown> } = {}): Watch<unknown> {
    return new Watch(this.#core, this.#space, keys, options.codec ?? text, options);
  }

  /**
   * A copy of the keys in memory, which follows the store: a Map that always shows one revision, and says how old it is at most.
   *
   * @example
   * await using flags = await store.replica("flags/");
   * if (flags.get("flags/dark-mode") === "on") { … }
   */
  replica(keys: KeySelection, options?: ReplicaOptions): Promise<Replica<string>>;
  replica<Value>(
    keys: KeySelection,
    options: ReplicaOptions & { readonly codec: Codec<Value> },
  ): Promise<Replica<Value>>;
  replica(
    keys: KeySelection,
    options: ReplicaOptions & { readonly codec?: Codec<unknown> } = {},
  ): Promise<Replica<unknown>> {
    return openReplica(this.#core, this.#space, keys, options.codec ?? text, options);
  }

  /** A lease that is renewed until it is closed. */
  lease(options: LeaseOptions): Promise<Lease> {
    return grantLease(this.#core, options);
  }

  /** Begins a transaction. Nothing happens before its `commit()`. */
  txn(): Txn {
    return new Txn(this.#core.cluster, this.#space);
  }

  /** The part of the store whose keys begin with `prefix`, on the same connection. Its keys are named without the prefix. */
  namespace(prefix: KeyName): Store {
    return new Store(this.#core, this.#space.inner(prefix));
  }

  /**
   * Drops the history before `revision`, of all keys and not only of this namespace: older revisions cannot be read or watched any
   * more. Members do so by themselves if they are told to (--auto-compaction-retention).
   */
  async compact(revision: number, options: CallOptions = {}): Promise<void> {
    try {
      await this.#core.cluster.call(compact, { revision }, limitsOf(options));
    } catch (error) {
      throw atCaller(error, [options.signal]);
    }
  }

  /** Ends all calls, watches and leases of this client, its namespaces included. Leases are not revoked: they run out. */
  async close(): Promise<void> {
    this.#core.leases.close();
    this.#core.cluster.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** The store on a connection that there is already, as `quorate ctl` has one. Whoever has made the cluster closes it. */
export function storeOn(cluster: Cluster, namespace = "", bound?: Bound): Store {
  return new Store(coreOn(cluster, bound), new KeySpace(namespace));
}
