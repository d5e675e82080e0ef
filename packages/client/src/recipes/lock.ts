/**
 * Mutexes, read-write locks and semaphores. All are fair (FIFO) wait queues. The keys are those of etcd's Go packages:
 * `concurrency.Mutex`, also used by `etcdctl lock`, and `RWMutex` in `experimental/recipes`.
 */
import { text } from "../keys/codec.ts";
import type { Store } from "../store.ts";
import { Hold, type HoldOptions, prefixOf, takeTurn, tryTurn, type WaitQueue } from "./lock-holder.ts";
import type { QueuePosition } from "./wait-queue.ts";

export interface LockOptions extends HoldOptions {
  /**
   * A description of the holder, such as its host name. Clients that wait for the lock can see this text. Default: "".
   */
  readonly value?: string | undefined;
}

/** Created by `lock`, `tryLock`, `readLock` and `writeLock`. */
export class Lock extends Hold {}

/**
 * Acquires the lock `name`, waiting if it is held.
 *
 * @example
 * await using held = await lock(store, "deployment");
 * await store.txn().if(held.held).then(put("release", "42")).commit();
 */
export async function lock(store: Store, name: string, options: LockOptions = {}): Promise<Lock> {
  return takeTurn(store, waitQueueFor(name, options), options, newLock);
}

/** Acquires the lock `name` if it is free. Otherwise resolves with undefined, without waiting. */
export async function tryLock(store: Store, name: string, options: LockOptions = {}): Promise<Lock | undefined> {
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
  const prefix = prefixOf(name);
  const waitQueue = { prefix: `${prefix}read/`, behind: `${prefix}write/` };
  return takeTurn(store, waitQueue, options, newLock);
}

/** Acquires an exclusive lock, after all earlier readers and writers. */
export async function writeLock(store: Store, name: string, options: HoldOptions = {}): Promise<Lock> {
  const prefix = prefixOf(name);
  const waitQueue = { prefix: `${prefix}write/`, behind: prefix };
  return takeTurn(store, waitQueue, options, newLock);
}

export interface PermitOptions extends HoldOptions {
  /** The total number of permits. All users of the semaphore must pass the same number. */
  readonly permits: number;
}

/** Created by `acquire`. */
export class Permit extends Hold {}

/**
 * Acquires a permit of the semaphore `name`, waiting if none is free.
 *
 * @example
 * await using permit = await acquire(store, "exports", { permits: 3 });
 */
export async function acquire(store: Store, name: string, options: PermitOptions): Promise<Permit> {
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
