/** What locks, semaphores and elections have in common: somebody waits for a turn, has it, and gives it back or loses it. */

import { LeaseLostError, StoreError } from "../errors.ts";
import { type CallOptions, type Duration, durationMs } from "../keys/options.ts";
import type { LeaseState } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import type { Condition } from "../txn/operation.ts";
import {
  isTransient,
  type SharedLeaseOptions,
  TTL,
  type WaitOptions,
  withRetries,
  withWaitLimits,
} from "./timeouts-and-retries.ts";
import { type Ahead, BlockerMonitor, joinWaitQueue, type QueuePosition } from "./wait-queue.ts";

/** The others wait for a holder that is no longer heard of until its lease has ended. */
export interface HoldOptions extends WaitOptions, SharedLeaseOptions {
  /**
   * How much longer than `ttl` the others wait after a holder was lost: time for its last requests to arrive where they do harm.
   * If it gives back what it has, nobody waits. Not with `lease`. Default: 0.
   */
  readonly lockDelay?: Duration | undefined;
  /** Called when `state` has changed, with the new one. Not with `lease`, which has its own. */
  readonly onState?: ((state: LeaseState) => void) | undefined;
  /**
   * Called when the wait lasts for a moment, with the one that has to go first, and again when that is another. If there is a key
   * without a lease, which never goes by itself, it is that one. `tryLock` tells so of whom it does not wait for.
   *
   * @example
   * await lock(store, "deployment", { onWait: ({ text }) => console.log("waiting:", text) });
   */
  readonly onWait?: ((ahead: Ahead) => void) | undefined;
  /**
   * Who loses the place before its turn, as when no member answers for longer than `ttl`, takes another one. Not with `lease`.
   * @internal
   */
  readonly standsAgain?: boolean | undefined;
}

/** Which line to stand in, as `joinWaitQueue` takes it. */
export interface WaitQueue {
  readonly prefix: string;
  readonly behind?: string | undefined;
  readonly width?: number | undefined;
  readonly value?: Uint8Array | undefined;
}

/** Something that is held until it is closed or lost. */
export class Hold {
  readonly #position: QueuePosition;
  readonly #ownsLease: boolean;

  /** @internal */
  constructor(position: QueuePosition, ownsLease: boolean) {
    this.#position = position;
    this.#ownsLease = ownsLease;
  }

  /** The key that stands for this holder in the store. */
  get key(): string {
    return this.#position.key;
  }

  /**
   * The fencing token: each later holder has a greater one. Send it along with whatever you do outside the store, and let the other
   * side refuse a smaller one than it has seen.
   */
  get token(): number {
    return this.#position.revision;
  }

  /** Aborts when this is lost or closed. Hand it to whatever must not go on without. */
  get signal(): AbortSignal {
    return this.#position.signal;
  }

  /** "safe", "jeopardy" while the store is not heard of, or "lost", also after this program has closed it or its store. */
  get state(): LeaseState {
    return this.signal.aborted ? "lost" : this.#position.lease.state;
  }

  /**
   * The condition for transactions that may only happen while this is held.
   *
   * @example
   * await store.txn().if(lock.held).then(put("release", "42")).commit();
   */
  get held(): Condition {
    return this.#position.kept;
  }

  /** Lets the next one have its turn. If no member can be asked, that happens when the time of the lease is up. */
  close(): Promise<void> {
    return this.#ownsLease ? this.#position.lease.close() : this.#position.leave();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Aborts the signal while nobody else has a turn yet. @internal */
  interrupt(reason: unknown): void {
    this.#position.interrupt(reason);
  }

  /** Changes the value of the key. @internal */
  write(value: Uint8Array, options?: CallOptions): Promise<void> {
    return this.#position.write(value, options);
  }
}

type Make<Holder> = (position: QueuePosition, ownsLease: boolean) => Holder;

/** Waits for a turn in `waitQueue`. `make` gives the result its class. Rejects as {@link HoldOptions} says, or with LeaseLostError. */
export async function takeTurn<Holder extends Hold>(
  store: Store,
  waitQueue: WaitQueue,
  options: HoldOptions,
  make: Make<Holder>,
): Promise<Holder> {
  const holder = await enter(store, waitQueue, options, make, () => true);
  return holder!;
}

/** Takes the turn if that is possible at once; undefined if others have theirs. */
export function tryTurn<Holder extends Hold>(
  store: Store,
  waitQueue: WaitQueue,
  options: HoldOptions,
  make: Make<Holder>,
): Promise<Holder | undefined> {
  return enter(store, waitQueue, options, make, async (position, signal, lookout) => {
    const isFirst = await position.isFirst(signal);
    if (!isFirst && options.onWait !== undefined) await lookout!.look(position.revision, signal);
    return isFirst;
  });
}

/** Joins the line, and leaves it again if `stays` says so. */
async function enter<Holder extends Hold>(
  store: Store,
  { prefix, value, ...waitQueue }: WaitQueue,
  options: HoldOptions,
  make: Make<Holder>,
  stays: (
    position: QueuePosition,
    signal: AbortSignal,
    lookout: BlockerMonitor | undefined,
  ) => Promise<boolean> | boolean,
): Promise<Holder | undefined> {
  const { lease: shared, lockDelay = 0, onState, onWait, ttl = TTL } = options;
  // Where nothing listens, a call without a timeout gives up soon. This one ends with the signal.
  const timeout = options.timeout === undefined ? undefined : Number.POSITIVE_INFINITY;
  const delayMs = durationMs(lockDelay, "lockDelay");
  if (shared !== undefined && delayMs > 0) throw new RangeError("lockDelay needs a lease of its own: omit `lease`");
  // Without a timeout and a listener nobody hears who is ahead, so the member is not asked.
  const isCurious = onWait !== undefined || options.timeout !== undefined;
  const lookout = isCurious ? new BlockerMonitor(store, waitQueue.behind ?? prefix, onWait) : undefined;
  const why = (): string => (lookout?.ahead ? `: ${lookout.ahead.text}` : "");
  const attempt = async (signal: AbortSignal): Promise<Holder | undefined> => {
    const lease = shared ?? (await store.lease({ ttl, onState, delayMs, signal, timeout }));
    let position: QueuePosition | undefined;
    let holder: Holder | undefined;
    const leave = (): Promise<void> | undefined => (shared === undefined ? lease.close() : position?.leave());
    try {
      position = await joinWaitQueue(store, prefix, lease, value, { ...waitQueue, lookout, signal });
      if (await stays(position, signal, lookout)) {
        await position.turn(signal);
        holder = make(position, shared === undefined);
      } else await leave();
    } finally {
      // What is given up must not keep the others waiting, nor its caller.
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
    // The turn may have come in the moment in which the caller gave up.
    attempted?.then((holder) => holder?.close()).catch(() => {});
    throw error;
  }
}

/** The prefix of the keys that stand for `name`, as etcd's Go client has it. */
export function prefixOf(name: string): string {
  if (typeof name === "string" && name !== "") return `${name}/`;
  throw new StoreError("a lock or election needs a name, which is a text", { code: "INVALID_ARGUMENT" });
}
