/**
 * The changes of some keys, in order, each once. Whatever happens to members and connections, the watch goes on after the last
 * change that it has passed on. Changes that nobody reads wait here up to a limit. Beyond it nothing is asked of the member until
 * half of them were read, and the rest is then read from the store's history.
 */

import type { Event as EventMessage } from "@quorate/api/messages";
import { type Abortable, listen, stopListening, Wait } from "../cluster/abortable-wait.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClientCore } from "../core.ts";
import { ClosedError } from "../errors.ts";
import type { Codec } from "../keys/codec.ts";
import { Entry } from "../keys/entry.ts";
import type { KeySelection, KeySpace } from "../keys/key-space.ts";
import { boundOf, type CallOptions, checkSignal, type Duration, limitsOf } from "../keys/options.ts";
import { type Changes, Feed } from "./resyncing-feed.ts";

export interface WatchOptions {
  /**
   * The first revision whose changes are told: after a read, `readRevision + 1`. Default: the next one. If the store has not even
   * reached the revision before, it was restored from a backup since that was read, and the loop throws `CompactedError`.
   */
  readonly from?: number | undefined;
  /** Leave a member that may be older than this; less than a second counts as one. Default: the client's `maxAge`, if it has one. */
  readonly maxAge?: Duration | undefined;
  /** Without `from`: begin behind this revision or a later one, or fail with OUT_OF_RANGE. Default: the client's, if it has one. */
  readonly minReadRevision?: number | undefined;
  /** Ends the watch, whose loop then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Tell with each change what the key was before. Default: false. */
  readonly previous?: boolean | undefined;
  /** Tell only writes, or only deletions. Default: both. */
  readonly only?: "put" | "delete" | undefined;
  /**
   * What to do when the store no longer has the changes that come next, because its history was compacted or it was restored from a
   * backup. With false, the loop throws `CompactedError`. With true, the keys are listed anew, and the difference is told: a write
   * for each key that is new or has changed, with its last value, then a deletion for each that is gone. Changes in between are not
   * told. If the history is gone from `from` on, the watch cannot know what was there: see {@link Batch.isWhole}. The watch remembers
   * all keys that there are, about 100 bytes for each, and lists their names when it begins.
   * Default: false.
   */
  readonly resync?: boolean | undefined;
  /**
   * How many bytes of changes may wait for a loop that is slow. What comes later is read from the store's history when there is
   * room. Default: 16 MiB.
   */
  readonly bufferBytes?: number | undefined;
}

/** All changes that one transaction or other write made to the watched keys, in its order. */
export interface Batch<Value = string> extends ReadonlyArray<WatchEvent<Value>> {
  /** The store's revision that they led to. A later watch goes on from the next one. */
  readonly revision: number;
  /** The history was gone, and these are the differences that a new listing has shown. See {@link WatchOptions.resync}. */
  readonly isResync: boolean;
  /**
   * All keys that there are, perhaps none: the watch began at a revision whose history was gone already, so it cannot know which keys
   * were deleted since. What the reader has from before and is not in this batch is gone.
   */
  readonly isWhole: boolean;
}

const BUFFER_BYTES = 16 * 1024 * 1024;

/**
 * The changes of some keys, in order and each once, for a loop. Made by `store.watch`.
 *
 * @example
 * for await (const event of store.watch("services/")) {
 *   if (event.type === "put") console.log(event.key, "is", event.value);
 *   else console.log(event.key, "is gone");
 * }
 */
export class Watch<Value = string> implements AsyncIterableIterator<WatchEvent<Value>> {
  readonly #space: KeySpace;
  readonly #codec: Codec<Value>;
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
    checkSignal(signal);
    const bound = boundOf(options, core.bound);
    const keys = space.range(selection);
    this.#space = space;
    this.#codec = codec;
    this.#cluster = core.cluster;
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
   * The same changes, but all of one revision together: whoever applies them one after the other never sees half a transaction.
   * Read either these or the single events.
   *
   * @example
   * for await (const batch of store.watch("accounts/").batches()) {
   *   for (const event of batch) apply(event);
   *   save(batch.revision + 1);
   * }
   */
  batches(): AsyncIterableIterator<Batch<Value>> {
    if (this.#batches === null) {
      this.#batches = new Reader({ take: () => this.#takeBatch(), close: () => this.close() });
      if (this.#isOver) this.#batches.end(this.#end);
    }
    return this.#batches;
  }

  /**
   * Resolves when the watch has begun, so that no change made from now on is missed. Rejects if it ends before, or does not begin in
   * time; in that case it still may later.
   */
  started(options: CallOptions = {}): Promise<void> {
    if (this.#hasStarted) return Promise.resolve();
    const { signal, timeoutMs = this.#cluster.timeoutMs } = limitsOf(options);
    const late = (): string => "no member has begun to watch in time";
    const wait = new Wait(this.#cluster.platform.timers, { signal, timeoutMs }, late);
    if (this.#isOver) wait.end(this.#end ?? closed());
    else this.#starting.push(wait);
    return wait.promise;
  }

  /** Ends the watch; its loop ends without an error. */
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
    // The loop may have been left by what it has just got.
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
    const event = this.#backlog.take();
    this.#makeRoom();
    return event === undefined ? undefined : eventOf(this.#space, this.#codec, event);
  }

  #takeBatch(): Batch<Value> | undefined {
    const taken = this.#backlog.takeRevision();
    this.#makeRoom();
    if (taken === undefined) return undefined;
    const { revision, isListed: isResync, isWhole } = taken;
    const events = taken.events.map((event) => eventOf(this.#space, this.#codec, event));
    return Object.assign(events, { revision, isResync, isWhole });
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

  /** What was received before an error is still read. */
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

/** A key was written. `revision` is that of the change. */
export interface PutEvent<Value = string> extends Entry<Value> {
  readonly type: "put";
  /** The key as it was before; undefined if there was none, or the watch was not asked for it. */
  readonly previous: Entry<Value> | undefined;
}

/** A key has ended. `revision` is that of the change. */
export interface DeleteEvent<Value = string> extends Entry<undefined> {
  readonly type: "delete";
  /** The key as it was before; undefined if the watch was not asked for it. */
  readonly previous: Entry<Value> | undefined;
}

/** `type` tells which of the two it is, and with it whether there is a `value`. */
export type WatchEvent<Value = string> = PutEvent<Value> | DeleteEvent<Value>;

/** @deprecated Browsers have a type of this name. Use {@link WatchEvent}. */
export type Event<Value = string> = WatchEvent<Value>;

class Change<Value> extends Entry<Value> {
  readonly type: "put" | "delete";
  readonly previous: Entry<Value> | undefined;

  constructor(space: KeySpace, codec: Codec<Value>, { type, kv, prevKv }: EventMessage) {
    super(space, codec, kv!, kv!.modRevision);
    this.type = type === 0 ? "put" : "delete";
    this.previous = prevKv === undefined ? undefined : new Entry(space, codec, prevKv, kv!.modRevision);
  }

  override toJSON(): object {
    const { type, previous } = this;
    return previous === undefined ? { type, ...super.toJSON() } : { type, ...super.toJSON(), previous };
  }
}

/** One change of a key, as a watch tells it. */
export function eventOf<Value>(space: KeySpace, codec: Codec<Value>, message: EventMessage): WatchEvent<Value> {
  return new Change(space, codec, message) as WatchEvent<Value>;
}

/** What an event costs besides the bytes of its message: objects for it, its key and its value. */
const EVENT_OVERHEAD_BYTES = 500;

interface Revision {
  readonly revision: number;
  /** The events are what a listing has found; `isWhole`: they are all keys. */
  readonly isListed: boolean;
  readonly isWhole: boolean;
  readonly events: readonly EventMessage[];
}

/** Events that have come and were not read yet, with the borders between revisions. */
export class Backlog {
  /** What all changes together cost, those being read included. */
  sizeBytes = 0;
  #changes: Changes[] = [];
  /** The index of the changes that are being read. */
  #first = 0;
  /** The index of the next event in them. */
  #event = 0;
  /** Events that were taken and whose revision may go on. */
  #open: EventMessage[] = [];
  /** The revision of these events. */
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

  /** All events of the next revision, once they are all there. There may be none if that is all there is to say. */
  takeRevision(): Revision | undefined {
    for (let changes = this.#reading; changes !== undefined; changes = this.#reading) {
      const { events, listedAt, isWhole, endsRevision } = changes;
      for (; this.#event < events.length; this.#event++) {
        const event = events[this.#event]!;
        const revision = listedAt === 0 ? event.kv!.modRevision : listedAt;
        // A listing goes on from a revision whose end was lost: only together do they show the store as it was.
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
    // Shifting each time would move all the others.
    if (this.#first * 2 < this.#changes.length) return;
    this.#changes.splice(0, this.#first);
    this.#first = 0;
  }
}

function costOf({ events, sizeBytes }: Changes): number {
  return sizeBytes + events.length * EVENT_OVERHEAD_BYTES;
}

interface Source<Item> {
  /** The next item; undefined if there is none yet. */
  take(): Item | undefined;
  /** The loop was left. */
  close(): void;
}

interface Waiting<Item> {
  resolve(result: IteratorResult<Item, undefined>): void;
  reject(reason: unknown): void;
}

/** An async iterator over what a source has or will have. It holds nothing itself, so a slow loop costs only what its source keeps. */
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

  /** The source has something. */
  wake(): void {
    while (this.#waiting.length > 0) {
      const item = this.#source.take();
      if (item === undefined) return;
      this.#waiting.shift()!.resolve({ done: false, value: item });
    }
  }

  /** The source will have nothing more. Whoever reads on after its last item gets `reason`, or the end if that is undefined. */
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
