/**
 * An in-memory replica of a key range, updated by a watch. It applies all changes of a revision atomically, so it is
 * always consistent at one revision.
 *
 * The replica measures its staleness with periodic linearizable reads. Each read returns a revision that covers all
 * writes acknowledged before the read began. Once the watch reaches that revision, the replica is known to be current
 * as of the start of the read. Asking the member how stale it is would not work, since a member may lag without knowing
 * it.
 */

import type { Event as EventMessage } from "@quorate/api/messages";
import type { Timer } from "@quorate/platform";
import { type Abortable, listen, stopListening, Wait } from "../cluster/abortable-wait.ts";
import type { CallLimits } from "../cluster/unary-call.ts";
import type { ClientCore } from "../core.ts";
import { ClosedError } from "../errors.ts";
import type { Codec } from "../keys/codec.ts";
import {
  checkInvalidValueHandler,
  type Entry,
  type InvalidValueHandler,
  isReadable,
  reportInvalid,
} from "../keys/entry.ts";
import type { ByteRange, KeySelection, KeySpace } from "../keys/key-space.ts";
import {
  atCaller,
  boundOf,
  CALL_OPTIONS,
  type CallOptions,
  checkSignal,
  type Duration,
  durationMs,
  limitsOf,
} from "../keys/options.ts";
import { checkOptions } from "../keys/unknown-options.ts";
import { INSPECT } from "../visible-fields.ts";
import { type Changes, Feed, type FeedReceiver } from "../watch/resyncing-feed.ts";
import { readFromStore } from "../watch/store-identity.ts";
import { Backlog, eventOf, type PutEvent, Reader, type WatchEvent } from "../watch/watch.ts";

/** The options of `store.replica`. */
export interface ReplicaOptions {
  /**
   * A signal that closes the replica when it is aborted. If the replica is still loading then, `store.replica` rejects
   * with the signal's reason.
   */
  readonly signal?: AbortSignal | undefined;
  /**
   * How often to check that the replica is up to date. In a healthy cluster, `staleness` barely exceeds this. Changes
   * arrive immediately regardless. Default: "5s", or half of `maxAge` if less, but at least "250ms".
   */
  readonly checkEvery?: Duration | undefined;
  /**
   * Fail over from a member whose data may be older than this. If no other member is available, `staleness` grows.
   * Default: the client's `maxAge`, if any.
   */
  readonly maxAge?: Duration | undefined;
  /** Open at this revision or later, or fail with OUT_OF_RANGE. Default: the client's `minReadRevision`, if any. */
  readonly minReadRevision?: number | undefined;
  /**
   * Receives each value that the codec cannot decode. The replica then keeps the key's last valid entry, or lacks the
   * key if it has seen none. Default: reading such a value throws CodecError.
   */
  readonly onInvalid?: InvalidValueHandler | undefined;
  /**
   * Called with each change as it is applied, from the first listing on. Unlike `changes()`, it skips none.
   *
   * @internal
   */
  readonly onApplied?: ((event: WatchEvent<unknown>) => void) | undefined;
}

const CHECK_EVERY_MS = 5_000;
const CHECK_EVERY_MS_MIN = 250;

/** A revision that the replica has to reach. */
interface Goal {
  /**
   * The revision that the replica must reach. It is Infinity if the store was restored or recreated and the replica has
   * not reloaded its keys yet.
   */
  revision: number;
  /** Called with null when the revision is reached, or with an error. */
  finish(error: unknown): void;
}

/**
 * The base class of a replica. structuredClone and deep equality read only the contents of a real Map, so the decoded
 * values are also kept in one. Its type omits Map's methods for writing.
 */
const MapOfValues: new () => object = Map;

/**
 * A read-only Map of keys and values that follows the store. Reads never block. Keys exclude the client's namespace and
 * are unordered. Reading an undecodable value throws CodecError, unless the replica has the option `onInvalid`.
 *
 * A replica resyncs automatically after a compaction. It holds all its keys and values in memory, both raw and decoded,
 * plus about 850 bytes per key. structuredClone copies its decodable values into a Map, and JSON.stringify writes them
 * as an object.
 *
 * @example
 * ```ts
 * await store.put("flags/dark-mode", "on");
 * await using flags = await store.replica("flags/");
 * console.log(flags.get("flags/dark-mode"), "at most", flags.staleness, "ms stale");
 * ```
 */
export class Replica<Value = string> extends MapOfValues implements ReadonlyMap<string, Value> {
  readonly #core: ClientCore;
  readonly #keys: ByteRange;
  readonly #space: KeySpace;
  readonly #codec: Codec<Value>;
  readonly #onInvalid: InvalidValueHandler | undefined;
  readonly #onApplied: ReplicaOptions["onApplied"];
  readonly #signal: AbortSignal | undefined;
  readonly #checkEveryMs: number;
  readonly #feed: Feed;
  readonly #backlog: Backlog = new Backlog();
  readonly #entries: Map<string, PutEvent<Value>> = new Map();
  readonly #readers: Map<Reader<readonly WatchEvent<Value>[]>, PendingChanges<Value>> = new Map();
  readonly #goals: Set<Goal> = new Set();
  readonly #opened: (error: unknown) => void;
  #timer: Timer | null = null;
  #isChecking = false;
  #isOpen = false;
  #revision = 0;
  #changedRevision = 0;
  #listedRevision = 0;
  /**
   * The number of times that the replica has read its whole key range. Between two such reads, the store may have been
   * restored or recreated.
   */
  #listings = 0;
  /** The replica contains every write acknowledged before this monotonic time. */
  #freshMs: number;
  #end: { readonly reason: unknown } | null = null;

  /**
   * `opened` is called with null when the initial listing is complete, or with its error.
   *
   * @internal
   */
  constructor(
    core: ClientCore,
    space: KeySpace,
    selection: KeySelection,
    codec: Codec<Value>,
    options: ReplicaOptions,
    opened: (error: unknown) => void,
  ) {
    super();
    const bound = boundOf(options, core.bound);
    const halfAgeMs = Math.max((bound?.maxAgeMs ?? Number.POSITIVE_INFINITY) / 2, CHECK_EVERY_MS_MIN);
    const { signal, checkEvery = Math.min(CHECK_EVERY_MS, halfAgeMs) } = options;
    checkInvalidValueHandler(options.onInvalid);
    checkSignal(signal);
    this.#core = core;
    this.#space = space;
    this.#codec = codec;
    this.#keys = space.range(selection);
    this.#onInvalid = options.onInvalid;
    this.#onApplied = options.onApplied;
    this.#signal = signal;
    this.#checkEveryMs = durationMs(checkEvery, "checkEvery");
    this.#opened = opened;
    this.#freshMs = core.cluster.platform.clock.monotonicMs();
    if (signal !== undefined) listen(signal, this.#waiting);
    const receiver: FeedReceiver = {
      changed: (changes) => this.#changed(changes),
      progressed: (revision, isListed) => this.#progressed(revision, isListed),
      failed: (error) => this.#finish(error),
    };
    this.#feed = new Feed(core, this.#keys, { from: 0, resync: "from nothing", bound }, receiver);
    if (signal?.aborted) this.#finish(signal.reason);
  }

  /** The store revision of the replica. It decreases only if the store is restored from a backup. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * The revision of the last change that the replica knows of. The replica does not know of deletions that happened
   * before it last read its whole key range.
   *
   * @internal
   */
  get changedRevision(): number {
    return this.#changedRevision;
  }

  /**
   * The revision at which the whole key range was last read. All later changes are known.
   *
   * @internal
   */
  get listedRevision(): number {
    return this.#listedRevision;
  }

  /**
   * An upper bound on staleness, in milliseconds: the replica contains every write acknowledged longer ago. It grows
   * while the cluster is unreachable, and after the replica is closed. Behind etcd's gRPC proxy, it also grows while
   * the replica's keys do not change.
   */
  get staleness(): number {
    return Math.ceil(this.#core.cluster.platform.clock.monotonicMs() - this.#freshMs);
  }

  get size(): number {
    return this.#entries.size;
  }

  get(key: string): Value | undefined {
    return this.#entries.get(key)?.value;
  }

  has(key: string): boolean {
    return this.#entries.has(key);
  }

  /** Returns the value with its revisions and lease. */
  entry(key: string): Entry<Value> | undefined {
    return this.#entries.get(key) as Entry<Value> | undefined;
  }

  *keys(): Generator<string, undefined, undefined> {
    yield* this.#entries.keys();
  }

  *values(): Generator<Value, undefined, undefined> {
    for (const entry of this.#entries.values()) yield entry.value as Value;
  }

  *entries(): Generator<[string, Value], undefined, undefined> {
    for (const [key, entry] of this.#entries) yield [key, entry.value as Value];
  }

  [Symbol.iterator](): Generator<[string, Value], undefined, undefined> {
    return this.entries();
  }

  forEach(call: (value: Value, key: string, map: ReadonlyMap<string, Value>) => void, thisArg?: unknown): void {
    for (const [key, value] of this.entries()) call.call(thisArg, value, key, this);
  }

  /**
   * Yields the changes since the previous iteration, starting now. Changes are coalesced: a slow consumer gets only the
   * latest change of each key.
   *
   * @example
   * ```ts
   * await using flags = await store.replica("flags/");
   * const changes = flags.changes();
   * await store.put("flags/dark-mode", "off");
   * for await (const events of changes) {
   *   for (const { key, value } of events) console.log(key, "is now", value); // undefined: the key is gone
   *   break;
   * }
   * ```
   */
  changes(): AsyncIterableIterator<readonly WatchEvent<Value>[]> {
    const pending = new PendingChanges<Value>();
    const reader: Reader<readonly WatchEvent<Value>[]> = new Reader({
      take: () => pending.take(),
      close: () => this.#readers.delete(reader),
    });
    if (this.#end === null) this.#readers.set(reader, pending);
    else reader.end(this.#end.reason);
    return reader;
  }

  /** Resolves when the replica contains every write acknowledged before this call, including this client's. */
  async sync(options: CallOptions = {}): Promise<void> {
    checkOptions("sync()", options, CALL_OPTIONS);
    const { clock, timers } = this.#core.cluster.platform;
    const limits = limitsOf(options);
    const startedMs = clock.monotonicMs();
    const revision = await this.#readRevision(limits);
    const { signal, timeoutMs = this.#core.cluster.timeoutMs } = limits;
    const left = { signal, timeoutMs: timeoutMs - (clock.monotonicMs() - startedMs) };
    const wait = new Wait(timers, left, () =>
      goal.revision === Number.POSITIVE_INFINITY
        ? `the replica still shows revision ${this.#revision} of a store that was replaced`
        : `the replica is at revision ${this.#revision}, and has to reach ${goal.revision}`,
    );
    const goal: Goal = { revision, finish: (error) => wait.end(error) };
    try {
      this.#aim(goal);
      await wait.promise;
    } finally {
      this.#goals.delete(goal);
    }
  }

  /** Returns the keys and values as an object, without those that cannot be decoded. */
  toJSON(): object {
    return Object.fromEntries(Map.prototype.entries.call(this));
  }

  /** Stops the updates and finishes `changes()` iterators. The replica keeps its contents. */
  close(): void {
    this.#finish(undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  #changed(changes: Changes): void {
    this.#backlog.push(changes);
    for (let batch = this.#backlog.takeRevision(); batch !== undefined; batch = this.#backlog.takeRevision()) {
      for (const message of batch.events) this.#apply(eventOf(this.#space, this.#codec, withOwnValue(message)));
      this.#moveTo(batch.revision);
    }
    for (const reader of this.#readers.keys()) reader.wake();
  }

  #apply(event: WatchEvent<Value>): void {
    if (this.#onInvalid !== undefined && !isReadable(event)) {
      reportInvalid(event, this.#codec, this.#onInvalid);
      return;
    }

    const { key } = event;
    this.#changedRevision = Math.max(this.#changedRevision, event.revision);
    const existed = this.#entries.has(key);
    for (const pending of this.#readers.values()) pending.add(event, existed);
    if (event.type === "put") this.#entries.set(key, event);
    else this.#entries.delete(key);
    if (event.type === "put" && isReadable(event)) Map.prototype.set.call(this, key, event.value);
    else Map.prototype.delete.call(this, key);
    this.#onApplied?.(event);
  }

  #progressed(revision: number, isListed: boolean): void {
    this.#moveTo(revision);
    if (isListed) {
      this.#listedRevision = revision;
      this.#listings++;
      for (const goal of this.#goals) void this.#renew(goal);
    }
    if (this.#isOpen) return;
    this.#isOpen = true;
    this.#opened(null);
    this.#wait();
  }

  #moveTo(revision: number): void {
    this.#revision = revision;
    // The revision decreases if the store was restored from a backup.
    this.#changedRevision = Math.min(this.#changedRevision, revision);
    for (const goal of this.#goals) {
      if (goal.revision > revision) continue;
      this.#goals.delete(goal);
      goal.finish(null);
    }
  }

  /**
   * Registers a revision that the replica has to reach. Also requests a watch progress notification, in case no event
   * at that revision arrives.
   */
  #aim(goal: Goal): void {
    if (this.#end !== null) goal.finish(this.#end.reason ?? closed());
    else if (goal.revision <= this.#revision) goal.finish(null);
    else {
      this.#goals.add(goal);
      this.#feed.askProgress();
    }
  }

  /**
   * Updates `goal` (a revision that the replica must reach) with the store's current revision. This is needed after the
   * replica reloads its keys, because the store may have been restored or recreated with different revisions.
   */
  async #renew(goal: Goal): Promise<void> {
    this.#goals.delete(goal);
    try {
      goal.revision = await this.#readRevision({});
      this.#aim(goal);
    } catch (error) {
      goal.finish(error);
    }
  }

  #wait(): void {
    this.#timer = this.#core.cluster.platform.timers.after(this.#checkEveryMs, () => {
      this.#wait();
      if (this.#isChecking) this.#feed.askProgress();
      else void this.#check();
    });
  }

  /** Measures the replica's staleness. */
  async #check(): Promise<void> {
    this.#isChecking = true;
    const askedMs = this.#core.cluster.platform.clock.monotonicMs();
    const finish = (error: unknown): void => {
      this.#goals.delete(goal);
      this.#isChecking = false;
      if (error === null) this.#freshMs = askedMs;
    };
    const goal: Goal = { revision: 0, finish };
    // After a failed check, `staleness` keeps growing.
    await this.#renew(goal);
  }

  /**
   * Returns the store's current revision, using a linearizable read. Returns Infinity if the store was restored or
   * recreated and the replica has not reloaded its keys yet.
   */
  async #readRevision(limits: CallLimits): Promise<number> {
    for (;;) {
      const shown = this.#revision;
      const listings = this.#listings;
      const { header } = await readFromStore(this.#core.cluster, { key: this.#keys.key, keysOnly: true }, limits);
      if (listings !== this.#listings) continue;
      const { revision } = header;
      return revision < shown || !this.#feed.isIn(header) ? Number.POSITIVE_INFINITY : revision;
    }
  }

  readonly #waiting: Abortable = { aborted: (reason) => this.#finish(reason) };

  #finish(reason: unknown): void {
    if (this.#end !== null) return;
    this.#end = { reason };
    stopListening(this.#signal, this.#waiting);
    this.#timer?.cancel();
    this.#feed.close();
    if (!this.#isOpen) this.#opened(reason ?? closed());
    for (const goal of this.#goals) goal.finish(reason ?? closed());
    for (const reader of this.#readers.keys()) reader.end(reason);
    this.#readers.clear();
  }
}

Object.defineProperties(Replica.prototype, {
  // Libraries such as Lodash copy a Map with `new map.constructor()`.
  constructor: { value: Map },
  set: { value: undefined },
  delete: { value: undefined },
  clear: { value: undefined },
  // Values may be secrets, so console.log shows only the keys. `new Map(replica)` shows both.
  [INSPECT]: {
    value(this: Map<string, unknown>): object {
      return { keys: [...this.keys()], revision: (this as Partial<Replica>).revision };
    },
  },
});

/** Resolves with the replica once the initial listing is complete. */
export async function openReplica<Value>(
  core: ClientCore,
  space: KeySpace,
  selection: KeySelection,
  codec: Codec<Value>,
  options: ReplicaOptions,
): Promise<Replica<Value>> {
  try {
    return await new Promise((resolve, reject) => {
      const replica = new Replica(core, space, selection, codec, options, (error) => {
        if (error === null) resolve(replica);
        else reject(error);
      });
    });
  } catch (error) {
    throw atCaller(error, [options.signal]);
  }
}

/**
 * Returns the event with its value copied into a separate buffer. Node allocates small Buffers from shared 8 KiB
 * blocks. Without the copy, keeping one value would keep its whole block in memory.
 */
function withOwnValue(event: EventMessage): EventMessage {
  const kv = event.kv!;
  const value = Buffer.allocUnsafeSlow(kv.value.length);
  value.set(kv.value);
  return { ...event, kv: { ...kv, value } };
}

function closed(): ClosedError {
  return new ClosedError("the replica was closed");
}

interface Pending<Value> {
  readonly event: WatchEvent<Value>;
  /** True if the consumer has seen the key, so that the consumer must be notified if the key is deleted. */
  readonly wasKnown: boolean;
}

/**
 * The changes that a consumer of `changes()` has not read yet, with only the latest change of each key. Even if the
 * consumer stops reading, this holds at most one entry for each key that exists or that the consumer has seen.
 */
class PendingChanges<Value> {
  #changes: Map<string, Pending<Value>> = new Map();

  /** `existed` is true if the key existed before this change. */
  add(event: WatchEvent<Value>, existed: boolean): void {
    const before = this.#changes.get(event.key);
    const wasKnown = before?.wasKnown ?? existed;
    // Delete first, so that the Map is ordered by latest change.
    if (before !== undefined) this.#changes.delete(event.key);
    if (event.type === "put" || wasKnown) this.#changes.set(event.key, { event, wasKnown });
  }

  take(): readonly WatchEvent<Value>[] | undefined {
    if (this.#changes.size === 0) return undefined;
    const changes = this.#changes;
    this.#changes = new Map();
    return Array.from(changes.values(), ({ event }) => event);
  }
}
