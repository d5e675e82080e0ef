/**
 * A copy of some keys in memory, which follows the store by a watch. It takes in all changes of a revision at once, so it always
 * shows the keys as they were at one revision.
 *
 * How old that is at most is found out by linearizable reads: each tells a revision that covers all that was acknowledged before the
 * read began. Once the watch has passed that revision, the replica shows all of it. What members say of themselves would not do,
 * since a member may be behind without knowing.
 */
import type { Event as EventMessage } from "@quorate/api/messages";
import type { Timer } from "@quorate/platform";
import { type Abortable, listen, stopListening, Wait } from "../cluster/abortable-wait.ts";
import { range } from "../cluster/rpc-methods.ts";
import type { CallLimits } from "../cluster/unary-call.ts";
import type { ClientCore } from "../core.ts";
import { ClosedError } from "../errors.ts";
import type { Codec } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import type { ByteRange, KeySelection, KeySpace } from "../keys/key-space.ts";
import {
  atCaller,
  boundOf,
  type CallOptions,
  checkSignal,
  type Duration,
  durationMs,
  limitsOf,
} from "../keys/options.ts";
import { type Changes, Feed, type FeedReceiver } from "../watch/resyncing-feed.ts";
import { Backlog, type Event, eventOf, type PutEvent, Reader, type WatchEvent } from "../watch/watch.ts";

export interface ReplicaOptions {
  /** Closes the replica. If it is not there yet, `store.replica` rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /**
   * How often to ask the cluster whether the replica is up to date. While all is well, `staleness` is hardly more than this. Changes
   * arrive at once in any case. Default: "5s", or half of `maxAge` if that is less, but "250ms" at least.
   */
  readonly checkEvery?: Duration | undefined;
  /** Leave a member that may be older than this. While there is no other, `staleness` tells. Default: the client's, if it has one. */
  readonly maxAge?: Duration | undefined;
  /** Open at this revision or a later one, or fail with OUT_OF_RANGE. Default: the client's, if it has one. */
  readonly minReadRevision?: number | undefined;
}

const CHECK_EVERY_MS = 5_000;
const CHECK_EVERY_MS_MIN = 250;

/** A revision that the replica has to reach. */
interface Goal {
  /** Infinity while the replica shows another store than there is. */
  revision: number;
  /** Null once it is reached. */
  finish(error: unknown): void;
}

/**
 * The keys and values, as a Map that only the store changes. Reading never waits. Keys are named without the client's namespace, and
 * come in no particular order. Reading a value that is not what the codec expects throws CodecError.
 *
 * @example
 * await using flags = await store.replica("flags/");
 * if (flags.get("flags/dark-mode") === "on") { … }
 */
export class Replica<Value = string> implements ReadonlyMap<string, Value> {
  readonly #core: ClientCore;
  readonly #keys: ByteRange;
  readonly #space: KeySpace;
  readonly #codec: Codec<Value>;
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
  /** How many times the keys were listed; each time, another store may have taken the place of the one before. */
  #listings = 0;
  /** Everything that was acknowledged before this time is shown. */
  #freshMs: number;
  #end: { readonly reason: unknown } | null = null;

  /**
   * `opened` is called when everything is there, or with the error that prevented it.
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
    const bound = boundOf(options, core.bound);
    const halfAgeMs = Math.max((bound?.maxAgeMs ?? Number.POSITIVE_INFINITY) / 2, CHECK_EVERY_MS_MIN);
    const { signal, checkEvery = Math.min(CHECK_EVERY_MS, halfAgeMs) } = options;
    checkSignal(signal);
    this.#core = core;
    this.#space = space;
    this.#codec = codec;
    this.#keys = space.range(selection);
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

  /** The store's revision that is shown. It only goes back if the store was restored from a backup. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * The revision of the last change that is shown. Before the last listing there may have been deletions of which it does not know.
   *
   * @internal
   */
  get changedRevision(): number {
    return this.#changedRevision;
  }

  /**
   * The revision at which the keys were listed last. All changes since then are known.
   *
   * @internal
   */
  get listedRevision(): number {
    return this.#listedRevision;
  }

  /**
   * How old what is shown is at most, in milliseconds: every change that was acknowledged earlier is in it. It grows while the
   * cluster cannot be asked, and after the replica has ended.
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

  /** The value with its revisions and lease. */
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
   * What has changed since the loop last asked, beginning now: the last change of each key. A slow loop therefore skips changes that
   * were overtaken, never the last one.
   *
   * @example
   * for await (const changes of flags.changes()) {
   *   for (const { key, value } of changes) console.log(key, "is now", value);
   * }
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

  /** Resolves when the replica shows every change that was acknowledged before this call, this client's own among them. */
  async sync(options: CallOptions = {}): Promise<void> {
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

  /** What was shown last stays, and grows old. Loops over `changes()` end. */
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
    const { key } = event;
    this.#changedRevision = Math.max(this.#changedRevision, event.revision);
    const existed = this.#entries.has(key);
    for (const pending of this.#readers.values()) pending.add(event, existed);
    if (event.type === "put") this.#entries.set(key, event);
    else this.#entries.delete(key);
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
    // It goes back if the store was restored from a backup.
    this.#changedRevision = Math.min(this.#changedRevision, revision);
    for (const goal of this.#goals) {
      if (goal.revision > revision) continue;
      this.#goals.delete(goal);
      goal.finish(null);
    }
  }

  /** Waits until the goal is reached, and asks the member to say so if there are no changes that show it. */
  #aim(goal: Goal): void {
    if (this.#end !== null) goal.finish(this.#end.reason ?? closed());
    else if (goal.revision <= this.#revision) goal.finish(null);
    else {
      this.#goals.add(goal);
      this.#feed.askProgress();
    }
  }

  /** The store in which the goal was set may be no more. */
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

  /** Finds out how fresh the replica is. */
  async #check(): Promise<void> {
    this.#isChecking = true;
    const askedMs = this.#core.cluster.platform.clock.monotonicMs();
    const finish = (error: unknown): void => {
      this.#goals.delete(goal);
      this.#isChecking = false;
      if (error === null) this.#freshMs = askedMs;
    };
    const goal: Goal = { revision: 0, finish };
    try {
      goal.revision = await this.#readRevision({});
      this.#aim(goal);
    } catch (error) {
      // It is only known that what is shown grows older.
      finish(error);
    }
  }

  /** The store's revision, which covers all that was acknowledged before. Infinity if the replica still shows another store. */
  async #readRevision(limits: CallLimits): Promise<number> {
    for (;;) {
      const shown = this.#revision;
      const listings = this.#listings;
      const { header } = await this.#core.cluster.call(range, { key: this.#keys.key, keysOnly: true }, limits);
      if (listings !== this.#listings) continue;
      const { revision } = header!;
      return revision < shown || !this.#feed.isIn(header!) ? Number.POSITIVE_INFINITY : revision;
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

/** Resolves with the replica once everything is there. */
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

/** Copies the event, with its value in memory of its own: small values share pieces of 8 KiB, which one that is kept would keep whole. */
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
  readonly event: Event<Value>;
  /** The reader has seen the key, so it has to hear of its end. */
  readonly wasKnown: boolean;
}

/**
 * What has changed in a replica since its reader last looked: the last change of each key. A reader that does not look costs no more
 * than the keys it has seen and those there are.
 */
class PendingChanges<Value> {
  #changes: Map<string, Pending<Value>> = new Map();

  /** `existed`: the key was there before this change. */
  add(event: Event<Value>, existed: boolean): void {
    const before = this.#changes.get(event.key);
    const wasKnown = before?.wasKnown ?? existed;
    // The last change goes last.
    if (before !== undefined) this.#changes.delete(event.key);
    if (event.type === "put" || wasKnown) this.#changes.set(event.key, { event, wasKnown });
  }

  take(): readonly Event<Value>[] | undefined {
    if (this.#changes.size === 0) return undefined;
    const changes = this.#changes;
    this.#changes = new Map();
    return Array.from(changes.values(), ({ event }) => event);
  }
}
