/** The common part of locks, semaphores and elections: waiting for, holding, releasing and losing ownership. */

import { LeaseLostError, LimitError, StoreError, UnknownOutcomeError } from "../errors.ts";
import { CALL_OPTIONS, type CallOptions, type Duration, durationMs } from "../keys/options.ts";
import type { OptionNames } from "../keys/unknown-options.ts";
import type { LeaseState } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import type { Condition } from "../txn/operation.ts";
import { showGetters } from "../visible-fields.ts";
import {
  isTransient,
  type SharedLeaseOptions,
  TTL,
  type WaitOptions,
  withRetries,
  withWaitLimits,
} from "./timeouts-and-retries.ts";
import { type Ahead, BlockerMonitor, joinWaitQueue, type QueuePosition } from "./wait-queue.ts";

/**
 * The options for acquiring a lock, permit or leadership. If a holder becomes unreachable, waiters are blocked until
 * the holder's lease expires.
 */
export interface HoldOptions extends WaitOptions, SharedLeaseOptions {
  /**
   * An extra wait after a holder's lease `ttl` runs out, before the next waiter takes over. It lets the old holder's
   * in-flight requests finish. Closing the lock, even late, skips the wait. It cannot be combined with the option
   * `lease`. Default: 0.
   */
  readonly lockDelay?: Duration | undefined;
  /** Called with the new `state` on each change. Not used with `lease`, which has its own callback. */
  readonly onState?: ((state: LeaseState) => void) | undefined;
  /**
   * Reports who blocks the caller. It is called with the blocking key after a short wait, and again whenever that key
   * changes. If any blocking key has no lease, and so never expires, that key is reported first. `tryLock` calls this
   * callback when it fails to get the lock. Example: `onWait: ({ text }) => console.log("waiting:", text)`.
   */
  readonly onWait?: ((ahead: Ahead) => void) | undefined;
  /**
   * If the lease expires during the wait, as after an outage longer than `ttl`, rejoin the wait queue with a new lease.
   * Cannot be combined with `lease`. @internal
   */
  readonly standsAgain?: boolean | undefined;
}

export const HOLD_OPTIONS: OptionNames<HoldOptions> = {
  ...CALL_OPTIONS,
  lease: true,
  ttl: true,
  lockDelay: true,
  onState: true,
  onWait: true,
  standsAgain: false,
};

/** Identifies a wait queue; see `joinWaitQueue`. */
export interface WaitQueue {
  readonly prefix: string;
  readonly behind?: string | undefined;
  readonly width?: number | undefined;
  readonly value?: Uint8Array | undefined;
}

/**
 * A lock, permit or leadership, held until it is closed or lost. A copy, as from structuredClone, has its `key`,
 * `token` and `state` at that moment.
 */
export class Hold {
  readonly #position: QueuePosition;
  readonly #ownsLease: boolean;

  /** @internal */
  constructor(position: QueuePosition, ownsLease: boolean) {
    this.#position = position;
    this.#ownsLease = ownsLease;
    showGetters<Hold>(this, "key", "token", "state");
  }

  /** This holder's key in the store. */
  get key(): string {
    return this.#position.key;
  }

  /**
   * The fencing token: each later holder has a greater one. Send it with every request to an external system, which
   * should reject a token lower than the highest it has seen.
   */
  get token(): number {
    return this.#position.revision;
  }

  /**
   * Aborts when the lock, permit or leadership is lost or closed. Pass the signal to work that must stop at that point.
   */
  get signal(): AbortSignal {
    return this.#position.signal;
  }

  /**
   * The state of the lock, permit or leadership: "safe"; "jeopardy" while a lease renewal is overdue; or "lost", which
   * also applies after this object or its store was closed.
   */
  get state(): LeaseState {
    return this.signal.aborted ? "lost" : this.#position.lease.state;
  }

  /**
   * A transaction condition that is true only while the lock, permit or leadership is held.
   *
   * @example
   * ```ts
   * await using deployment = await lock(store, "deployment");
   * const { succeeded } = await store.txn().if(deployment.held).then(put("release", "42")).commit();
   * ```
   */
  get held(): Condition {
    return this.#position.kept;
  }

  /**
   * Releases the lock, permit or leadership to the next waiter. If no member is reachable, the release happens when the
   * lease expires.
   */
  close(): Promise<void> {
    return this.#ownsLease ? this.#position.lease.close() : this.#position.leave();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Aborts `signal`, but keeps holding the lock, permit or leadership. @internal */
  interrupt(reason: unknown): void {
    this.#position.interrupt(reason);
  }

  /** Changes the value of the holder's key. @internal */
  async write(value: Uint8Array, options?: CallOptions): Promise<void> {
    try {
      await this.#position.write(value, options);
    } catch (error) {
      const claimsNoChange = error instanceof StoreError && error.retryable && error !== options?.signal?.reason;
      if (!claimsNoChange || error instanceof LimitError) throw error;

      // The write is retried like a read, so its error does not tell whether an attempt was applied.
      const { code, endpoint } = error;
      throw new UnknownOutcomeError("the value may have been written, or not", { code, endpoint, cause: error });
    }
  }
}

type Make<Holder> = (position: QueuePosition, ownsLease: boolean) => Holder;

/**
 * Waits in `waitQueue` until the caller holds the lock, permit or leadership, and resolves with the object that `make`
 * constructs for it. Rejects on timeout or abort, or with LeaseLostError.
 */
export async function takeTurn<Holder extends Hold>(
  store: Store,
  waitQueue: WaitQueue,
  options: HoldOptions,
  make: Make<Holder>,
): Promise<Holder> {
  const holder = await enter(store, waitQueue, options, make, () => true);
  return holder!;
}

/**
 * Tries to become the holder of a wait queue without waiting. Resolves with undefined if another client is the holder.
 */
export function tryTurn<Holder extends Hold>(
  store: Store,
  waitQueue: WaitQueue,
  options: HoldOptions,
  make: Make<Holder>,
): Promise<Holder | undefined> {
  return enter(store, waitQueue, options, make, async (position, signal, blockerMonitor) => {
    const isFirst = await position.isFirst(signal);
    if (!isFirst && options.onWait !== undefined) await blockerMonitor!.look(position.revision, signal);
    return isFirst;
  });
}

/** Joins the wait queue and waits, or leaves immediately if `stays` returns false. */
async function enter<Holder extends Hold>(
  store: Store,
  { prefix, value, ...waitQueue }: WaitQueue,
  options: HoldOptions,
  make: Make<Holder>,
  stays: (
    position: QueuePosition,
    signal: AbortSignal,
    blockerMonitor: BlockerMonitor | undefined,
  ) => Promise<boolean> | boolean,
): Promise<Holder | undefined> {
  const { lease: shared, lockDelay = 0, onState, onWait, ttl = TTL } = options;
  // Choose the timeout of the individual requests. If the caller set no timeout, pass none: requests then fail early
  // when no member is listening. If the caller set one, pass Infinity, so that only the caller's overall deadline
  // aborts the requests.
  const timeout = options.timeout === undefined ? undefined : Number.POSITIVE_INFINITY;
  const delayMs = durationMs(lockDelay, "lockDelay");
  if (shared !== undefined && delayMs > 0) throw new RangeError("lockDelay needs a lease of its own: omit `lease`");
  // Look up the key that blocks this waiter only if `onWait` or a timeout message may report that key.
  const isCurious = onWait !== undefined || options.timeout !== undefined;
  const blockerMonitor = isCurious ? new BlockerMonitor(store, waitQueue.behind ?? prefix, onWait) : undefined;
  const why = (): string => (blockerMonitor?.ahead ? `: ${blockerMonitor.ahead.text}` : "");
  const attempt = async (signal: AbortSignal): Promise<Holder | undefined> => {
    const lease = shared ?? (await store.lease({ ttl, onState, delayMs, signal, timeout }));
    let position: QueuePosition | undefined;
    let holder: Holder | undefined;
    const leave = (): Promise<void> | undefined => (shared === undefined ? lease.close() : position?.leave());
    try {
      position = await joinWaitQueue(store, prefix, lease, value, { ...waitQueue, blockerMonitor, signal });
      if (await stays(position, signal, blockerMonitor)) {
        await position.turn(signal);
        holder = make(position, shared === undefined);
      } else await leave();
    } finally {
      // Leave the wait queue in the background, so that a failed attempt blocks neither other waiters nor the caller.
      if (holder === undefined) leave()?.catch(() => {});
    }
    return holder;
  };
  let attempted: Promise<Holder | undefined> | undefined;
  let hasLost = false;
  const mayStandAgain = (error: unknown): boolean => {
    const isLost = error instanceof LeaseLostError;
    hasLost ||= isLost;
    return options.standsAgain === true && shared === undefined && hasLost && (isLost || isTransient(error));
  };
  const stand = (signal: AbortSignal): Promise<Holder | undefined> =>
    withRetries(store, signal, () => (attempted = attempt(signal)), mayStandAgain);
  try {
    return await withWaitLimits(store, options, [], stand, why);
  } catch (error) {
    // The attempt may have acquired the lock just as the caller canceled. If so, release the lock.
    attempted?.then((holder) => holder?.close()).catch(() => {});
    throw error;
  }
}

/** Returns the key prefix of the lock or election `name`, as in etcd's Go client. */
export function prefixOf(name: string): string {
  if (typeof name === "string" && name !== "") return `${name}/`;
  throw new StoreError("a lock or election needs a name, which is a string", { code: "INVALID_ARGUMENT" });
}
