/**
 * Locks that one program at a time holds, many readers or one writer, or a fixed number of programs. All are lines, and served in the
 * order in which they came. The keys are those of etcd's Go packages: of `concurrency.Mutex`, which `etcdctl lock` has too, and of
 * `RWMutex` in `experimental/recipes`.
 */
import { text } from "../keys/codec.ts";
import type { Store } from "../store.ts";
import { Hold, type HoldOptions, prefixOf, takeTurn, tryTurn, type WaitQueue } from "./lock-holder.ts";
import type { QueuePosition } from "./wait-queue.ts";

export interface LockOptions extends HoldOptions {
  /** What those who wait see of this holder, such as its host and the time. Default: "". */
  readonly value?: string | undefined;
}

/** Made by `lock` and `tryLock`, `readLock` and `writeLock`. */
export class Lock extends Hold {}

/**
 * Waits for the lock `name` and takes it.
 *
 * @example
 * await using held = await lock(store, "deployment");
 * await store.txn().if(held.held).then(put("release", "42")).commit();
 */
export async function lock(store: Store, name: string, options: LockOptions = {}): Promise<Lock> {
  return takeTurn(store, waitQueueFor(name, options), options, newLock);
}

/** Takes the lock `name` if nobody has it. Otherwise resolves with undefined, at once. */
export async function tryLock(store: Store, name: string, options: LockOptions = {}): Promise<Lock | undefined> {
  return tryTurn(store, waitQueueFor(name, options), options, newLock);
}

function waitQueueFor(name: string, { value = "" }: LockOptions): WaitQueue {
  return { prefix: prefixOf(name), value: text.encode(value) };
}

function newLock(position: QueuePosition, ownsLease: boolean): Lock {
  return new Lock(position, ownsLease);
}

/**
 * Waits until no writer who came before has the lock `name`, or waits for it. Nobody overtakes: readers who come after a writer wait
 * for it.
 */
export async function readLock(store: Store, name: string, options: HoldOptions = {}): Promise<Lock> {
  const prefix = prefixOf(name);
  const waitQueue = { prefix: `${prefix}read/`, behind: `${prefix}write/` };
  return takeTurn(store, waitQueue, options, newLock);
}

/** Waits until nobody who came before has the lock `name`, or waits for it. */
export async function writeLock(store: Store, name: string, options: HoldOptions = {}): Promise<Lock> {
  const prefix = prefixOf(name);
  const waitQueue = { prefix: `${prefix}write/`, behind: prefix };
  return takeTurn(store, waitQueue, options, newLock);
}

export interface PermitOptions extends HoldOptions {
  /** How many permits there are. All who use the same name have to say the same number. */
  readonly permits: number;
}

/** Made by `acquire`. */
export class Permit extends Hold {}

/**
 * Waits for one of the permits of the semaphore `name`: for work that only so many may do at once.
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

/** A limit, because whoever waits for a permit reads as many keys as there are permits. */
const PERMITS_MAX = 10_000;
