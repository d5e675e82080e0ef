/**
 * Barriers, with the key layout of etcd's Go package `recipes`. A simple barrier blocks until it is released. A double
 * barrier blocks until enough processes have entered, and again until all have left.
 *
 *     NAME                  the barrier is held
 *     NAME/waiters/<id>     one process inside the double barrier; attached to its lease
 *     NAME/ready            enough processes have entered
 */
import { ConflictError, TimeoutError } from "../errors.ts";
import { CREATE_OPTIONS } from "../key.ts";
import type { Entry } from "../keys/entry.ts";
import { CALL_OPTIONS, type CallOptions, upToDate, wholeNumber } from "../keys/options.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import type { TtlOptions } from "../lease/key-expiry.ts";
import type { Lease } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { absent, compare, unchangedSince } from "../txn/condition.ts";
import {
  type Condition,
  get,
  getAll,
  type Operation,
  type PutOptions,
  put,
  remove,
  type Selected,
} from "../txn/operation.ts";
import {
  endLease,
  leaseFor,
  removeFromSharedLease,
  type SharedLeaseOptions,
  uniqueId,
  untilChanged,
  type WaitOptions,
  withRetries,
  withWaitLimits,
} from "./timeouts-and-retries.ts";

/**
 * Returns a barrier that one process holds while all others wait for its release.
 *
 * @example
 * ```ts
 * const migration = barrier(store, "migration");
 * await migration.hold();
 * const waiting = migration.wait(); // in any number of processes
 * await migration.release();
 * await waiting;
 * ```
 */
export function barrier(store: Store, name: string): Barrier {
  return new Barrier(store, name);
}

/** A barrier, which blocks waiting processes until it is released. Created by `barrier`. */
export class Barrier {
  readonly #store: Store;
  readonly #name: string;

  /** @internal */
  constructor(store: Store, name: string) {
    this.#store = store;
    this.#name = name;
  }

  /**
   * Takes the barrier, and resolves once it is held. The barrier stays held until any process releases it, or until the
   * lease in `options.lease` expires. Rejects with ConflictError if the barrier is already held.
   */
  async hold(options: CallOptions & PutOptions & TtlOptions = {}): Promise<void> {
    checkOptions("hold()", options, CREATE_OPTIONS);
    await this.#store.key(this.#name).create("", options);
  }

  /** Releases the barrier. Resolves with true if it was held. */
  release(options: CallOptions = {}): Promise<boolean> {
    checkOptions("release()", options, CALL_OPTIONS);
    return this.#store.delete(this.#name, options);
  }

  /** Resolves as soon as the barrier is not held. */
  wait(options: WaitOptions = {}): Promise<void> {
    checkOptions("wait()", options, CALL_OPTIONS);
    let holder: Entry<unknown> | null = null;
    const seen = (entry: Entry<unknown>): void => {
      holder = entry;
    };
    const wait = (signal: AbortSignal): Promise<void> => untilDeleted(this.#store, this.#name, signal, seen);
    return withWaitLimits(this.#store, options, [], wait, () => (holder === null ? "" : `: ${heldBy(holder)}`));
  }
}

/** The options of `doubleBarrier`. */
export interface DoubleBarrierOptions extends SharedLeaseOptions {
  /** The number of processes that must enter before any of them proceeds. */
  readonly count: number;
}

const DOUBLE_BARRIER_OPTIONS: OptionNames<DoubleBarrierOptions> = { lease: true, ttl: true, count: true };

/**
 * Returns a barrier for `count` processes that start and finish together: `enter` resolves when all have entered,
 * `leave` when all have left. Use a new name for each round.
 *
 * @example
 * ```ts
 * async function participant() {
 *   await using round = doubleBarrier(store, "round-7", { count: 2 });
 *   await round.enter();
 *   console.log("both are here");
 *   await round.leave();
 * }
 * await Promise.all([participant(), participant()]);
 * ```
 */
export function doubleBarrier(store: Store, name: string, options: DoubleBarrierOptions): DoubleBarrier {
  checkOptions("doubleBarrier()", options, DOUBLE_BARRIER_OPTIONS);
  wholeNumber(options.count, "count", 1);
  return new DoubleBarrier(store, name, options);
}

/** This process's key in a double barrier. */
interface Participant {
  readonly key: string;
  readonly lease: Lease;
}

/** How long a call that has timed out may take to undo its write. It outlasts a change of the cluster's leader. */
const UNDO_MS = 3000;

/**
 * One process's handle on a double barrier. Created by `doubleBarrier`.
 *
 * An `enter` that times out undoes its write before it rejects with TimeoutError. If the store does not confirm that within
 * three more seconds, the call rejects with UnknownOutcomeError.
 */
export class DoubleBarrier {
  readonly #store: Store;
  readonly #name: string;
  readonly #options: DoubleBarrierOptions;
  readonly #ready: string;
  readonly #waiters: { readonly prefix: string };
  #participant: Participant | null = null;

  /** @internal */
  constructor(store: Store, name: string, options: DoubleBarrierOptions) {
    this.#store = store;
    this.#name = name;
    this.#options = options;
    this.#ready = `${name}/ready`;
    this.#waiters = { prefix: `${name}/waiters` };
  }

  /**
   * Resolves when `count` processes have entered. Rejects with ConflictError if the barrier is already full, and with
   * LeaseLostError if this process's lease expires. After a TimeoutError this process is not counted, and may call again.
   * After an abort or an UnknownOutcomeError it is removed, but the others may have counted it.
   */
  async enter(options: WaitOptions = {}): Promise<void> {
    checkOptions("enter()", options, CALL_OPTIONS);
    if (this.#participant !== null)
      throw new ConflictError("this process has entered the barrier", { code: "ALREADY_EXISTS" });

    const lease = await leaseFor(this.#store, this.#options, options);
    // Each call has its own key, because that of an earlier call may be about to be deleted.
    const me = { key: `${this.#waiters.prefix}/${uniqueId(this.#store)}`, lease };
    this.#participant = me;

    const entered = withWaitLimits(this.#store, options, [lease.signal], (signal) => this.#enter(me, signal));
    try {
      await this.#withdrawOnTimeout(entered, me, options);
    } catch (error) {
      const closed = this.close().catch(() => {});
      // A caller that cancels should not have to wait for an unresponsive store.
      if (error instanceof ConflictError) await closed;
      throw error;
    }
  }

  async #enter({ key, lease }: Participant, signal: AbortSignal): Promise<void> {
    const store = this.#store;
    const { count } = this.#options;
    // A retry must not write the key again: Go's participants take their order from the modification revisions.
    const enter = store
      .txn()
      .if(absent(key))
      .then(put(key, "", { lease }), this.#readWaiters)
      .else(this.#readWaiters);
    const result = await withRetries(store, signal, () => enter.commit({ signal }));
    const waiters = result.succeeded ? result.results[1] : result.results[0];

    const own = waiters.find((waiter) => waiter.key === key)!;
    const before = waiters.indexOf(own);
    if (before >= count) {
      const text = `${before} processes are in the barrier ${JSON.stringify(this.#name)}, which is for ${count}`;
      throw new ConflictError(text, { code: "FAILED_PRECONDITION" });
    }
    if (before === count - 1) {
      await withRetries(store, signal, () => store.put(this.#ready, "", { signal }));
      return;
    }

    for (let from = own.createRevision + 1; ;) {
      if (await untilChanged(store, { key: this.#ready }, from, signal, "put")) return;
      const { revision, readRevision } = await withRetries(store, signal, () =>
        store.get(this.#ready, upToDate({ signal })),
      );
      if (revision > own.createRevision) return;
      from = readRevision + 1;
    }
  }

  /** Undoes `enter`. Returns false if it is too late, because the barrier has filled with this process in it. */
  async #withdraw({ key }: Participant, signal: AbortSignal): Promise<boolean> {
    const store = this.#store;
    const { count } = this.#options;
    for (;;) {
      const { results, revision } = await store.txn().then(this.#readWaiters, get(this.#ready)).commit({ signal });
      const [waiters, ready] = results;

      const own = waiters.slice(0, count).find((waiter) => waiter.key === key);
      if (own !== undefined && ready.revision > own.createRevision) return false;
      if (own !== undefined && waiters.length >= count) {
        // This process may be the last one, whose task that is.
        await store.put(this.#ready, "", { signal });
        return false;
      }

      const { succeeded } = await store
        .txn()
        .if(this.#noneEnteredAfter(revision), unchangedSince(this.#ready, ready.revision))
        .then(remove(key))
        .commit({ signal });
      if (succeeded) return true;
    }
  }

  /**
   * Resolves when all processes have left. A crashed process leaves when its lease expires. A TimeoutError ends only the
   * wait: the others may have seen this process leave, and the call is safe to repeat.
   */
  async leave(options: WaitOptions = {}): Promise<void> {
    checkOptions("leave()", options, CALL_OPTIONS);
    const me = this.#participant;
    if (me === null) throw new ConflictError("this process is not in the barrier", { code: "FAILED_PRECONDITION" });

    await withWaitLimits(this.#store, options, [], (signal) => this.#leave(me, signal));

    this.#participant = null;
    await endLease(me.lease, this.#options);
  }

  /**
   * Leaves the barrier. The process that entered first waits until all other processes have left, and then resets the
   * barrier. The other processes delete their keys immediately and wait for the first process.
   */
  async #leave({ key }: Participant, signal: AbortSignal): Promise<void> {
    const store = this.#store;
    const look = store.txn().then(this.#readWaiters);
    for (;;) {
      const { results, revision } = await withRetries(store, signal, () => look.commit({ signal }));
      const [waiters] = results;
      if (waiters.length === 0) return;

      const first = waiters[0]!;
      const last = waiters.at(-1)!;
      if (first.key !== key) {
        await withRetries(store, signal, () => store.delete(key, { signal }));
        await untilDeleted(store, first.key, signal);
      } else if (first === last) {
        const end = store.txn().if(this.#noneEnteredAfter(revision)).then(remove(this.#ready), remove(key));
        await withRetries(store, signal, () => end.commit({ signal }));
      } else await untilDeleted(store, last.key, signal);
    }
  }

  /** Awaits `entered`, and withdraws if it times out. Resolves after all if the barrier has filled with this process in it. */
  async #withdrawOnTimeout(entered: Promise<void>, me: Participant, { signal }: WaitOptions): Promise<void> {
    try {
      await entered;
    } catch (error) {
      const isTimeout = error instanceof TimeoutError && error !== signal?.reason;
      if (!isTimeout) throw error;

      const limits = { signal, timeout: UNDO_MS, mayBeApplied: () => true };
      const isWithdrawn = await withWaitLimits(this.#store, limits, [], (given) =>
        withRetries(this.#store, given, () => this.#withdraw(me, given)),
      );
      if (isWithdrawn) throw error;
    }
  }

  /**
   * Removes this process from the barrier without waiting for the others. If no member is reachable, it is removed when
   * its lease expires, at the latest.
   */
  async close(): Promise<void> {
    const me = this.#participant;
    this.#participant = null;
    if (me === null) return;

    const { key, lease } = me;
    if (lease === this.#options.lease) await removeFromSharedLease(this.#store, lease, () => this.#store.delete(key));
    else await lease.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** The operation that reads the processes in the barrier, oldest first. */
  get #readWaiters(): Operation<Selected<undefined>> {
    return getAll(this.#waiters, { sortBy: "createRevision", keysOnly: true });
  }

  #noneEnteredAfter(revision: number): Condition {
    return compare(this.#waiters, "createRevision", "<", revision + 1);
  }
}

/**
 * Describes the holder of a barrier. A barrier without a lease stays held after its holder crashes, and the description
 * warns of that.
 */
function heldBy({ key, createRevision, lease }: Entry<unknown>): string {
  const text = `the barrier ${JSON.stringify(key)} is closed since revision ${createRevision}`;
  return lease === 0n ? `${text}. It has no lease, so it stays until somebody releases it` : text;
}

/** Resolves when the key `name` does not exist. Calls `seen` each time it finds the key. */
async function untilDeleted(
  store: Store,
  name: string,
  signal: AbortSignal,
  seen: (entry: Entry<unknown>) => void = () => {},
): Promise<void> {
  for (;;) {
    const entry = await withRetries(store, signal, () => store.get(name, upToDate({ signal })));
    const { revision, readRevision } = entry;
    if (revision === 0) return;
    seen(entry);
    if (await untilChanged(store, { key: name }, readRevision + 1, signal, "delete")) return;
  }
}
