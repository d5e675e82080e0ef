/**
 * Work queues with the key layout of etcd's Go package `recipes`, so Go programs can produce and consume too. When a
 * consumer takes an item, the item moves to the `taken` key, where other consumers do not see it. When the consumer
 * finishes, the item is deleted:
 *
 *     NAME/1766527200123456789            the queued item
 *              │ a consumer takes the item          ▲ the consumer releases the item, or its lease expires
 *              ▼ (in one transaction)               │
 *     __NAME/taken/1766527200123456789    the item's value
 *     __NAME/held/1766527200123456789     a marker attached to the consumer's lease
 *
 * The revision of the `taken` key is the consumer's fencing token. Only the last consumer to take an item can finish
 * it.
 */

import { ClosedError, LeaseLostError, NotFoundError, UnknownOutcomeError } from "../errors.ts";
import { bytes, type Codec, encodeValue, text } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { setValue } from "../keys/entry.ts";
import { CALL_OPTIONS, type CallOptions, callOptionsOf } from "../keys/options.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import type { Lease } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { absent, unchangedSince } from "../txn/condition.ts";
import { get, type Operation, put, remove, type TypedKey } from "../txn/operation.ts";
import { HELD, QueueHeadCache, type QueueOrder, QueueRequeuer, TAKEN } from "./queue-maintenance.ts";
import {
  endLease,
  LEASE_AND_CODEC_OPTIONS,
  leaseFor,
  pause,
  type SharedLeaseOptions,
  uniqueId,
  type WaitOptions,
  withinTimeout,
  withRetries,
  withWaitLimits,
} from "./timeouts-and-retries.ts";
import { joinWaitQueue, type QueuePosition } from "./wait-queue.ts";

/** The options of `queue.add`. */
export interface AddOptions extends CallOptions {
  /** For a priority queue: from 0 (first) to 65535. Default: 0. */
  readonly priority?: number | undefined;
}

const ADD_OPTIONS: OptionNames<AddOptions> = { ...CALL_OPTIONS, priority: true };

/**
 * Returns a FIFO queue for many producers and consumers. An item is delivered to one consumer at a time, and returns to
 * the end of the queue if that consumer dies before it is done.
 *
 * Waiting consumers are served in turn. Queue names may nest, as "jobs/urgent" under "jobs", unless the nested part
 * begins with a digit. Values are text, unless `codec` is given.
 *
 * @example
 * ```ts
 * await using jobs = queue(store, "jobs");
 * await jobs.add("resize 17.png");
 * for await (const job of jobs.items()) {
 *   console.log("working on", job.value);
 *   await job.done();
 *   break;
 * }
 * ```
 */
export function queue(store: Store, name: string, options?: SharedLeaseOptions): Queue<string>;
export function queue<Value>(
  store: Store,
  name: string,
  options: SharedLeaseOptions & { readonly codec: Codec<Value> },
): Queue<Value>;
export function queue(
  store: Store,
  name: string,
  options: SharedLeaseOptions & { readonly codec?: Codec<unknown> } = {},
): Queue<unknown> {
  checkOptions("queue()", options, LEASE_AND_CODEC_OPTIONS);
  return new Queue(store, name, options.codec ?? text, "created", options);
}

/**
 * Returns a priority queue: lower numbers first, then in order of the producers' clocks. A requeued item keeps its
 * position.
 *
 * @example
 * ```ts
 * await using letters = priorityQueue(store, "letters");
 * await letters.add("newsletter", { priority: 9 });
 * await letters.add("new password", { priority: 1 });
 * const letter = await letters.take(); // "new password"
 * await letter.done();
 * ```
 */
export function priorityQueue(store: Store, name: string, options?: SharedLeaseOptions): Queue<string>;
export function priorityQueue<Value>(
  store: Store,
  name: string,
  options: SharedLeaseOptions & { readonly codec: Codec<Value> },
): Queue<Value>;
export function priorityQueue(
  store: Store,
  name: string,
  options: SharedLeaseOptions & { readonly codec?: Codec<unknown> } = {},
): Queue<unknown> {
  checkOptions("priorityQueue()", options, LEASE_AND_CODEC_OPTIONS);
  return new Queue(store, name, options.codec ?? text, "key", options);
}

/** How long a new item is reserved for the first waiting consumer before other consumers try to take it. */
const OVERDUE_MS = 1000;
/** After losing a race, a consumer picks at random among up to this many items at the head. */
const SPREAD_MAX = 32;
const PRIORITY_MAX = 65_535;

/** A work queue with at-least-once delivery. Created by `queue` and `priorityQueue`. */
export class Queue<Value> {
  readonly #store: Store;
  readonly #name: string;
  readonly #codec: Codec<Value>;
  readonly #order: QueueOrder;
  readonly #options: SharedLeaseOptions;
  readonly #items: Store;
  readonly #taken: Store;
  readonly #closing: AbortController = new AbortController();
  #front: QueueHeadCache | null = null;
  #requeuer: QueueRequeuer | null = null;
  #lease: Lease | null = null;
  /**
   * The promise of the latest `take` call. The next `take` waits for this promise, so calls are served one at a time.
   */
  #taking: Promise<unknown> = Promise.resolve();
  #lastMicros = 0;

  /** @internal */
  constructor(store: Store, name: string, codec: Codec<Value>, order: QueueOrder, options: SharedLeaseOptions) {
    this.#store = store;
    this.#name = name;
    this.#codec = codec;
    this.#order = order;
    this.#options = options;
    this.#items = store.namespace(`${name}/`);
    this.#taken = store.namespace(`__${name}/`);
  }

  /** Adds an item. After an UnknownOutcomeError the item may be in the queue, so adding it again may duplicate it. */
  async add(value: Value, options: AddOptions = {}): Promise<void> {
    checkOptions("add()", options, ADD_OPTIONS);
    const stored = encodeValue(this.#codec, value, this.#name);
    const level = this.#level(options.priority);
    for (;;) {
      const key = this.#items.key(this.#newName(level), bytes);
      // For a priority queue, also write one key per priority level. Producers written with etcd's Go package use that
      // key to detect concurrent additions.
      const mark = level === null ? [] : [put(this.#taken.key(level), "")];
      const { succeeded } = await this.#store
        .txn()
        .if(absent(key))
        .then(put(key, stored), ...mark)
        .commit(callOptionsOf(options));
      if (succeeded) return;
    }
  }

  /**
   * Takes the next item exclusively, waiting if the queue is empty. Acknowledge it with `done()`, or requeue it with
   * `close()`.
   */
  async take(options: WaitOptions = {}): Promise<QueueItem<Value>> {
    checkOptions("take()", options, CALL_OPTIONS);
    let taking: Promise<QueueItem<Value>> | null = null;
    try {
      return await withWaitLimits(this.#store, options, [this.#closing.signal], (signal) => {
        const before = this.#taking;
        taking = before.then(() => this.#take(signal));
        this.#taking = taking.catch(() => {});
        return taking;
      });
    } catch (error) {
      // The caller has canceled. If the pending attempt still takes an item, requeue that item.
      (taking as Promise<QueueItem<Value>> | null)?.then((item) => item.close()).catch(() => {});
      throw error;
    }
  }

  /**
   * Yields items until the queue is closed. Finish each as with `take`. If the loop exits early, for example on an
   * error, the unfinished item is requeued.
   */
  async *items(options: WaitOptions = {}): AsyncGenerator<QueueItem<Value>, void, undefined> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      const item = await this.take(options).catch((error: unknown) => {
        if (error !== signal.reason) throw error;
      });
      if (item === undefined) return;
      let isLeft = true;
      try {
        yield item;
        isLeft = false;
      } finally {
        // If the store is unreachable, the item is requeued later.
        if (isLeft) await item.close().catch(() => {});
      }
    }
  }

  /** Stops consuming, and releases the items that are taken but not done. */
  async close(): Promise<void> {
    this.#closing.abort(new ClosedError("the queue was closed"));
    this.#front?.close(this.#closing.signal.reason);
    this.#requeuer?.close();
    await this.#taking;
    const lease = this.#lease;
    this.#lease = null;
    if (lease !== null) await endLease(lease, this.#options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #take(signal: AbortSignal): Promise<QueueItem<Value>> {
    signal.throwIfAborted();
    this.#requeuer ??= new QueueRequeuer(this.#items, this.#taken);
    this.#front ??= new QueueHeadCache(this.#items, this.#order);
    const front = this.#front;
    for (;;) {
      const lease = await this.#liveLease(signal);
      try {
        return await this.#takeWith(lease, front, signal);
      } catch (error) {
        // Discard a failed cache, so that the next call creates a new one.
        if (front.hasFailed) this.#front = null;
        const isLost = lease.signal.aborted || error instanceof NotFoundError || error instanceof LeaseLostError;
        if (signal.aborted || !isLost || lease === this.#options.lease) throw error;
        lease.close().catch(() => {});
        this.#lease = null;
      }
    }
  }

  async #takeWith(lease: Lease, front: QueueHeadCache, signal: AbortSignal): Promise<QueueItem<Value>> {
    const { random } = this.#store.core.cluster.platform;
    let position: QueuePosition | null = null;
    let turn: Promise<void> | null = null;
    try {
      for (let losses = 0; ; ) {
        signal.throwIfAborted();
        const entry = front.at(random.below(Math.min(losses + 1, SPREAD_MAX)));
        if (entry !== undefined) {
          const item = await this.#claim(entry, lease);
          if (item !== null) return item;
          front.drop(entry.key);
          losses++;
        } else if (!front.isEmpty) await front.changed(signal);
        else {
          // Idle consumers form a wait queue, and only the first consumer in it takes the next item. This avoids a
          // thundering herd.
          position ??= await joinWaitQueue(this.#store, `__${this.#name}/waiting/`, lease, undefined, { signal });
          turn ??= position.turn(signal);
          turn.catch(() => {});
          losses = 0;
          await this.#arrival(front, turn, signal);
        }
      }
    } finally {
      position?.leave().catch(() => {});
    }
  }

  /**
   * Resolves when this consumer should try to take an item. That is when the queue has an item and this consumer is the
   * first idle consumer, or when an item has stayed untaken for too long.
   */
  async #arrival(front: QueueHeadCache, turn: Promise<void>, signal: AbortSignal): Promise<void> {
    while (front.isEmpty) await front.changed(signal);
    await withWaitLimits(this.#store, {}, [signal], (given) =>
      Promise.race([turn, pause(this.#store, OVERDUE_MS, given)]),
    );
  }

  /** Takes the item for this process; null if another consumer took it first. */
  async #claim(entry: Entry<Uint8Array>, lease: Lease): Promise<QueueItem<Value> | null> {
    const id = uniqueId(this.#store);
    const item = this.#items.key(entry.key, bytes);
    const taken = this.#taken.key(TAKEN + entry.key, bytes);
    const held = this.#taken.key(HELD + entry.key);
    const claim = this.#store
      .txn()
      .if(unchangedSince(item, entry.revision))
      .then(remove(item), put(taken, entry.bytes), put(held, id, { lease }))
      .else(get(held));
    const result = await withRetries(this.#store, lease.signal, () => claim.commit());
    // An earlier attempt may have succeeded although its response was lost.
    if (!result.succeeded && result.results[0].value !== id) return null;
    const token = result.succeeded ? result.revision : result.results[0].revision;
    return new QueueItem(this.#store, this.#codec, entry.bytes, lease, { item, taken, held }, token);
  }

  async #liveLease(signal: AbortSignal): Promise<Lease> {
    if (this.#lease === null || this.#lease.signal.aborted) {
      this.#lease = await withRetries(this.#store, signal, () => leaseFor(this.#store, this.#options, { signal }));
    }
    this.#lease.signal.throwIfAborted();
    return this.#lease;
  }

  /** Returns the priority as it appears in the key; null for a FIFO queue. */
  #level(priority: number | undefined): string | null {
    if (this.#order === "created") {
      if (priority !== undefined) throw new RangeError("this queue has no priorities: make it with priorityQueue");
      return null;
    }
    const level = priority ?? 0;
    if (Number.isInteger(level) && level >= 0 && level <= PRIORITY_MAX) return String(level).padStart(5, "0");
    throw new RangeError(`priority is ${priority}: it goes from 0 to ${PRIORITY_MAX}`);
  }

  /**
   * Returns the key name for a new item, in the format of etcd's Go queue recipe. In a FIFO queue it is the time in
   * nanoseconds; in a priority queue, the priority and a 16-digit number. Each name from one producer sorts after the
   * previous one of the same priority.
   */
  #newName(level: string | null): string {
    const { clock, random } = this.#store.core.cluster.platform;
    this.#lastMicros = Math.max(Math.floor(clock.wallMs()) * 1000 + random.below(1000), this.#lastMicros + 1);
    return level === null ? `${this.#lastMicros}000` : `${level}/${String(this.#lastMicros).padStart(16, "0")}`;
  }
}

/**
 * The three keys of one queue item: its key while queued, its key while a consumer processes it, and a marker attached
 * to that consumer's lease.
 */
interface ItemKeys {
  readonly item: TypedKey<Uint8Array>;
  readonly taken: TypedKey<Uint8Array>;
  readonly held: TypedKey<string>;
}

/**
 * An item taken from a queue. The consumer owns it until it is done or closed, or the lease is lost. A copy, as from
 * structuredClone, has its `token` and `value`.
 */
export class QueueItem<Value> {
  /**
   * A fencing token that increases each time the item is taken. External systems can reject a lower token than they
   * have seen.
   */
  readonly token: number;
  /** The decoded value. Throws CodecError if the codec cannot decode it. */
  readonly value!: Value;
  readonly #store: Store;
  readonly #bytes: Uint8Array;
  readonly #lease: Lease;
  readonly #keys: ItemKeys;
  #isDone = false;
  /** Settles when the item has been requeued. */
  #returning: Promise<void> | null = null;

  /** @internal */
  constructor(store: Store, codec: Codec<Value>, stored: Uint8Array, lease: Lease, keys: ItemKeys, token: number) {
    this.#store = store;
    this.#bytes = stored;
    this.#lease = lease;
    this.#keys = keys;
    this.token = token;
    setValue(this, codec, stored, keys.item.name);
  }

  /** Aborts when the item may be redelivered to another consumer. Pass it to the work. */
  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  /**
   * Acknowledges the item, which deletes it. Rejects with LeaseLostError if it was already requeued; another consumer
   * then repeats the work.
   */
  async done(options: CallOptions = {}): Promise<void> {
    checkOptions("done()", options, CALL_OPTIONS);
    if (this.#isDone) return;
    const isGivenBack = this.#returning !== null;
    const end = (given: AbortSignal): Promise<boolean> => this.#end(given, []);
    if (isGivenBack || !(await withinTimeout(this.#store, options, end))) {
      const reason = isGivenBack ? "it was closed" : "its lease was lost";
      throw new LeaseLostError(`the item went back to the queue before it was done, since ${reason}`, {
        code: "NOT_FOUND",
      });
    }
    this.#isDone = true;
  }

  /**
   * Requeues the item, unless it is done. On timeout the call rejects, and the item is requeued as soon as the store
   * responds.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions("close()", options, CALL_OPTIONS);
    if (this.#isDone) return;
    this.#returning ??= this.#requeue();
    const returning = this.#returning;
    await withinTimeout(this.#store, options, () => returning);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #requeue(): Promise<void> {
    const { signal } = this.#lease;
    try {
      await this.#end(signal, [put(this.#keys.item, this.#bytes)]);
    } catch (error) {
      // If the lease is lost, the item is requeued automatically.
      if (!signal.aborted) throw error;
    }
  }

  /**
   * Deletes the two keys that mark the item as in progress (`taken` and `held`), and runs the operations `more` in the
   * same transaction. Returns false if the item was already requeued.
   */
  async #end(signal: AbortSignal, more: readonly Operation<unknown>[]): Promise<boolean> {
    const { taken, held } = this.#keys;
    const end = this.#store
      .txn()
      .if(unchangedSince(taken, this.token))
      .then(remove(taken), remove(held), ...more);
    let isUnsure = false;
    const succeeded = await withRetries(this.#store, signal, async () => {
      try {
        return (await end.commit({ signal })).succeeded;
      } catch (error) {
        isUnsure ||= error instanceof UnknownOutcomeError;
        throw error;
      }
    });
    // Also report success if an earlier attempt's response was lost and the lease is still alive. In that case the
    // earlier attempt must have deleted the item's keys, because no other client may delete them while the lease lives.
    return succeeded || (isUnsure && !this.#lease.signal.aborted);
  }
}
