/**
 * Elections: one candidate at a time leads, and everybody can see who. Candidates and observers may also be programs that use
 * `concurrency.Election` of etcd's Go client, or `etcdctl elect`. `whileLeader` is for work that the leader alone does.
 */

import { listen, stopListening } from "../cluster/abortable-wait.ts";
import { CompactedError, LeaseLostError } from "../errors.ts";
import { type Codec, encodeValue, text } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { type CallOptions, type Duration, type ReadOptions, upToDate } from "../keys/options.ts";
import type { LeaseState } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { Hold, type HoldOptions, prefixOf, takeTurn } from "./lock-holder.ts";
import { isTransient, type SharedLeaseOptions, withRetries } from "./timeouts-and-retries.ts";
import type { Ahead, QueuePosition } from "./wait-queue.ts";

/** With `lease` and `ttl` as its candidates have them that do not say. */
export interface ElectionOptions<Value> extends SharedLeaseOptions {
  /** How candidates' values are stored. All who take part have to say the same. Default: as text. */
  readonly codec?: Codec<Value> | undefined;
}

/**
 * The election `name`: to stand for it, and to see who leads.
 *
 * @example
 * const primary = election(store, "primary");
 * await using leadership = await primary.campaign("http://10.0.0.7:8080");
 * // Elsewhere:
 * for await (const leader of primary.observe()) connectTo(leader?.value);
 */
export function election(store: Store, name: string, options?: SharedLeaseOptions): Election;
export function election<Value>(
  store: Store,
  name: string,
  options: ElectionOptions<Value> & { readonly codec: Codec<Value> },
): Election<Value>;
export function election(store: Store, name: string, options: ElectionOptions<unknown> = {}): Election<unknown> {
  return new Election(store, name, options.codec ?? text, options);
}

/** Who leads, and what it has proclaimed. */
export interface Leader<Value = string> {
  /** The leader's key, which ends with its leadership. */
  readonly key: string;
  /** What the leader says of itself, such as its address. */
  readonly value: Value;
  /** Greater for each later leader: the token that the leader itself sees. */
  readonly token: number;
  /** The store's revision at which the value was proclaimed. */
  readonly revision: number;
}

/** Made by `election`. */
export class Election<Value = string> {
  readonly name: string;
  readonly #store: Store;
  readonly #prefix: string;
  readonly #codec: Codec<Value>;
  readonly #options: SharedLeaseOptions;

  /** @internal */
  constructor(store: Store, name: string, codec: Codec<Value>, { lease, ttl }: SharedLeaseOptions) {
    this.#store = store;
    this.name = name;
    this.#prefix = prefixOf(name);
    this.#codec = codec;
    this.#options = { lease, ttl };
  }

  /**
   * Stands for election, and resolves when this candidate leads. `value` is what observers see, such as an address. `ttl` says how long
   * the others wait for it when it is no longer heard of.
   */
  async campaign(value: Value, options: HoldOptions = {}): Promise<Leadership<Value>> {
    const waitQueue = { prefix: this.#prefix, value: encodeValue(this.#codec, value, this.name) };
    const make = (position: QueuePosition, ownsLease: boolean) => new Leadership(position, ownsLease, this.#codec);
    const { lease = this.#options.lease, ttl = this.#options.ttl } = options;
    return takeTurn(this.#store, waitQueue, { ...options, lease, ttl }, make);
  }

  /** Who leads; undefined if nobody does. */
  async leader(options: ReadOptions = {}): Promise<Leader<Value> | undefined> {
    const { leader } = await this.#look(options);
    return leader && leaderOf(leader);
  }

  /**
   * Who leads now, and again whenever that changes or the leader proclaims another value; undefined while nobody leads. Never tells
   * of an earlier leader after a later one. Ends when the loop is left, or with `signal`, throwing its reason.
   */
  async *observe(options: ObserveOptions = {}): AsyncGenerator<Leader<Value> | undefined, void, undefined> {
    for await (const entry of this.observeKeys(options)) yield entry && leaderOf(entry);
  }

  /** Tells of leaders as {@link observe} does, with their keys as they are stored, whose values need not be text. @internal */
  async *observeKeys(options: ObserveOptions = {}): AsyncGenerator<Entry<Value> | undefined, void, undefined> {
    const { signal = new AbortController().signal } = options;
    let found = await this.#look({ signal });
    for (;;) {
      const { leader, readRevision } = found;
      yield leader;
      const keys = leader === undefined ? this.#prefix : { key: leader.key };
      try {
        for await (const event of this.#store.watch(keys, { from: readRevision + 1, signal, codec: this.#codec })) {
          // Of several new candidates the first one leads, and the watch may tell of it when it has gone again.
          if (leader === undefined || event.type === "delete") break;
          yield event as Entry<Value>;
        }
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
      }
      found = await withRetries(this.#store, signal, () => this.#look({ signal }));
    }
  }

  async #look(
    options: ReadOptions,
  ): Promise<{ readonly leader: Entry<Value> | undefined; readonly readRevision: number }> {
    const candidates = await this.#store.getAll(this.#prefix, {
      ...upToDate(options),
      codec: this.#codec,
      sortBy: "createRevision",
      limit: 1,
    });
    return { leader: candidates[0], readRevision: candidates.readRevision };
  }
}

export interface ObserveOptions {
  readonly signal?: AbortSignal | undefined;
}

function leaderOf<Value>({ key, value, createRevision, revision }: Entry<Value>): Leader<Value> {
  return { key, value, token: createRevision, revision };
}

/** What a candidate has while it leads. */
export class Leadership<Value = string> extends Hold {
  readonly #codec: Codec<Value>;

  /** @internal */
  constructor(position: QueuePosition, ownsLease: boolean, codec: Codec<Value>) {
    super(position, ownsLease);
    this.#codec = codec;
  }

  /** Tells observers another value. Rejects with LeaseLostError if this candidate does not lead any more. */
  async proclaim(value: Value, options: CallOptions = {}): Promise<void> {
    await this.write(encodeValue(this.#codec, value, this.key), options);
  }

  /** Lets the next candidate lead, as `close` does. */
  resign(): Promise<void> {
    return this.close();
  }
}

export interface LeaderTaskOptions<Value = string> {
  /** What others see of this program while it leads, such as its address. Default: "". */
  readonly value?: Value | undefined;
  /** How `value` is stored. Default: as text. */
  readonly codec?: Codec<Value> | undefined;
  /** How long the others wait for a leader that is no longer heard of. Default: "10s". */
  readonly ttl?: Duration | undefined;
  /** How much longer than `ttl` they wait: time for the last requests of a lost leader to arrive. Default: 0. */
  readonly lockDelay?: Duration | undefined;
  /** Called when the leadership's `state` has changed, with the new one. */
  readonly onState?: ((state: LeaseState) => void) | undefined;
  /** Called when the wait for the lead lasts, with the one that has to go first, as for `lock`. */
  readonly onWait?: ((ahead: Ahead) => void) | undefined;
  /** Ends all: the task's signal aborts, and when the task has ended, the call rejects with the reason. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Runs `task` whenever this program leads the election `name`, and resolves with its result when it is done. If the lead is lost
 * meanwhile, `leadership.signal` aborts, and the task is run again when this program leads again, never before the last run has
 * ended. The same goes for a task that resigns. If the task fails while it leads, the next candidate leads, and the call rejects with
 * the task's error.
 *
 * @example
 * await whileLeader(store, "reports", async (leadership) => {
 *   for await (const order of store.watch("orders/", { signal: leadership.signal })) await report(order, leadership.token);
 * });
 */
export async function whileLeader<Result, Value = string>(
  store: Store,
  name: string,
  task: (leadership: Leadership<Value>) => Promise<Result> | Result,
  options: LeaderTaskOptions<Value> = {},
): Promise<Result> {
  const { value = "" as Value, codec = text as unknown as Codec<Value>, ...others } = options;
  const { signal = new AbortController().signal } = options;
  for (;;) {
    const leadership = await withRetries(
      store,
      signal,
      () => election(store, name, { codec }).campaign(value, { ...others, signal }),
      // A candidate that was paused or cut off for too long has lost its place in the line, and stands again.
      (error) => error instanceof LeaseLostError || isTransient(error),
    );
    const stop = { aborted: (reason: unknown): void => leadership.interrupt(reason) };
    listen(signal, stop);
    let isLost = false;
    try {
      if (signal.aborted) stop.aborted(signal.reason);
      const result = await task(leadership);
      isLost = leadership.signal.aborted;
      if (!isLost) return result;
    } catch (error) {
      isLost = leadership.signal.aborted;
      if (!isLost) throw error;
    } finally {
      stopListening(signal, stop);
      await leadership.close();
    }
    signal.throwIfAborted();
  }
}
