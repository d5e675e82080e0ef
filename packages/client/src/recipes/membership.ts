/**
 * Group membership and service discovery. Each process has the key `NAME/ID`, attached to its lease. Service instances
 * use the format of etcd's Go package `endpoints`, so gRPC's resolver for Go finds them too:
 *
 *     checkout/10.0.0.7:8080    {"Op":0,"Addr":"10.0.0.7:8080","Metadata":{"zone":"a"}}
 */

import { type Codec, json } from "../keys/codec.ts";
import { type Entry, isReadable } from "../keys/entry.ts";
import { type CallOptions, type Duration, durationMs } from "../keys/options.ts";
import type { Replica } from "../replica/replica.ts";
import type { Store } from "../store.ts";
import { showGetters } from "../visible-fields.ts";
import { Registration } from "./registration.ts";
import { pause, type SharedLeaseOptions, uniqueId, withWaitLimits } from "./timeouts-and-retries.ts";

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
 * pause or a partition, the process rejoins automatically.
 *
 * @example
 * await using me = await joinGroup(store, "workers", { data: { capacity: 4 } });
 * await me.update({ capacity: 2 });
 */
export async function joinGroup<Data = null>(
  store: Store,
  name: string,
  options: JoinOptions<Data> = {},
): Promise<Registration<Data>> {
  const { id = uniqueId(store), data = null as Data, codec = json<Data>(), signal, timeout } = options;
  const key = store.key(`${name}/${id}`, codec);
  return new Registration(store, id, key, data, options).begin({ signal, timeout });
}

export interface WatchGroupOptions<Data> {
  readonly codec?: Codec<Data> | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Returns a live list of a group's members.
 *
 * @example
 * await using workers = await watchGroup<{ capacity: number }>(store, "workers");
 * for (const [id, { capacity }] of workers.members) console.log(id, capacity);
 */
export async function watchGroup<Data = unknown>(
  store: Store,
  name: string,
  { codec = json<Data>(), signal }: WatchGroupOptions<Data> = {},
): Promise<Roster<Data>> {
  return new Roster(await store.namespace(`${name}/`).replica("", { codec, signal }));
}

/** One instance of a service. */
export interface Instance<Metadata = unknown> {
  /** The instance's network address, such as "10.0.0.7:8080". */
  readonly address: string;
  /** Any JSON value. Default: null. */
  readonly metadata?: Metadata | undefined;
}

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

const CHECK_EVERY = "5s";

/**
 * Registers this process as an instance of `service` until the registration is closed or the process dies. If the lease
 * expires during a pause or a partition, the process registers again automatically.
 *
 * @example
 * await using me = await registerService(store, "checkout", { address: "10.0.0.7:8080", check: () => queue.length < 100 });
 */
export async function registerService<Metadata>(
  store: Store,
  service: string,
  options: RegisterOptions<Metadata>,
): Promise<Registration<Instance<Metadata>>> {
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
 * await using checkout = await watchService(store, "checkout");
 * const addresses = [...checkout.members.values()].map(({ address }) => address);
 */
export async function watchService<Metadata = unknown>(
  store: Store,
  service: string,
  { signal }: { readonly signal?: AbortSignal | undefined } = {},
): Promise<Roster<Instance<Metadata>>> {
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

/** The changes since the previous iteration. Each ID is in at most one list. */
export interface RosterChange<Value> {
  readonly revision: number;
  /** All members at this revision. */
  readonly members: ReadonlyMap<string, Value>;
  readonly joined: readonly string[];
  /** The members whose data has changed. */
  readonly updated: readonly string[];
  readonly left: readonly string[];
}

/** A live list of members, always consistent at one revision. Created by `watchGroup` and `watchService`. */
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
   * for await (const { members, left } of workers.changes()) share(work, [...members.keys()]);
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
      this.#members = { revision, entries: new Map(entries.filter(([, entry]) => isReadable(entry))) };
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
