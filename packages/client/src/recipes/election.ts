/**
 * Leader election, compatible with `concurrency.Election` of etcd's Go client and with `etcdctl elect`. `whileLeader`
 * runs a task only on the leader.
 */

import { listen, stopListening } from "../cluster/abortable-wait.ts";
import { CompactedError, LeaseLostError } from "../errors.ts";
import { type Codec, encodeValue, text } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import {
  CALL_OPTIONS,
  type CallOptions,
  type Duration,
  READ_OPTIONS,
  type ReadOptions,
  upToDate,
} from "../keys/options.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import type { LeaseState } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { HOLD_OPTIONS, Hold, type HoldOptions, prefixOf, takeTurn } from "./lock-holder.ts";
import { isStateKey } from "./state-keys.ts";
import {
  isTransient,
  LEASE_AND_CODEC_OPTIONS,
  type SharedLeaseOptions,
  SIGNAL_OPTIONS,
  withRetries,
} from "./timeouts-and-retries.ts";
import type { Ahead, QueuePosition } from "./wait-queue.ts";

/** The options of an election. Its `lease` and `ttl` are the defaults for `campaign`. */
export interface ElectionOptions<Value> extends SharedLeaseOptions {
  /** The codec of candidates' values. All participants must use the same one. Default: text. */
  readonly codec?: Codec<Value> | undefined;
}

/**
 * Returns the leader election `name`, to campaign in it or observe its leader.
 *
 * @example
 * ```ts
 * const primary = election(store, "primary");
 * await using leadership = await primary.campaign("http://10.0.0.7:8080");
 * console.log((await primary.leader())?.value, "leads with the token", leadership.token);
 * ```
 */
export function election(store: Store, name: string, options?: SharedLeaseOptions): Election;
export function election<Value>(
  store: Store,
  name: string,
  options: ElectionOptions<Value> & { readonly codec: Codec<Value> },
): Election<Value>;
export function election(store: Store, name: string, options: ElectionOptions<unknown> = {}): Election<unknown> {
  checkOptions("election()", options, LEASE_AND_CODEC_OPTIONS);
  return new Election(store, name, options.codec ?? text, options);
}

/** The current leader and its proclaimed value. */
export interface Leader<Value = string> {
  /** The leader's key. It is deleted when the leader loses leadership. */
  readonly key: string;
  /** The value that the leader has published, such as its address. */
  readonly value: Value;
  /** The leader's fencing token. Each later leader has a greater one. */
  readonly token: number;
  /** The revision at which the value was proclaimed. */
  readonly revision: number;
}

/** A leader election, in which processes campaign and observe the leader. Created by `election`. */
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
   * Campaigns, and resolves when this candidate is the leader. Observers see `value`, such as an address. If the leader
   * becomes unreachable, the next candidate takes over after `ttl`.
   *
   * @example
   * ```ts
   * const leadership = await election(store, "scheduler").campaign("db-1", { ttl: "5s" });
   * await store.txn().if(leadership.held).then(put("schedule", "nightly")).commit(); // only while it leads
   * await leadership.resign();
   * ```
   */
  async campaign(value: Value, options: HoldOptions = {}): Promise<Leadership<Value>> {
    checkOptions("campaign()", options, HOLD_OPTIONS);
    const waitQueue = { prefix: this.#prefix, value: encodeValue(this.#codec, value, this.name) };
    const make = (position: QueuePosition, ownsLease: boolean) => new Leadership(position, ownsLease, this.#codec);
    // Either option of the campaign replaces both of the election.
    const { lease, ttl } = options.lease === undefined && options.ttl === undefined ? this.#options : options;
    return takeTurn(this.#store, waitQueue, { ...options, lease, ttl }, make);
  }

  /** Reads the current leader; undefined if there is none. */
  async leader(options: ReadOptions = {}): Promise<Leader<Value> | undefined> {
    checkOptions("leader()", options, READ_OPTIONS);
    const { leader } = await this.#look(options);
    return leader && leaderOf(leader);
  }

  /**
   * Yields the current leader, and again when the leader or its value changes; undefined while there is no leader.
   * Never yields an earlier leader after a later one. Throws the reason of `signal` on abort.
   *
   * @example
   * ```ts
   * for await (const leader of election(store, "primary").observe()) {
   *   console.log(leader?.value ?? "nobody", "leads");
   *   break;
   * }
   * ```
   */
  async *observe(options: ObserveOptions = {}): AsyncGenerator<Leader<Value> | undefined, void, undefined> {
    checkOptions("observe()", options, SIGNAL_OPTIONS);
    for await (const entry of this.observeKeys(options)) yield entry && leaderOf(entry);
  }

  /** Like {@link observe}, but yields the leaders' raw entries, whose values need not be text. @internal */
  async *observeKeys(options: ObserveOptions = {}): AsyncGenerator<Entry<Value> | undefined, void, undefined> {
    const { signal = new AbortController().signal } = options;
    let found = await this.#look({ signal });
    for (;;) {
      const { leader, readRevision } = found;
      yield leader;
      const keys = leader === undefined ? this.#prefix : { key: leader.key };
      try {
        for await (const event of this.#store.watch(keys, { from: readRevision + 1, signal, codec: this.#codec })) {
          // On a change of leader, read the leader again instead of using the event: the oldest new candidate leads,
          // and that candidate may already be gone when its event arrives.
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
    for (let limit = 1; ; limit *= 4) {
      const oldest = await this.#store.getAll(this.#prefix, {
        ...upToDate(options),
        codec: this.#codec,
        sortBy: "createRevision",
        limit,
      });
      const leader = oldest.find(({ key }) => !isStateKey(key.slice(this.#prefix.length)));
      if (leader !== undefined || oldest.length < limit) return { leader, readRevision: oldest.readRevision };
    }
  }
}

/** The options of `election.observe`. */
export interface ObserveOptions {
  /** Ends the observation; the loop throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

function leaderOf<Value>({ key, value, createRevision, revision }: Entry<Value>): Leader<Value> {
  return { key, value, token: createRevision, revision };
}

/** The leadership of an election, which a candidate holds until it resigns or loses its lease. */
export class Leadership<Value = string> extends Hold {
  readonly #codec: Codec<Value>;

  /** @internal */
  constructor(position: QueuePosition, ownsLease: boolean, codec: Codec<Value>) {
    super(position, ownsLease);
    this.#codec = codec;
  }

  /** Publishes a new value to observers. Rejects with LeaseLostError if leadership was lost. */
  async proclaim(value: Value, options: CallOptions = {}): Promise<void> {
    checkOptions("proclaim()", options, CALL_OPTIONS);
    await this.write(encodeValue(this.#codec, value, this.key), options);
  }

  /** Gives up leadership, like `close`. */
  resign(): Promise<void> {
    return this.close();
  }
}

/** The options of `whileLeader`. */
export interface LeaderTaskOptions<Value = string> {
  /** The value that observers see while this program leads, such as its address. Default: "". */
  readonly value?: Value | undefined;
  /** The codec of `value`. Default: text. */
  readonly codec?: Codec<Value> | undefined;
  /** The lease TTL: how long other candidates wait for an unreachable leader. Default: "10s". */
  readonly ttl?: Duration | undefined;
  /**
   * An extra wait after `ttl` before the next candidate takes over, so that the previous leader's in-flight requests
   * can finish. Default: 0.
   */
  readonly lockDelay?: Duration | undefined;
  /** Called with the new `state` of the leadership on each change. */
  readonly onState?: ((state: LeaseState) => void) | undefined;
  /**
   * Called with the candidate that is ahead in the queue if the campaign has to wait, like the `onWait` option of
   * `lock`.
   */
  readonly onWait?: ((ahead: Ahead) => void) | undefined;
  /** Aborts the task's signal. When the task has finished, the call rejects with the reason. */
  readonly signal?: AbortSignal | undefined;
}

const LEADER_TASK_OPTIONS: OptionNames<LeaderTaskOptions> = {
  value: true,
  codec: true,
  ttl: true,
  lockDelay: true,
  onState: true,
  onWait: true,
  signal: true,
};

/**
 * Runs `task` while this program leads the election `name`, and resolves with its result. If leadership is lost or the
 * task resigns, `leadership.signal` aborts, and the task runs again when this program is reelected, never before the
 * previous run has finished. If the task fails while leading, the program resigns and the call rejects with the task's
 * error. A waiting program whose lease expires, during a pause or a partition, rejoins at the end of the queue.
 *
 * @example
 * ```ts
 * await whileLeader(store, "reports", async (leadership) => {
 *   await store.txn().if(leadership.held).then(put("last-report", "done")).commit();
 * });
 * ```
 */
export async function whileLeader<Result, Value = string>(
  store: Store,
  name: string,
  task: (leadership: Leadership<Value>) => Promise<Result> | Result,
  options: LeaderTaskOptions<Value> = {},
): Promise<Result> {
  checkOptions("whileLeader()", options, LEADER_TASK_OPTIONS);
  const { value = "" as Value, codec = text as unknown as Codec<Value>, ...others } = options;
  const { signal = new AbortController().signal } = options;
  for (;;) {
    const leadership = await withRetries(
      store,
      signal,
      () => election(store, name, { codec }).campaign(value, { ...others, signal }),
      // A candidate whose lease expired during a pause or a partition campaigns again.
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
