/**
 * Mutexes, read-write locks and semaphores. All are fair (FIFO) wait queues. The keys are those of etcd's Go packages:
 * `concurrency.Mutex`, also used by `etcdctl lock`, and `RWMutex` in `experimental/recipes`.
 */
import { text } from "../keys/codec.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import type { Store } from "../store.ts";
import { HOLD_OPTIONS, Hold, type HoldOptions, prefixOf, takeTurn, tryTurn, type WaitQueue } from "./lock-holder.ts";
import type { QueuePosition } from "./wait-queue.ts";

/** The options of `lock`, `tryLock` and `oncePer`. */
export interface LockOptions extends HoldOptions {
  /**
   * A description of the holder, such as its host name. Clients that wait for the lock can see this text. Default: "".
   */
  readonly value?: string | undefined;
}

/** A distributed lock that this process holds. Created by `lock`, `tryLock`, `readLock` and `writeLock`. */
export class Lock extends Hold {}

/**
 * Acquires the distributed lock `name`, waiting if it is held. Rejects with LeaseLostError if the waiter's lease
 * expires.
 *
 * @example
 * ```ts
 * await using deployment = await lock(store, "deployment", { ttl: "10s", timeout: "1m" });
 * await store.txn().if(deployment.held).then(put("release", "42")).commit(); // only while the lock is held
 * ```
 */
export async function lock(store: Store, name: string, options: LockOptions = {}): Promise<Lock> {
  checkOptions("lock()", options, LOCK_OPTIONS);
  return takeTurn(store, waitQueueFor(name, options), options, newLock);
}

/**
 * Acquires the lock `name` if it is free. Otherwise resolves with undefined, without waiting.
 *
 * @example
 * ```ts
 * await using cleanup = await tryLock(store, "cleanup");
 * console.log(cleanup === undefined ? "another process has the lock" : "cleaning up");
 * ```
 */
export async function tryLock(store: Store, name: string, options: LockOptions = {}): Promise<Lock | undefined> {
  checkOptions("tryLock()", options, LOCK_OPTIONS);
  return tryTurn(store, waitQueueFor(name, options), options, newLock);
}

function waitQueueFor(name: string, { value = "" }: LockOptions): WaitQueue {
  return { prefix: prefixOf(name), value: text.encode(value) };
}

function newLock(position: QueuePosition, ownsLease: boolean): Lock {
  return new Lock(position, ownsLease);
}

/** Acquires a shared lock, after all earlier writers. The lock is fair: readers wait behind a waiting writer. */
export async function readLock(store: Store, name: string, options: HoldOptions = {}): Promise<Lock> {
  checkOptions("readLock()", options, HOLD_OPTIONS);
  const prefix = prefixOf(name);
  const waitQueue = { prefix: `${prefix}read/`, behind: `${prefix}write/` };
  return takeTurn(store, waitQueue, options, newLock);
}

/** Acquires an exclusive lock, after all earlier readers and writers. */
export async function writeLock(store: Store, name: string, options: HoldOptions = {}): Promise<Lock> {
  checkOptions("writeLock()", options, HOLD_OPTIONS);
  const prefix = prefixOf(name);
  const waitQueue = { prefix: `${prefix}write/`, behind: prefix };
  return takeTurn(store, waitQueue, options, newLock);
}

/** The options of `acquire`. */
export interface PermitOptions extends HoldOptions {
  /**
   * The total number of permits, from 1 to 10,000. All users of the semaphore must pass the same number; otherwise the
   * largest applies.
   */
  readonly permits: number;
}

export const LOCK_OPTIONS: OptionNames<LockOptions> = { ...HOLD_OPTIONS, value: true };
const PERMIT_OPTIONS: OptionNames<PermitOptions> = { ...HOLD_OPTIONS, permits: true };

/**
 * A permit of a semaphore. Created by `acquire`. Its `token` cannot be used for fencing, because the holder of a
 * smaller token may still have its permit. Use `held` instead.
 */
export class Permit extends Hold {}

/**
 * Acquires a permit of the semaphore `name`, waiting if none is free.
 *
 * @example
 * ```ts
 * await using permit = await acquire(store, "exports", { permits: 3 });
 * console.log("at most three processes get here at a time");
 * ```
 */
export async function acquire(store: Store, name: string, options: PermitOptions): Promise<Permit> {
  checkOptions("acquire()", options, PERMIT_OPTIONS);
  const { permits } = options;
  if (!Number.isInteger(permits) || permits < 1 || permits > PERMITS_MAX) {
    throw new RangeError(`permits is ${permits}: a semaphore has 1 to ${PERMITS_MAX} of them`);
  }
  const waitQueue = { prefix: prefixOf(name), width: permits };
  return takeTurn(store, waitQueue, options, (position, ownsLease) => new Permit(position, ownsLease));
}

/**
 * The maximum number of permits of a semaphore. There is a limit because each waiter reads as many keys as there are
 * permits.
 */
const PERMITS_MAX = 10_000;
