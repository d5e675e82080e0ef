/**
 * Work queues with the key layout of etcd's Go package `recipes`, so Go programs can produce and consume too. When a
 * consumer takes an item, the item moves to the `taken` key, where other consumers do not see it. When the consumer
 * finishes, the item is deleted:
 *
 *     NAME/1766527200123456789            the queued item
 *              │ a consumer takes the item          ▲ the consumer releases the item, or its lease expires
 *              ▼ (in one transaction)               │
 *     __NAME/taken/1766527200123456789~…  the item's value
 *     __NAME/held/1766527200123456789~…   a marker attached to the consumer's lease
 *
 * The revision of the `taken` key is the consumer's fencing token. Only the last consumer to take an item can finish
 * it. `queue-deliveries.ts` explains the end of the name, and what happens to an item that fails. `state-prefixes.ts` says
 * where the `__` goes in a name with slashes.
 */

import { ClosedError, LeaseLostError, NotFoundError, UnknownOutcomeError } from "../errors.ts";
import type { Key } from "../key.ts";
import { bytes, type Codec, encodeValue, text } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { setValue } from "../keys/entry.ts";
import { CALL_OPTIONS, type CallOptions, callOptionsOf, Deadline, upToDate } from "../keys/options.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import type { Lease } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { absent, compare, exists, unchangedSince } from "../txn/condition.ts";
import { count, get, put, remove } from "../txn/operation.ts";
import {
  attemptsOf,
  DEAD,
  Deliveries,
  type Delivery,
  HELD,
  type RedeliveryOptions,
  TAKEN,
} from "./queue-deliveries.ts";
import { ITEMS, QueueHeadCache, type QueueOrder, QueueRequeuer } from "./queue-maintenance.ts";
import { StatePrefixes } from "./state-prefixes.ts";
import {
  LEASE_AND_CODEC_OPTIONS,
  leaseFor,
  pause,
  type SharedLeaseOptions,
  type WaitOptions,
  withinTimeout,
  withRetries,
  withWaitLimits,
} from "./timeouts-and-retries.ts";
import { isWaiterKey, joinWaitQueue, type QueuePosition } from "./wait-queue.ts";

/** The options of `queue` and `priorityQueue`. Give all consumers of a queue the same limit and backoff. */
export interface QueueOptions extends SharedLeaseOptions, RedeliveryOptions {}

const QUEUE_OPTIONS: OptionNames<QueueOptions, "codec"> = {
  ...LEASE_AND_CODEC_OPTIONS,
  maxAttempts: true,
  backoff: true,
  maxBackoff: true,
};

/** An item that has failed `maxAttempts` times. It is kept until it is retried or discarded. */
export interface DeadLetter<Value> {
  /** Identifies it for `retry` and `discard`. */
  readonly id: string;
  /** How often it was delivered. */
  readonly attempts: number;
  /** The decoded value. Throws CodecError if the codec cannot decode it. */
  readonly value: Value;
}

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
 * begins with a digit, or is "taken", "held" or "waiting". Values are text, unless `codec` is given.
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
export function queue(store: Store, name: string, options?: QueueOptions): Queue<string>;
export function queue<Value>(
  store: Store,
  name: string,
  options: QueueOptions & { readonly codec: Codec<Value> },
): Queue<Value>;
export function queue(
  store: Store,
  name: string,
  options: QueueOptions & { readonly codec?: Codec<unknown> } = {},
): Queue<unknown> {
  checkOptions("queue()", options, QUEUE_OPTIONS);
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
export function priorityQueue(store: Store, name: string, options?: QueueOptions): Queue<string>;
export function priorityQueue<Value>(
  store: Store,
  name: string,
  options: QueueOptions & { readonly codec: Codec<Value> },
): Queue<Value>;
export function priorityQueue(
  store: Store,
  name: string,
  options: QueueOptions & { readonly codec?: Codec<unknown> } = {},
): Queue<unknown> {
  checkOptions("priorityQueue()", options, QUEUE_OPTIONS);
  return new Queue(store, name, options.codec ?? text, "key", options);
}

/** How long a new item is reserved for the first waiting consumer before other consumers try to take it. */
const OVERDUE_MS = 1000;
/** After losing a race, a consumer picks at random among up to this many items at the head. */
const SPREAD_MAX = 32;
/** An item that has failed this often takes turns with the other items, whatever its priority. */
const FAILING_ATTEMPTS = 2;
const PRIORITY_MAX = 65_535;

/** A work queue with at-least-once delivery. Created by `queue` and `priorityQueue`. */
export class Queue<Value> {
  readonly #store: Store;
  readonly #name: string;
  readonly #codec: Codec<Value>;
  readonly #order: QueueOrder;
  readonly #options: QueueOptions;
  readonly #state: StatePrefixes<Deliveries>;
  readonly #items: Store;
  readonly #closing: AbortController = new AbortController();
  #front: QueueHeadCache | null = null;
  #requeuers: readonly QueueRequeuer[] | null = null;
  #lease: Lease | null = null;
  /** The unfinished items that were taken with `#lease`. */
  #claimed: Set<QueueItem<Value>> = new Set();
  /** Settles when `close` has given back the items and ended the lease. */
  #closed: Promise<void> | null = null;
  /**
   * Resolves when the latest `take` call has delivered its item or put it back. The next `take` waits for this promise,
   * so calls are served one at a time, and so does `close`, before it ends the lease.
   */
  #taking: Promise<unknown> = Promise.resolve();
  #lastMicros = 0;
  /** True if the item that was taken last had failed FAILING_ATTEMPTS times. */
  #wasLastFailing = false;

  /** @internal */
  constructor(store: Store, name: string, codec: Codec<Value>, order: QueueOrder, options: QueueOptions) {
    this.#store = store;
    this.#name = name;
    this.#codec = codec;
    this.#order = order;
    this.#options = options;
    this.#items = store.namespace(`${name}/`);
    this.#state = new StatePrefixes(store, name, (taken) => new Deliveries(this.#items, taken, options));
  }

  /** Adds an item. After an UnknownOutcomeError the item may be in the queue, so adding it again may duplicate it. */
  async add(value: Value, options: AddOptions = {}): Promise<void> {
    checkOptions("add()", options, ADD_OPTIONS);
    const stored = encodeValue(this.#codec, value, this.#name);
    const level = this.#level(options.priority);
    for (;;) {
      const key = this.#items.key(this.#newName(level), bytes);
      const { succeeded } = await this.#store
        .txn()
        .if(absent(key))
        .then(put(key, stored))
        .commit(callOptionsOf(options));
      if (succeeded) return;
    }
  }

  /**
   * Takes the next item exclusively, waiting if the queue is empty. Acknowledge it with `done()`, fail it with
   * `close()`, or return it with `giveBack()`.
   */
  async take(options: WaitOptions = {}): Promise<QueueItem<Value>> {
    checkOptions("take()", options, CALL_OPTIONS);
    let taking: Promise<QueueItem<Value>> | null = null;
    const before = this.#taking;
    const result = withWaitLimits(this.#store, options, [this.#closing.signal], (signal) => {
      taking = before.then(() => this.#take(signal));
      return taking;
    });

    // If the call is canceled and the pending attempt still takes an item, requeue that item. The caller gets the error from
    // `result`. If the store refuses even to release the item, it returns when the lease ends.
    const putBack = async (): Promise<void> => (await taking)?.giveBack({ timeout: Number.POSITIVE_INFINITY });
    const settled = result.catch(putBack).catch(() => {});
    this.#taking = settled.then(() => before);
    return result;
  }

  /**
   * Yields items until the queue is closed. Finish each as with `take`. If the loop exits early, for example on an
   * error, the unfinished item fails. After the abort of `signal`, as at a shutdown, it is given back instead.
   */
  async *items(options: WaitOptions = {}): AsyncGenerator<QueueItem<Value>, void, undefined> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      const item = await this.take(options).catch((error: unknown) => {
        if (error !== signal.reason) throw error;
      });
      if (item === undefined) {
        await this.#closed?.catch(() => {});
        return;
      }

      item.giveBackAfter(options.signal);
      let isLeft = true;
      try {
        yield item;
        isLeft = false;
      } finally {
        // If the store is unreachable, the item is requeued later.
        if (isLeft) await item.close().catch(() => {});
        // The program may close its store as soon as the loop ends.
        await this.#closed?.catch(() => {});
      }
    }
  }

  /** Counts the unfinished items at one revision: queued, taken or in a backoff. Dead letters do not count. */
  async size(options: CallOptions = {}): Promise<number> {
    checkOptions("size()", options, CALL_OPTIONS);
    const limits = callOptionsOf(options);
    const queued = itemsUnder(`${this.#name}/`);
    const {
      succeeded: hasNoLeases,
      results,
      revision,
    } = await this.#store
      .txn()
      .if(compare(queued, "lease", "=", 0n))
      .then(count(queued))
      .else(count(queued))
      .commit(limits);

    const takenCounts = await this.#state.read(({ taken }) =>
      taken.count(itemsUnder(TAKEN), upToDate({ ...limits, revision })),
    );
    const keyCount = takenCounts.reduce((sum, each) => sum + each, results[0]);
    if (hasNoLeases) return keyCount;

    let waiterCount = 0;
    for await (const page of this.#items.list(ITEMS, upToDate({ ...limits, codec: bytes, revision }))) {
      waiterCount += page.filter(isWaiterKey).length;
    }
    return keyCount - waiterCount;
  }

  /** Yields the dead letters as of one revision, by priority and then by the time at which they were added. */
  async *deadLetters(options: CallOptions = {}): AsyncGenerator<DeadLetter<Value>, void, undefined> {
    checkOptions("deadLetters()", options, CALL_OPTIONS);
    const limits = upToDate(callOptionsOf(options));
    const places = await this.#state.read(async ({ taken }) => ({
      taken,
      count: await taken.count(itemsUnder(DEAD), limits),
    }));
    for (const { taken } of places.filter(({ count }) => count > 0)) {
      for await (const entry of taken.entries(itemsUnder(DEAD), { ...limits, codec: bytes })) {
        const id = entry.key.slice(DEAD.length);
        const letter = { id, attempts: attemptsOf(id), value: undefined as Value };
        setValue(letter, this.#codec, entry.bytes, id);
        yield letter;
      }
    }
  }

  /**
   * Requeues the dead letter `id` with its priority, and resets its attempts. Resolves with false if there is no
   * such dead letter, so the call is safe to repeat after an UnknownOutcomeError.
   */
  async retry(id: string, options: CallOptions = {}): Promise<boolean> {
    checkOptions("retry()", options, CALL_OPTIONS);
    const limits = callOptionsOf(options);
    const letter = await this.#findDeadLetter(id, limits);
    if (letter === null) return false;

    const { succeeded } = await this.#store
      .txn()
      .if(exists(letter.key))
      .then(remove(letter.key), this.#state.home.enqueue(id, letter.value, 0))
      .commit(limits);
    return succeeded;
  }

  /** Deletes the dead letter `id`. Resolves with false if there is none. */
  async discard(id: string, options: CallOptions = {}): Promise<boolean> {
    checkOptions("discard()", options, CALL_OPTIONS);
    const limits = callOptionsOf(options);
    const letter = await this.#findDeadLetter(id, limits);
    return letter !== null && (await letter.key.delete(limits));
  }

  async #findDeadLetter(id: string, limits: CallOptions): Promise<{ key: Key<Uint8Array>; value: Uint8Array } | null> {
    const name = deadLetterKey(id);
    const letters = await this.#state.read(async ({ taken }) => {
      const key = taken.key(name, bytes);
      const { value } = await key.get(upToDate(limits));
      return value === undefined ? null : { key, value };
    });
    return letters.find((letter) => letter !== null) ?? null;
  }

  /**
   * Stops consuming, and gives back the items that are taken but not done, which costs them no attempt. With a shared
   * `lease`, each stays taken until it is done or closed, or that lease ends.
   */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#closing.abort(new ClosedError("the queue was closed"));
    this.#front?.close(this.#closing.signal.reason);
    for (const requeuer of this.#requeuers ?? []) requeuer.close();
    await this.#taking;

    const lease = this.#lease;
    if (lease === null || lease === this.#options.lease) return;

    // The work's signal aborts before another consumer can get its item. The lease ends afterwards, because an item that
    // loses it has failed.
    const deadline = new Deadline(this.#store.core.cluster, {});
    const claimed = lease.signal.aborted ? [] : [...this.#claimed];
    await withinTimeout(this.#store, deadline.limits, (signal) => {
      lease.release();
      return Promise.allSettled(claimed.map((item) => item.giveBackAtClose(signal)));
    }).catch(() => {});
    await lease.close(deadline.limits);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #take(signal: AbortSignal): Promise<QueueItem<Value>> {
    signal.throwIfAborted();
    this.#requeuers ??= this.#state.all.map((place) => new QueueRequeuer(place, () => place === this.#state.home));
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
      for (let losses = 0; ;) {
        signal.throwIfAborted();
        // A backoff alone is not enough: failing items may take longer to fail than their pauses last.
        // In a FIFO queue they return to the end, and hold up nothing.
        const mayStarveOthers = this.#order === "key" && this.#wasLastFailing;
        const preferred = mayStarveOthers ? front.firstBelow(FAILING_ATTEMPTS) : undefined;
        const entry = preferred ?? front.at(random.below(Math.min(losses + 1, SPREAD_MAX)));
        if (entry !== undefined) {
          const item = await this.#state.write((deliveries) => this.#claim(deliveries, entry, lease));
          front.drop(entry.key, entry.revision);
          if (item !== null) {
            this.#wasLastFailing = item.attempts > FAILING_ATTEMPTS;
            return item;
          }
          losses++;
        } else if (!front.isEmpty) await front.changed(signal);
        else {
          // Idle consumers form a wait queue, and only the first consumer in it takes the next item. This avoids a
          // thundering herd.
          position ??= await this.#state.write(({ taken }) =>
            withRetries(this.#store, signal, () => joinWaitQueue(taken, "waiting/", lease, undefined, { signal })),
          );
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
  async #claim(deliveries: Deliveries, entry: Entry<Uint8Array>, lease: Lease): Promise<QueueItem<Value> | null> {
    const name = deliveries.renamed(entry.key, attemptsOf(entry.key) + 1);
    const item = this.#items.key(entry.key, bytes);
    const taken = deliveries.taken.key(TAKEN + name, bytes);
    const held = deliveries.taken.key(HELD + name);
    const claim = this.#store
      .txn()
      .if(unchangedSince(item, entry.revision))
      .then(remove(item), put(taken, entry.bytes), put(held, "", { lease }))
      .else(get(held));
    const result = await withRetries(this.#store, lease.signal, () => claim.commit());
    // An earlier attempt may have succeeded although its response was lost.
    if (!result.succeeded && result.results[0].lease !== lease.id) return null;
    const token = result.succeeded ? result.revision : result.results[0].revision;
    const consumer = { lease, claimed: this.#claimed, closing: this.#closing.signal };
    return new QueueItem(deliveries, this.#codec, consumer, { name, value: entry.bytes, token });
  }

  async #liveLease(signal: AbortSignal): Promise<Lease> {
    if (this.#lease === null || this.#lease.signal.aborted) {
      this.#lease = await withRetries(this.#store, signal, () => leaseFor(this.#store, this.#options, { signal }));
      this.#claimed = new Set();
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
   * nanoseconds; in a priority queue, the priority, a 16-digit number and a suffix. Each name from one producer sorts after the
   * previous one of the same priority.
   */
  #newName(level: string | null): string {
    const { clock, random } = this.#store.core.cluster.platform;
    this.#lastMicros = Math.max(Math.floor(clock.wallMs()) * 1000 + random.below(1000), this.#lastMicros + 1);
    if (level === null) return `${this.#lastMicros}000`;

    // A producer in Go overwrites the number after the last one that it has seen. It never uses a suffix.
    return this.#state.home.renamed(`${level}/${String(this.#lastMicros).padStart(16, "0")}`, 0);
  }
}

/** Returns the range of the item names under `prefix`. */
function itemsUnder(prefix: string): { readonly from: string; readonly to: string } {
  return { from: prefix + ITEMS.from, to: prefix + ITEMS.to };
}

function deadLetterKey(id: string): string {
  if (typeof id !== "string") throw new TypeError("id is not a string: pass the `id` of a dead letter");
  return DEAD + id;
}

/** The queue that has taken an item. */
interface Consumer<Value> {
  readonly lease: Lease;
  /** An item is in this set until it is done or has failed, or is back in the queue. */
  readonly claimed: Set<QueueItem<Value>>;
  readonly closing: AbortSignal;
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
  readonly #deliveries: Deliveries;
  readonly #lease: Lease;
  readonly #claimed: Set<QueueItem<Value>>;
  /** Once one of these has aborted, the consumer is stopping, and `close` is no failure. */
  readonly #stops: AbortSignal[];
  readonly #delivery: Delivery;
  #isDone = false;
  /** True if an attempt to delete the item got no response. */
  #mayBeDone = false;
  /** Settles when the item has been released; null before `close`, and after the store has refused that. */
  #returning: Promise<void> | null = null;

  /** @internal */
  constructor(deliveries: Deliveries, codec: Codec<Value>, consumer: Consumer<Value>, delivery: Delivery) {
    this.#store = deliveries.items;
    this.#deliveries = deliveries;
    this.#lease = consumer.lease;
    this.#claimed = consumer.claimed.add(this);
    this.#stops = [consumer.closing];
    this.#delivery = delivery;
    this.token = delivery.token;
    setValue(this, codec, delivery.value, delivery.name);
  }

  /** How often the item has been delivered, including this time: 1 at first. Deliveries that were given back do not count. */
  get attempts(): number {
    return attemptsOf(this.#delivery.name);
  }

  /** Aborts when the item may be redelivered to another consumer. Pass it to the work. */
  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  /**
   * Acknowledges the item, which deletes it. Rejects with LeaseLostError if it was already requeued; another consumer
   * then repeats the work. On timeout it rejects with UnknownOutcomeError, and is safe to call again.
   */
  async done(options: CallOptions = {}): Promise<void> {
    checkOptions("done()", options, CALL_OPTIONS);
    if (this.#isDone) return;
    const isGivenBack = this.#returning !== null;
    const end = (given: AbortSignal): Promise<boolean> => this.#finish(given);
    if (isGivenBack || !(await withinTimeout(this.#store, { ...options, mayBeApplied: () => true }, end))) {
      const reason = isGivenBack ? "it was closed" : "its lease was lost";
      const went = this.#mayBeDone ? "may have gone" : "went";
      throw new LeaseLostError(`the item ${went} back to the queue before it was done, since ${reason}`, {
        code: "NOT_FOUND",
      });
    }
    this.#isDone = true;
    this.#claimed.delete(this);
  }

  /**
   * Unless the item is done, requeues it after its backoff, or makes it a dead letter at `maxAttempts`. On timeout the
   * call rejects with UnknownOutcomeError, and the item moves as soon as the store responds.
   *
   * If the store refuses the move, as when it is full, the item is only released, and a running consumer moves it later.
   * If it refuses that too, the call rejects, and the item is still this consumer's to finish or close.
   *
   * After the queue was closed, this is {@link giveBack}.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions("close()", options, CALL_OPTIONS);
    const isStopping = this.#stops.some(({ aborted }) => aborted);
    if (isStopping) return await this.giveBack(options);

    if (this.#returning === null) this.#claimed.delete(this);
    await this.#end((signal) => this.#deliveries.fail(this.#delivery, signal), options);
  }

  /** Unless the item is done, requeues it at once, without counting this attempt. Otherwise it is like {@link close}. */
  async giveBack(options: CallOptions = {}): Promise<void> {
    checkOptions("giveBack()", options, CALL_OPTIONS);
    await this.#end((signal) => this.#requeueUncounted(signal), options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Makes `close` give the item back once `signal` has aborted. @internal */
  giveBackAfter(signal: AbortSignal | undefined): void {
    if (signal !== undefined) this.#stops.push(signal);
  }

  /** Gives the item back although the lease's own signal has aborted, which cancels any other attempt. @internal */
  giveBackAtClose(signal: AbortSignal): Promise<void> {
    this.#returning = this.#release((given) => this.#requeueUncounted(given), signal);
    return this.#returning;
  }

  #requeueUncounted(signal: AbortSignal): Promise<boolean> {
    return this.#deliveries.requeue(this.#delivery, this.attempts - 1, signal);
  }

  async #end(move: (signal: AbortSignal) => Promise<boolean>, options: CallOptions): Promise<void> {
    if (this.#isDone) return;

    this.#returning ??= this.#release(move, this.#lease.signal);
    const returning = this.#returning;
    // A call whose signal is already aborted never awaits the release.
    returning.catch(() => {});
    await withinTimeout(this.#store, { ...options, mayBeApplied: () => true }, () => returning);
  }

  async #release(move: (signal: AbortSignal) => Promise<boolean>, signal: AbortSignal): Promise<void> {
    const abandon = async (): Promise<void> => {
      signal.throwIfAborted();
      await withRetries(this.#store, signal, () => this.#deliveries.abandon(this.#delivery, signal));
    };

    try {
      await withRetries(this.#store, signal, () => move(signal)).catch(abandon);
      this.#claimed.delete(this);
    } catch (error) {
      // If the lease is lost, the item is requeued automatically.
      if (signal.aborted) return;

      this.#returning = null;
      throw error;
    }
  }

  /** Deletes the item. Returns false if it was already requeued. */
  async #finish(signal: AbortSignal): Promise<boolean> {
    const succeeded = await withRetries(this.#store, signal, async () => {
      try {
        return await this.#deliveries.finish(this.#delivery, signal);
      } catch (error) {
        this.#mayBeDone ||= error instanceof UnknownOutcomeError || signal.aborted;
        throw error;
      }
    });
    // Also report success if an earlier attempt's response was lost and the lease is still alive. In that case the
    // earlier attempt must have deleted the item's keys, because no other client may delete them while the lease lives.
    return succeeded || (this.#mayBeDone && !this.#lease.signal.aborted);
  }
}
