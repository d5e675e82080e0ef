/**
 * Processes that know of each other: the members of a group, and the instances of a service. Each has the key `NAME/ID`, which lives
 * by its lease. Instances have the format of etcd's Go package `endpoints`, so that gRPC's resolver for Go finds the services too:
 *
 *     checkout/10.0.0.7:8080    {"Op":0,"Addr":"10.0.0.7:8080","Metadata":{"zone":"a"}}
 */
import { type Codec, json } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { type CallOptions, type Duration, durationMs } from "../keys/options.ts";
import type { Replica } from "../replica/replica.ts";
import type { Store } from "../store.ts";
import { Registration } from "./registration.ts";
import { pause, type SharedLeaseOptions, uniqueId, withWaitLimits } from "./timeouts-and-retries.ts";

export interface JoinOptions<Data> extends SharedLeaseOptions, CallOptions {
  /** What the others know this process by. A second process with the same id takes the place of the first. Default: a new one. */
  readonly id?: string | undefined;
  /** What the others should know of it. Default: null. */
  readonly data?: Data | undefined;
  /** How the data is stored. Default: as JSON. */
  readonly codec?: Codec<Data> | undefined;
}

/**
 * Makes this process a member of a group until it is closed, or dies. A member that was taken for dead, because it was paused or cut
 * off, joins again by itself.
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
 * The members of a group, kept up to date.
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

/** One process that serves. */
export interface Instance<Metadata = unknown> {
  /** Such as "10.0.0.7:8080". */
  readonly address: string;
  /** Whatever has a JSON. Default: null. */
  readonly metadata?: Metadata | undefined;
}

export interface RegisterOptions<Metadata> extends Instance<Metadata>, SharedLeaseOptions, CallOptions {
  /** Default: the address. A process that starts again at the same one takes the place of the old entry. */
  readonly id?: string | undefined;
  /**
   * Whether this process can serve. It is taken off the list while this gives false, throws, or takes longer than `checkEvery`.
   * Default: it can while it lives.
   */
  readonly check?: ((signal: AbortSignal) => boolean | Promise<boolean>) | undefined;
  /** The time between two checks. Default: "5s". */
  readonly checkEvery?: Duration | undefined;
}

const CHECK_EVERY = "5s";

/**
 * Lets others find this process until it is closed, or dies. If it was taken for dead, because it was paused or cut off, it is
 * registered again by itself.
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
 * The instances of a service that can serve now, kept up to date.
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

/** `Op` is always 0, "add": etcd's Go package has it from an older gRPC. */
const endpoint: Codec<Instance> = {
  encode({ address, metadata = null }) {
    if (typeof address !== "string" || address === "") throw new TypeError("an instance needs an address");
    return Buffer.from(JSON.stringify({ Op: 0, Addr: address, Metadata: metadata }), "utf8");
  },
  decode(stored) {
    const { Addr, Metadata } = JSON.parse(Buffer.from(stored).toString("utf8"));
    if (typeof Addr !== "string") throw new TypeError("this is no endpoint");
    return { address: Addr, metadata: Metadata };
  },
};

/** What has changed since the loop last asked. Each id is in one of the lists at most. */
export interface RosterChange<Value> {
  readonly revision: number;
  /** Everybody who is there at this revision. */
  readonly members: ReadonlyMap<string, Value>;
  readonly joined: readonly string[];
  /** Those who say something else of themselves. */
  readonly updated: readonly string[];
  readonly left: readonly string[];
}

/** Who is there, always as it was at one revision: a list of processes that follows the store. Made by `watchGroup` and `watchService`. */
export class Roster<Value> {
  readonly #replica: Replica<Value>;
  /** Made when it is first asked for after a change. */
  #members: { readonly revision: number; readonly entries: ReadonlyMap<string, Entry<Value>> } | null = null;

  /** @internal */
  constructor(replica: Replica<Value>) {
    this.#replica = replica;
  }

  /**
   * Everybody who is there, by id, in the order in which they came. The map stays as it is: ask again to see changes. Who says
   * something of himself that cannot be read is left out.
   */
  get members(): ReadonlyMap<string, Value> {
    return valuesOf(this.#entries);
  }

  /** The store's revision that `members` shows. */
  get revision(): number {
    return this.#replica.revision;
  }

  /** How old what is shown is at most, in milliseconds. It grows while the store cannot be asked. */
  get staleness(): number {
    return this.#replica.staleness;
  }

  /**
   * Tells who comes and goes, beginning with those who are there. A process that comes back before it was missed is no change.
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

  /** Resolves when everybody is shown who was registered before this call. */
  sync(options?: CallOptions): Promise<void> {
    return this.#replica.sync(options);
  }

  /** The list stays as it is. Loops over `changes()` end. */
  close(): void {
    this.#replica.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#replica[Symbol.asyncDispose]();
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

function isReadable(entry: Entry<unknown>): boolean {
  try {
    entry.value;
    return true;
  } catch {
    return false;
  }
}
