/**
 * A watch delivers each change exactly once and in order. After a member or connection fails, it resumes after the last
 * delivered change. Unread changes are buffered up to a limit. At the limit the watch pauses until half of them are
 * consumed, and then catches up from the store's history.
 */

import type { Event as EventMessage } from "@quorate/api/messages";
import { type Abortable, listen, stopListening, Wait } from "../cluster/abortable-wait.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClientCore } from "../core.ts";
import { ClosedError } from "../errors.ts";
import type { Codec } from "../keys/codec.ts";
import {
  checkInvalidValueHandler,
  type Entry,
  type InvalidValueHandler,
  isReadable,
  reportInvalid,
  toEntry,
} from "../keys/entry.ts";
import type { KeySelection, KeySpace } from "../keys/key-space.ts";
import { boundOf, CALL_OPTIONS, type CallOptions, checkSignal, type Duration, limitsOf } from "../keys/options.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import { type Changes, Feed } from "./resyncing-feed.ts";

/** The options of a watch: where it starts, what it delivers, and how it recovers from a compaction. */
export interface WatchOptions {
  /**
   * The first revision to deliver. To continue after a read, use `readRevision + 1`. Default: the next revision. If the
   * store's revision is below `from - 1`, the store is assumed to have been restored from a backup, and iterating the
   * watch throws `CompactedError`. With `resync`, the watch resyncs instead. etcd's own API would wait for that
   * revision, and skip all changes until then.
   */
  readonly from?: number | undefined;
  /**
   * The maximum staleness of the watch. The watch fails over to another member if its member's data might be older than
   * this, and waits if there is none. A value below one second is treated as one second. A server that does not track
   * staleness, such as etcd, is checked with a linearizable read four times per `maxAge`. Default: the client's
   * `maxAge`, if any.
   */
  readonly maxAge?: Duration | undefined;
  /**
   * The minimum revision that the member must have reached before the watch starts. Applies only if `from` is not set.
   * The watch fails with OUT_OF_RANGE if the store as a whole has not reached this revision. Default: the client's
   * `minReadRevision`, if any.
   */
  readonly minReadRevision?: number | undefined;
  /** Cancels the watch; the loop throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Include the previous entry in each event. Default: false. */
  readonly previous?: boolean | undefined;
  /** Deliver only puts, or only deletions. Default: both. */
  readonly only?: "put" | "delete" | undefined;
  /**
   * What to do when the next changes are unavailable, after a compaction or a restore from a backup. With false, the
   * loop throws `CompactedError`. With true, the watch lists the keys again and delivers the difference as one batch: a
   * put with the latest value of each new or changed key, then a deletion for each missing key. Intermediate changes
   * are skipped, and these events have no `previous`. If `from` itself is compacted, see {@link Batch.isWhole}. The
   * watch lists all key names at its start and keeps them in memory, at about 100 bytes each. Default: false.
   */
  readonly resync?: boolean | undefined;
  /**
   * The maximum size of the changes buffered for a slow consumer. Later changes are read from the store's history once
   * the buffer drains. Default: 16 MiB.
   */
  readonly bufferBytes?: number | undefined;
  /**
   * Receives each put that the codec cannot decode, in place of the loop, which thus keeps the last valid value. A
   * `previous` that cannot be decoded is left out. Default: the loop gets the event, whose `value` throws CodecError.
   */
  readonly onInvalid?: InvalidValueHandler | undefined;
}

export const KEY_WATCH_OPTIONS: OptionNames<WatchOptions> = {
  from: true,
  maxAge: true,
  minReadRevision: true,
  signal: true,
  previous: true,
  only: true,
  resync: true,
  bufferBytes: true,
  onInvalid: true,
};

/** All changes to the watched keys at one revision, in transaction order. */
export interface Batch<Value = string> extends ReadonlyArray<WatchEvent<Value>> {
  /** The revision of these changes. To resume, watch from the next revision. */
  readonly revision: number;
  /**
   * True if the watch lost its history, for example to a compaction, and computed these changes by listing the keys
   * again. See {@link WatchOptions.resync}.
   */
  readonly isResync: boolean;
  /**
   * True if the batch lists all existing keys (there may be none) instead of changes. This happens if the watch's start
   * revision was already compacted, so the watch cannot tell which keys were deleted since. The consumer must discard
   * every key that is not in this batch.
   */
  readonly isWhole: boolean;
}

const BUFFER_BYTES = 16 * 1024 * 1024;

/**
 * An async iterator that delivers each change exactly once and in order. Created by `store.watch`.
 *
 * `break`, {@link close}, the signal and `store.close()` cancel the watch, also on the member. A loop that is running
 * when the store is closed throws ClosedError. If the auth token expires, the watch logs in again. If the user may not
 * read the keys, the loop throws AccessError.
 *
 * An idle watch does not fall behind compactions, because the client requests a progress notification every 10 seconds.
 * etcd before 3.4.25 and 3.5.8 responds to that incorrectly, so there an idle watch advances only every 10 minutes.
 *
 * @example
 * ```ts
 * const watch = store.watch("services/");
 * await watch.started();
 * await store.put("services/web", "10.0.0.7:80");
 * for await (const event of watch) {
 *   if (event.type === "put") console.log(event.key, "is", event.value);
 *   else console.log(event.key, "is gone");
 *   break;
 * }
 * ```
 */
export class Watch<Value = string> implements AsyncIterableIterator<WatchEvent<Value>> {
  readonly #space: KeySpace;
  readonly #codec: Codec<Value>;
  readonly #onInvalid: InvalidValueHandler | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #cluster: Cluster;
  readonly #bufferBytes: number;
  readonly #backlog: Backlog = new Backlog();
  readonly #events: Reader<WatchEvent<Value>>;
  #batches: Reader<Batch<Value>> | null = null;
  #feed: Feed | null = null;
  #isFull = false;
  #isOver = false;
  #starting: Wait[] = [];
  #hasStarted = false;
  #end: unknown;

  /** @internal */
  constructor(core: ClientCore, space: KeySpace, selection: KeySelection, codec: Codec<Value>, options: WatchOptions) {
    const { from = 0, signal, previous, only, resync, bufferBytes = BUFFER_BYTES } = options;
    if (!Number.isSafeInteger(from) || from < 0) throw new RangeError(`from is ${from}: it has to be a revision`);
    if (!(bufferBytes > 0)) throw new RangeError(`bufferBytes is ${bufferBytes}: it has to be above 0`);
    checkInvalidValueHandler(options.onInvalid);
    checkSignal(signal);
    const bound = boundOf(options, core.bound);
    const keys = space.range(selection);
    this.#space = space;
    this.#codec = codec;
    this.#cluster = core.cluster;
    this.#onInvalid = options.onInvalid;
    this.#signal = signal;
    this.#bufferBytes = bufferBytes;
    this.#events = new Reader({ take: () => this.#takeEvent(), close: () => this.close() });
    if (signal?.aborted) {
      this.#finish(signal.reason);
      return;
    }
    if (signal !== undefined) listen(signal, this.#waiting);
    this.#hasStarted = from > 0;
    this.#feed = new Feed(
      core,
      keys,
      { from, prevKv: previous, only, resync, bound },
      {
        changed: (changes) => this.#changed(changes),
        progressed: () => this.#started(),
        failed: (error) => this.#finish(error),
      },
    );
  }

  next(): Promise<IteratorResult<WatchEvent<Value>, undefined>> {
    return this.#events.next();
  }

  /**
   * Yields the changes grouped by revision, so that a consumer never sees half a transaction. Iterate either batches or
   * single events, not both.
   *
   * @example
   * ```ts
   * const { revision } = await store.txn().then(put("accounts/ann", "90"), put("accounts/bob", "110")).commit();
   * for await (const batch of store.watch("accounts/", { from: revision }).batches()) {
   *   console.log(batch.length, "changes; resume from", batch.revision + 1);
   *   break;
   * }
   * ```
   */
  batches(): AsyncIterableIterator<Batch<Value>> {
    if (this.#batches === null) {
      this.#batches = new Reader({ take: () => this.#takeBatch(), close: () => this.close() });
      if (this.#isOver) this.#batches.end(this.#end);
    }
    return this.#batches;
  }

  /**
   * Resolves when the watch is established, so that no later change is missed. Rejects if the watch closes first, or on
   * timeout; after a timeout the watch may still start.
   */
  started(options: CallOptions = {}): Promise<void> {
    checkOptions("started()", options, CALL_OPTIONS);
    if (this.#hasStarted) return Promise.resolve();
    const { signal, timeoutMs = this.#cluster.timeoutMs } = limitsOf(options);
    const late = (): string => "no member has begun to watch in time";
    const wait = new Wait(this.#cluster.platform.timers, { signal, timeoutMs }, late);
    if (this.#isOver) wait.end(this.#end ?? closed());
    else this.#starting.push(wait);
    return wait.promise;
  }

  /** Closes the watch; its loop finishes without an error. */
  close(): void {
    this.#backlog.clear();
    this.#finish(undefined);
  }

  return(): Promise<IteratorResult<WatchEvent<Value>, undefined>> {
    return this.#events.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  #changed(changes: Changes): void {
    if (this.#isOver) return;
    this.#backlog.push(changes);
    if (this.#batches === null) this.#events.wake();
    else this.#batches.wake();
    // The consumer may have closed the watch while it handled these changes.
    if (this.#isFull || this.#isOver || this.#backlog.sizeBytes <= this.#bufferBytes) return;
    this.#isFull = true;
    this.#feed?.pause();
  }

  #started(): void {
    this.#hasStarted = true;
    for (const wait of this.#starting) wait.end(null);
    this.#starting = [];
  }

  #takeEvent(): WatchEvent<Value> | undefined {
    for (;;) {
      const message = this.#backlog.take();
      this.#makeRoom();
      if (message === undefined) return undefined;

      const event = this.#decode(message);
      if (event !== null) return event;
    }
  }

  #takeBatch(): Batch<Value> | undefined {
    for (;;) {
      const taken = this.#backlog.takeRevision();
      this.#makeRoom();
      if (taken === undefined) return undefined;

      const { revision, isListed: isResync, isWhole } = taken;
      const events = taken.events.map((message) => this.#decode(message)).filter((event) => event !== null);
      if (events.length > 0 || isWhole) return Object.assign(events, { revision, isResync, isWhole });
    }
  }

  /** Returns null for an event that goes to `onInvalid` instead of the loop. */
  #decode(message: EventMessage): WatchEvent<Value> | null {
    const event = eventOf(this.#space, this.#codec, message);
    if (this.#onInvalid === undefined) return event;

    if (!isReadable(event)) {
      reportInvalid(event, this.#codec, this.#onInvalid);
      return null;
    }

    const followsInvalid = event.previous !== undefined && !isReadable(event.previous);
    return followsInvalid ? Object.assign(event, { previous: undefined }) : event;
  }

  #makeRoom(): void {
    if (!this.#isFull || this.#isOver || this.#backlog.sizeBytes > this.#bufferBytes / 2) return;
    this.#isFull = false;
    this.#feed?.resume();
  }

  readonly #waiting: Abortable = {
    aborted: (reason) => {
      this.#backlog.clear();
      this.#finish(reason);
    },
  };

  /** Finishes the watch. Events received before an error are still delivered. */
  #finish(reason: unknown): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#end = reason;
    stopListening(this.#signal, this.#waiting);
    this.#feed?.close();
    this.#events.end(reason);
    this.#batches?.end(reason);
    for (const wait of this.#starting) wait.end(reason ?? closed());
    this.#starting = [];
  }
}

function closed(): ClosedError {
  return new ClosedError("the watch was closed");
}

/** The watch event for a key that was written. `revision` is the revision of the write. */
export interface PutEvent<Value = string> extends Entry<Value> {
  readonly type: "put";
  /** The previous entry; undefined if the key did not exist or `previous` was not requested. */
  readonly previous: Entry<Value> | undefined;
}

/** The watch event for a key that was deleted. `revision` is the revision of the deletion. */
export interface DeleteEvent<Value = string> extends Entry<undefined> {
  readonly type: "delete";
  /** The deleted entry; undefined unless `previous` was requested. */
  readonly previous: Entry<Value> | undefined;
}

/** A change that a watch delivers: a put or a deletion, discriminated by `type`. */
export type WatchEvent<Value = string> = PutEvent<Value> | DeleteEvent<Value>;

/** Converts an event message to a WatchEvent. */
export function eventOf<Value>(space: KeySpace, codec: Codec<Value>, message: EventMessage): WatchEvent<Value> {
  const { type, kv, prevKv } = message;
  const revision = kv!.modRevision;
  const previous = prevKv === undefined ? undefined : toEntry(space, codec, prevKv, revision);
  return toEntry(space, codec, kv!, revision, { type: type === 0 ? "put" : "delete", previous }) as WatchEvent<Value>;
}

/** The estimated memory of an event beyond its message bytes: the objects for the event, its key and its value. */
const EVENT_OVERHEAD_BYTES = 500;

interface Revision {
  readonly revision: number;
  /**
   * True if the events were computed by listing the keys, rather than received from a watch. `isWhole` is true if they
   * include all existing keys.
   */
  readonly isListed: boolean;
  readonly isWhole: boolean;
  readonly events: readonly EventMessage[];
}

/** The buffer of received but unconsumed events, which keeps track of revision boundaries. */
export class Backlog {
  /** The estimated memory of all buffered changes, including those being read. */
  sizeBytes = 0;
  #changes: Changes[] = [];
  /** The index of the batch of changes that the consumer is reading. */
  #first = 0;
  /** The index of the next event within the batch that the consumer is reading. */
  #event = 0;
  /** The events collected for a revision that may be incomplete. */
  #open: EventMessage[] = [];
  /** The revision of the events collected in `#open`. */
  #openAt = 0;

  push(changes: Changes): void {
    this.#changes.push(changes);
    this.sizeBytes += costOf(changes);
  }

  clear(): void {
    this.#changes = [];
    this.#first = 0;
    this.#event = 0;
    this.#open = [];
    this.sizeBytes = 0;
  }

  take(): EventMessage | undefined {
    for (let changes = this.#reading; changes !== undefined; changes = this.#reading) {
      const event = changes.events[this.#event++];
      if (event !== undefined) return event;
      this.#finish(changes);
    }
    return undefined;
  }

  /**
   * Removes and returns all events of the next revision. Returns undefined if some of them have not arrived yet. The
   * result has no events if it represents a listing of all keys that found none.
   */
  takeRevision(): Revision | undefined {
    for (let changes = this.#reading; changes !== undefined; changes = this.#reading) {
      const { events, listedAt, isWhole, endsRevision } = changes;
      for (; this.#event < events.length; this.#event++) {
        const event = events[this.#event]!;
        const revision = listedAt === 0 ? event.kv!.modRevision : listedAt;
        // An event of a new revision shows that the revision collected so far is complete. Events that were computed by
        // listing the keys are an exception. They are delivered together with the events collected so far, because only
        // the combination is a consistent state.
        if (this.#open.length > 0 && revision !== this.#openAt && listedAt === 0)
          return this.#closeRevision(false, false);
        this.#openAt = revision;
        this.#open.push(event);
      }
      this.#finish(changes);
      if (isWhole) this.#openAt = listedAt;
      if (endsRevision && (this.#open.length > 0 || isWhole)) return this.#closeRevision(listedAt > 0, isWhole);
    }
    return undefined;
  }

  get #reading(): Changes | undefined {
    return this.#changes[this.#first];
  }

  #closeRevision(isListed: boolean, isWhole: boolean): Revision {
    const events = this.#open;
    this.#open = [];
    return { revision: this.#openAt, isListed, isWhole, events };
  }

  #finish(changes: Changes): void {
    this.sizeBytes -= costOf(changes);
    this.#event = 0;
    this.#first++;
    // Remove consumed entries only once they make up half of the array. Removing each entry immediately would move all
    // remaining elements every time.
    if (this.#first * 2 < this.#changes.length) return;
    this.#changes.splice(0, this.#first);
    this.#first = 0;
  }
}

function costOf({ events, sizeBytes }: Changes): number {
  return sizeBytes + events.length * EVENT_OVERHEAD_BYTES;
}

interface Source<Item> {
  /** Returns the next item; undefined if there is none yet. */
  take(): Item | undefined;
  /** Called when the consumer exits its loop. */
  close(): void;
}

interface Waiting<Item> {
  resolve(result: IteratorResult<Item, undefined>): void;
  reject(reason: unknown): void;
}

/**
 * An async iterator that pulls items from a source. It buffers nothing itself, so the source controls how much is
 * buffered for a slow consumer.
 */
export class Reader<Item> implements AsyncIterableIterator<Item> {
  readonly #source: Source<Item>;
  #waiting: Waiting<Item>[] = [];
  #end: { readonly reason: unknown } | null = null;

  constructor(source: Source<Item>) {
    this.#source = source;
  }

  next(): Promise<IteratorResult<Item, undefined>> {
    const item = this.#waiting.length > 0 ? undefined : this.#source.take();
    if (item !== undefined) return Promise.resolve({ done: false, value: item });
    if (this.#end === null) return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
    const { reason } = this.#end;
    return reason === undefined ? Promise.resolve(DONE) : Promise.reject(reason);
  }

  return(): Promise<IteratorResult<Item, undefined>> {
    this.#source.close();
    this.end(undefined);
    return Promise.resolve(DONE);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Call when the source has new items. */
  wake(): void {
    while (this.#waiting.length > 0) {
      const item = this.#source.take();
      if (item === undefined) return;
      this.#waiting.shift()!.resolve({ done: false, value: item });
    }
  }

  /**
   * Call when the source is finished. After the last item, `next` rejects with `reason`, or reports done if it is
   * undefined.
   */
  end(reason: unknown): void {
    if (this.#end !== null) return;
    this.#end = { reason };
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { resolve, reject } of waiting) {
      if (reason === undefined) resolve(DONE);
      else reject(reason);
    }
  }
}

const DONE: { readonly done: true; readonly value: undefined } = { done: true, value: undefined };
