/**
 * Barriers, on the keys of etcd's Go package `recipes`: one that somebody holds and opens, and one that opens when enough have come,
 * and again when all have left.
 *
 *     NAME                  the barrier is closed
 *     NAME/waiters/<text>   one process inside the double barrier; ends with its lease
 *     NAME/ready            enough have come
 */
import { ConflictError } from "../errors.ts";
import type { Entry } from "../keys/entry.ts";
import { type CallOptions, upToDate, wholeNumber } from "../keys/options.ts";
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
 * A barrier that one process holds, and all others wait at until it is released.
 *
 * @example
 * const migration = barrier(store, "migration");
 * await migration.hold();            // in one process
 * await migration.release();
 * await migration.wait();            // in all others
 */
export function barrier(store: Store, name: string): Barrier {
  return new Barrier(store, name);
}

/** Made by `barrier`. */
export class Barrier {
  readonly #store: Store;
  readonly #name: string;

  /** @internal */
  constructor(store: Store, name: string) {
    this.#store = store;
    this.#name = name;
  }

  /**
   * Closes the barrier until it is released, by whomever, or until `lease` ends if one is given. Rejects with ConflictError if it is
   * closed already.
   */
  async hold(options: CallOptions & PutOptions = {}): Promise<void> {
    await this.#store.key(this.#name).create("", options);
  }

  /** Opens the barrier. Whether it was closed. */
  release(options: CallOptions = {}): Promise<boolean> {
    return this.#store.delete(this.#name, options);
  }

  /** Resolves when the barrier is open: at once if nobody holds it. */
  wait(options: WaitOptions = {}): Promise<void> {
    let holder: Entry<unknown> | null = null;
    const seen = (entry: Entry<unknown>): void => {
      holder = entry;
    };
    const wait = (signal: AbortSignal): Promise<void> => untilDeleted(this.#store, this.#name, signal, seen);
    return withWaitLimits(this.#store, options, [], wait, () => (holder === null ? "" : `: ${heldBy(holder)}`));
  }
}

export interface DoubleBarrierOptions extends SharedLeaseOptions {
  /** How many have to come before any of them goes on. */
  readonly count: number;
}

/**
 * A barrier for `count` processes, which begin together and end together: `enter` resolves when all have entered, `leave` when all
 * have left. For each round, take another name.
 *
 * @example
 * await using round = doubleBarrier(store, "round-7", { count: 3 });
 * await round.enter();
 * await work();
 * await round.leave();
 */
export function doubleBarrier(store: Store, name: string, options: DoubleBarrierOptions): DoubleBarrier {
  wholeNumber(options.count, "count", 1);
  return new DoubleBarrier(store, name, options);
}

/** This process's part in a barrier for several. Made by `doubleBarrier`. */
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
   * Resolves when `count` processes have entered. Rejects with ConflictError if that many are inside already, and with LeaseLostError
   * if this process was taken for dead meanwhile. Whoever gives up waiting is no longer counted.
   */
  async enter(options: WaitOptions = {}): Promise<void> {
    if (this.#lease !== null)
      throw new ConflictError("this process has entered the barrier", { code: "ALREADY_EXISTS" });
    const lease = await leaseFor(this.#store, this.#options, options);
    this.#lease = lease;
    try {
      await withWaitLimits(this.#store, options, [lease.signal], (signal) => this.#enter(lease, signal));
    } catch (error) {
      // Nobody who gives up should have to wait for a store that does not answer.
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

  /** Resolves when all processes have left. Those that have died are gone when their leases end. */
  async leave(options: WaitOptions = {}): Promise<void> {
    if (this.#lease === null)
      throw new ConflictError("this process is not in the barrier", { code: "FAILED_PRECONDITION" });
    await withWaitLimits(this.#store, options, [], (signal) => this.#leave(signal));
    await this.close();
  }

  /**
   * The first who came stays until the others are gone, and then opens the barrier for the next round. The others go at once and
   * wait for the first.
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

  /** Takes this process out without waiting for the others. */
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

  /** Those inside, the first who came first. */
  get #waiters(): Operation<Selected<undefined>> {
    return getAll(`${this.#name}/waiters`, { sortBy: "createRevision", keysOnly: true });
  }
}

/** Without a lease, nobody opens a barrier whose holder has died. */
function heldBy({ key, createRevision, lease }: Entry<unknown>): string {
  const text = `the barrier ${JSON.stringify(key)} is closed since revision ${createRevision}`;
  return lease === 0n ? `${text}. It has no lease, so it stays until somebody releases it` : text;
}

/** Resolves when there is no key `name`. `seen` is told of each that there is. */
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
