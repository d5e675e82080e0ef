/**
 * Barriers, with the key layout of etcd's Go package `recipes`. A simple barrier blocks until it is released. A double
 * barrier blocks until enough processes have entered, and again until all have left.
 *
 *     NAME                  the barrier is held
 *     NAME/waiters/<id>     one process inside the double barrier; attached to its lease
 *     NAME/ready            enough processes have entered
 */
import { ConflictError } from "../errors.ts";
import { CREATE_OPTIONS } from "../key.ts";
import type { Entry } from "../keys/entry.ts";
import { CALL_OPTIONS, type CallOptions, upToDate, wholeNumber } from "../keys/options.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import type { TtlOptions } from "../lease/key-expiry.ts";
import type { Lease } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { getAll, type Operation, type PutOptions, put, remove, type Selected } from "../txn/operation.ts";
import {
  endLease,
  leaseFor,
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

/** One process's handle on a double barrier. Created by `doubleBarrier`. */
export class DoubleBarrier {
  readonly #store: Store;
  readonly #name: string;
  readonly #options: DoubleBarrierOptions;
  readonly #key: string;
  #lease: Lease | null = null;

  /** @internal */
  constructor(store: Store, name: string, options: DoubleBarrierOptions) {
    this.#store = store;
    this.#name = name;
    this.#options = options;
    this.#key = `${name}/waiters/${uniqueId(store)}`;
  }

  /**
   * Resolves when `count` processes have entered. Rejects with ConflictError if the barrier is already full, and with
   * LeaseLostError if this process's lease expires. A process that stops waiting is not counted.
   */
  async enter(options: WaitOptions = {}): Promise<void> {
    checkOptions("enter()", options, CALL_OPTIONS);
    if (this.#lease !== null)
      throw new ConflictError("this process has entered the barrier", { code: "ALREADY_EXISTS" });
    const lease = await leaseFor(this.#store, this.#options, options);
    this.#lease = lease;
    try {
      await withWaitLimits(this.#store, options, [lease.signal], (signal) => this.#enter(lease, signal));
    } catch (error) {
      // Not awaited: a caller that cancels should not have to wait for an unresponsive store.
      this.close().catch(() => {});
      throw error;
    }
  }

  async #enter(lease: Lease, signal: AbortSignal): Promise<void> {
    const { count } = this.#options;
    const enter = this.#store.txn().then(put(this.#key, "", { lease }), this.#waiters);
    const { results } = await withRetries(this.#store, signal, () => enter.commit({ signal }));
    const waiters = results[1];
    const own = waiters.find(({ key }) => key === this.#key)!;
    const before = waiters.indexOf(own);
    if (before >= count) {
      const text = `${before} processes are in the barrier ${JSON.stringify(this.#name)}, which is for ${count}`;
      throw new ConflictError(text, { code: "FAILED_PRECONDITION" });
    }
    const ready = `${this.#name}/ready`;
    if (before === count - 1) {
      await withRetries(this.#store, signal, () => this.#store.put(ready, "", { signal }));
      return;
    }
    for (let from = own.createRevision + 1; ; ) {
      if (await untilChanged(this.#store, { key: ready }, from, signal, "put")) return;
      const { revision, readRevision } = await withRetries(this.#store, signal, () =>
        this.#store.get(ready, upToDate({ signal })),
      );
      if (revision > own.createRevision) return;
      from = readRevision + 1;
    }
  }

  /** Resolves when all processes have left. A crashed process leaves when its lease expires. */
  async leave(options: WaitOptions = {}): Promise<void> {
    checkOptions("leave()", options, CALL_OPTIONS);
    if (this.#lease === null)
      throw new ConflictError("this process is not in the barrier", { code: "FAILED_PRECONDITION" });
    await withWaitLimits(this.#store, options, [], (signal) => this.#leave(signal));
    await this.close();
  }

  /**
   * Leaves the barrier. The process that entered first waits until all other processes have left, and then resets the
   * barrier. The other processes delete their keys immediately and wait for the first process.
   */
  async #leave(signal: AbortSignal): Promise<void> {
    const store = this.#store;
    const look = store.txn().then(this.#waiters);
    const end = store.txn().then(remove(`${this.#name}/ready`), remove(this.#key));
    for (;;) {
      const { results } = await withRetries(store, signal, () => look.commit({ signal }));
      const waiters = results[0];
      if (waiters.length === 0) return;
      const first = waiters[0]!;
      const last = waiters.at(-1)!;
      if (first.key !== this.#key) {
        await withRetries(store, signal, () => store.delete(this.#key, { signal }));
        await untilDeleted(store, first.key, signal);
      } else if (first === last) await withRetries(store, signal, () => end.commit({ signal }));
      else await untilDeleted(store, last.key, signal);
    }
  }

  /** Removes this process from the barrier without waiting for the others. */
  async close(): Promise<void> {
    const lease = this.#lease;
    this.#lease = null;
    if (lease === null) return;
    if (lease === this.#options.lease && !lease.signal.aborted) await this.#store.delete(this.#key);
    await endLease(lease, this.#options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** The operation that reads the processes in the barrier, oldest first. */
  get #waiters(): Operation<Selected<undefined>> {
    return getAll(`${this.#name}/waiters`, { sortBy: "createRevision", keysOnly: true });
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
