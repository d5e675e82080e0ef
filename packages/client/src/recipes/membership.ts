/**
 * Group membership and service discovery. Each process has the key `NAME/ID`, attached to its lease. Service instances
 * use the format of etcd's Go package `endpoints`, so gRPC's resolver for Go finds them too:
 *
 *     checkout/10.0.0.7:8080    {"Op":0,"Addr":"10.0.0.7:8080","Metadata":{"zone":"a"}}
 */

import { type Codec, json } from "../keys/codec.ts";
import { type Entry, isReadable } from "../keys/entry.ts";
import { CALL_OPTIONS, type CallOptions, type Duration, durationMs } from "../keys/options.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import type { Replica } from "../replica/replica.ts";
import type { Store } from "../store.ts";
import { showGetters } from "../visible-fields.ts";
import { Registration } from "./registration.ts";
import { isStateKey } from "./state-keys.ts";
import {
  LEASE_AND_CODEC_OPTIONS,
  pause,
  type SharedLeaseOptions,
  SIGNAL_OPTIONS,
  uniqueId,
  withWaitLimits,
} from "./timeouts-and-retries.ts";

/** The options of `joinGroup`. */
export interface JoinOptions<Data> extends SharedLeaseOptions, CallOptions {
  /** The member's ID. A second process with the same ID replaces the first. Default: a random ID. */
  readonly id?: string | undefined;
  /** The data that this member publishes. Default: null. */
  readonly data?: Data | undefined;
  /** The codec of `data`. Default: JSON. */
  readonly codec?: Codec<Data> | undefined;
}

/**
 * Adds this process to a group until the registration is closed or the process dies. If the lease expires during a
 * pause or a partition, the process rejoins automatically. It also rejoins if its key is deleted.
 *
 * @example
 * ```ts
 * await using me = await joinGroup(store, "workers", { data: { capacity: 4 } });
 * await me.update({ capacity: 2 });
 * ```
 */
export async function joinGroup<Data = null>(
  store: Store,
  name: string,
  options: JoinOptions<Data> = {},
): Promise<Registration<Data>> {
  checkOptions("joinGroup()", options, JOIN_OPTIONS);
  const { id = uniqueId(store), data = null as Data, codec = json<Data>(), signal, timeout } = options;
  const key = store.key(`${name}/${id}`, codec);
  return new Registration(store, id, key, data, options).begin({ signal, timeout });
}

/** The options of `watchGroup`. */
export interface WatchGroupOptions<Data> {
  /** The codec of the members' data. Default: JSON. */
  readonly codec?: Codec<Data> | undefined;
  /** Stops the updates. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Returns a live list of a group's members. The members of a group "workers/eu" are also members of "workers", with IDs
 * such as "eu/…".
 *
 * @example
 * ```ts
 * await using me = await joinGroup(store, "workers", { data: { capacity: 4 } });
 * await using workers = await watchGroup<{ capacity: number }>(store, "workers");
 * for (const [id, { capacity }] of workers.members) console.log(id, capacity);
 * ```
 */
export async function watchGroup<Data = unknown>(
  store: Store,
  name: string,
  options: WatchGroupOptions<Data> = {},
): Promise<Roster<Data>> {
  checkOptions("watchGroup()", options, WATCH_GROUP_OPTIONS);
  const { codec = json<Data>(), signal } = options;
  return new Roster(await store.namespace(`${name}/`).replica("", { codec, signal }));
}

/** One instance of a service. */
export interface Instance<Metadata = unknown> {
  /** The instance's network address, such as "10.0.0.7:8080". */
  readonly address: string;
  /** Any JSON value. Default: null. */
  readonly metadata?: Metadata | undefined;
}

/** The options of `registerService`: the instance's address and metadata, and its health check. */
export interface RegisterOptions<Metadata> extends Instance<Metadata>, SharedLeaseOptions, CallOptions {
  /** The instance's ID. Default: the address, so a process that restarts at the same address replaces its old entry. */
  readonly id?: string | undefined;
  /**
   * A health check. The instance is unlisted while it returns false, throws, or takes longer than `checkEvery`.
   * Default: none.
   */
  readonly check?: ((signal: AbortSignal) => boolean | Promise<boolean>) | undefined;
  /** The interval between health checks. Default: "5s". */
  readonly checkEvery?: Duration | undefined;
}

const JOIN_OPTIONS: OptionNames<JoinOptions<unknown>> = {
  ...CALL_OPTIONS,
  ...LEASE_AND_CODEC_OPTIONS,
  id: true,
  data: true,
};
const WATCH_GROUP_OPTIONS: OptionNames<WatchGroupOptions<unknown>> = { signal: true, codec: true };
const REGISTER_OPTIONS: OptionNames<RegisterOptions<unknown>> = {
  ...CALL_OPTIONS,
  lease: true,
  ttl: true,
  address: true,
  metadata: true,
  id: true,
  check: true,
  checkEvery: true,
};

const CHECK_EVERY = "5s";

/**
 * Registers this process as an instance of `service` until the registration is closed or the process dies. If the lease
 * expires during a pause or a partition, the process registers again automatically. It also registers again if its
 * entry is deleted, so deregister with `list(false)` or `close()`.
 *
 * @example
 * ```ts
 * await using me = await registerService(store, "checkout", { address: "10.0.0.7:8080", check: () => true });
 * ```
 */
export async function registerService<Metadata>(
  store: Store,
  service: string,
  options: RegisterOptions<Metadata>,
): Promise<Registration<Instance<Metadata>>> {
  checkOptions("registerService()", options, REGISTER_OPTIONS);
  const { address, metadata, id = address, check, checkEvery = CHECK_EVERY, signal, timeout } = options;
  const everyMs = durationMs(checkEvery, "checkEvery");
  const key = store.key(`${service}/${id}`, endpoint as Codec<Instance<Metadata>>);
  const registration = new Registration(store, id, key, { address, metadata }, options);
  if (check === undefined) return registration.begin({ signal, timeout });
  const { closing } = registration;
  const isHealthy = (): Promise<boolean> =>
    withWaitLimits(store, { timeout: everyMs }, [closing], async (given) => await check(given)).catch(() => false);
  await registration.begin({ signal, timeout }, await isHealthy());
  const watchOver = async (): Promise<void> => {
    for (;;) {
      await pause(store, everyMs, closing);
      const isFine = await isHealthy();
      if (closing.aborted) return;
      registration.checked(isFine);
    }
  };
  void watchOver();
  return registration;
}

/**
 * Returns a live list of a service's healthy instances.
 *
 * @example
 * ```ts
 * await using checkout = await watchService(store, "checkout");
 * console.log([...checkout.members.values()].map(({ address }) => address));
 * ```
 */
export async function watchService<Metadata = unknown>(
  store: Store,
  service: string,
  options: { readonly signal?: AbortSignal | undefined } = {},
): Promise<Roster<Instance<Metadata>>> {
  checkOptions("watchService()", options, SIGNAL_OPTIONS);
  const { signal } = options;
  const codec = endpoint as Codec<Instance<Metadata>>;
  return new Roster(await store.namespace(`${service}/`).replica("", { codec, signal }));
}

/**
 * The codec of a service instance, in the JSON format of etcd's Go package `endpoints`. `Op` is always 0 ("add"); the
 * Go package inherited that field from an older gRPC API.
 */
const endpoint: Codec<Instance> = {
  encode({ address, metadata = null }) {
    if (typeof address !== "string" || address === "") throw new TypeError("an instance needs an address");
    return Buffer.from(JSON.stringify({ Op: 0, Addr: address, Metadata: metadata }), "utf8");
  },
  decode(stored) {
    const { Addr, Metadata } = JSON.parse(Buffer.from(stored).toString("utf8"));
    if (typeof Addr !== "string") throw new TypeError("this is not an endpoint record");
    return { address: Addr, metadata: Metadata };
  },
};

/** The changes to a group or service since the previous iteration of `changes()`. Each ID is in at most one list. */
export interface RosterChange<Value> {
  readonly revision: number;
  /** All members at this revision. */
  readonly members: ReadonlyMap<string, Value>;
  readonly joined: readonly string[];
  /** The members whose data has changed. */
  readonly updated: readonly string[];
  readonly left: readonly string[];
}

/**
 * A live list of members, always consistent at one revision. Created by `watchGroup` and `watchService`. A copy, as
 * from structuredClone, has its `members` and `revision` at that moment.
 */
export class Roster<Value> {
  readonly #replica: Replica<Value>;
  /** The cached list of group members, rebuilt on first access after a change. */
  #members: { readonly revision: number; readonly entries: ReadonlyMap<string, Entry<Value>> } | null = null;

  /** @internal */
  constructor(replica: Replica<Value>) {
    this.#replica = replica;
    showGetters<Roster<Value>>(this, "members", "revision");
  }

  /** A snapshot of the members by ID, in join order. Members whose data cannot be decoded are omitted. */
  get members(): ReadonlyMap<string, Value> {
    return valuesOf(this.#entries);
  }

  /** The store revision of `members`. */
  get revision(): number {
    return this.#replica.revision;
  }

  /** An upper bound on the list's staleness, in milliseconds. It grows while the store is unreachable. */
  get staleness(): number {
    return this.#replica.staleness;
  }

  /**
   * Yields joins, updates and departures, starting with the current members. A member that leaves and rejoins between
   * two iterations is not reported.
   *
   * @example
   * ```ts
   * await using workers = await watchGroup(store, "workers");
   * for await (const { members, joined, left } of workers.changes()) {
   *   console.log(members.size, "workers; new:", joined, "gone:", left);
   *   break;
   * }
   * ```
   */
  async *changes(): AsyncGenerator<RosterChange<Value>, void, undefined> {
    const changes = this.#replica.changes();
    try {
      let before: ReadonlyMap<string, Entry<Value>> = new Map();
      for (let isFirst = true; ; isFirst = false) {
        const { revision } = this;
        const entries = this.#entries;
        const joined = [...entries.keys()].filter((id) => !before.has(id));
        const left = [...before.keys()].filter((id) => !entries.has(id));
        const updated = [...entries.keys()].filter(
          (id) => before.has(id) && !isSame(entries.get(id)!, before.get(id)!),
        );
        before = entries;
        const isChange = joined.length + left.length + updated.length > 0;
        if (isFirst || isChange) yield { revision, members: valuesOf(entries), joined, updated, left };
        if ((await changes.next()).done) return;
      }
    } finally {
      await changes.return?.();
    }
  }

  /** Resolves when the list reflects every registration made before this call. */
  sync(options?: CallOptions): Promise<void> {
    return this.#replica.sync(options);
  }

  /** Stops the updates and finishes `changes()` iterators. The list keeps its contents. */
  close(): void {
    this.#replica.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#replica[Symbol.asyncDispose]();
  }

  /** Returns the revision, and the members as an object, because JSON has no maps. */
  toJSON(): object {
    return { members: Object.fromEntries(this.members), revision: this.revision };
  }

  get #entries(): ReadonlyMap<string, Entry<Value>> {
    const { revision } = this.#replica;
    if (this.#members?.revision !== revision) {
      const entries = [...this.#replica.keys()].map((id): [string, Entry<Value>] => [id, this.#replica.entry(id)!]);
      entries.sort(([, a], [, b]) => a.createRevision - b.createRevision);
      this.#members = {
        revision,
        entries: new Map(entries.filter(([id, entry]) => !isStateKey(id) && isReadable(entry))),
      };
    }
    return this.#members!.entries;
  }
}

function valuesOf<Value>(entries: ReadonlyMap<string, Entry<Value>>): ReadonlyMap<string, Value> {
  return new Map([...entries].map(([id, entry]) => [id, entry.value]));
}

function isSame(a: Entry<unknown>, b: Entry<unknown>): boolean {
  return a === b || Buffer.compare(a.bytes, b.bytes) === 0;
}
